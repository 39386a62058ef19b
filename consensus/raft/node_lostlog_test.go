package raft_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// writeOnce starts the nodes, writes at each of them, and closes them.
func writeOnce(t *testing.T, configs ...raft.Config) {
	network := transport.NewNetwork(transport.NetworkConfig{})
	var nodes []*raft.Node
	for _, cfg := range configs {
		cfg.StateMachine = new(register)
		cfg.Transport = network.Join(cfg.ID)
		node, err := raft.Start(cfg)
		require.NoError(t, err)
		defer node.Close()
		nodes = append(nodes, node)
	}
	for _, node := range nodes {
		_, err := consensus.NewProposer(node).Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
	}
}

func TestVotersWithoutAddressesWarnOfTheirLostLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		voters := map[coterie.NodeID]string{"a": "", "b": ""}
		a := raft.Config{ID: "a", Voters: voters, Dir: t.TempDir(), Log: log.Logger()}
		b := raft.Config{ID: "b", Voters: voters, Dir: t.TempDir(), Log: log.Logger()}
		writeOnce(t, a, b)
		writeOnce(t, a, b)
		require.NotContains(t, log.String(), "used before")
		require.NoError(t, os.RemoveAll(filepath.Join(a.Dir, "log")))
		require.NoError(t, os.RemoveAll(filepath.Join(b.Dir, "log")))
		a.StateMachine = new(register)
		a.Transport = transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		node, err := raft.Start(a)
		require.NoError(t, err)
		defer node.Close()
		require.Contains(t, node.Metrics().Problem, "put back the log")
		require.Contains(t, log.String(), "used before")
	})
}

func TestLoneVoterNeedsItsMemoryJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: new(register)}
		_, err := raft.Start(cfg)
		require.ErrorContains(t, err, "new(host.MemoryJournal) and new(host.MemorySnapshots)")

		cfg.Journal = new(host.MemoryJournal)
		cfg.Snapshots = new(host.MemorySnapshots)
		writeOnce(t, cfg)
		cfg.Journal = new(host.MemoryJournal)
		_, err = raft.Start(cfg)
		require.ErrorIs(t, err, consensus.ErrLogMissing)
	})
}
