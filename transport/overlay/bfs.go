package overlay

import (
	"maps"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Joined is an event: the node has its place in the tree of Root. It replaces the node's earlier place in that tree.
type Joined struct {
	Root, Parent coterie.NodeID // the root is its own parent
	Depth        int
}

// Built is an event at the root: the tree is complete, and its deepest node is Depth hops away.
type Built struct{ Depth int }

// BFS builds a breadth-first tree, and ignores the costs. For each level the root sends probes down the tree, and waits
// for all echoes. A single wave would follow the fastest paths instead of the shortest.
//
// After a change of links or a restart the tree may be wrong, until the root has built it again by itself.
// A node that is cut off from the root gets no event.
type BFS struct {
	base
	trees  map[coterie.NodeID]*tree
	degree int // the number of neighbours at the last change
}

type tree struct {
	root, parent coterie.NodeID
	run          uint64
	level        int
	growing      Links // the neighbours behind which the tree may still grow
	waiting      Links // the neighbours whose echo of this level is missing
	stale        bool  // this node has asked for a new run
}

// NewBFS returns the Core of one node.
func NewBFS(cfg Config) (*BFS, error) {
	b := &BFS{trees: map[coterie.NodeID]*tree{}}
	return setUp(b, &b.base, cfg)
}

// Search builds the tree that has this node as its root. Call it again after a restart of this node.
func (b *BFS) Search(now time.Time) {
	b.Tick(now)
	b.join(b.cfg.ID, b.cfg.ID, b.next(), 0)
}

func (b *BFS) decode(from coterie.NodeID, kind byte, r *wire.Reader) func() {
	if kind != kindProbe && kind != kindEcho && kind != kindRebuild {
		return nil
	}
	root, run, level, grew := readID(r), r.Uvarint(), r.Int(maxNodes), r.Bool()
	return func() {
		switch t := b.trees[root]; {
		case kind == kindProbe && root != b.cfg.ID && (t == nil || run > t.run):
			if !b.drop(t == nil && len(b.trees) >= maxNodes) {
				b.join(root, from, run, level)
			}
		case t == nil || run != t.run: // the run is over, or a restart has erased it
		case kind == kindProbe && from != t.parent:
			b.tell(from, kindEcho, t, level, false)
		case kind == kindProbe && level > t.level:
			b.probe(t, level)
		case kind == kindEcho && level == t.level && t.waiting[from] > 0:
			delete(t.waiting, from)
			if !grew {
				delete(t.growing, from)
			}
			b.echo(t, len(t.growing) > 0)
		case kind == kindRebuild && !t.stale:
			b.rebuild(t)
		}
	}
}

func (b *BFS) tell(to coterie.NodeID, kind byte, t *tree, level int, grew bool) {
	b.post(to, kind, string(t.root), wire.AppendBool(appendEntry(nil, t.root, t.run, uint64(level)), grew))
}

func (b *BFS) join(root, parent coterie.NodeID, run uint64, level int) {
	t := &tree{root: root, parent: parent, run: run, level: level, growing: maps.Clone(b.links)}
	delete(t.growing, parent)
	b.trees[root] = t
	b.out.Emit(Joined{root, parent, level})
	b.echo(t, true)
}

func (b *BFS) probe(t *tree, level int) {
	t.level, t.waiting = level, maps.Clone(t.growing)
	for _, id := range sorted(t.waiting) {
		b.tell(id, kindProbe, t, level, false)
	}
	b.echo(t, false)
}

// echo ends the level at this node, unless an echo is missing.
func (b *BFS) echo(t *tree, grew bool) {
	switch {
	case len(t.waiting) > 0:
	case t.root != b.cfg.ID:
		b.tell(t.parent, kindEcho, t, t.level, grew)
	case grew:
		b.probe(t, t.level+1)
	default:
		b.out.Emit(Built{t.level - 1})
	}
}

func (b *BFS) relink(fresh []coterie.NodeID) {
	if len(fresh) == 0 && len(b.links) == b.degree { // only a cost has changed
		return
	}
	b.degree = len(b.links)
	for _, root := range sorted(b.trees) {
		b.rebuild(b.trees[root])
	}
}

// rebuild asks the root for a new run. If the path to the root is broken, the node above the break asks too.
func (b *BFS) rebuild(t *tree) {
	t.stale = true
	b.tell(t.parent, kindRebuild, t, 0, false)
	if t.root == b.cfg.ID {
		b.Search(b.now)
	}
}
