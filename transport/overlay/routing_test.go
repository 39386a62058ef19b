package overlay

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/explore"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

func requireRoutes(t *testing.T, g graph, coreOf func(nodeID) coterie.Core) {
	want := map[nodeID]map[nodeID]int{}
	for id := range g {
		want[id] = g.dijkstra(id, maxCost)
	}
	for id := range g {
		got := map[nodeID]int{id: 0}
		for to, route := range coreOf(id).(router).Routes() {
			got[to] = route.Cost
			require.Contains(t, g[id], route.Next)
			require.Equal(t, route.Cost, g[id][route.Next]+want[route.Next][to], "from %s to %s", id, to)
		}
		require.Equal(t, want[id], got, "from %s", id)
	}
}

func noLoop(w *sim.World) error {
	nodes := w.Nodes()
	for _, to := range nodes {
		for _, at := range nodes {
			for hops := 0; w.Up(at); hops++ {
				if at = w.Core(at).(*DistanceVector).routes[to].Next; hops > len(nodes) {
					return fmt.Errorf("the route to %s loops at %s", to, at)
				}
			}
		}
	}
	return nil
}

func TestRoutesEqualDijkstraOnceChangesStop(t *testing.T) {
	for _, protocol := range []string{"plain", "babel", "linkstate"} {
		t.Run(protocol, func(t *testing.T) {
			seeds(t, func(t *testing.T, seed uint64) {
				n := start(t, protocol, randomGraph(seed), seed, lossy)
				n.shake()
				requireRoutes(t, n.graph, n.Core)
			})
		})
	}
}

func TestBellmanFordSendsAtMostTwiceEdgesTimesNodes(t *testing.T) {
	total, bound := 0, 0
	seeds(t, func(t *testing.T, seed uint64) {
		g, cores, vectors := randomGraph(seed), map[nodeID]core{}, 0
		for id := range g {
			cores[id] = newCore([]string{"plain", "babel"}[seed%2], id, g[id])
			cores[id].Tick(epoch)
		}
		for busy := true; busy; {
			var round []sent
			for _, id := range sorted(g) {
				for _, e := range cores[id].Ready().Send {
					round = append(round, sent{id, e.To, e.Payload})
				}
			}
			for _, m := range round {
				require.NoError(t, cores[m.to].Step(epoch, m.from, m.payload))
				if m.payload[1] == kindVector {
					vectors++
				}
			}
			require.LessOrEqual(t, vectors, 2*g.edges()*len(g))
			busy = len(round) > 0
		}
		requireRoutes(t, g, func(id nodeID) coterie.Core { return cores[id] })
		total, bound = total+vectors, bound+2*g.edges()*len(g)
	})
	t.Logf("%d vectors, bound %d", total, bound)
}

func TestOnlyPlainDistanceVectorCountsToInfinity(t *testing.T) {
	for protocol, want := range map[string]int{"plain": 99, "babel": 0} {
		n := start(t, protocol, graphOf("ab bc"), 1, far)
		n.settle()
		n.sent = nil
		n.change("b", "c", 0)
		require.Equal(t, protocol == "plain", noLoop(n.World) != nil)
		highest := 0
		n.Invariant("record the cost", func(*sim.World) error {
			highest = max(highest, n.Core("b").(router).Routes()["c"].Cost)
			return nil
		})
		n.settle()
		require.Equal(t, want, highest)
		requireRoutes(t, n.graph, n.Core)
		t.Logf("%s: %d vectors", protocol, n.count(kindVector))
	}
}

func TestFeasibleRoutesNeverLoop(t *testing.T) {
	simtest.Seeds(t, testsize.N(10, 1000), func(t *testing.T, seed uint64) {
		n := start(t, "babel", randomGraph(seed), seed, lossy)
		n.Invariant("no loop", noLoop)
		n.shake()
	})
}

// FRRouting/frr#22928: an update made the installed route infeasible, and the route stayed.
func TestInfeasibleRouteIsGivenUpAtOnce(t *testing.T) {
	d := alone("babel").(*DistanceVector)
	for i, step := range []struct {
		offer distance
		want  Route
	}{{distance{cost: 1}, Route{"b", 2}}, {distance{cost: 2}, Route{}}, {distance{seq: 1, cost: 2}, Route{"b", 3}}} {
		require.NoError(t, d.Step(epoch, "b", frame(kindVector, i+1, vector{"z": step.offer}.encode())))
		require.Equal(t, step.want, d.Routes()["z"])
	}
}

// Node b of the line a-b-c loses its link to c, and one node restarts without that link.
func TestExploreCutAndRestartFormNoLoop(t *testing.T) {
	g := graphOf("ab bc")
	testkit.PinExploration(t, explore.Run(t, explore.Model[nodeID]{
		Nodes: sorted(g),
		New: func(id nodeID, incarnation uint64) coterie.Core {
			if incarnation > 1 {
				return newCore("babel", id, graphOf("ab")[id])
			}
			return newCore("babel", id, g[id])
		},
		Begin: func(s *explore.Script) { s.Deliver() },
		Calls: []explore.Call{{Node: "b", Name: "cut", Do: func(now time.Time, c coterie.Core) bool {
			c.(core).SetLinks(now, Links{"a": 1})
			return true
		}}},
		Ignore:    []string{"base.dropped"},
		Crashes:   1,
		MaxStates: testkit.MaxStates(),
		View:      func(c coterie.Core, _ nodeID, _ []any) nodeID { return c.(router).Routes()["c"].Next },
		Sometimes: func(next []nodeID) bool { return next[0] == "b" && next[1] == "" },
		Always: func(next []nodeID) error {
			if next[0] == "b" && next[1] == "a" {
				return errors.New("a and b route through each other")
			}
			return nil
		},
	}))
}

func TestLinkStateSendsAChangeAtMostTwiceOverAnEdge(t *testing.T) {
	total, pairs := 0, 0
	seeds(t, func(t *testing.T, seed uint64) {
		n := start(t, "linkstate", randomGraph(seed), seed, far)
		for _, cost := range []int{20, 0, 1} {
			n.change("a", "c", cost)
			n.settle()
			requireRoutes(t, n.graph, n.Core)
			copies := map[string]int{}
			for _, m := range n.sent {
				if r := wire.NewReader(m.payload[1:]); r.Byte() == kindAdvertisement {
					_, _ = r.Uvarint(), r.Uvarint()
					key := string(min(m.from, m.to)+max(m.from, m.to)) + string(r.Rest())
					copies[key]++
					require.LessOrEqual(t, copies[key], 2)
				}
			}
			total, pairs, n.sent = total+n.count(kindAdvertisement), pairs+len(copies), nil
		}
	})
	t.Logf("%d advertisements, bound %d", total, 2*pairs)
}

func TestOneVectorIsInFlightOnALink(t *testing.T) {
	d := alone("babel")
	first := baseOf(d).peers["c"].pending[1].number
	for i := range 10 {
		require.NoError(t, d.Step(epoch, "b", frame(kindVector, i+1, vector{"z": {cost: 20 - i}}.encode())))
		require.Len(t, d.Ready().Send, 1, "only the acknowledgement")
	}
	require.NoError(t, d.Step(epoch, "c", frame(kindAck, int(first), nil)))
	require.Len(t, d.Ready().Send, 1, "the newest vector")
}

func TestHighestCostsAddUp(t *testing.T) {
	for _, protocol := range []string{"babel", "linkstate"} {
		n := start(t, protocol, graphOf("ab bc"), 1, far)
		n.change("a", "b", maxCost)
		n.change("b", "c", maxCost)
		n.settle()
		requireRoutes(t, n.graph, n.Core)
	}
	require.Less(t, unreachable+maxCost, math.MaxInt32)
}
