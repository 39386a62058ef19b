package protocols

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/epaxos"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/durabletest"
	"github.com/coterie-go/coterie/transport/host"
)

// metered stands for a wrapper for metrics. Only unwrappable declares its inner machine.
type (
	metered     struct{ coterie.StateMachine }
	unwrappable struct{ coterie.StateMachine }
)

func (w unwrappable) Unwrap() coterie.StateMachine { return w.StateMachine }

const orderedProtocols = "raft paxos chain primarybackup pbft hotstuff tendermint"

func TestWrapperWithoutUnwrapIsRejected(t *testing.T) {
	onEach(t, orderedProtocols, "abcd", func(g *group) {
		err := g.tryStart("a", metered{new(tally)})
		require.ErrorContains(g, err, "Config.StateMachine: protocols.metered hides the method CheckCommand of the *protocols.tally")
		require.ErrorContains(g, err, "Unwrap() coterie.StateMachine")
		require.Empty(g, g.names(g.member("a")))
	})
}

func TestLimitsSettleBehindAWrapper(t *testing.T) {
	onEach(t, "raft paxos chain primarybackup", "a", func(g *group) {
		a := g.start("a", unwrappable{&tally{limit: 100}})
		g.write(a, 10)
		require.NoError(g, a.Close())
		g.start("a", unwrappable{&tally{limit: 3}})
		require.Equal(g, "10", g.read(a), "the replay uses the limit in the log")
	})
}

func TestWrappedDurableMachineStoresEachWriteOnce(t *testing.T) {
	onEach(t, "raft paxos", "a", func(g *group) {
		database := new(durabletest.Disk)
		a := g.start("a", unwrappable{&durabletest.Counter{Disk: database}})
		for range 10 {
			_, err := patiently(a.Propose, "word")
			require.NoError(g, err)
		}
		require.NoError(g, a.Close())
		g.start("a", unwrappable{&durabletest.Counter{Disk: database}})
		count, err := patiently(a.Read, "word")
		require.NoError(g, err)
		require.Equal(g, "10", count)
	})
}

// wrappedStore starts a node of one member, whose machine is a wrapped kv.Store.
func wrappedStore(g *group) (*raft.Node, *kv.Client) {
	store, err := kv.New(kv.Config{})
	require.NoError(g, err)
	node, err := raft.Start(raft.Config{
		ID: "a", Voters: g.Voters(), StateMachine: unwrappable{store}, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
	})
	require.NoError(g, err)
	g.Cleanup(func() { _ = node.Close() })
	client, err := kv.NewClient(kv.ClientConfig{Replica: node})
	require.NoError(g, err)
	return node, client
}

func TestWrappedStoreEndsAnIdleLease(t *testing.T) {
	onEach(t, "raft", "a", func(g *group) {
		_, client := wrappedStore(g)
		lease, err := client.Grant(g.Context(), 5*time.Second)
		require.NoError(g, err)
		_, err = client.Txn(g.Context(), kv.Txn{Then: []kv.Op{kv.Put{Key: "holder", Lease: lease}}})
		require.NoError(g, err)
		time.Sleep(time.Minute)
		_, err = client.Get(g.Context(), "holder")
		require.ErrorIs(g, err, kv.ErrNotFound)
	})
}

func TestWrappedStoreRepeatsNoRevisionAfterARestore(t *testing.T) {
	onEach(t, "raft", "a", func(g *group) {
		ctx := g.Context()
		put := func(client *kv.Client) uint64 {
			revision, err := client.Put(ctx, "key", nil)
			require.NoError(g, err)
			return revision
		}
		original, client := wrappedStore(g)
		put(client)
		view, err := original.Freeze(ctx)
		require.NoError(g, err)
		defer view.Close()
		var backup bytes.Buffer
		_, err = view.Write(ctx, 0, &backup)
		require.NoError(g, err)
		lost := put(client)

		restored, client := wrappedStore(g)
		require.NoError(g, restored.Restore(ctx, &backup, 1000))
		require.Greater(g, put(client), lost)
	})
}

type (
	meteredUnordered     struct{ epaxos.StateMachine }
	unwrappableUnordered struct{ epaxos.StateMachine }
	uniqueUnordered      struct{ unwrappableUnordered }
)

func (w unwrappableUnordered) Unwrap() epaxos.StateMachine { return w.StateMachine }

func (w uniqueUnordered) ApplyUnique(command []byte, unique uint64) []byte {
	return w.StateMachine.(epaxos.UniqueApplier).ApplyUnique(command, unique)
}

func TestWrapperOnEPaxosNeedsUnwrapAndApplyUnique(t *testing.T) {
	onEach(t, "epaxos", "a", func(g *group) {
		a := g.member("a")
		start := func(machine epaxos.StateMachine) (*epaxos.Node, error) {
			return epaxos.Start(epaxos.Config{ID: "a", Peers: g.Voters(), StateMachine: machine, Transport: a.link, Journal: a.journal, Snapshots: a.files})
		}
		inner := conflicting{new(tally)}
		_, err := start(meteredUnordered{inner})
		require.ErrorContains(g, err, "Unwrap() epaxos.StateMachine")
		_, err = start(unwrappableUnordered{inner})
		require.ErrorContains(g, err, "hides the method ApplyUnique")

		node, err := start(uniqueUnordered{unwrappableUnordered{inner}})
		require.NoError(g, err)
		defer node.Close()
		_, err = patiently(node.Propose, "bad")
		require.ErrorIs(g, err, errBad)
	})
}

type placedJournal struct{ host.MemoryJournal }

func (*placedJournal) CheckPlace() error { return io.ErrClosedPipe }

// journalInField keeps its journal where coterie.As does not look.
type journalInField struct {
	host.MemoryJournal
	inner coterie.Journal
}

func TestJournalThatHidesCheckPlaceIsRejected(t *testing.T) {
	onEach(t, orderedProtocols+" epaxos", "abcd", func(g *group) {
		g.member("a").journal = &journalInField{inner: new(placedJournal)}
		err := g.tryStart("a", new(tally))
		require.ErrorContains(g, err, "Config.Journal: *protocols.journalInField hides the method CheckPlace")
		require.ErrorContains(g, err, "Unwrap() coterie.Journal")
	})
}

// informed keeps the log and the laggards that its node passes.
type informed struct {
	tally
	log      *slog.Logger
	laggards atomic.Value
}

func (m *informed) SetLog(log *slog.Logger)          { m.log = log }
func (m *informed) SetLaggards(ids []coterie.NodeID) { m.laggards.Store(ids) }

func TestWrappedMachineGetsTheLogAndTheLaggards(t *testing.T) {
	onEach(t, "raft paxos", "abc", func(g *group) {
		newer := &informed{tally: tally{rules: 2}}
		a := g.start("a", unwrappable{newer})
		g.start("b", &tally{rules: 2})
		g.start("c", new(tally))
		time.Sleep(time.Minute)
		require.Equal(g, []coterie.NodeID{"c"}, newer.laggards.Load())
		newer.log.Warn("from the machine")
		require.Contains(g, a.log.String(), "from the machine")
	})
}
