package deadlock

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/cputime"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

var nodes = []coterie.NodeID{"a", "b", "c"}

// process i is on one of the three nodes.
func process(i int) Process {
	return Process{Node: nodes[i%len(nodes)], Name: fmt.Sprint("p", i)}
}

// circles is the obvious enumeration: every simple path from every process, kept if it comes back to its least one.
func circles(edges []Edge) map[string]bool {
	found := make(map[string]bool)
	var walk func(path Cycle)
	walk = func(path Cycle) {
		first, last := path[0].Waiter, path[len(path)-1].Holder
		if last == first {
			found[fmt.Sprint(path)] = true
			return
		}
		if last.Compare(first) < 0 || slices.Contains(path.Processes(), last) {
			return
		}
		for _, e := range edges {
			if e.Waiter == last {
				walk(append(slices.Clone(path), e))
			}
		}
	}
	for _, e := range edges {
		walk(Cycle{e})
	}
	return found
}

// The time is for each cycle, not for each process: one circle of many costs little more than to read it.
func TestCyclesAreNotLookedForWhereNoneIs(t *testing.T) {
	const n = 1000
	allocations := testing.AllocsPerRun(1, func() {
		found := 0
		for c := range ring(n).Cycles() {
			require.Len(t, c, n)
			found++
		}
		require.Equal(t, 1, found)
	})
	require.Less(t, allocations, 9.0*n)
}

func drawGraph(t *rapid.T) *Graph {
	g := &Graph{}
	n := rapid.IntRange(1, 6).Draw(t, "processes")
	for range rapid.IntRange(0, 18).Draw(t, "edges") {
		g.Add(Edge{process(rapid.IntRange(0, n-1).Draw(t, "waiter")), process(rapid.IntRange(0, n-1).Draw(t, "holder")), 1})
	}
	return g
}

func TestCyclesAreThoseOfTheObviousSearch(t *testing.T) {
	testsize.Checks(t, 600, 20000)
	rapid.Check(t, func(t *rapid.T) {
		g := drawGraph(t)
		want := circles(slices.Collect(g.Edges()))
		got := make(map[string]bool)
		for c := range g.Cycles() {
			require.False(t, got[fmt.Sprint(c)], "twice: %v", c)
			got[fmt.Sprint(c)] = true
		}
		require.Equal(t, want, got)
		for c := range g.Cycles() { // who has enough may stop
			require.NotEmpty(t, c)
			break
		}
	})
}

func TestVictimsBreakEveryCycleAndNoMore(t *testing.T) {
	testsize.Checks(t, 300, 10000)
	rapid.Check(t, func(t *rapid.T) {
		g := drawGraph(t)
		ages := rapid.SliceOfN(rapid.IntRange(0, 3), 6, 6).Draw(t, "ages")
		on := make(map[Process]bool)
		for c := range g.Cycles() {
			for _, p := range c.Processes() {
				on[p] = true
			}
		}
		victims, err := g.Victims(Youngest(func(p Process) time.Time {
			return time.Unix(int64(ages[p.Name[1]-'0']), 0)
		}))
		require.NoError(t, err)
		for _, v := range victims {
			require.True(t, on[v], "%v was on no cycle", v)
			require.NotEmpty(t, circles(slices.Collect(g.Edges())), "%v died for nothing", v)
			g.Forget(v)
		}
		require.Empty(t, circles(slices.Collect(g.Edges())))
	})
}

func TestVictimByAgeByCostAndByTheCaller(t *testing.T) {
	g := ring(3)
	born := map[Process]int64{process(0): 5, process(1): 9, process(2): 7}
	cost := map[Process]float64{process(0): 2, process(1): 3, process(2): 1}
	for name, tc := range map[string]struct {
		choose Choose
		want   Process
	}{
		"age":       {Youngest(func(p Process) time.Time { return time.Unix(born[p], 0) }), process(1)},
		"cost":      {Cheapest(func(p Process) float64 { return cost[p] }), process(2)},
		"same age":  {Youngest(func(Process) time.Time { return time.Time{} }), process(2)},
		"same cost": {Cheapest(func(Process) float64 { return 1 }), process(2)},
		"caller":    {func(c Cycle) Process { return c[0].Waiter }, process(0)},
	} {
		victims, err := g.Victims(tc.choose)
		require.NoError(t, err, name)
		require.Equal(t, []Process{tc.want}, victims, name)
	}
	_, err := g.Victims(func(Cycle) Process { return process(5) })
	require.ErrorContains(t, err, "p5@c")
}

func ring(n int) *Graph {
	g := &Graph{}
	for i := range n {
		g.Add(Edge{process(i), process((i + 1) % n), uint64(i + 1)})
	}
	return g
}

func TestGraphDoesNotDependOnTheOrderOfNews(t *testing.T) {
	testsize.Checks(t, 300, 10000)
	rapid.Check(t, func(t *rapid.T) {
		type news struct {
			edge  Edge
			ended bool
		}
		all := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) news {
			i := rapid.IntRange(0, 2)
			return news{Edge{process(i.Draw(t, "w")), process(i.Draw(t, "h")), rapid.Uint64Range(1, 4).Draw(t, "v")}, rapid.Bool().Draw(t, "ended")}
		}), 0, 12).Draw(t, "news")
		tell := func(g *Graph, n news) {
			if n.ended {
				g.Remove(n.edge)
			} else {
				g.Add(n.edge)
			}
		}
		one, other, merged := &Graph{}, &Graph{}, &Graph{}
		for i, n := range all {
			tell(one, n)
			tell([]*Graph{other, merged}[i%2], n)
		}
		merged.Merge(other)
		merged.Merge(other)
		require.Equal(t, slices.Collect(one.Edges()), slices.Collect(merged.Edges()))
		shuffled := &Graph{}
		for _, n := range rapid.Permutation(all).Draw(t, "order") {
			tell(shuffled, n)
		}
		b, _ := one.MarshalBinary()
		again, _ := shuffled.MarshalBinary()
		require.Equal(t, b, again)
	})
}

// A transaction's wait ends, and only then the other's begins; the collector asks the one before and the other after.
func TestOneCollectionSeesAPhantomAndTwoDoNot(t *testing.T) {
	a, b := newCore(t, "a"), newCore(t, "b")
	p, q := process(0), process(1)
	now := time.Unix(0, 0)
	block(t, a, now, p, q)
	first := a.Graph()
	a.Unblock(now, p, q)
	block(t, b, now, q, p)
	first.Merge(b.Graph())
	require.Len(t, circles(first.live()), 1, "the phantom")
	second := a.Graph()
	second.Merge(b.Graph())
	require.Empty(t, circles(first.Confirmed(second).live()))

	// The same wait again is another wait: of Ho and Ramamoorthy's second phase, the case that fails.
	b.Unblock(now, q)
	block(t, a, now, p, q)
	second = a.Graph()
	block(t, b, now, q, p)
	second.Merge(b.Graph())
	require.Len(t, circles(second.live()), 1)
	require.Empty(t, circles(first.Confirmed(second).live()))
}

// timeline is three nodes whose processes wait, withdraw and grant, with what is true at each moment.
type timeline struct {
	t     *rapid.T
	cores map[coterie.NodeID]*Core
	truth map[Edge]bool // and not granted
	held  []Edge        // granted, and the waiter does not know yet
}

func (l *timeline) edit() {
	i := rapid.IntRange(0, 4)
	w, h := process(i.Draw(l.t, "waiter")), process(i.Draw(l.t, "holder"))
	switch action := rapid.SampledFrom([]string{"block", "block", "unblock", "grant", "arrive"}).Draw(l.t, "action"); {
	case action == "block" && w != h:
		version, err := l.cores[w.Node].Block(time.Time{}, w, h)
		require.NoError(l.t, err)
		if version > 0 {
			l.truth[Edge{w, h, version}] = true
		}
	case action == "unblock":
		l.cores[w.Node].Unblock(time.Time{}, w)
		maps.DeleteFunc(l.truth, func(e Edge, _ bool) bool { return e.Waiter == w })
	case action == "grant":
		for _, e := range slices.SortedFunc(maps.Keys(l.truth), Edge.compare) {
			if e.Waiter == w && e.Holder == h {
				require.NoError(l.t, l.cores[h.Node].Grant(e))
				delete(l.truth, e)
				l.held = append(l.held, e)
			}
		}
	case action == "arrive" && len(l.held) > 0:
		e := l.held[0]
		l.held = l.held[1:]
		if l.cores[e.Waiter.Node].waits[e.Waiter].edge(e.Holder) == e.Version {
			l.cores[e.Waiter.Node].Unblock(time.Time{}, e.Waiter, e.Holder)
		}
	}
}

// collect asks the nodes in some order, with edits between.
func (l *timeline) collect(always map[Edge]bool) *Graph {
	g := &Graph{}
	for _, id := range rapid.Permutation(nodes).Draw(l.t, "order") {
		for range rapid.IntRange(0, 5).Draw(l.t, "edits") {
			l.edit()
			maps.DeleteFunc(always, func(e Edge, _ bool) bool { return !l.truth[e] })
		}
		b, err := l.cores[id].Graph().MarshalBinary()
		require.NoError(l.t, err)
		part := &Graph{}
		require.NoError(l.t, part.UnmarshalBinary(b))
		g.Merge(part)
	}
	return g
}

func TestConfirmedHasEveryDeadlockAndNoPhantom(t *testing.T) {
	testsize.Checks(t, 2000, 50000)
	phantoms, kept := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		l := &timeline{t: t, cores: make(map[coterie.NodeID]*Core), truth: make(map[Edge]bool)}
		for _, id := range nodes {
			l.cores[id] = newCore(t, id)
		}
		for range rapid.IntRange(0, 10).Draw(t, "before") {
			l.edit()
		}
		always := maps.Clone(l.truth)
		first := l.collect(always)
		between := slices.SortedFunc(maps.Keys(l.truth), Edge.compare)
		second := l.collect(always)
		got := circles(first.Confirmed(second).live())
		were := circles(between)
		for c := range got {
			require.True(t, were[c], "phantom %s", c)
		}
		for c := range circles(slices.SortedFunc(maps.Keys(always), Edge.compare)) {
			require.True(t, got[c], "missed %s", c)
			kept++
		}
		for c := range circles(first.live()) {
			if !were[c] {
				phantoms++
			}
		}
	})
	if !testsize.Reduced() {
		require.NotZero(t, phantoms, "the first collection alone is never wrong: the test tests nothing")
		require.NotZero(t, kept)
	}
}

func newCore(t require.TestingT, id coterie.NodeID) *Core {
	c, err := NewCore(Config{ID: id, Peers: nodes})
	require.NoError(t, err)
	return c
}

func block(t require.TestingT, c *Core, now time.Time, w Process, holders ...Process) uint64 {
	version, err := c.Block(now, w, holders...)
	require.NoError(t, err)
	return version
}

func TestProcessesAndEdgesForPeople(t *testing.T) {
	e := Edge{process(0), process(1), 7}
	require.Equal(t, "p0@a -> p1@b #7", e.String())
	require.Equal(t, cmp.Compare("p0", "p1"), process(0).Compare(process(1)))
}

// victimsOneByOne looks at the whole graph again after each choice.
func victimsOneByOne(g *Graph, choose Choose) (victims []Process) {
	for {
		n := newNet(g.live())
		component := n.components(0)
		i := n.onCycle(0, component)
		if i < 0 {
			return victims
		}
		cycle, _ := n.cycleFrom(i, component)
		victims = append(victims, choose(cycle))
		g.Forget(victims[len(victims)-1])
	}
}

func TestVictimsAreThoseOfTheObviousSearch(t *testing.T) {
	testsize.Checks(t, 300, 10000)
	rapid.Check(t, func(t *rapid.T) {
		g := drawGraph(t)
		choose := Cheapest(func(p Process) float64 { return float64(p.Name[1]%3) + float64(p.Name[1])/1000 })
		victims, err := g.Victims(choose)
		require.NoError(t, err)
		require.Equal(t, victimsOneByOne(g, choose), victims)
	})
}

// Many small deadlocks cost no more each than one alone.
func TestVictimsOfManyPairs(t *testing.T) {
	testsize.Long(t)
	g := &Graph{}
	const pairs = 40_000
	for i := range pairs {
		a, b := Process{"n", fmt.Sprint("a", i)}, Process{"n", fmt.Sprint("b", i)}
		g.Add(Edge{a, b, 1})
		g.Add(Edge{b, a, 1})
	}
	begun := cputime.Used()
	victims, err := g.Victims(Cheapest(func(Process) float64 { return 1 }))
	require.NoError(t, err)
	require.Len(t, victims, pairs)
	t.Logf("%d pairs in %v", pairs, cputime.Since(begun))
	require.Less(t, cputime.Since(begun), 20*time.Second, "a look at the whole graph for each victim takes minutes")
}
