package overlay

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/sim"
)

// search returns the holders that the origin finds.
func (n *network) search(origin nodeID, name string, hops int) (holders []nodeID) {
	clear(n.events)
	n.Do(origin, func(now time.Time, c coterie.Core) {
		must(c.(interface {
			Search(time.Time, string, int) (Query, error)
		}).Search(now, name, hops))
	})
	n.settle()
	for _, found := range eventsOf[Found](n, origin) {
		holders = append(holders, found.Holder)
	}
	slices.Sort(holders)
	return holders
}

// detour makes a-b-c faster than a-c.
func detour(t *testing.T, protocol string) *network {
	n := start(t, protocol, graphOf("ab bc ac cd"), 1, sim.Link{})
	require.NoError(t, n.SetLink("a", "c", sim.Link{Latency: sim.Fixed(100 * time.Millisecond)}))
	return n
}

func TestFloodPassesOnACopyWithMoreHopsLeft(t *testing.T) {
	n := detour(t, "flood")
	require.Equal(t, []nodeID{"d"}, n.search("a", "d", 2))
	require.Len(t, eventsOf[Query](n, "c"), 1)
}

func TestFloodDeliversOnceWithinTheHopLimit(t *testing.T) {
	seeds(t, func(t *testing.T, seed uint64) {
		n := start(t, "flood", randomGraph(seed), seed, lossy)
		n.shake()
		for hops := range 4 {
			near := n.graph.dijkstra("a", 1)
			maps.DeleteFunc(near, func(_ nodeID, distance int) bool { return distance > hops })
			require.Equal(t, sorted(near), n.search("a", "all", hops))
			require.Equal(t, sorted(near), sorted(n.events))
			for id := range near {
				require.Len(t, eventsOf[Query](n, id), 1)
			}
			n.Crash("a")
			n.Restart("a")
		}
	})
}

func TestResponsesToForgottenSearchesAreCounted(t *testing.T) {
	n := start(t, "flood", graphOf("ab"), 1, sim.Link{Latency: sim.Fixed(time.Millisecond)})
	for range 100 {
		n.Do("a", func(now time.Time, c coterie.Core) { must(c.(*Flood).Search(now, "b", 1)) })
	}
	n.settle()
	require.EqualValues(t, 100-len(eventsOf[Found](n, "a")), n.Core("a").(core).Dropped())
}

const mesh = "ab ac ad ae bc bd be cd ce de"

func TestOneHopOnAFullMeshIsABroadcast(t *testing.T) {
	n := start(t, "flood", graphOf(mesh), 1, far)
	require.Equal(t, []nodeID{"d"}, n.search("a", "d", 1))
	require.Equal(t, 4, n.count(kindQuery))
	require.Equal(t, 1, n.count(kindResponse))
}

func TestStrongestLeafReplacesACrashedSuperPeer(t *testing.T) {
	n := start(t, "super", graphOf(mesh), 1, lossy)
	n.settle()
	require.Equal(t, []nodeID{"d"}, n.search("e", "d", 2))
	require.Equal(t, []nodeID{"a", "b", "e"}, sorted(n.events))
	n.Crash("a")
	for _, id := range sorted(n.graph["a"]) {
		n.change("a", id, 0)
	}
	n.settle()
	require.Equal(t, []nodeID{"d"}, n.search("e", "d", 2))
	require.Equal(t, []nodeID{"b", "c", "e"}, sorted(n.events))
}

func TestOneSidedLinkMakesNoLeaf(t *testing.T) {
	g := graphOf("ac bc")
	g.set("a", "b", 1)
	n := start(t, "super", g, 1, far)
	require.NoError(t, n.Run(10*time.Second))
	require.Equal(t, nodeID("c"), n.Core("c").(*SuperPeer).Super())
	require.Positive(t, n.Core("b").(core).Dropped())
}

func TestSuperPeersFindEveryHolderAndAskNoLeaf(t *testing.T) {
	seeds(t, func(t *testing.T, seed uint64) {
		n := start(t, "super", randomGraph(seed), seed, lossy)
		n.shake()
		for _, origin := range n.Nodes() {
			require.Equal(t, sorted(n.graph.dijkstra(origin, 1)), n.search(origin, "all", 10))
			for id := range n.events {
				require.True(t, id == origin || n.Core(id).(*SuperPeer).Super() == id)
			}
		}
	})
}

func (n *network) build(root nodeID) {
	n.Do(root, func(now time.Time, c coterie.Core) { c.(*BFS).Search(now) })
}

// requireTree compares the newest events with the oracle, and returns the depth.
func (n *network) requireTree(root nodeID) (depth int) {
	hops := n.graph.dijkstra(root, 1)
	for id, want := range hops {
		places := slices.DeleteFunc(eventsOf[Joined](n, id), func(j Joined) bool { return j.Root != root })
		require.NotEmpty(n.t, places)
		place := places[len(places)-1]
		require.Equal(n.t, want, place.Depth)
		require.True(n.t, id == root || n.graph[id][place.Parent] > 0 && hops[place.Parent] == want-1)
		depth = max(depth, want)
	}
	built := eventsOf[Built](n, root)
	require.NotEmpty(n.t, built)
	require.Equal(n.t, Built{depth}, built[len(built)-1])
	return depth
}

func TestBFSSendsFourMessagesAnEdgeAndTwoANodeForEachLevel(t *testing.T) {
	total, bound := 0, 0
	seeds(t, func(t *testing.T, seed uint64) {
		n := start(t, "bfs", randomGraph(seed), seed, far)
		n.build("a")
		n.settle()
		depth, hops := n.requireTree("a"), n.graph.dijkstra("a", 1)
		onEdge, inTree, latest := map[nodeID]int{}, map[int]int{}, 0
		for _, m := range n.sent {
			r := wire.NewReader(m.payload[2:])
			_, _, _, _, level := r.Uvarint(), r.Uvarint(), r.String(), r.Uvarint(), r.Int(maxNodes)
			prober, ok := map[byte]nodeID{kindProbe: m.from, kindEcho: m.to}[m.payload[1]]
			if !ok {
				continue
			}
			require.GreaterOrEqual(t, level, latest, "two levels overlap")
			latest = level
			if edge := min(m.from, m.to) + max(m.from, m.to); hops[prober] == level-1 {
				onEdge[edge]++
				require.LessOrEqual(t, onEdge[edge], 4)
			} else {
				inTree[level]++
				require.LessOrEqual(t, inTree[level], 2*len(hops))
			}
		}
		require.Zero(t, n.count(kindRebuild))
		total, bound = total+n.count(kindProbe, kindEcho), bound+4*n.graph.edges()+2*len(hops)*depth
	})
	t.Logf("%d probes and echoes, bound %d", total, bound)
}

// The return paths of a flood are the tree of a single wave.
func TestSingleWaveBuildsTheWrongTree(t *testing.T) {
	wave := detour(t, "flood")
	wave.search("a", "d", 9)
	q := eventsOf[Query](wave, "c")[0]
	require.Equal(t, nodeID("b"), wave.Core("c").(*Flood).searches["a"][q.Number].back)

	levels := detour(t, "bfs")
	levels.build("a")
	levels.settle()
	require.Equal(t, []Joined{{"a", "a", 1}}, eventsOf[Joined](levels, "c"))
}

func TestBFSIgnoresAChangeOfCost(t *testing.T) {
	n := start(t, "bfs", graphOf("ab bc"), 1, far)
	n.build("a")
	n.settle()
	clear(n.events)
	n.change("b", "c", 7)
	n.settle()
	require.Empty(t, n.events)
}

func TestBFSRebuildsItsTreesAfterFaults(t *testing.T) {
	seeds(t, func(t *testing.T, seed uint64) {
		n := start(t, "bfs", randomGraph(seed), seed, lossy)
		n.build("a")
		n.build("c")
		n.shake()
		for _, root := range []nodeID{"a", "c"} {
			if n.Incarnation(root) > 1 {
				n.build(root)
				n.settle()
			}
			n.requireTree(root)
		}
	})
}
