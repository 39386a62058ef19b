package overlay

import (
	"cmp"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// LinkState floods each node's links in an advertisement, so that every node knows the whole graph. An advertisement
// crosses a link at most once in each direction, apart from resends. A new or restarted neighbour gets all advertisements.
// Routes may form a loop while a change spreads.
type LinkState struct {
	base
	graph map[coterie.NodeID]advertisement
}

type advertisement struct {
	seq   uint64
	links Links
}

// NewLinkState returns the Core of one node.
func NewLinkState(cfg Config) (*LinkState, error) {
	l := &LinkState{graph: map[coterie.NodeID]advertisement{cfg.ID: {}}}
	return setUp(l, &l.base, cfg)
}

// Routes computes the routes to all other reachable nodes by Dijkstra's algorithm. A link counts if both ends name it.
func (l *LinkState) Routes() map[coterie.NodeID]Route {
	routes, open := map[coterie.NodeID]Route{}, map[coterie.NodeID]Route{l.cfg.ID: {}}
	for len(open) > 0 {
		at := slices.MinFunc(sorted(open), func(a, b coterie.NodeID) int { return open[a].Cost - open[b].Cost })
		routes[at] = open[at]
		delete(open, at)
		for to, cost := range l.graph[at].links {
			if _, done := routes[to]; done || l.graph[to].links[at] == 0 {
				continue
			}
			if old, ok := open[to]; !ok || routes[at].Cost+cost < old.Cost {
				open[to] = Route{cmp.Or(routes[at].Next, to), routes[at].Cost + cost}
			}
		}
	}
	delete(routes, l.cfg.ID)
	return routes
}

func (l *LinkState) decode(from coterie.NodeID, kind byte, r *wire.Reader) func() {
	if kind != kindAdvertisement {
		return nil
	}
	origin, a := readID(r), advertisement{r.Uvarint(), readLinks(r)}
	return func() {
		old, known := l.graph[origin]
		if a.seq > old.seq && origin != l.cfg.ID && !l.drop(!known && len(l.graph) == maxNodes) {
			l.graph[origin] = a
			l.advertise(origin, slices.DeleteFunc(sorted(l.links), func(id coterie.NodeID) bool { return id == from }))
		}
	}
}

func (l *LinkState) relink(fresh []coterie.NodeID) {
	if !maps.Equal(l.graph[l.cfg.ID].links, l.links) {
		l.graph[l.cfg.ID] = advertisement{l.next(), l.links}
		l.advertise(l.cfg.ID, sorted(l.links))
	}
	for _, origin := range sorted(l.graph) {
		l.advertise(origin, fresh)
	}
}

func (l *LinkState) advertise(origin coterie.NodeID, receivers []coterie.NodeID) {
	body := appendLinks(appendEntry(nil, origin, l.graph[origin].seq), l.graph[origin].links)
	for _, id := range receivers {
		l.post(id, kindAdvertisement, string(origin), body)
	}
}
