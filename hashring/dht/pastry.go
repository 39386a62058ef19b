package dht

import "slices"

// digitBits is b of the paper: places are numbers with hexadecimal digits.
const digitBits = 4

// Pastry corrects one digit of the key with each hop, and takes the last hop by its leaf set.
// A row takes the first node that fits. The paper's choice by the distance in the network is left out.
type Pastry struct {
	peer

	leaves []contact                 // clockwise from this node: the Size following nodes, then the Size preceding ones
	rows   [64 / digitBits][]contact // the nodes of row i share i digits with this node, and differ from each other in the next digit
}

// NewPastry returns a node of Pastry.
func NewPastry(cfg Config) (*Pastry, error) {
	p := new(Pastry)
	if err := p.init(cfg, p, 'P', 8); err != nil {
		return nil, err
	}
	return p, nil
}

func digits(a, b Key) int { return shared(a, b) / digitBits }

// around measures the shorter way on the ring to a key.
func around(key Key) func(Key) Key { return func(place Key) Key { return min(place-key, key-place) } }

func (p *Pastry) maxContacts() int { return 2*p.cfg.Size + 1<<digitBits }

func (p *Pastry) known() []contact { return append(slices.Concat(p.rows[:]...), p.leaves...) }

func (p *Pastry) row(key Key) *[]contact {
	return &p.rows[min(digits(p.self.place, key), len(p.rows)-1)]
}

// entry returns the position in its row of the node that shares one more digit with the key, or -1.
func (p *Pastry) entry(key Key) int {
	return slices.IndexFunc(*p.row(key), func(c contact) bool { return digits(c.place, key) > digits(p.self.place, key) })
}

// amongLeaves reports whether the key is within the range of the leaf set.
func (p *Pastry) amongLeaves(key Key) bool {
	return len(p.leaves) < 2*p.cfg.Size || !between(p.leaves[p.cfg.Size-1].place, key, p.leaves[p.cfg.Size].place)
}

func (p *Pastry) serve(from contact, m *message) message {
	if m.kind == find {
		hops := p.next(m.key)
		return message{final: len(hops) == 0, contacts: hops}
	}
	defer p.add(from)
	if m.kind == state {
		return message{contacts: slices.Concat(p.leaves, *p.row(from.place))}
	}
	return message{}
}

// next has the three cases of the paper's routing: the closest leaf, the entry of the row, or any closer node with as long a prefix.
func (p *Pastry) next(key Key) []contact {
	distance, byLeaf := around(key), p.amongLeaves(key)
	closer := nearest(slices.DeleteFunc(p.known(), func(c contact) bool {
		theirs, ours := distance(c.place), distance(p.self.place)
		return theirs > ours || theirs == ours && c.place > p.self.place || !byLeaf && digits(c.place, key) < digits(p.self.place, key)
	}), p.cfg.Size, distance)
	if i := p.entry(key); !byLeaf && i >= 0 {
		return slices.Insert(closer, 0, (*p.row(key))[i])
	}
	return closer
}

// add takes a node that has sent a message itself. A node that others name may be dead.
func (p *Pastry) add(c contact) {
	if c.place == p.self.place {
		return
	}
	if p.entry(c.place) < 0 {
		*p.row(c.place) = append(*p.row(c.place), c)
	}
	p.leaves = nearest(append(p.leaves, c), len(p.leaves)+1, func(place Key) Key { return place - p.self.place })
	if len(p.leaves) > 2*p.cfg.Size {
		p.leaves = slices.Delete(p.leaves, p.cfg.Size, p.cfg.Size+1)
	}
}

// meet makes two nodes know each other, and continues with the useful nodes of the response.
func (p *Pastry) meet(c contact, k kind) {
	if c.place == p.self.place {
		return
	}
	p.probe(c, message{kind: k}, func(m *message) {
		if m == nil {
			return
		}
		p.add(c)
		useful := slices.DeleteFunc(m.contacts, func(n contact) bool {
			return n == p.self || p.entry(n.place) >= 0 && (!p.amongLeaves(n.place) || slices.Contains(p.leaves, n))
		})
		for _, n := range nearest(useful, len(useful), around(p.self.place)) {
			if between(p.leaves[len(p.leaves)-1].place, n.place, p.leaves[0].place) {
				p.meet(n, state)
				return // A closer neighbour knows better leaves.
			}
			p.meet(n, ping)
		}
	})
}

// join takes a row from each node on the way to the node's own place, and the leaves from the last one.
func (p *Pastry) join(via contact, done func()) {
	p.route(via, p.self.place, func(path, _ []contact) {
		for _, c := range path {
			p.joined = true
			p.add(c)
			p.meet(c, state)
		}
		done()
	})
}

func (p *Pastry) check() {
	if len(p.leaves) == 0 {
		p.rejoin()
		return
	}
	p.meet(p.leaves[0], state)
	p.meet(p.leaves[len(p.leaves)-1], state)
}

func (p *Pastry) refresh() []func(func()) {
	for _, c := range p.known() {
		p.meet(c, state)
	}
	return nil
}

func (p *Pastry) lost(c contact) {
	p.leaves, *p.row(c.place) = remove(p.leaves, c), remove(*p.row(c.place), c)
}
