package released

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/epaxos"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/config"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/txn/percolator"
)

// alone starts a Raft cluster of one node until the end of the test.
func alone(t *testing.T, dir string, machine coterie.StateMachine) *raft.Node {
	t.Helper()
	node, err := raft.Start(raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: dir, StateMachine: machine})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, node.Close()) })
	return node
}

func aloneKV(t *testing.T, dir string) *kv.Client {
	t.Helper()
	store, err := kv.New(kv.Config{})
	require.NoError(t, err)
	return clientOf(t, stored{Replica: alone(t, dir, store), store: store})
}

func startTexts(_ *testing.T, p place) (*raft.Node, error) {
	return raft.Start(raft.Config{ID: p.id, Voters: voters, Dir: p.dir, StateMachine: new(journal), Transport: p.transport, TrailingEntries: -1})
}

// writeRestored leaves a cluster with an identity whose state came from a backup. Node a has the restore in a snapshot, and the
// other nodes have it in their logs.
func writeRestored(t *testing.T, dir string) {
	ctx := t.Context()
	origin := alone(t, t.TempDir(), new(journal))
	_, err := origin.Propose(ctx, []byte("restored"))
	require.NoError(t, err)
	view, err := origin.Freeze(ctx)
	require.NoError(t, err)
	defer view.Close()
	var state bytes.Buffer
	_, err = view.Write(ctx, 0, &state)
	require.NoError(t, err)

	nodes, _ := group(t, dir, startTexts)
	atLeader(t, nodes, func(leader *raft.Node) error { return leader.Restore(ctx, bytes.NewReader(state.Bytes()), 1000) })
	atLeader(t, nodes, func(leader *raft.Node) error {
		_, err := leader.Propose(ctx, []byte(" and changed"))
		return err
	})
	for _, node := range nodes {
		_, err = node.WaitLeader(ctx)
		require.NoError(t, err)
		_, err = node.Read(ctx, nil)
		require.NoError(t, err)
	}
	require.NoError(t, nodes["a"].Snapshot(ctx))
	identity := nodes["a"].Metrics().Members.Identity
	require.NotZero(t, identity)
	writeFile(t, dir, "identity", fmt.Append(nil, identity))
}

func checkRestored(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startTexts)
	for id, node := range nodes {
		_, err := node.WaitLeader(t.Context())
		require.NoError(t, err, id)
		got, err := node.Read(t.Context(), nil)
		require.NoError(t, err, id)
		require.Equal(t, "restored and changed", string(got), id)
		require.Equal(t, string(readFile(t, dir, "identity")), fmt.Sprint(node.Metrics().Members.Identity), id)
	}
}

// ordered is a journal for EPaxos, in which all commands conflict.
type ordered struct{ journal }

func (o *ordered) Apply(command []byte) []byte { o.Write(command); return nil }
func (*ordered) Conflicts(_, _ []byte) bool    { return true }

func startEPaxos(_ *testing.T, p place) (*epaxos.Node, error) {
	return epaxos.Start(epaxos.Config{ID: p.id, Peers: voters, StateMachine: new(ordered), Dir: p.dir, Transport: p.transport, SnapshotBytes: 2000})
}

func writeEPaxos(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startEPaxos)
	for i := range 40 {
		_, err := nodes[three[i%len(nodes)]].Propose(t.Context(), fmt.Append(nil, i%10))
		require.NoError(t, err)
	}
}

func checkEPaxos(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startEPaxos)
	_, err := nodes["b"].Propose(t.Context(), []byte("new"))
	require.NoError(t, err)
	for id, node := range nodes {
		got, err := node.Read(t.Context(), []byte("all"))
		require.NoError(t, err, id)
		require.Equal(t, strings.Repeat("0123456789", 4)+"new", string(got), id)
	}
}

func startBroker(t *testing.T, dir string) (*mq.Client, *raft.Node) {
	store, err := mq.New(mq.Config{})
	require.NoError(t, err)
	node := alone(t, dir, store)
	client, err := mq.NewClient(mq.ClientConfig{Replica: mq.Watchable(node, store)})
	require.NoError(t, err)
	return client, node
}

// writeBroker leaves 20 messages in a log and in a queue. A snapshot has the first 10, and the queue has finished 5.
func writeBroker(t *testing.T, dir string) {
	client, node := startBroker(t, dir)
	ctx := t.Context()
	require.NoError(t, client.Declare(ctx, mq.Queue{Name: "jobs", Topics: []string{"job.*"}, Filter: mq.Prefix("site", "eu")}))
	require.NoError(t, client.Declare(ctx, mq.Log{Name: "audit", Topics: []string{">"}}))
	for i := range 20 {
		if i == 10 {
			require.NoError(t, node.Snapshot(ctx))
		}
		require.NoError(t, mq.Publish(ctx, client, mq.Message{
			Topic: "job.print", Attributes: map[string]string{"site": "eu-1"}, Body: fmt.Append(nil, i),
		}))
	}
	done, err := client.Take(ctx, mq.Take{Queue: "jobs", Max: 5})
	require.NoError(t, err)
	_, err = client.Commit(ctx, mq.Batch{Ack: done})
	require.NoError(t, err)
}

func checkBroker(t *testing.T, dir string) {
	client, _ := startBroker(t, dir)
	ctx := t.Context()
	require.NoError(t, mq.Publish(ctx, client, mq.Message{Topic: "job.print", Body: []byte("20")})) // the queue's filter rejects it
	records, err := client.Read(ctx, mq.Read{Log: "audit"})
	require.NoError(t, err)
	require.Len(t, records, 21)
	for i, r := range records {
		require.Equal(t, fmt.Sprint(i), string(r.Body))
	}
	waiting, err := client.Take(ctx, mq.Take{Queue: "jobs", Max: 100})
	require.NoError(t, err)
	require.Len(t, waiting, 15)
	for i, d := range waiting {
		require.Equal(t, fmt.Sprint(5+i), string(d.Body))
	}
}

func writeSettings(t *testing.T, dir string) {
	hosts, err := config.Open(t.Context(), config.Config[[]string]{Client: aloneKV(t, dir), Name: "hosts"})
	require.NoError(t, err)
	defer hosts.Close()
	var number uint64
	for _, value := range [][]string{{"x"}, {"x", "y"}} {
		number, err = hosts.Put(t.Context(), value, number)
		require.NoError(t, err)
	}
}

func checkSettings(t *testing.T, dir string) {
	hosts, err := config.Open(t.Context(), config.Config[[]string]{Client: aloneKV(t, dir), Name: "hosts"})
	require.NoError(t, err)
	defer hosts.Close()
	require.Equal(t, []string{"x", "y"}, *hosts.Get())
	number, err := hosts.Put(t.Context(), []string{"new"}, 2)
	require.NoError(t, err)
	require.Equal(t, uint64(3), number)
}

func openAccounts(t *testing.T, dir string) (*percolator.DB, *raft.Node) {
	oracle := alone(t, filepath.Join(dir, "times"), new(percolator.OracleState))
	db, err := percolator.Open(percolator.Config{
		Store: percolator.KV(aloneKV(t, filepath.Join(dir, "accounts")), "p/"), Oracle: percolator.NewOracle(oracle),
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db, oracle
}

// writeAccounts leaves two versions of each of five rows, and a snapshot of the oracle.
func writeAccounts(t *testing.T, dir string) {
	db, oracle := openAccounts(t, dir)
	for i := range 10 {
		require.NoError(t, db.Update(t.Context(), func(tx *percolator.Tx) error { return tx.Put(fmt.Sprint("k", i%5), fmt.Append(nil, i)) }))
	}
	require.NoError(t, oracle.Snapshot(t.Context()))
}

func checkAccounts(t *testing.T, dir string) {
	db, _ := openAccounts(t, dir)
	require.NoError(t, db.Update(t.Context(), func(tx *percolator.Tx) error {
		for i := range 5 {
			got, err := tx.Get(t.Context(), fmt.Sprint("k", i))
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(5+i), string(got))
		}
		return tx.Put("k0", []byte("new"))
	}))
}
