package released

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/replication/primarybackup"
)

var voters = map[coterie.NodeID]string{"a": "", "b": "", "c": ""}

// A stored is a node whose state machine is a kv.Store, on its own disk.
type stored struct {
	consensus.Replica
	store    *kv.Store
	snapshot func(context.Context) error
}

func startRaft(t *testing.T, p place) (stored, error) {
	store, err := kv.New(kv.Config{})
	require.NoError(t, err)
	node, err := raft.Start(raft.Config{ID: p.id, Voters: voters, Dir: p.dir, StateMachine: store, Transport: p.transport})
	if err != nil {
		return stored{}, err
	}
	return stored{node, store, node.Snapshot}, nil
}

func startPaxos(t *testing.T, p place) (stored, error) {
	store, err := kv.New(kv.Config{})
	require.NoError(t, err)
	node, err := paxos.Start(paxos.Config{ID: p.id, Voters: voters, Dir: p.dir, StateMachine: store, Transport: p.transport})
	if err != nil {
		return stored{}, err
	}
	return stored{node, store, node.Snapshot}, nil
}

func writeRaft(t *testing.T, dir string)  { writeKeys(t, dir, startRaft) }
func checkRaft(t *testing.T, dir string)  { checkKeys(t, dir, startRaft) }
func writePaxos(t *testing.T, dir string) { writeKeys(t, dir, startPaxos) }
func checkPaxos(t *testing.T, dir string) { checkKeys(t, dir, startPaxos) }

const leaseTTL = 1000 * time.Hour

func writeKeys(t *testing.T, dir string, start func(*testing.T, place) (stored, error)) {
	nodes, _ := group(t, dir, start)
	client := clientOf(t, leading(t, nodes))
	ctx := t.Context()
	for i := range 40 {
		if i == 20 {
			require.NoError(t, nodes["b"].snapshot(ctx))
		}
		_, err := client.Put(ctx, fmt.Sprintf("k/%02d", i), fmt.Appendf(nil, "v%d", i))
		require.NoError(t, err)
	}
	_, err := client.Delete(ctx, kv.Key("k/07"))
	require.NoError(t, err)
	lease, err := client.Grant(ctx, leaseTTL)
	require.NoError(t, err)
	_, err = client.Txn(ctx, kv.Txn{Then: []kv.Op{
		kv.Put{Key: "held", Value: []byte("yes"), Lease: lease}, kv.Put{Key: "queue/", Sequential: true},
	}})
	require.NoError(t, err)
}

func checkKeys(t *testing.T, dir string, start func(*testing.T, place) (stored, error)) {
	nodes, _ := group(t, dir, start)
	client := clientOf(t, leading(t, nodes))
	ctx := t.Context()
	var keys []string
	for got, err := range client.All(ctx, kv.Prefix("k/"), 0) {
		require.NoError(t, err)
		require.Equal(t, got.Key, fmt.Sprintf("k/%02s", got.Value[1:]))
		keys = append(keys, got.Key)
	}
	require.Len(t, keys, 39)
	require.NotContains(t, keys, "k/07")
	_, err := client.Put(ctx, "new", []byte("after"))
	require.NoError(t, err)
	held, err := client.Get(ctx, "held")
	if time.Since(writingDay) > leaseTTL {
		require.ErrorIs(t, err, kv.ErrNotFound)
		return
	}
	require.NoError(t, err)
	lease, err := client.Lease(ctx, held.Lease)
	require.NoError(t, err)
	require.Equal(t, 1, lease.Keys)
}

// leading waits until a node leads.
func leading[N coterie.Replica](t *testing.T, nodes map[coterie.NodeID]N) (leader N) {
	t.Helper()
	require.Eventually(t, func() bool {
		for id, node := range nodes {
			if node.Status().Leader == id {
				leader = node
				return true
			}
		}
		return false
	}, time.Minute, time.Millisecond)
	return leader
}

func clientOf(t *testing.T, node stored) *kv.Client {
	t.Helper()
	client, err := kv.NewClient(kv.ClientConfig{Replica: kv.Watchable(node.Replica, node.store)})
	require.NoError(t, err)
	return client
}

// journal is a state machine that appends each command to one text.
type journal struct{ bytes.Buffer }

func (j *journal) Apply(e coterie.Entry) []byte { j.Write(e.Command); return nil }
func (j *journal) Query([]byte) ([]byte, error) { return bytes.Clone(j.Bytes()), nil }
func (j *journal) Restore(r io.Reader) error    { j.Reset(); _, err := j.ReadFrom(r); return err }
func (j *journal) Snapshot() (func(io.Writer) error, error) {
	frozen := bytes.Clone(j.Bytes())
	return func(w io.Writer) error { _, err := w.Write(frozen); return err }, nil
}

func (p place) signingKeys() (keys map[coterie.NodeID]ed25519.PublicKey, own ed25519.PrivateKey) {
	keys = map[coterie.NodeID]ed25519.PublicKey{}
	for id := range voters {
		key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte(id), ed25519.SeedSize))
		keys[id] = key.Public().(ed25519.PublicKey)
		if id == p.id {
			own = key
		}
	}
	return keys, own
}

func startHotStuff(_ *testing.T, p place) (coterie.Replica, error) {
	keys, own := p.signingKeys()
	return hotstuff.Start(hotstuff.Config{
		ID: p.id, Voters: voters, Keys: keys, Key: own, StateMachine: new(journal), Dir: p.dir, Transport: p.transport, SnapshotBytes: 1000,
	})
}

func startTendermint(_ *testing.T, p place) (coterie.Replica, error) {
	keys, own := p.signingKeys()
	return tendermint.Start(tendermint.Config{
		ID: p.id, Voters: voters, Keys: keys, Key: own, StateMachine: new(journal), Dir: p.dir, Transport: p.transport, SnapshotBytes: 1000,
	})
}

func startPBFT(_ *testing.T, p place) (*pbft.Node, error) {
	keys, own := p.signingKeys()
	return pbft.Start(pbft.Config{
		ID: p.id, Voters: voters, Keys: keys, Key: own, StateMachine: new(journal), Dir: p.dir, Transport: p.transport,
		CheckpointInterval: 8, SnapshotBytes: 1000,
	})
}

func writePBFT(t *testing.T, dir string) { appendTexts(t, dir, startPBFT) }
func checkPBFT(t *testing.T, dir string) { checkTexts(t, dir, startPBFT) }

func appendTexts[N coterie.Replica](t *testing.T, dir string, start func(*testing.T, place) (N, error)) {
	nodes, _ := group(t, dir, start)
	for range 40 {
		atLeader(t, nodes, func(leader N) error {
			_, err := leader.Propose(t.Context(), []byte("0123456789"))
			return err
		})
	}
}

// atLeader calls f with the leader, and again with the next one if the node no longer leads.
func atLeader[N coterie.Replica](t *testing.T, nodes map[coterie.NodeID]N, f func(leader N) error) {
	t.Helper()
	for retry := time.Tick(10 * time.Millisecond); ; <-retry {
		if err := f(leading(t, nodes)); !errors.Is(err, coterie.ErrNotLeader) {
			require.NoError(t, err)
			return
		}
	}
}

func checkTexts[N coterie.Replica](t *testing.T, dir string, start func(*testing.T, place) (N, error)) {
	nodes, _ := group(t, dir, start)
	atLeader(t, nodes, func(leader N) error {
		got, err := leader.Read(t.Context(), nil)
		if err == nil {
			require.Equal(t, strings.Repeat("0123456789", 40), string(got))
		}
		return err
	})
	atLeader(t, nodes, func(leader N) error {
		_, err := leader.Propose(t.Context(), []byte("new"))
		return err
	})
}

func startPrimary(t *testing.T, p place) (coterie.Replica, error) {
	return startInView(t, p, primarybackup.View{Primary: "a", Backups: []coterie.NodeID{"b", "c"}})
}

func startWithLearner(t *testing.T, p place) (coterie.Replica, error) {
	return startInView(t, p, primarybackup.View{Primary: "a", Backups: []coterie.NodeID{"b"}, Learners: []coterie.NodeID{"c"}})
}

func startInView(t *testing.T, p place, view primarybackup.View) (coterie.Replica, error) {
	return primarybackup.Start(primarybackup.Config{
		ID: p.id, Initial: view, SnapshotBytes: 1000,
		StateMachine: new(journal), Transport: p.transport, Journal: openLog(t, p.dir, p.id), Snapshots: openSnapshots(t, p.dir),
	})
}

func startChain(t *testing.T, p place) (coterie.Replica, error) {
	return chain.Start(chain.Config{
		ID: p.id, View: chain.View{Epoch: 1, Chain: three}, SnapshotBytes: 1000,
		StateMachine: new(journal), Transport: p.transport, Journal: openLog(t, p.dir, p.id), Snapshots: openSnapshots(t, p.dir),
	})
}

// writeStalledChain leaves a chain that waits for its tail, and so has acknowledged nothing.
func writeStalledChain(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startChain)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := nodes["a"].Propose(ctx, nil)
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

// checkStalledChain fills the chain, now that its tail runs.
func checkStalledChain(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startChain)
	for range 40 {
		_, err := nodes["a"].Propose(t.Context(), []byte("0123456789"))
		require.NoError(t, err)
	}
	got, err := nodes["c"].Read(t.Context(), nil)
	require.NoError(t, err)
	require.Equal(t, strings.Repeat("0123456789", 40), string(got))
}

func writeCopies(start func(*testing.T, place) (coterie.Replica, error)) func(*testing.T, string) {
	return func(t *testing.T, dir string) { appendTexts(t, dir, start) }
}

func checkCopies(start func(*testing.T, place) (coterie.Replica, error)) func(*testing.T, string) {
	return func(t *testing.T, dir string) { checkTexts(t, dir, start) }
}

func startLeaderless(t *testing.T, p place) (*leaderless.Node, error) {
	ring, err := hashring.New(hashring.Config[coterie.NodeID]{Partitions: 64}, three...)
	require.NoError(t, err)
	return leaderless.Start(leaderless.Config{ID: p.id, Ring: ring, Transport: p.transport, Journal: openLog(t, p.dir, p.id)})
}

func writeLeaderless(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startLeaderless)
	for i := range 40 {
		require.NoError(t, nodes["a"].Put(t.Context(), fmt.Sprintf("k%d", i), fmt.Appendf(nil, "v%d", i), nil))
	}
	old, err := nodes["b"].Get(t.Context(), "k7")
	require.NoError(t, err)
	require.NoError(t, nodes["b"].Delete(t.Context(), "k7", old.Context))
}

func checkLeaderless(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startLeaderless)
	for i := range 40 {
		got, err := nodes["c"].Get(t.Context(), fmt.Sprintf("k%d", i))
		require.NoError(t, err)
		if i == 7 {
			require.Empty(t, got.Siblings)
			continue
		}
		require.Len(t, got.Siblings, 1)
		require.Equal(t, fmt.Sprintf("v%d", i), string(got.Siblings[0]))
	}
}

func ringOf(t *testing.T, owner coterie.NodeID) *hashring.Table[coterie.NodeID] {
	ring, err := hashring.New(hashring.Config[coterie.NodeID]{Partitions: 8}, owner)
	require.NoError(t, err)
	return ring
}

func startPlaced(t *testing.T, p place) (*leaderless.Node, error) {
	return leaderless.Start(leaderless.Config{ID: p.id, Ring: ringOf(t, "a"), N: 1, Transport: p.transport, Journal: openLog(t, p.dir, p.id)})
}

// writePlaced leaves a key at b. Config.Ring names only a, so only the stored placement leads to the key.
func writePlaced(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startPlaced)
	for _, node := range nodes {
		require.NoError(t, node.SetPlacement(t.Context(), leaderless.Placement{Ring: ringOf(t, "b")}))
	}
	require.NoError(t, nodes["c"].Put(t.Context(), "key", []byte("value"), nil))
}

func checkPlaced(t *testing.T, dir string) {
	nodes, network := group(t, dir, startPlaced)
	network.Cut("a", "b")
	network.Cut("a", "c")
	got, err := nodes["c"].Get(t.Context(), "key")
	require.NoError(t, err)
	require.Equal(t, [][]byte{[]byte("value")}, got.Siblings)
}
