package quorum_test

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/quorum"
)

// votes is the model of a Tally: the first vote of each node.
type votes map[coterie.NodeID]bool

func (v votes) outcome(f formula, asked []coterie.NodeID) quorum.Outcome {
	best := votes{}
	for _, id := range asked {
		best[id] = true
	}
	maps.Copy(best, v)
	switch {
	case f.holds(v):
		return quorum.Won
	case !f.holds(best):
		return quorum.Lost
	}
	return quorum.Pending
}

func TestPropertyTally(t *testing.T) {
	testsize.Checks(t, 200, 20000)
	everyone := names(8)
	rapid.Check(t, func(t *rapid.T) {
		f := drawFormula(t, names(rapid.IntRange(1, 7).Draw(t, "n")), 3)
		tally, model, ballot := quorum.NewTally(f.sys, 1), votes{}, uint64(1)
		t.Repeat(map[string]func(*rapid.T){
			"AddAt": func(t *rapid.T) {
				for _, id := range rapid.SliceOf(rapid.SampledFrom(everyone)).Draw(t, "from") {
					at := rapid.SampledFrom([]uint64{ballot, ballot, ballot - 1, ballot + 1}).Draw(t, "ballot")
					yes := rapid.Bool().Draw(t, "yes")
					if _, again := model[id]; at == ballot && !again && f.sys.Has(id) {
						model[id] = yes
					}
					require.Equal(t, model.outcome(f, everyone), tally.AddAt(at, id, yes))
				}
			},
			"change an assigned copy": func(t *rapid.T) {
				assigned := tally
				assigned.Add(rapid.SampledFrom(everyone).Draw(t, "from"), true)
			},
			"Reset": func(*rapid.T) {
				ballot++
				tally.Reset(ballot)
				clear(model)
			},
			"": func(t *rapid.T) {
				got := votes{}
				for _, id := range everyone {
					if yes, answered := tally.Answered(id); answered {
						got[id] = yes
					}
				}
				require.Equal(t, model, got)
				require.Equal(t, model.outcome(f, everyone), tally.Outcome())
				require.Equal(t, ballot, tally.Ballot())
			},
		})
	})
}

func TestPropertySet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		set, model := quorum.Set(0), map[int]bool{}
		add := func(i int) {
			set = set.With(i)
			model[i] = true
		}
		remove := func(i int) {
			set = set.Without(i)
			delete(model, i)
		}
		t.Repeat(map[string]func(*rapid.T){
			"With": func(t *rapid.T) { add(rapid.IntRange(0, quorum.MaxNodes-1).Draw(t, "node")) },
			"range": func(t *rapid.T) {
				habittest.Range(t, habittest.Loop[int]{
					Keys: slices.Sorted(maps.Keys(model)), All: set.All(), Remove: remove, Update: add, Snapshot: true,
				})
			},
			"": func(t *rapid.T) {
				all := set.All()
				for range 2 {
					require.Equal(t, slices.Sorted(maps.Keys(model)), slices.Collect(all))
				}
				require.Equal(t, len(model), set.Len())
			},
		})
	})
}

// drawTwoLevels returns an expression of depth 2 that names each node once.
func drawTwoLevels(t *rapid.T, ids []coterie.NodeID) quorum.System {
	var groups []quorum.System
	for _, group := range rapid.SampledFrom(splits(rapid.Permutation(ids).Draw(t, "order"))).Draw(t, "groups") {
		groups = append(groups, quorum.Threshold(rapid.IntRange(1, len(group)).Draw(t, "nodes"), group...))
	}
	return quorum.Choose(rapid.IntRange(1, len(groups)).Draw(t, "k"), groups...)
}

func TestPropertySearchBeatsEachRival(t *testing.T) {
	testsize.Checks(t, 100, 2000)
	objectives := []func(quorum.Report) float64{quorum.Load: byLoad, quorum.Network: byNetwork, quorum.Latency: byLatency}
	rapid.Check(t, func(t *rapid.T) {
		ids := names(rapid.IntRange(2, 4).Draw(t, "n"))
		m := quorum.Model{ReadFraction: float64(rapid.IntRange(0, 4).Draw(t, "fraction")) / 4, Nodes: profiles{}}
		for _, id := range ids {
			m.Nodes[id] = quorum.Profile{
				Reads:   float64(rapid.IntRange(1, 3).Draw(t, "reads")),
				Latency: time.Duration(rapid.IntRange(0, 3).Draw(t, "latency")) * time.Second,
			}
		}
		rival, err := quorum.FromReads(drawTwoLevels(t, ids))
		require.NoError(t, err)
		for objective, cost := range objectives {
			m.Optimize = quorum.Objective(objective)
			_, report, err := rival.Analyse(m)
			require.NoError(t, err)
			found, err := quorum.Search(t.Context(), quorum.SearchConfig{Nodes: ids, Model: m, Resilience: rival.Resilience()})
			require.NoError(t, err)
			require.LessOrEqual(t, cost(found.Report), cost(report)+1e-6, "%v has less %v than %v", rival, m.Optimize, found.System)
		}
	})
}

// callMachine makes calls that share one Stragglers. Each call meets nodes with new delays, values and failures.
type callMachine struct {
	formula    formula
	stragglers *quorum.Stragglers
	closed     bool
	clusters   []*cluster

	mu          sync.Mutex // guards reports
	reports     []coterie.NodeID
	wantReports []coterie.NodeID
}

func TestPropertyCall(t *testing.T) {
	testsize.Checks(t, 100, 2000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := &callMachine{formula: drawFormula(t, names(rapid.IntRange(1, 6).Draw(t, "n")), 2)}
			m.open()
			defer func() { m.stragglers.Close() }()
			t.Repeat(rapid.StateMachineActions(m))
		})
	})
}

func (m *callMachine) open() {
	m.closed = false
	m.stragglers = &quorum.Stragglers{Report: func(e quorum.NodeError) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.reports = append(m.reports, e.Node)
	}}
}

// draw returns the nodes to ask, in the order of their responses. A failed node has a value too.
func (m *callMachine) draw(t *rapid.T) (*cluster, []coterie.NodeID) {
	c := &cluster{replicas: map[coterie.NodeID]replica{}}
	m.clusters = append(m.clusters, c)
	asked := rapid.Permutation(m.formula.sys.Nodes()).Draw(t, "order")[rapid.IntRange(0, 1).Draw(t, "left out"):]
	for i, id := range asked {
		c.replicas[id] = replica{
			delay: time.Duration(i+1) * ms,
			value: rapid.IntRange(-3, 3).Draw(t, "value"),
			err:   rapid.SampledFrom([]error{nil, errRejected}).Draw(t, "error"),
		}
	}
	return c, asked
}

// expect returns the responses up to the earliest possible decision.
func (m *callMachine) expect(c *cluster, asked []coterie.NodeID) (heard votes, values map[coterie.NodeID]int) {
	heard, values = votes{}, map[coterie.NodeID]int{}
	for _, id := range asked {
		if heard.outcome(m.formula, asked) != quorum.Pending {
			break
		}
		heard[id] = c.replicas[id].err == nil
		if heard[id] {
			values[id] = c.replicas[id].value
		}
	}
	return heard, values
}

func (m *callMachine) Wait(t *rapid.T) {
	c, asked := m.draw(t)
	heard, want := m.expect(c, asked)
	var cfg quorum.CallConfig
	if rapid.Bool().Draw(t, "stragglers") {
		cfg.Stragglers = m.stragglers
	}
	began := time.Now()
	got, err := quorum.CallWith(t.Context(), cfg, m.formula.sys, asked, c.call).Wait()
	require.Equal(t, want, got)
	require.Equal(t, time.Duration(len(heard))*ms, time.Since(began))
	require.Equal(t, m.formula.holds(heard), err == nil)
	if err != nil {
		var lost *quorum.NoQuorumError
		require.ErrorAs(t, err, &lost)
		require.NotErrorIs(t, err, context.Canceled)
		require.ElementsMatch(t, slices.Collect(maps.Keys(want)), lost.Answered)
		require.Len(t, lost.Failed, len(heard)-len(want))
	}
	if err != nil || cfg.Stragglers == nil {
		require.Zero(t, c.under.Load())
		return
	}
	for _, id := range asked {
		if c.replicas[id].err != nil || m.closed && !heard[id] {
			m.wantReports = append(m.wantReports, id)
		}
	}
}

func (m *callMachine) Timeout(t *rapid.T) {
	c, _ := m.draw(t)
	for _, id := range m.formula.sys.Nodes() {
		c.replicas[id] = replica{delay: time.Hour}
	}
	ctx, cancel := context.WithTimeout(t.Context(), ms)
	defer cancel()
	_, err := quorum.CallWith(ctx, quorum.CallConfig{Stragglers: m.stragglers}, m.formula.sys, nil, c.call).Wait()
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NotErrorIs(t, err, context.Canceled)
}

func (m *callMachine) Hedge(t *rapid.T) {
	c, asked := m.draw(t)
	heard, _ := m.expect(c, asked)
	cfg := quorum.CallConfig{Hedge: time.Duration(rapid.IntRange(1, 9).Draw(t, "hedge")) * ms}
	responses, got := quorum.CallWith(t.Context(), cfg, m.formula.sys, asked, c.call), votes{}
	for id, result := range responses.All() {
		got[id] = result.Err == nil
	}
	require.Equal(t, heard.outcome(m.formula, asked), got.outcome(m.formula, asked))
	require.Equal(t, m.formula.holds(heard), responses.Err() == nil)
	require.Zero(t, c.under.Load())
}

func (m *callMachine) Newest(t *rapid.T) {
	c, asked := m.draw(t)
	heard, values := m.expect(c, asked)
	read := func() quorum.Responses[int] { return quorum.Call(t.Context(), m.formula.sys, asked, c.call) }
	newest, err := quorum.Newest(read(), cmp.Compare)
	require.Equal(t, m.formula.holds(heard), err == nil)
	if err != nil {
		return
	}
	require.Equal(t, slices.Max(slices.Collect(maps.Values(values))), newest)

	repaired, err := quorum.ReadRepair(t.Context(), read(), quorum.Threshold(len(asked), asked...), cmp.Compare,
		func(_ context.Context, id coterie.NodeID, value int) error {
			m.mu.Lock()
			defer m.mu.Unlock()
			if old, found := values[id]; found && old == value {
				t.Errorf("%s has the value already", id)
			}
			values[id] = value
			return nil
		})
	require.NoError(t, err)
	require.Equal(t, newest, repaired)
	require.Equal(t, slices.Repeat([]int{newest}, len(asked)), slices.Collect(maps.Values(values)))
}

// Close meets the stragglers of the latest calls.
func (m *callMachine) Close(t *rapid.T) {
	m.stragglers.Close()
	m.closed = true
	m.Check(t)
	if rapid.Bool().Draw(t, "open another") {
		m.open()
	}
}

func (m *callMachine) Check(t *rapid.T) {
	m.mu.Lock()
	defer m.mu.Unlock()
	require.LessOrEqual(t, len(m.reports), len(m.wantReports))
	if m.closed {
		require.ElementsMatch(t, m.wantReports, m.reports)
		require.False(t, slices.ContainsFunc(m.clusters, func(c *cluster) bool { return c.under.Load() > 0 }))
	}
}
