package overlay

import (
	"bytes"
	"cmp"
	"maps"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// DistanceVector is distributed Bellman-Ford: each node tells its neighbours its distance to every destination.
// With Config.Plain, a cut can make two nodes route through each other while their costs count up to Config.Infinity.
//
// By default the feasibility condition of Babel (RFC 8966) prevents every loop. A node uses a neighbour only if that
// neighbour is closer than the node itself has ever been. If this excludes the cheapest route, the node asks the
// destination for a new sequence number. Unlike in Babel, that request spreads in the vectors, and nothing expires.
type DistanceVector struct {
	base
	heard  map[coterie.NodeID]vector // the newest vector of each neighbour
	told   vector                    // the newest vector of this node
	best   vector                    // the feasibility distances; they are saved, or else a restart could close a loop
	routes map[coterie.NodeID]Route
}

type vector map[coterie.NodeID]distance

type distance struct {
	seq    uint64 // the destination's sequence number
	cost   int
	wanted uint64 // the highest sequence number that a node has asked for
}

func (d distance) closer(e distance) bool { return d.seq > e.seq || d.seq == e.seq && d.cost < e.cost }

func (v vector) encode() []byte {
	var b []byte
	for _, id := range sorted(v) {
		b = appendEntry(b, id, v[id].seq, uint64(v[id].cost), v[id].wanted)
	}
	return b
}

func readVector(r *wire.Reader) vector {
	v := vector{}
	for r.Err() == nil && r.Len() > 0 && len(v) < maxNodes {
		id := readID(r)
		v[id] = distance{r.Uvarint(), r.Int(unreachable), r.Uvarint()}
	}
	return v
}

// NewDistanceVector returns the Core of one node.
func NewDistanceVector(cfg Config) (*DistanceVector, error) {
	d := &DistanceVector{heard: map[coterie.NodeID]vector{}, best: vector{cfg.ID: {}}}
	return setUp(d, &d.base, cfg)
}

// Routes returns a copy of the routes to all other reachable nodes.
func (d *DistanceVector) Routes() map[coterie.NodeID]Route { return maps.Clone(d.routes) }

// Replay implements [coterie.Core].
func (d *DistanceVector) Replay(record []byte) error {
	return parse(record, func(r *wire.Reader) {
		d.readHead(r)
		maps.Copy(d.best, readVector(r))
		d.state = d.best.encode()
	})
}

func (d *DistanceVector) decode(from coterie.NodeID, kind byte, r *wire.Reader) func() {
	if kind != kindVector {
		return nil
	}
	v := readVector(r)
	return func() {
		d.heard[from] = v
		for _, id := range sorted(v) {
			if _, known := d.best[id]; !known && !d.drop(len(d.best) >= maxNodes) {
				d.best[id] = distance{cost: unreachable}
			}
		}
		d.relink(nil)
	}
}

// relink selects all routes again. So a route that has become infeasible ends at once (FRRouting/frr#22928).
func (d *DistanceVector) relink(receivers []coterie.NodeID) {
	maps.DeleteFunc(d.heard, func(id coterie.NodeID, _ vector) bool { return d.links[id] == 0 })
	d.routes = map[coterie.NodeID]Route{}
	own, neighbours := vector{}, sorted(d.links)
	for to, best := range d.best {
		if own[to] = d.selectRoute(to, neighbours); own[to].closer(best) {
			d.best[to] = own[to]
		}
	}
	if state := d.best.encode(); !bytes.Equal(state, d.state) {
		d.save(state)
	}
	if !maps.Equal(own, d.told) {
		d.told, receivers = own, neighbours
	}
	body := own.encode()
	for _, id := range receivers {
		d.post(id, kindVector, "", body)
	}
}

// selectRoute installs the cheapest feasible route to a destination, and returns the distance to announce.
func (d *DistanceVector) selectRoute(to coterie.NodeID, neighbours []coterie.NodeID) distance {
	own, best, excluded := distance{cost: unreachable, wanted: d.told[to].wanted}, d.best[to], unreachable
	for _, id := range neighbours {
		offer, ok := d.heard[id][to]
		own.wanted = max(own.wanted, offer.wanted)
		switch cost := offer.cost + d.links[id]; {
		case !ok || to == d.cfg.ID || cost >= own.cost:
		case d.cfg.Plain && cost >= cmp.Or(d.cfg.Infinity, 1024):
		case d.cfg.Plain || offer.closer(best):
			own.seq, own.cost, d.routes[to] = offer.seq, cost, Route{id, cost}
		case offer.seq == best.seq: // an older offer needs no request, because the newer number is spreading already
			excluded = min(excluded, cost)
		}
	}
	if to == d.cfg.ID {
		return distance{seq: max(best.seq, own.wanted)}
	}
	if excluded < own.cost {
		own.wanted = max(own.wanted, best.seq+1)
	}
	return own
}
