package txn_test

import (
	"context"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/tcp"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/paxoscommit"
	"github.com/coterie-go/coterie/txn/twophase"
)

// slowResource votes Yes, and takes 5 ms for each Commit.
type slowResource struct{}

func (slowResource) Prepare(context.Context, txn.ID) (txn.Vote, error) { return txn.Yes, nil }
func (slowResource) Abort(context.Context, txn.ID) error               { return nil }

func (slowResource) Commit(ctx context.Context, _ txn.ID) error {
	time.Sleep(5 * time.Millisecond)
	return ctx.Err()
}

// faultyJournal fails each sync after a delay, once the delay is set.
type faultyJournal struct {
	host.MemoryJournal
	delay atomic.Int64
}

func (j *faultyJournal) Append(records ...[]byte) error {
	if delay := j.delay.Load(); delay > 0 {
		time.Sleep(time.Duration(delay))
		return io.ErrShortWrite
	}
	return j.MemoryJournal.Append(records...)
}

// closingNode is a node of either commit protocol.
type closingNode struct {
	io.Closer
	run  func(context.Context, []coterie.NodeID, func(context.Context, txn.ID) error) error
	idle func() bool // reports that no transaction is open
}

type startClosingNode func(*testing.T, coterie.Transport, coterie.Journal, txn.Participant, *slog.Logger) closingNode

func startTwoPhase(t *testing.T, link coterie.Transport, journal coterie.Journal, resource txn.Participant, log *slog.Logger) closingNode {
	t.Helper()
	n, err := twophase.Start(twophase.Config{ID: link.LocalID(), Transport: link, Journal: journal, Resource: resource, Log: log})
	require.NoError(t, err)
	t.Cleanup(func() { n.Close(); link.Close() })
	return closingNode{n, n.Run, func() bool {
		s, err := n.Status(t.Context())
		return err == nil && len(s.Coordinating) == 0
	}}
}

func startPaxosCommit(t *testing.T, link coterie.Transport, journal coterie.Journal, resource txn.Participant, log *slog.Logger) closingNode {
	t.Helper()
	n, err := paxoscommit.Start(paxoscommit.Config{
		ID: link.LocalID(), Acceptors: []coterie.NodeID{"a"}, Transport: link, Journal: journal, Resource: resource, Log: log,
	})
	require.NoError(t, err)
	t.Cleanup(func() { n.Close(); link.Close() })
	return closingNode{n, n.Run, func() bool {
		s, err := n.Status(t.Context())
		return err == nil && s.Accepting+len(s.Unacknowledged) == 0
	}}
}

var closingProtocols = map[string]startClosingNode{"twophase": startTwoPhase, "paxoscommit": startPaxosCommit}

// committedPair is two nodes whose transaction has just been decided.
type committedPair struct {
	coordinator, participant closingNode
	journal                  faultyJournal      // the participant's journal
	reopen                   func() closingNode // starts the coordinator again
}

func withCommittedPair(t *testing.T, f func(*testing.T, *committedPair)) {
	t.Helper()
	for name, start := range closingProtocols {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := transport.NewNetwork(transport.NetworkConfig{})
				link, journal := network.Join("a"), new(host.MemoryJournal)
				p := &committedPair{reopen: func() closingNode { return start(t, link, journal, slowResource{}, nil) }}
				p.coordinator = p.reopen()
				p.participant = start(t, network.Join("b"), &p.journal, slowResource{}, nil)
				require.NoError(t, p.coordinator.run(t.Context(), []coterie.NodeID{"a", "b"}, nil))
				f(t, p)
			})
		})
	}
}

func TestCloseLeavesNoTransactionOpen(t *testing.T) {
	withCommittedPair(t, func(t *testing.T, p *committedPair) {
		began := time.Now()
		require.NoError(t, p.participant.Close())
		require.NoError(t, p.coordinator.Close())
		require.Less(t, time.Since(began), 20*time.Millisecond, "no timeout passes between healthy nodes")
		require.True(t, p.reopen().idle())
	})
}

func TestCloseAcknowledgesOnlyDurableRecords(t *testing.T) {
	for delay, want := range map[time.Duration]error{time.Millisecond: io.ErrShortWrite, time.Minute: host.ErrJournalStuck} {
		withCommittedPair(t, func(t *testing.T, p *committedPair) {
			p.journal.delay.Store(int64(delay))
			began := time.Now()
			require.ErrorIs(t, p.participant.Close(), want)
			require.Less(t, time.Since(began), 11*time.Second)
			time.Sleep(2 * time.Minute)
			require.False(t, p.coordinator.idle())
		})
	}
}

func TestCloseAfterTheJournalIsNoError(t *testing.T) {
	withCommittedPair(t, func(t *testing.T, p *committedPair) {
		synctest.Wait()
		require.NoError(t, p.journal.Close())
		require.NoError(t, p.participant.Close())
		require.NoError(t, p.participant.Close())
	})
}

func TestCloseGivesUpOnAStoppedCoordinator(t *testing.T) {
	withCommittedPair(t, func(t *testing.T, p *committedPair) {
		require.NoError(t, p.coordinator.Close())
		began := time.Now()
		require.NoError(t, p.participant.Close())
		require.LessOrEqual(t, time.Since(began), 500*time.Millisecond)
	})
}

// queuedLink keeps each payload in a queue for 10 ms. Close drops the queue, as package tcp does.
type queuedLink struct {
	coterie.Transport
	latency time.Duration
	sent    atomic.Int64
}

func (l *queuedLink) Send(to coterie.NodeID, payload []byte) error {
	delay := l.latency + 10*time.Millisecond + time.Duration(l.sent.Add(1)) // equal times would lose the order
	time.AfterFunc(delay, func() { l.Transport.Send(to, payload) })
	return nil
}

// retire commits one transaction, and closes its participant and that node's transport. It returns when the coordinator is idle.
func retire(t *testing.T, start startClosingNode, a, b coterie.Transport, pause time.Duration) {
	t.Helper()
	coordinator := start(t, a, new(host.MemoryJournal), slowResource{}, nil)
	participant := start(t, b, new(host.MemoryJournal), slowResource{}, nil)
	require.NoError(t, coordinator.run(t.Context(), []coterie.NodeID{"b"}, nil))
	time.Sleep(pause)
	require.NoError(t, participant.Close())
	require.NoError(t, b.Close())
	require.Eventually(t, coordinator.idle, 20*time.Second, 10*time.Millisecond)
}

// With a longer pause, the acknowledgement is in the queue before Close begins.
func TestCloseWaitsForTheQueueOfTheTransport(t *testing.T) {
	for _, start := range closingProtocols {
		for pause := time.Duration(0); pause < 60*time.Millisecond; pause += 4 * time.Millisecond {
			synctest.Test(t, func(t *testing.T) {
				network := transport.NewNetwork(transport.NetworkConfig{})
				retire(t, start, network.Join("a"), &queuedLink{Transport: network.Join("b")}, pause)
			})
		}
	}
}

func TestCloseWaitsForADistantDecision(t *testing.T) {
	for _, start := range closingProtocols {
		synctest.Test(t, func(t *testing.T) {
			network := transport.NewNetwork(transport.NetworkConfig{})
			retire(t, start, &queuedLink{Transport: network.Join("a"), latency: 600 * time.Millisecond}, network.Join("b"), 0)
		})
	}
}

func TestCloseAcknowledgesOverTCP(t *testing.T) {
	for _, start := range closingProtocols {
		a, err := tcp.Start(tcp.Config{ID: "a", Listen: "127.0.0.1:0"})
		require.NoError(t, err)
		b, err := tcp.Start(tcp.Config{ID: "b", Listen: "127.0.0.1:0"})
		require.NoError(t, err)
		require.NoError(t, a.SetPeer("b", b.Addr().String()))
		require.NoError(t, b.SetPeer("a", a.Addr().String()))
		retire(t, start, a, b, 0)
	}
}
