package paxoscommit

import (
	"context"
	"errors"
	"io"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/txnid"
	"github.com/coterie-go/coterie/txn/internal/txntest"
	"github.com/coterie-go/coterie/txn/mvcc"
)

var everyNode = []coterie.NodeID{"a", "b", "x", "y"}

// site is a node with its store. The acceptors are a, b and x. The participants are x and y.
type site struct {
	*Node
	store *mvcc.Store
}

func startSites(t *testing.T) (sites map[coterie.NodeID]site, restart func(coterie.NodeID)) {
	t.Helper()
	sites = map[coterie.NodeID]site{}
	start := func(cfg Config) {
		store, err := mvcc.Open(mvcc.Config{History: time.Hour})
		require.NoError(t, err)
		cfg.Resource = store
		node, err := Start(cfg)
		require.NoError(t, err)
		t.Cleanup(func() { node.Close(); cfg.Transport.Close() })
		sites[cfg.ID] = site{node, store}
	}
	net := transport.NewNetwork(transport.NetworkConfig{})
	for _, id := range everyNode {
		start(Config{ID: id, Acceptors: everyNode[:3], Transport: net.Join(id), Journal: &host.MemoryJournal{}})
	}
	return sites, func(id coterie.NodeID) { sites[id].Close(); start(sites[id].cfg) }
}

func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, members := t.Context(), everyNode[2:]
		sites, restart := startSites(t)
		node := sites["y"]
		write := func(_ context.Context, id txn.ID) error {
			x, _ := sites["x"].store.Join(id)
			y, _ := node.store.Join(id)
			return errors.Join(x.Put(string(id), nil), y.Put(string(id), nil))
		}
		at, err := node.RunTimed(ctx, members, write)
		require.NoError(t, err)
		for _, id := range members {
			for want := range 2 {
				tx, err := sites[id].store.ReadAt(ctx, clock.Timestamp{Time: at.Time - 1 + uint64(want)})
				require.NoError(t, err)
				require.Len(t, maps.Collect(tx.Scan("", "")), want, "both stores commit at one time")
				tx.Abort(ctx, "")
			}
		}

		require.ErrorContains(t, node.Run(ctx, nil, write), "participants")
		require.ErrorIs(t, node.Run(ctx, members, nil), txn.ErrAborted)
		require.ErrorContains(t, node.Run(ctx, []coterie.NodeID{"absent"}, write), "absent did not answer")
		require.ErrorIs(t, node.Run(ctx, members, func(ctx context.Context, id txn.ID) error { write(ctx, id); return io.EOF }), io.EOF)
		require.Panics(t, func() { node.Run(ctx, members, func(ctx context.Context, id txn.ID) error { panic(write(ctx, id)) }) })
		require.ErrorContains(t, node.Run(ctx, members, func(ctx context.Context, id txn.ID) error {
			restart("x")
			return write(ctx, id)
		}), "restarted")
		require.ErrorContains(t, node.Run(ctx, members, func(ctx context.Context, id txn.ID) error {
			require.NoError(t, sites["x"].Enlist(ctx, id))
			defer time.Sleep(time.Minute)
			return write(ctx, id)
		}), "already ended")
		synctest.Wait()
		require.Zero(t, node.store.Metrics().Active+sites["x"].store.Metrics().Active)

		sites["a"].Close()
		require.NoError(t, node.Run(ctx, members, write))
		synctest.Wait()
		begun := time.Now()
		require.NoError(t, node.Run(ctx, members, write))
		require.Zero(t, time.Since(begun), "the route avoids the dead acceptor")

		sites["b"].Close()
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		require.ErrorIs(t, node.Run(short, members, write), coterie.ErrUnknownOutcome)
		require.ErrorIs(t, node.Run(ctx, members, write), coterie.ErrUnknownOutcome, "the coordinator's timeout ends")
	})
}

// stuck is a resource that never answers.
type stuck struct{ txn.Participant }

func (stuck) Prepare(ctx context.Context, _ txn.ID) (txn.Vote, error) {
	<-ctx.Done()
	return txn.No, ctx.Err()
}

func TestStuckParticipantStopsOnlyItsOwnTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxOpen = 5
		ctx, net := t.Context(), transport.NewNetwork(transport.NetworkConfig{})
		start := func(id coterie.NodeID, resource txn.Participant) *Node {
			link := net.Join(id)
			node, err := Start(Config{
				ID: id, Acceptors: everyNode[:1], Transport: link, Journal: new(host.MemoryJournal), Resource: resource, MaxOpen: maxOpen,
			})
			require.NoError(t, err)
			t.Cleanup(func() { node.Close(); link.Close() })
			return node
		}
		store, err := mvcc.Open(mvcc.Config{})
		require.NoError(t, err)
		acceptor, web := start("a", nil), start("web", nil)
		start("well", store)
		start("sick", stuck{})
		results := make(chan error, maxOpen)
		for range maxOpen {
			go func() { results <- web.Run(ctx, []coterie.NodeID{"sick"}, nil) }()
		}
		for range 2 { // while the calls wait, and after their aborts
			synctest.Wait()
			require.ErrorContains(t, web.Run(ctx, []coterie.NodeID{"well", "sick"}, nil), `"sick" reach Config.MaxOpen`)
			require.NoError(t, web.Run(ctx, []coterie.NodeID{"well"}, func(_ context.Context, id txn.ID) error {
				_, err := store.Join(id)
				return err
			}))
			time.Sleep(time.Hour)
		}
		for range maxOpen {
			require.ErrorIs(t, <-results, txn.ErrAborted)
		}
		status, err := acceptor.Status(ctx)
		require.NoError(t, err)
		require.Equal(t, Status{Accepting: maxOpen, Unacknowledged: map[coterie.NodeID]int{"sick": maxOpen}}, status)
	})
}

func TestFinishedIsBoundedAndForgetsNothing(t *testing.T) {
	f := &sampleCore().finished
	for seq := range uint64(maxFinished + 10) {
		f.add(txnid.Make("a", 1, seq), true)
	}
	require.Equal(t, maxFinished, f.voted.Len())
	require.True(t, f.mayHave("a/1/3"))
	require.False(t, f.mayHave("a/2/3") || f.mayHave("b/1/3"))
}

func sampleCore() *Core {
	c, _ := NewCore(Config{ID: "a", Acceptors: everyNode[:3]})
	return c
}

func samplePayloads() (all [][]byte) {
	for k := kindAsk; k <= kindPhase2b; k++ {
		m := message{k, "b/1/2", 3, route{leader: 1, acceptors: 3}, "why", paxos.Ballot{Round: 4, Node: "b"}, everyNode[:2], nil}
		if k >= kindPhase1b {
			m.proposals = []paxos.Proposal{{Ballot: ballotZero, Value: valueOf(1)}, {}}
		}
		all = append(all, m.append(sampleCore().header(0)))
	}
	return all
}

func TestGoldenFormats(t *testing.T) { txntest.Golden(t, "format1.hex", samplePayloads()...) }

func TestTimeoutTravelsAboveTheAcceptors(t *testing.T) {
	m := message{kind: kindVote, id: "b/1/2", route: route{2, 1<<MaxAcceptors - 1, 610 * time.Second}, members: everyNode[:2]}
	payload := m.append(sampleCore().header(0))
	txntest.Golden(t, "patience.hex", payload)
	list, err := sampleCore().decode(nil, payload)
	require.NoError(t, err)
	require.Equal(t, []message{m}, list)
}

func TestForeignDataIsRejected(t *testing.T) {
	other, _ := NewCore(Config{ID: "a", Acceptors: everyNode[1:]})
	require.ErrorContains(t, other.Step(time.Now(), "b", samplePayloads()[0]), "Config.Acceptors")
	require.ErrorContains(t, sampleCore().Step(time.Now(), "y", samplePayloads()[kindDecision-1]), "must not send")
	require.ErrorContains(t, sampleCore().Replay(samplePayloads()[kindIncarnation-1]), "belongs to")
	require.ErrorAs(t, other.Replay([]byte{format + 1}), new(*coterie.FormatError))
}

func FuzzStepAndReplay(f *testing.F) {
	for _, payload := range samplePayloads() {
		f.Add(payload)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		c, now := sampleCore(), time.Unix(1, 0)
		c.Replay(data)
		if c.Step(now, "b", data) != nil {
			require.Zero(t, c.Ready())
		}
		c.Tick(now.Add(time.Hour))
		c.Ready()
	})
}

func TestCoordinatorWithoutItsJournalUsesNoIDAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sites, _ := startSites(t)
		sites["y"].Close()
		var epochs []uint64
		for range 2 {
			time.Sleep(time.Millisecond)
			cfg := sites["y"].cfg
			cfg.Journal = new(host.MemoryJournal)
			node, err := Start(cfg)
			require.NoError(t, err)
			require.ErrorIs(t, node.Run(t.Context(), everyNode[2:3], func(_ context.Context, id txn.ID) error {
				_, epoch, _, _ := txnid.Parse(id)
				epochs = append(epochs, epoch)
				return io.EOF
			}), io.EOF)
			node.Close()
		}
		require.Less(t, epochs[0], epochs[1])
	})
}

// The coordinator may abort on the No alone, so no other vote must reach the acceptors afterwards.
func TestClosingParticipantKeepsItsNo(t *testing.T) {
	for _, vote := range []txn.Vote{txn.Yes, txn.ReadOnly} {
		c, err := NewCore(Config{ID: "b", Acceptors: []coterie.NodeID{"a"}})
		require.NoError(t, err)
		now := time.Unix(1, 0)
		c.Tick(now)
		c.onPrepare(&message{kind: kindPrepare, id: "a/1/1", members: []coterie.NodeID{"b"}, number: c.epoch})
		c.beginClose(now)
		require.NoError(t, c.Voted(now, "a/1/1", vote, clock.Timestamp{}, ""))
		require.Empty(t, c.Status().InDoubt)
		require.Equal(t, []any{PrepareAsked{"a/1/1"}, SettleAsked{ID: "a/1/1"}}, c.Ready().Events)
	}
}
