package deadlock

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Process is a participant that waits or for which others wait.
type Process struct {
	Node coterie.NodeID // the node that knows the waits of the process
	Name string         // on that node; of a process that is gone it should not be used again
}

// String is like "name@node".
func (p Process) String() string { return p.Name + "@" + string(p.Node) }

// Compare orders processes by name, then by node.
func (p Process) Compare(q Process) int {
	return cmp.Or(cmp.Compare(p.Name, q.Name), cmp.Compare(p.Node, q.Node))
}

// Edge is one wait: the waiter continues only when the holder has released.
type Edge struct {
	Waiter, Holder Process
	Version        uint64 // identifies this wait; never 0, and larger than in any earlier wait between the two processes
}

// String is like "name@node -> name@node #version".
func (e Edge) String() string { return fmt.Sprintf("%v -> %v #%d", e.Waiter, e.Holder, e.Version) }

func (e Edge) compare(f Edge) int {
	return cmp.Or(e.Waiter.Compare(f.Waiter), e.Holder.Compare(f.Holder), cmp.Compare(e.Version, f.Version))
}

// Graph is a wait-for graph, composed of the reports of nodes in any order. For each pair of processes it remembers the
// newest wait and the newest ended wait. A late report therefore does not restore an ended wait. Merge is the join of a
// semilattice. The zero value is an empty graph ready to use. A Graph is not safe for concurrent use.
type Graph struct {
	pairs map[pair]versions // nil until the first change
}

// versions is the state of a pair: the pair waits if added > removed.
type versions struct{ added, removed uint64 }

// Add records that an edge's wait began.
func (g *Graph) Add(e Edge) {
	g.join(pair{e.Waiter, e.Holder}, versions{added: e.Version})
}

// Remove records that an edge's wait ended or was granted. It also removes older waits between the two processes.
func (g *Graph) Remove(e Edge) {
	g.join(pair{e.Waiter, e.Holder}, versions{removed: e.Version})
}

func (g *Graph) join(p pair, v versions) {
	if g.pairs == nil {
		g.pairs = make(map[pair]versions)
	}
	old := g.pairs[p]
	g.pairs[p] = versions{max(old.added, v.added), max(old.removed, v.removed)}
}

// Merge adds everything that another graph knows.
func (g *Graph) Merge(other *Graph) {
	for p, v := range other.pairs {
		g.join(p, v)
	}
}

// Forget drops all data about a process that is gone for good. A later report about the process would be accepted
// again.
func (g *Graph) Forget(p Process) {
	maps.DeleteFunc(g.pairs, func(q pair, _ versions) bool { return q.waiter == p || q.holder == p })
}

// Edges yields the current waits, ordered by waiter and holder.
func (g *Graph) Edges() iter.Seq[Edge] { return slices.Values(g.live()) }

func (g *Graph) live() []Edge {
	var edges []Edge
	for p, v := range g.pairs {
		if v.added > v.removed {
			edges = append(edges, Edge{Waiter: p.waiter, Holder: p.holder, Version: v.added})
		}
	}
	slices.SortFunc(edges, Edge.compare)
	return edges
}

// Confirmed returns the waits that both graphs contain with the same version, and that neither knows to have ended.
// Collect g from all nodes first, and later from all nodes after g was complete. Each node must report the whole state
// of its processes at the time of the question. Then all returned waits existed at the moment between the collections,
// and a cycle of them is a deadlock, not a phantom. The result contains every cycle that existed during both
// collections.
func (g *Graph) Confirmed(later *Graph) *Graph {
	both := &Graph{}
	for p, v := range g.pairs {
		w := later.pairs[p]
		if v.added == w.added && v.added > max(v.removed, w.removed) {
			both.join(p, versions{added: v.added})
		}
	}
	return both
}

// graphFormat is the format byte of a marshalled Graph.
const graphFormat = 1

// AppendBinary appends the marshalled graph. Equal graphs give equal bytes. It never fails.
func (g *Graph) AppendBinary(b []byte) ([]byte, error) {
	b = append(b, graphFormat)
	b = wire.AppendUvarint(b, uint64(len(g.pairs)))
	for _, p := range slices.SortedFunc(maps.Keys(g.pairs), pair.compare) {
		v := g.pairs[p]
		b = appendProcess(appendProcess(b, p.waiter), p.holder)
		b = wire.AppendUvarint(wire.AppendUvarint(b, v.added), v.removed)
	}
	return b, nil
}

// MarshalBinary returns the marshalled graph, as AppendBinary does.
func (g *Graph) MarshalBinary() ([]byte, error) { return g.AppendBinary(nil) }

// UnmarshalBinary replaces the graph by a marshalled one. On an error the graph is unchanged. A format newer than this
// version supports is a *coterie.FormatError.
func (g *Graph) UnmarshalBinary(data []byte) error {
	r := wire.NewReader(data)
	if _, err := r.Format(graphFormat, "wait-for graph"); err != nil {
		return err
	}
	n := r.Count(10)
	pairs := make(map[pair]versions, n)
	var last pair
	for i := range n {
		p := pair{readProcess(&r), readProcess(&r)}
		v := versions{r.Uvarint(), r.Uvarint()}
		if i > 0 && last.compare(p) >= 0 {
			r.Fail("pairs out of order")
		}
		pairs[p], last = v, p
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("deadlock: graph: %w", err)
	}
	g.pairs = pairs
	return nil
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state. Use UnmarshalBinary.
func (g *Graph) UnmarshalJSON([]byte) error { return wire.RefuseJSON(g) }

func (p pair) compare(q pair) int {
	return cmp.Or(p.waiter.Compare(q.waiter), p.holder.Compare(q.holder))
}
