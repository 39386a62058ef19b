package released

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/paxoscommit"
	"github.com/coterie-go/coterie/txn/saga"
	"github.com/coterie-go/coterie/txn/twophase"
)

// A promise is a participant that votes Yes and remembers which transactions were committed.
type promise struct {
	mu        sync.Mutex
	committed []txn.ID
	ended     chan txn.ID
	vote      func()
}

func (p *promise) Prepare(context.Context, txn.ID) (txn.Vote, error) { p.vote(); return txn.Yes, nil }
func (p *promise) Abort(context.Context, txn.ID) error {
	return errors.New("the decision was to commit")
}
func (p *promise) Commit(_ context.Context, id txn.ID) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.committed = append(p.committed, id)
	p.ended <- id
	return nil
}

// A deaf transport drops all messages once it is told to.
type deaf struct {
	coterie.Transport
	now atomic.Bool
}

func (d *deaf) Receive(handle func(coterie.NodeID, []byte)) {
	d.Transport.Receive(func(from coterie.NodeID, payload []byte) {
		if handle != nil && !d.now.Load() {
			handle(from, payload)
		}
	})
}

type branch struct {
	*twophase.Node
	*promise
}

// startBranch starts a node that lists no peers, and startListedBranch a node that lists all three.
func startBranch(t *testing.T, p place) (branch, error) { return startBranchWith(t, p, nil) }

func startListedBranch(t *testing.T, p place) (branch, error) {
	return startBranchWith(t, p, twophase.NewPeers(three...))
}

func startBranchWith(t *testing.T, p place, peers *twophase.Peers) (branch, error) {
	hearing := &deaf{Transport: p.transport}
	resource := &promise{ended: make(chan txn.ID, 10), vote: func() { hearing.now.Store(p.id == "b") }}
	node, err := twophase.Start(twophase.Config{
		ID: p.id, Peers: peers, Transport: hearing, Journal: openLog(t, p.dir, p.id), Resource: resource, InquireAfter: 100 * time.Millisecond,
	})
	return branch{node, resource}, err
}

// writeInDoubt leaves a transaction that a has committed, and of which b knows its own vote only.
func writeInDoubt(start func(*testing.T, place) (branch, error)) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		nodes, _ := group(t, dir, start)
		time.Sleep(5 * time.Second) // b must have met the others before it turns deaf
		err := nodes["a"].Run(t.Context(), []coterie.NodeID{"a", "b"}, func(context.Context, txn.ID) error { return nil })
		require.NoError(t, err)
		writeFile(t, dir, "committed", []byte(<-nodes["a"].ended))
		status, err := nodes["b"].Status(t.Context())
		require.NoError(t, err)
		require.Equal(t, 1, status.InDoubt)
	}
}

func checkInDoubt(start func(*testing.T, place) (branch, error)) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		nodes, _ := group(t, dir, start)
		require.Equal(t, string(readFile(t, dir, "committed")), string(<-nodes["b"].ended))
	}
}

type acceptor struct {
	*paxoscommit.Node
	*promise
}

func startAcceptor(t *testing.T, p place) (acceptor, error) {
	hearing := &deaf{Transport: p.transport}
	resource := &promise{ended: make(chan txn.ID, 10), vote: func() { hearing.now.Store(p.id == "b") }}
	node, err := paxoscommit.Start(paxoscommit.Config{ID: p.id, Acceptors: three, Transport: hearing, Journal: openLog(t, p.dir, p.id), Resource: resource})
	return acceptor{node, resource}, err
}

// writeAccepted is writeInDoubt for Paxos Commit.
func writeAccepted(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startAcceptor)
	time.Sleep(5 * time.Second) // b must have met the others before it turns deaf
	err := nodes["a"].Run(t.Context(), []coterie.NodeID{"a", "b"}, func(context.Context, txn.ID) error { return nil })
	require.NoError(t, err)
	writeFile(t, dir, "committed", []byte(<-nodes["a"].ended))
	require.Empty(t, nodes["b"].ended)
}

func checkAccepted(t *testing.T, dir string) {
	nodes, _ := group(t, dir, startAcceptor)
	require.Equal(t, string(readFile(t, dir, "committed")), string(<-nodes["b"].ended))
}

func startSagas(t *testing.T, dir string, pay func(ctx context.Context) error) *saga.Engine {
	engine, err := saga.Start(saga.Config{Journal: openLog(t, dir, "a"), Owner: "a", MaxBackoff: time.Minute, Definitions: []saga.Definition{{
		Name: "order", Steps: []saga.Step{
			{
				Name: "reserve",
				Do:   func(context.Context, saga.Call) ([]byte, error) { return []byte("r-1"), nil },
				Undo: func(context.Context, saga.Call) error { return nil },
			},
			{Name: "pay", Do: func(ctx context.Context, c saga.Call) ([]byte, error) {
				switch string(c.Input) {
				case "poor":
					return nil, saga.Rejected(errors.New("no money"))
				case "slow":
					return nil, pay(ctx)
				}
				return append([]byte("paid for "), c.Results["reserve"]...), nil
			}},
		},
	}}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, engine.Close()) })
	return engine
}

// writeSagas leaves one saga done, one compensated and one that a stop left between its steps.
func writeSagas(t *testing.T, dir string) {
	paying, cancel := context.WithCancel(t.Context())
	engine := startSagas(t, dir, func(ctx context.Context) error {
		cancel()
		<-ctx.Done()
		return ctx.Err()
	})
	require.NoError(t, engine.Run(t.Context(), "order", "rich", []byte("rich")))
	require.ErrorIs(t, engine.Run(t.Context(), "order", "poor", []byte("poor")), saga.ErrCompensated)
	require.ErrorIs(t, engine.Run(paying, "order", "slow", []byte("slow")), context.Canceled)
}

func checkSagas(t *testing.T, dir string) {
	engine := startSagas(t, dir, func(context.Context) error { return nil })
	require.NoError(t, engine.Run(t.Context(), "order", "slow", []byte("slow")))
	for id, want := range map[string]saga.State{"rich": saga.Done, "poor": saga.Compensated, "slow": saga.Done} {
		status, err := engine.Status(id)
		require.NoError(t, err)
		require.Equal(t, want, status.State, id)
	}
}

// writeCancelled copies the journal as a crash would leave it, after Cancel and before the end of the step.
func writeCancelled(t *testing.T, dir string) {
	running := t.TempDir()
	paying, copied := make(chan struct{}), make(chan struct{})
	defer close(copied)
	engine := startSagas(t, running, func(ctx context.Context) error {
		close(paying)
		<-copied
		return ctx.Err()
	})
	require.NoError(t, engine.Begin(t.Context(), "order", "slow", []byte("slow")))
	<-paying
	require.NoError(t, engine.Cancel("slow", errors.New("the customer has left")))
	require.NoError(t, os.CopyFS(dir, os.DirFS(running)))
}

func checkCancelled(t *testing.T, dir string) {
	err := startSagas(t, dir, func(context.Context) error { return nil }).Wait(t.Context(), "slow")
	require.ErrorIs(t, err, saga.ErrCompensated)
	require.ErrorContains(t, err, "the customer has left")
}

func openStore(t *testing.T, dir string) *mvcc.Store {
	store, err := mvcc.Open(mvcc.Config{Journal: openLog(t, dir, "a"), CheckpointBytes: 4 << 10})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return store
}

func writeStore(t *testing.T, dir string) { fillStore(t, openStore(t, dir)) }
func checkStore(t *testing.T, dir string) { checkFilled(t, openStore(t, dir)) }

func fillStore(t *testing.T, store *mvcc.Store) {
	for i := range 300 {
		require.NoError(t, store.Update(t.Context(), func(tx *mvcc.Tx) error {
			return errors.Join(tx.Put(fmt.Sprintf("k%03d", i), fmt.Appendf(nil, "v%d", i)), tx.Put("last", fmt.Append(nil, i)))
		}))
	}
	require.NoError(t, store.Update(t.Context(), func(tx *mvcc.Tx) error { return tx.Delete("k007") }))
}

func checkFilled(t *testing.T, store *mvcc.Store) {
	require.NoError(t, store.View(t.Context(), func(tx *mvcc.Tx) error {
		n := 0
		for key, value := range tx.Scan("k", "l") {
			require.Equal(t, key, fmt.Sprintf("k%03s", value[1:]))
			n++
		}
		require.Equal(t, 299, n)
		last, _ := tx.Get("last")
		require.Equal(t, "299", string(last))
		return nil
	}))
}

func writeLog(t *testing.T, dir string) {
	log := openLog(t, dir, "a")
	other := log.Stream("other")
	for i := range 500 {
		require.NoError(t, errors.Join(log.Append(fmt.Appendf(nil, "record %d", i)), other.Append(bytes.Repeat([]byte{byte(i)}, i))))
	}
	require.NoError(t, log.Keep(100))
}

func checkLog(t *testing.T, dir string) {
	log := openLog(t, dir, "a")
	var records []string
	require.NoError(t, log.Replay(func(r []byte) error { records = append(records, string(r)); return nil }))
	require.GreaterOrEqual(t, len(records), 100)
	for i, r := range records {
		require.Equal(t, fmt.Sprintf("record %d", 500-len(records)+i), r)
	}
	size := 0
	require.NoError(t, log.Stream("other").Replay(func(r []byte) error { size += len(r); return nil }))
	require.Equal(t, 499*500/2, size)
	require.NoError(t, log.Append([]byte("new")))
}

// startServer serves one method that counts its calls.
func startServer(t *testing.T, dir string, calls *atomic.Int64) (*rpc.Server, *testkit.Pipes) {
	server, err := rpc.NewServer(rpc.ServerConfig{Journal: openLog(t, dir, "a")})
	require.NoError(t, err)
	rpc.Handle(server, "add", func(_ context.Context, n int) (int, error) { return int(calls.Add(int64(n))), nil })
	listener := testkit.NewPipes()
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return server, listener
}

// A tap keeps the bytes that a client sends.
type tap struct {
	net.Conn
	mu   *sync.Mutex
	sent *bytes.Buffer
}

func (c tap) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sent.Write(b)
	return c.Conn.Write(b)
}

// writeCalls leaves the table of a server that has executed one at-most-once call, and the bytes of the request.
func writeCalls(t *testing.T, dir string) {
	var calls atomic.Int64
	_, listener := startServer(t, dir, &calls)
	var mu sync.Mutex
	var sent bytes.Buffer
	client, err := rpc.NewClient(rpc.ClientConfig{
		Options: rpc.Options{Semantics: rpc.AtMostOnce},
		Dial: func(ctx context.Context) (net.Conn, error) {
			conn, err := listener.Dial(ctx)
			return tap{conn, &mu, &sent}, err
		},
	})
	require.NoError(t, err)
	defer client.Close()
	got, err := rpc.Call[int, int](t.Context(), client, "add", 5)
	require.NoError(t, err)
	require.Equal(t, 5, got)
	mu.Lock()
	defer mu.Unlock()
	writeFile(t, dir, "request", sent.Bytes())
}

// checkCalls sends the request again: the server answers it from its table.
func checkCalls(t *testing.T, dir string) {
	var calls atomic.Int64
	server, listener := startServer(t, dir, &calls)
	conn, err := listener.Dial(t.Context())
	require.NoError(t, err)
	defer conn.Close()
	go func() { _, _ = io.Copy(io.Discard, conn) }()
	_, err = conn.Write(withSupportedHello(t, readFile(t, dir, "request")))
	require.NoError(t, err)
	require.Eventually(t, func() bool { return server.Metrics().Repeats == 1 }, 30*time.Second, time.Millisecond)
	require.Zero(t, calls.Load())
}

// withSupportedHello replaces the first frame of a connection, because the server rejects the hello of the oldest clients.
func withSupportedHello(t *testing.T, sent []byte) []byte {
	const headerBytes = 10 // format, kind, length, checksum
	hello, err := hex.DecodeString("01010000000f657bf0370a02068080800208c0c393070c0800")
	require.NoError(t, err)
	return append(hello, sent[headerBytes+binary.BigEndian.Uint32(sent[2:]):]...)
}
