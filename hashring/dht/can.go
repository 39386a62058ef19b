package dht

import (
	"cmp"
	"math"
	"slices"
)

// maxNeighbours bounds the table of CAN.
const maxNeighbours = 255

// CAN divides a torus into zones. A lookup moves to the adjacent zone that is closest to its key.
//
// A zone is halved, one dimension after another, until it holds the place of at most one node. A zone without a live node is
// taken over by the next node in the other half. So the key's node has the longest common prefix with it, and then the closest place.
//
// Unlike in the paper, the places alone decide each split and take-over, so simultaneous crashes and joins need no agreement.
// For this a node also knows the nodes with the next lower and the next higher place. It keeps at most 255 neighbours.
// Before a take-over, a lookup of the dead zone may ask all nodes and fail. One dimension serves about 2,000 nodes.
type CAN struct {
	peer

	space      torus
	own        neighbour
	neighbours []neighbour // by place
}

// neighbour is a node with the region that it has reported.
type neighbour struct {
	contact
	region

	zones []zone
}

// NewCAN returns a node of a content-addressable network.
func NewCAN(cfg Config) (*CAN, error) {
	c := new(CAN)
	if err := c.init(cfg, c, 'N', 8); err != nil {
		return nil, err
	}
	c.space = torus(c.cfg.Dimensions)
	c.divide()
	return c, nil
}

func (c *CAN) maxContacts() int { return maxNeighbours }

func (c *CAN) position(place Key) (int, bool) {
	return slices.BinarySearchFunc(c.neighbours, place, func(n neighbour, place Key) int { return cmp.Compare(n.place, place) })
}

// divide sets the node's region: it gives up zones to a new node, and takes over the zones of a dead one.
// Then it removes the nodes that are not neighbours any more.
func (c *CAN) divide() {
	r := region{0, math.MaxUint64}
	i, _ := c.position(c.self.place)
	if i > 0 {
		r.first = border(c.neighbours[i-1].place, c.self.place)
	}
	if i < len(c.neighbours) {
		r.last = border(c.self.place, c.neighbours[i].place) - 1
	}
	c.own = neighbour{c.self, r, c.space.zones(r)}
	kept := c.neighbours[:0]
	for j, n := range c.neighbours {
		if j == i-1 || j == i || len(kept) < maxNeighbours-2 && c.touches(n.zones) {
			kept = append(kept, n)
		}
	}
	c.neighbours = kept
}

func (c *CAN) touches(zones []zone) bool { return gap(c.own.zones, zones) <= 1 }

func (c *CAN) add(from contact, r region) {
	i, known := c.position(from.place)
	if from.place == c.self.place || known && c.neighbours[i].region == r {
		return
	}
	if !known {
		c.neighbours = slices.Insert(c.neighbours, i, neighbour{})
	}
	c.neighbours[i] = neighbour{from, r, c.space.zones(r)}
	c.divide()
}

func (c *CAN) lost(dead contact) {
	if i, known := c.position(dead.place); known {
		c.neighbours = slices.Delete(c.neighbours, i, i+1)
		c.divide()
	}
}

func (c *CAN) serve(from contact, m *message) message {
	reply, list := message{regions: []region{c.own.region}}, c.neighbours
	if m.kind == find {
		point := []zone{c.space.zone(m.key, 64)}
		list, reply.final = slices.Clone(list), c.own.has(m.key)
		slices.SortFunc(list, func(a, b neighbour) int { return cmp.Compare(gap(a.zones, point), gap(b.zones, point)) })
	}
	for _, n := range list {
		reply.contacts, reply.regions = append(reply.contacts, n.contact), append(reply.regions, n.region)
	}
	if m.regions != nil {
		c.add(from, m.regions[0])
		reply.regions[0] = c.own.region
	}
	return reply
}

// meet exchanges regions with a node. If that node names a better lower or higher node, meet continues there.
// Otherwise, with follow, it meets the adjacent nodes that this node lacks. It goes no further, because old regions could lead it in a circle.
func (c *CAN) meet(to contact, follow bool) {
	c.probe(to, message{kind: state, regions: []region{c.own.region}}, func(m *message) {
		if m == nil || m.regions == nil {
			return
		}
		c.add(to, m.regions[0])
		own, _ := c.position(c.self.place)
		var inside, adjacent []contact
		for j, named := range m.contacts {
			switch i, known := c.position(named.place); {
			case known || named == c.self:
			case i == own:
				inside = append(inside, named)
			case follow && c.touches(c.space.zones(m.regions[j+1])):
				adjacent = append(adjacent, named)
			}
		}
		if inside != nil {
			adjacent = nearest(inside, 1, func(place Key) Key { return place ^ c.self.place })
		}
		for _, next := range adjacent {
			c.meet(next, inside != nil)
		}
	})
}

// join finds the node whose zone holds this node's place. They divide that zone when they meet.
func (c *CAN) join(via contact, done func()) { c.visit(via, c.self.place, done) }

func (c *CAN) visit(via contact, key Key, done func()) {
	c.route(via, key, func(path, _ []contact) {
		if len(path) > 0 {
			c.joined = true
			c.meet(path[len(path)-1], true)
		}
		done()
	})
}

func (c *CAN) check() {
	if len(c.neighbours) == 0 {
		c.rejoin()
	}
	for _, n := range c.neighbours {
		c.meet(n.contact, true)
	}
}

// refresh looks behind each face without a known neighbour. That node then names the other nodes along the face.
func (c *CAN) refresh() (steps []func(func())) {
	for _, z := range c.own.zones {
		for _, key := range z.beyond() {
			if !c.own.has(key) && !slices.ContainsFunc(c.neighbours, func(n neighbour) bool { return n.has(key) }) {
				steps = append(steps, func(done func()) { c.visit(c.self, key, done) })
			}
		}
	}
	return steps
}
