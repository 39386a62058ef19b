package explore_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

func drawModel(t *rapid.T) *naive {
	n := &naive{protocol: drawProtocol(t)}
	nodes := pick(t, 1, 2, 2, 2, 3)
	n.model = explore.Model[sight]{
		Nodes: toyIDs[:nodes], View: look, Ignore: []string{"toy.protocol"},
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			return newToy(n.protocol, slices.Index(toyIDs, id), nodes, n.Store)
		},
		Symmetric: chance(t, 2), Retries: pick(t, 1, 2),
	}
	m := &n.model
	for range pick(t, 1, 2, 2, 3) + 2 - nodes { // more nodes get fewer faults
		*pick(t, &m.Crashes, &m.Crashes, &m.Repeats, &m.Timers, &m.Timers, &m.Losses)++
	}
	m.SlowDisk, m.Batch = chance(t, 5), pick(t, 0, 0, 0, 2)
	n.calls = pick(t, [3]int{1, 1, 1}, [3]int{1, 1, 1}, [3]int{1, 0, 0}, [3]int{2, 0, 0}, [3]int{0, 1, 1}, [3]int{2, 1, 0})
	if nodes == 1 {
		n.calls[0] = 3
	}
	for node, id := range m.Nodes {
		for range n.calls[node] {
			m.Calls = append(m.Calls, explore.Call{Node: id, Name: "call", Do: func(now time.Time, core coterie.Core) bool {
				return core.(*toy).call(now)
			}})
		}
	}
	return n
}

// drawScript gives the model a script, and plays it in the naive world. It returns the worlds that the script passes.
func drawScript(t *rapid.T, n *naive) []world {
	worlds := n.firstWorlds()[:1]
	var script []func(*explore.Script)
	w := func() world { return worlds[len(worlds)-1] }
	do := func(node int, after []world) bool {
		for possible := after != nil; after != nil; after = n.sync(w(), node) {
			if worlds = append(worlds, after[0]); after[0].hosts[node].waiting == "" {
				return possible
			}
		}
		return false
	}
	for range pick(t, 1, 2, 4, 6) {
		node := pick(t, 0, 1, 2) % len(n.model.Nodes)
		id := toyIDs[node]
		switch step := pick(t, "call", "call", "timer", "crash", "deliver", "lose"); {
		case step == "call" && do(node, n.call(w(), node)):
			script = append(script, func(s *explore.Script) { s.Call(id) })
		case step == "timer" && do(node, n.timer(w(), node)):
			script = append(script, func(s *explore.Script) { s.Timer(id) })
		case step == "crash" && w().hosts[node].waiting == "":
			crashed := w()
			h := &crashed.hosts[node]
			h.disk, h.released = h.disk[h.released:], 0
			do(node, n.start(crashed, node))
			script = append(script, func(s *explore.Script) { s.Crash(id) })
		case step == "deliver":
			for w().flight != "" {
				m := w().flight[:4]
				do(int(m[1]), n.receive(w().without(m), m))
			}
			script = append(script, func(s *explore.Script) { s.Deliver() })
		case step == "lose":
			lost := w()
			lost.flight = strings.Join(slices.DeleteFunc(chunks(lost.flight), func(m string) bool { return int(m[1]) == node }), "")
			worlds, script = append(worlds, lost), append(script, func(s *explore.Script) { s.Lose(id) })
		}
	}
	n.model.Begin = func(s *explore.Script) {
		for _, step := range script {
			step(s)
		}
	}
	return worlds
}

func padded(views []sight) (all sights) {
	copy(all[:], views)
	return all
}

func sorted[V any](set map[sights]V) []sights {
	return slices.SortedFunc(maps.Keys(set), func(a, b sights) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
}

var errUnwanted = errors.New("unwanted views")

// forbid returns an invariant that rejects one combination of views.
func forbid(unwanted sights) func([]sight) error {
	return func(views []sight) error {
		if padded(views) == unwanted {
			return errUnwanted
		}
		return nil
	}
}

// check explores a model, and replays its violation.
func check(t *rapid.T, m explore.Model[sight]) error {
	result, err := explore.Check(m)
	require.Equal(t, err == nil, result.Complete())
	if v, ok := errors.AsType[*explore.ViolationError](err); ok {
		require.ErrorIs(t, explore.Replay(m, v.Run), errUnwanted, "the replay of %v", v)
	}
	return err
}

// The search reaches the same views and the same ends as a search without any reduction, and gives the same verdicts.
func TestSearchAgreesWithANaiveSearch(t *testing.T) {
	testsize.Checks(t, 25, 10_000)
	rapid.Check(t, func(t *rapid.T) {
		n := drawModel(t)
		first, passed := n.firstWorlds(), []world(nil)
		if chance(t, 3) {
			passed = drawScript(t, n)
			first = passed[len(passed)-1:]
		}
		limit := max(testsize.N(500, 5_000), 500)
		want, ok := n.search(first, func(sights) bool { return false }, limit)
		if !ok {
			t.Skip("the model is too large")
		}
		for _, w := range passed {
			want.depth[w.sights()] = 0
		}
		compareViews(t, n, want)

		m, unwanted := n.model, rapid.SampledFrom(sorted(want.depth)).Draw(t, "unwanted views")
		m.Always = forbid(unwanted)
		var v *explore.ViolationError
		require.ErrorAs(t, check(t, m), &v)
		if m.Crashes == 0 && !m.Symmetric && m.Begin == nil {
			require.Equal(t, want.depth[unwanted], v.Steps, "the shortest run")
		}

		unwanted = rapid.SampledFrom(sorted(want.ends)).Draw(t, "unwanted end")
		m.Always, m.Finally = nil, forbid(unwanted)
		if retried, ok := n.search(first, func(s sights) bool { return s == unwanted }, 2*limit); ok && retried.stuck {
			require.ErrorIs(t, check(t, m), errUnwanted)
		} else if ok {
			require.NoError(t, check(t, m))
		}
	})
}

// compareViews compares the views that the invariants get, with and without Finally.
func compareViews(t *rapid.T, n *naive, want findings) {
	collect := func(set map[sights]bool) func([]sight) error {
		return func(views []sight) error { set[padded(views)] = true; return nil }
	}
	m, views, ends := n.model, map[sights]bool{}, map[sights]bool{}
	m.Always = collect(views)
	require.NoError(t, check(t, m))
	require.Equal(t, sorted(want.depth), sorted(views), "views without Finally")

	clear(views)
	m.Finally = collect(ends)
	require.NoError(t, check(t, m))
	require.Equal(t, sorted(want.depth), sorted(views), "views with Finally")
	require.Equal(t, sorted(want.ends), sorted(ends), "ends")
}
