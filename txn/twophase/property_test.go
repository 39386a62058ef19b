package twophase_test

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase"
)

// slowBank takes time for each call. A cancelled Prepare has its effect, and a cancelled Commit or Abort has none.
type slowBank struct {
	*bank
	delay time.Duration
}

func (b slowBank) Prepare(ctx context.Context, id txn.ID) (txn.Vote, error) {
	vote, err := b.bank.Prepare(ctx, id)
	return vote, errors.Join(err, backoff.Sleep(ctx, b.delay))
}

func (b slowBank) Commit(ctx context.Context, id txn.ID) error { return b.endSlowly(ctx, id, true) }
func (b slowBank) Abort(ctx context.Context, id txn.ID) error  { return b.endSlowly(ctx, id, false) }

func (b slowBank) endSlowly(ctx context.Context, id txn.ID, commit bool) error {
	if err := backoff.Sleep(ctx, b.delay); err != nil {
		return err
	}
	return b.end(id, commit)
}

// deposit is a transaction on an account of its own. At each bank, the amounts 1, 0 and -1 cause Yes, ReadOnly and No.
type deposit struct {
	amounts map[coterie.NodeID]int
	id      txn.ID
	err     error // the result of Run
}

// nodeMachine has three nodes. Its model is the list of the results that callers have seen.
type nodeMachine struct {
	cluster *cluster
	totals  map[coterie.NodeID]int

	mu       sync.Mutex // guards deposits
	deposits []*deposit // since the last check
}

var anyNode = rapid.SampledFrom([]coterie.NodeID{"a", "b", "c"})

func TestPropertyNode(t *testing.T) {
	testsize.Checks(t, 20, 2000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := &nodeMachine{totals: map[coterie.NodeID]int{"a": 200, "b": 200, "c": 200}}
			m.cluster = newCluster(t, 3, func(_ coterie.NodeID, b *bank) txn.Participant {
				return slowBank{b, time.Duration(rapid.IntRange(1, 20).Draw(t, "delay")) * time.Millisecond}
			})
			defer m.cluster.close()
			t.Repeat(rapid.StateMachineActions(m))
		})
	})
}

func drawAmounts(t *rapid.T) map[coterie.NodeID]int {
	return rapid.MapOfN(anyNode, rapid.SampledFrom([]int{1, 1, 0, -1}), 1, 3).Draw(t, "amounts")
}

type runFunc = func(context.Context, []coterie.NodeID, func(context.Context, txn.ID) error) error

// run calls rest at the end of the transaction's work.
func (m *nodeMachine) run(run runFunc, amounts map[coterie.NodeID]int, rest func() error) *deposit {
	d := &deposit{amounts: amounts}
	participants := slices.Sorted(maps.Keys(amounts))
	d.err = run(context.Background(), participants, func(ctx context.Context, id txn.ID) (err error) {
		clear(participants)
		d.id = id
		for node, amount := range amounts {
			b := m.cluster.banks[node]
			if failed := errors.Join(b.Add(id, string(id), amount), m.cluster.nodes[node].Enlist(ctx, id)); failed != nil {
				err = errors.Join(failed, b.Abort(ctx, id))
			}
		}
		return cmp.Or(err, rest())
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	m.deposits = append(m.deposits, d)
	return d
}

func (m *nodeMachine) RunVisible(t *rapid.T) {
	node, amounts := m.cluster.nodes[anyNode.Draw(t, "coordinator")], drawAmounts(t)
	workErr := rapid.SampledFrom([]error{nil, nil, errLocked}).Draw(t, "error of the work")
	var before twophase.Metrics
	d := m.run(node.RunVisible, amounts, func() error {
		if rapid.IntRange(0, 3).Draw(t, "nested") == 3 {
			m.RunVisible(t)
		}
		before = node.Metrics()
		return workErr
	})
	if workErr != nil || slices.Contains(slices.Collect(maps.Values(amounts)), -1) {
		require.ErrorIs(t, d.err, txn.ErrAborted)
		require.ErrorIs(t, d.err, cmp.Or(workErr, txn.ErrAborted))
		return
	}
	require.NoError(t, d.err)
	require.Equal(t, before.Committed+1, node.Metrics().Committed)
	m.requireOutcome(t, d, true)
}

// underLoad calls f while callers run transactions in loops.
func (m *nodeMachine) underLoad(t *rapid.T, f func()) {
	var callers sync.WaitGroup
	defer callers.Wait()
	for range rapid.IntRange(1, 16).Draw(t, "callers") {
		node, amounts := m.cluster.nodes[anyNode.Draw(t, "coordinator")], drawAmounts(t)
		work := time.Duration(rapid.IntRange(0, 10).Draw(t, "work")) * time.Millisecond
		callers.Go(func() {
			for range 3 {
				m.run(node.Run, amounts, func() error { return backoff.Sleep(context.Background(), work) })
			}
		})
	}
	time.Sleep(time.Duration(rapid.IntRange(0, 40).Draw(t, "load")) * time.Millisecond)
	f()
}

// Close leaves no prepared transaction at any node, even if the closed node stays down.
func (m *nodeMachine) Close(t *rapid.T) {
	id := anyNode.Draw(t, "node")
	m.underLoad(t, func() {
		began := time.Now()
		require.NoError(t, m.cluster.nodes[id].Close())
		require.LessOrEqual(t, time.Since(began), 2*time.Second)
		m.cluster.crash(id)
	})
	time.Sleep(time.Second)
	for node, b := range m.cluster.banks {
		prepared, _ := b.Prepared(t.Context())
		require.Empty(t, prepared, "%s after the Close of %s", node, id)
	}
	for _, d := range m.deposits {
		require.NotErrorIs(t, d.err, coterie.ErrUnknownOutcome)
	}
	m.cluster.start(id)
}

func (m *nodeMachine) Crash(t *rapid.T) {
	id := anyNode.Draw(t, "node")
	m.underLoad(t, func() {
		m.cluster.journals[id].fail.Store(true)
		require.NoError(t, m.cluster.ports[id].Close())
		m.cluster.crash(id)
	})
	time.Sleep(rapid.SampledFrom([]time.Duration{0, time.Minute}).Draw(t, "down"))
	m.cluster.journals[id].fail.Store(false)
	m.cluster.start(id)
}

func (m *nodeMachine) requireOutcome(t *rapid.T, d *deposit, committed bool) {
	for node, amount := range d.amounts {
		require.Equal(t, committed && amount != 0, m.cluster.banks[node].committed(d.id), "%s at %s: %v", d.id, node, d.err)
	}
}

func (m *nodeMachine) Check(t *rapid.T) {
	time.Sleep(rapid.SampledFrom([]time.Duration{time.Minute, 48 * time.Hour}).Draw(t, "idle"))
	for _, d := range m.deposits {
		committed := d.err == nil
		if errors.Is(d.err, coterie.ErrUnknownOutcome) {
			committed = slices.ContainsFunc(m.cluster.ids, func(node coterie.NodeID) bool { return m.cluster.banks[node].committed(d.id) })
		}
		m.requireOutcome(t, d, committed)
		if committed {
			for node, amount := range d.amounts {
				m.totals[node] += amount
			}
		}
	}
	m.deposits = nil
	for id, node := range m.cluster.nodes {
		require.NoError(t, node.Settle(t.Context()))
		status, err := node.Status(t.Context())
		require.NoError(t, err)
		require.Equal(t, twophase.Status{ID: id, Epoch: status.Epoch}, status)
		require.Zero(t, m.cluster.banks[id].held())
		require.Equal(t, m.totals[id], m.cluster.banks[id].total())
	}
}
