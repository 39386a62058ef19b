package overlay

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

type nodeID = coterie.NodeID

type core interface {
	coterie.Core
	SetLinks(time.Time, Links)
	Dropped() uint64
}

type router interface{ Routes() map[nodeID]Route }

var protocols = []string{"flood", "super", "bfs", "plain", "babel", "linkstate"}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// newCore makes a node that holds "all" and its own ID. Node a has the most capacity, then b, and so on.
func newCore(protocol string, id nodeID, links Links) core {
	cfg := Config{ID: id, Links: links, Names: []string{"all", string(id)}, Capacity: uint64(255 - id[0]), Infinity: 100}
	switch protocol {
	case "flood":
		return must(NewFlood(cfg))
	case "super":
		return must(NewSuperPeer(cfg))
	case "bfs":
		return must(NewBFS(cfg))
	case "linkstate":
		return must(NewLinkState(cfg))
	}
	cfg.Plain = protocol == "plain"
	return must(NewDistanceVector(cfg))
}

type graph map[nodeID]Links

func nth(i int) nodeID { return nodeID(rune('a' + i)) }

// set changes the cost of one direction. The cost 0 removes it.
func (g graph) set(from, to nodeID, cost int) {
	if g[from] == nil {
		g[from] = Links{}
	}
	if g[from][to] = cost; cost == 0 {
		delete(g[from], to)
	}
}

// graphOf reads edges of cost 1, such as "ab bc".
func graphOf(edges string) graph {
	g := graph{}
	for e := range strings.FieldsSeq(edges) {
		g.set(nodeID(e[:1]), nodeID(e[1:]), 1)
		g.set(nodeID(e[1:]), nodeID(e[:1]), 1)
	}
	return g
}

// randomGraph is connected, and has 3 to 10 nodes.
func randomGraph(seed uint64) graph {
	g, r := graph{}, rand.New(rand.NewPCG(seed, 0))
	n, density := 3+r.IntN(8), r.Float64()*r.Float64()
	for i := 1; i < n; i++ {
		parent := r.IntN(i)
		for j := range i {
			if j == parent || r.Float64() < density {
				g.set(nth(i), nth(j), 1+r.IntN(9))
				g.set(nth(j), nth(i), 1+r.IntN(9))
			}
		}
	}
	return g
}

func (g graph) edges() int {
	ends := 0
	for _, links := range g {
		ends += len(links)
	}
	return ends / 2
}

// dijkstra is the oracle. A link costs at most limit, so the limit 1 counts hops.
func (g graph) dijkstra(source nodeID, limit int) map[nodeID]int {
	done := map[nodeID]int{source: 0}
	for {
		nearest, least := nodeID(""), math.MaxInt
		for from, distance := range done {
			for to, cost := range g[from] {
				if _, ok := done[to]; !ok && distance+min(cost, limit) < least {
					nearest, least = to, distance+min(cost, limit)
				}
			}
		}
		if nearest == "" {
			return done
		}
		done[nearest] = least
	}
}

type sent struct {
	from, to nodeID
	payload  []byte
}

type network struct {
	*sim.World
	t      *testing.T
	graph  graph
	events map[nodeID][]any
	sent   []sent
}

var (
	far   = sim.Link{Latency: sim.Uniform(time.Millisecond, 300*time.Millisecond)}
	lossy = sim.Link{Latency: sim.Uniform(100*time.Millisecond, 200*time.Millisecond), Loss: 0.2, Duplicate: 0.1, Reorder: 0.2}
)

func start(t *testing.T, protocol string, g graph, seed uint64, link sim.Link) *network {
	n := &network{World: must(sim.New(sim.Config{Seed: seed, Link: link})), t: t, graph: g, events: map[nodeID][]any{}}
	for _, id := range sorted(g) {
		require.NoError(t, n.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			c := newCore(protocol, id, g[id])
			return sim.Tamper(c, id, func(e coterie.Envelope) []coterie.Envelope {
				if e.Payload[1] != kindAck && baseOf(c).links[e.To] == 0 {
					t.Errorf("%s sends to %s, which is not a neighbour", id, e.To)
				}
				n.sent = append(n.sent, sent{id, e.To, e.Payload})
				return []coterie.Envelope{e}
			}), sim.EventFunc(func(_ time.Time, e any) { n.events[id] = append(n.events[id], e) })
		}}))
	}
	return n
}

func (b *base) self() *base { return b }

func baseOf(c coterie.Core) *base { return c.(interface{ self() *base }).self() }

// settle runs until the network is silent.
func (n *network) settle() {
	for steps := 0; ; steps++ {
		more, err := n.Step()
		if err != nil || steps > 200_000 {
			n.t.Fatalf("no silence after %d events: %v", steps, err)
		}
		if !more {
			require.Zero(n.t, n.Stats().Rejected)
			return
		}
	}
}

// inform gives nodes their true links. A node that is down gets them at its start.
func (n *network) inform(ids ...nodeID) {
	for _, id := range ids {
		n.Do(id, func(now time.Time, c coterie.Core) { c.(core).SetLinks(now, n.graph[id]) })
	}
}

func (n *network) change(a, b nodeID, cost int) {
	n.graph.set(a, b, cost)
	n.graph.set(b, a, cost)
	n.inform(a, b)
}

// shake changes links during drawn faults. The ends learn of a change at different times, or only one end sees a flap.
func (n *network) shake() {
	r, size := n.Rand(), len(n.graph)
	within := func(d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }
	for range 12 {
		i := r.IntN(size)
		a, b := nth(i), nth((i+1+r.IntN(size-1))%size)
		n.After(within(10*time.Second), func() {
			cost := []int{0, 1 + r.IntN(9), n.graph[a][b]}[r.IntN(3)]
			if r.IntN(2) == 0 {
				n.graph.set(a, b, 0)
				n.inform(a)
			}
			n.graph.set(a, b, cost)
			n.graph.set(b, a, cost)
			n.After(within(2*time.Second), func() { n.inform(a) })
			n.After(within(2*time.Second), func() { n.inform(b) })
		})
	}
	require.NoError(n.t, n.Play(sim.DrawSchedule(n.Seed(), sim.Limits{Nodes: n.Nodes(), Length: 15 * time.Second})))
	n.settle()
}

func (n *network) count(kinds ...byte) (count int) {
	for _, m := range n.sent {
		if slices.Contains(kinds, m.payload[1]) {
			count++
		}
	}
	return count
}

func eventsOf[E any](n *network, id nodeID) (events []E) {
	for _, e := range n.events[id] {
		if e, ok := e.(E); ok {
			events = append(events, e)
		}
	}
	return events
}

func seeds(t *testing.T, f func(*testing.T, uint64)) { simtest.Seeds(t, testsize.N(20, 1000), f) }

// frame makes a message of the first session.
func frame(kind byte, number int, body []byte) []byte {
	return append((&peer{ours: 1}).header(kind, uint64(number)), body...)
}

var epoch = time.Unix(1, 0)

// alone returns node a with the neighbours b and c, outside any network.
func alone(protocol string) core {
	c := newCore(protocol, "a", Links{"b": 1, "c": 1})
	c.Tick(epoch)
	c.Ready()
	return c
}
