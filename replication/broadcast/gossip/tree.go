package gossip

import (
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// tree is the state of the broadcast tree (Plumtree; its procedures are Algorithms 1 to 3 of the paper).
type tree struct {
	all   []coterie.NodeID        // neighbours, sorted
	eager map[coterie.NodeID]bool // those on the tree; the others are lazy

	fresh   []*rumor   // came in this batch
	missing []*missing // announced and not here, in the order of their announcement
	byID    map[id]*missing
}

// missing is a message that was announced and has not come.
type missing struct {
	id
	by []coterie.NodeID // nodes that announced it and were not asked yet
	at time.Time        // when to ask the next of them
}

const maxMissing = 4096

func (t *tree) init() {
	t.eager, t.byID = map[coterie.NodeID]bool{}, map[id]*missing{}
}

// next is when to ask.
func (t *tree) next() (at time.Time) {
	for _, m := range t.missing {
		if at.IsZero() || m.at.Before(at) {
			at = m.at
		}
	}
	return at
}

// meetNeighbours finds this node's neighbours. There are Config.Fanout rings, on which the nodes are ordered by a hash
// of the ring and their ids. On each ring, the neighbours are the node before this one and the node after it. So nodes
// with the same peers agree on all neighbours without a message. A union of random rings has a small diameter and stays
// connected when nodes fail (Law and Siu 2003). A new neighbour begins on the tree.
func (c *Core) meetNeighbours() {
	if c.cfg.Mode != Lazy {
		return
	}
	t := &c.tree
	var all []coterie.NodeID
	for ring := range c.cfg.Fanout {
		self := place(ring, c.cfg.ID)
		var before, after coterie.NodeID
		var back, forth uint64
		for _, id := range c.peers {
			p := place(ring, id)
			if d := self - p; before == "" || d < back {
				before, back = id, d
			}
			if d := p - self; after == "" || d < forth {
				after, forth = id, d
			}
		}
		if before != "" {
			all = append(all, before, after)
		}
	}
	slices.Sort(all)
	all = slices.Compact(all)
	for _, id := range all {
		if !slices.Contains(t.all, id) {
			t.eager[id] = true
		}
	}
	for _, id := range t.all {
		if !slices.Contains(all, id) {
			delete(t.eager, id)
		}
	}
	t.all = all
}

func place(ring int, id coterie.NodeID) uint64 {
	return xxhash.Sum64(wire.AppendString([]byte{byte(ring), byte(ring >> 8)}, id))
}

// join takes a node into the tree. The node may count this one as a neighbour although it is not a neighbour here. A node
// that is not up here stays out, because its message may be late.
func (c *Core) join(id coterie.NodeID) {
	if _, up := slices.BinarySearch(c.peers, id); !up {
		return
	}
	t := &c.tree
	if i, found := slices.BinarySearch(t.all, id); !found {
		t.all = slices.Insert(t.all, i, id)
	}
	t.eager[id] = true
}

// onEager takes messages along the tree. A message that has come before shows a cycle, which is cut at this link. The
// exception is a message that the network repeated on the same link.
func (c *Core) onEager(from coterie.NodeID, m *message) {
	had := c.metrics.Delivered
	cycle := false
	for _, old := range c.receive(from, m) {
		r := c.store.byID[old]
		cycle = cycle || r == nil || r.from != from
	}
	switch {
	case c.metrics.Delivered > had:
		c.join(from)
	case cycle && c.tree.eager[from]:
		c.tree.eager[from] = false
		fallthrough
	case cycle:
		c.metrics.Prunes++
		c.out.Send(from, []byte{format, kindPrune})
	}
}

func (c *Core) onPrune(from coterie.NodeID) {
	if c.tree.eager[from] {
		c.tree.eager[from] = false
	}
}

// onIHave notes the announced messages, and waits for them: they are probably in flight along the tree.
func (c *Core) onIHave(from coterie.NodeID, m *message) {
	t := &c.tree
	for _, announced := range m.ids {
		if c.store.has(announced) {
			continue
		}
		w := t.byID[announced]
		if w == nil {
			if len(t.missing) >= maxMissing {
				continue // a round finds it
			}
			w = &missing{id: announced, at: c.now.Add(c.cfg.Graft)}
			t.byID[announced] = w
			t.missing = append(t.missing, w)
		}
		if !slices.Contains(w.by, from) && len(w.by) < 2*c.cfg.Fanout {
			w.by = append(w.by, from)
		}
	}
}

// graft asks for announced messages that did not come. It first asks the node that announced a message first, and takes
// this link into the tree. It asks the next node after half the time, because the message is known to be late.
func (c *Core) graft() {
	t := &c.tree
	wanted := map[coterie.NodeID][]id{}
	var order []coterie.NodeID
	t.missing = slices.DeleteFunc(t.missing, func(w *missing) bool {
		if !c.store.has(w.id) && c.now.Before(w.at) {
			return false
		}
		if c.store.has(w.id) || len(w.by) == 0 {
			delete(t.byID, w.id)
			return true
		}
		node := w.by[0]
		w.by = w.by[1:]
		w.at = c.now.Add(c.cfg.Graft / 2)
		if wanted[node] == nil {
			order = append(order, node)
		}
		wanted[node] = append(wanted[node], w.id)
		return false
	})
	for _, node := range order {
		c.join(node)
		c.metrics.Grafts++
		c.sendIDs(kindGraft, wanted[node], node)
	}
}

// onGraft sends the messages that the other node lacks, and from now on all messages.
func (c *Core) onGraft(from coterie.NodeID, m *message) {
	c.join(from)
	var found []*rumor
	for _, wanted := range m.ids {
		if r := c.store.byID[wanted]; r != nil {
			found = append(found, r)
		}
	}
	c.sendUnsent(kindGive, found, from)
}

// sendTree sends the new messages of the batch to the neighbours on the tree, except to the node that brought them. It
// announces them to the other neighbours.
func (c *Core) sendTree() {
	t := &c.tree
	if len(t.fresh) == 0 {
		return
	}
	var ids []id
	for i, r := range t.fresh {
		ids = append(ids, r.id)
		if slices.ContainsFunc(t.fresh[:i], func(o *rumor) bool { return o.from == r.from }) {
			continue // an earlier rumor from the same node has taken this rumor along
		}
		var rumors []*rumor
		for _, o := range t.fresh[i:] {
			if o.from == r.from {
				rumors = append(rumors, o)
			}
		}
		c.sendRumors(kindEager, rumors, t.some(true, r.from)...)
	}
	lazy := t.some(false, "")
	c.sendIDs(kindIHave, ids, lazy...)
	clear(t.fresh)
	t.fresh = t.fresh[:0]
}

// some returns the neighbours on the tree, or the neighbours off the tree, except for one node.
func (t *tree) some(eager bool, but coterie.NodeID) []coterie.NodeID {
	var ids []coterie.NodeID
	for _, id := range t.all {
		if t.eager[id] == eager && id != but {
			ids = append(ids, id)
		}
	}
	return ids
}
