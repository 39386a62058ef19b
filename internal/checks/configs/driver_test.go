package configs

import (
	"crypto/ed25519"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func newStore(t *testing.T) *kv.Store {
	store, err := kv.New(kv.Config{})
	require.NoError(t, err)
	return store
}

func TestStartRejectsEachFieldOfDriverThatItWouldReplace(t *testing.T) {
	public, key, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	voters, keys := map[coterie.NodeID]string{"a": ""}, map[coterie.NodeID]ed25519.PublicKey{"a": public}
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	defer link.Close()
	other := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	defer other.Close()
	resources := map[string]consensus.Config{
		"Transport": {Transport: other}, "Journal": {Journal: new(host.MemoryJournal)},
		"Snapshots": {Snapshots: new(host.MemorySnapshots)}, "StateMachine": {StateMachine: newStore(t)},
	}
	byzantine := map[string]consensus.Config{
		"SnapshotBytes": {SnapshotBytes: 1 << 20}, "SnapshotEntries": {SnapshotEntries: 100},
		"Check": {Check: func(coterie.NodeID, []byte) error { return nil }},
	}
	check := func(protocol string, start func(dir string, d consensus.Config) (io.Closer, error), tables ...map[string]consensus.Config) {
		for _, table := range tables {
			for field, driver := range table {
				dir := t.TempDir()
				_, err := start(dir, driver)
				require.ErrorContains(t, err, "Config.Driver."+field+" has no effect", protocol)
				files, err := os.ReadDir(dir)
				require.NoError(t, err)
				require.Empty(t, files, protocol)
			}
		}
	}
	check("raft", func(dir string, d consensus.Config) (io.Closer, error) {
		return raft.Start(raft.Config{ID: "a", Voters: voters, Dir: dir, StateMachine: newStore(t), Driver: d})
	}, resources)
	check("paxos", func(dir string, d consensus.Config) (io.Closer, error) {
		return paxos.Start(paxos.Config{ID: "a", Voters: voters, Dir: dir, StateMachine: newStore(t), Driver: d})
	}, resources)
	check("embed", func(dir string, d consensus.Config) (io.Closer, error) {
		_, err := embed.Start(embed.Config{Dir: dir, Raft: func(c *raft.Config) { c.Driver = d }})
		return nil, err
	}, resources)
	check("pbft", func(dir string, d consensus.Config) (io.Closer, error) {
		return pbft.Start(pbft.Config{ID: "a", Voters: voters, Keys: keys, Key: key, Dir: dir, Transport: link, StateMachine: newStore(t), Driver: d})
	}, resources, byzantine)
	check("hotstuff", func(dir string, d consensus.Config) (io.Closer, error) {
		return hotstuff.Start(hotstuff.Config{ID: "a", Voters: voters, Keys: keys, Key: key, Dir: dir, Transport: link, StateMachine: newStore(t), Driver: d})
	}, resources, byzantine)
	check("tendermint", func(dir string, d consensus.Config) (io.Closer, error) {
		return tendermint.Start(tendermint.Config{
			ID: "a", Voters: voters, Keys: keys, Key: key, Dir: dir, Transport: link, StateMachine: newStore(t), Driver: d,
		})
	}, resources, byzantine)

	_, err = embed.Start(embed.Config{Dir: t.TempDir(), Raft: func(c *raft.Config) { c.Transport = link }})
	require.ErrorContains(t, err, "set Config.Transport instead")
}

func TestDriverMayRepeatTheResourcesOfItsConfig(t *testing.T) {
	d := consensus.Config{Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), StateMachine: newStore(t)}
	node, err := raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Journal: d.Journal, Snapshots: d.Snapshots, StateMachine: d.StateMachine, Driver: d,
	})
	require.NoError(t, err)
	require.NoError(t, node.Close())
}
