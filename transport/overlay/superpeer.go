package overlay

import (
	"cmp"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// SuperPeer is a [Flood] that spares the weak nodes. A leaf gives its names and queries to its cheapest super-peer,
// which takes one hop. The super-peers flood among themselves. A search may miss holders while the roles change.
//
// A node is a leaf if its stronger neighbours are connected, and have links to all its other neighbours. So the
// super-peers of any connected graph are connected. On a full mesh they are the strongest Config.SuperPeers nodes.
type SuperPeer struct {
	Flood
	super coterie.NodeID
}

// profile is a neighbour's description of itself.
type profile struct {
	super    bool
	capacity uint64
	links    Links
	names    []string // only the neighbour's super-peer gets the names
}

// NewSuperPeer returns the Core of one node.
func NewSuperPeer(cfg Config) (*SuperPeer, error) {
	s := &SuperPeer{super: cfg.ID}
	s.searches, s.index = map[coterie.NodeID]map[uint64]*search{}, map[coterie.NodeID]profile{}
	return setUp(s, &s.base, cfg)
}

// Super returns the super-peer of this node. A super-peer returns its own ID, and a leaf that has none yet returns "".
func (s *SuperPeer) Super() coterie.NodeID { return s.super }

func (s *SuperPeer) decode(from coterie.NodeID, kind byte, r *wire.Reader) func() {
	if kind != kindProfile {
		return s.Flood.decode(from, kind, r)
	}
	p := profile{super: r.Bool(), capacity: r.Uvarint(), links: readLinks(r)}
	for r.Err() == nil && r.Len() > 0 && len(p.names) < maxNames {
		p.names = append(p.names, readName(r))
	}
	return func() {
		before := s.super
		s.index[from] = p
		if s.elect(); s.super != before {
			s.announce()
		}
	}
}

func (s *SuperPeer) relink([]coterie.NodeID) {
	maps.DeleteFunc(s.index, func(id coterie.NodeID, _ profile) bool { return s.links[id] == 0 })
	s.elect()
	s.announce()
}

func (s *SuperPeer) elect() {
	s.targets = slices.DeleteFunc(sorted(s.index), func(id coterie.NodeID) bool { return !s.index[id].super })
	switch {
	case !s.dispensable():
		s.super = s.cfg.ID
	case len(s.targets) == 0:
		s.super = ""
	default:
		s.super = slices.MinFunc(s.targets, func(a, b coterie.NodeID) int { return s.links[a] - s.links[b] })
		s.targets = []coterie.NodeID{s.super}
	}
}

// dispensable reports whether paths through stronger neighbours reach all neighbours.
func (s *SuperPeer) dispensable() bool {
	stronger := slices.DeleteFunc(sorted(s.index), func(id coterie.NodeID) bool {
		return cmp.Or(cmp.Compare(s.index[id].capacity, s.cfg.Capacity), cmp.Compare(id, s.cfg.ID)) < 0
	})
	if len(stronger) < cmp.Or(s.cfg.SuperPeers, 2) {
		return false
	}
	missing := maps.Clone(s.links)
	delete(missing, stronger[0])
	for queue := []coterie.NodeID{stronger[0]}; len(queue) > 0 && len(missing) > 0; queue = queue[1:] {
		for id := range s.index[queue[0]].links {
			if s.index[id].links[queue[0]] == 0 { // a link counts if both ends name it
				continue
			}
			if missing[id] > 0 && slices.Contains(stronger, id) {
				queue = append(queue, id)
			}
			delete(missing, id)
		}
	}
	return len(missing) == 0
}

func (s *SuperPeer) announce() {
	body := appendLinks(wire.AppendUvarint(wire.AppendBool(nil, s.super == s.cfg.ID), s.cfg.Capacity), s.links)
	for _, id := range sorted(s.links) {
		s.post(id, kindProfile, "", body)
	}
	for _, name := range s.cfg.Names {
		body = wire.AppendString(body, name)
	}
	s.post(s.super, kindProfile, "", body)
}
