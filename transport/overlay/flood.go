package overlay

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

const maxSearches = 64

// Query names one search. It is also an event: the search has reached this node. It comes once in an incarnation.
type Query struct {
	Origin coterie.NodeID
	Number uint64 // rises with each search of the origin
	Name   string
}

// Found is an event at the origin of a search. It comes once for each node that holds the name.
type Found struct {
	Query
	Holder coterie.NodeID
}

// Flood asks all nodes within a number of hops for a name. Answers return along the path of the first query.
// A node serves only the newest 64 searches of each origin. A restart or a removed link may lose responses: search again.
// So may a full queue: keep the responses of all running searches below 4,096, with one response for each holder.
type Flood struct {
	base
	searches map[coterie.NodeID]map[uint64]*search
	index    map[coterie.NodeID]profile // the neighbours' profiles, in a SuperPeer only
	targets  []coterie.NodeID           // the neighbours that get queries
}

type search struct {
	back    coterie.NodeID // the next hop to the origin
	hops    int            // the most hops that a copy of the query had left
	holders []coterie.NodeID
}

// NewFlood returns the Core of one node.
func NewFlood(cfg Config) (*Flood, error) {
	f := &Flood{searches: map[coterie.NodeID]map[uint64]*search{}}
	return setUp(f, &f.base, cfg)
}

// Search looks for a name within 0 to 1,024 hops. It emits [Found] for each holder. No event marks its end.
// At most 64 searches of a node run at a time: one more ends the oldest, and Dropped counts its late responses.
func (f *Flood) Search(now time.Time, name string, hops int) (Query, error) {
	if badName(name) || hops < 0 || hops > maxNodes {
		return Query{}, fmt.Errorf("overlay: a search needs a name of 1 to %d bytes and 0 to %d hops, not %d and %d",
			maxNameBytes, maxNodes, len(name), hops)
	}
	f.Tick(now)
	q := Query{f.cfg.ID, f.next(), name}
	f.query(f.cfg.ID, q, hops)
	return q, nil
}

func (q Query) encode() []byte {
	return wire.AppendString(appendEntry(nil, q.Origin, q.Number), q.Name)
}

func (f *Flood) relink([]coterie.NodeID) { f.targets = sorted(f.links) }

func (f *Flood) decode(from coterie.NodeID, kind byte, r *wire.Reader) func() {
	q := Query{readID(r), r.Uvarint(), readName(r)}
	switch kind {
	case kindQuery:
		hops := r.Int(maxNodes)
		return func() { f.query(from, q, hops) }
	case kindResponse:
		holder := readID(r)
		return func() { f.answer(q, holder) }
	}
	return nil
}

func (f *Flood) query(from coterie.NodeID, q Query, hops int) {
	if f.searches[q.Origin] == nil && len(f.searches) < maxNodes {
		f.searches[q.Origin] = map[uint64]*search{}
	}
	known := f.searches[q.Origin]
	if known != nil && known[q.Number] == nil {
		known[q.Number] = &search{back: from, hops: -1}
		if len(known) > maxSearches {
			delete(known, slices.Min(slices.Collect(maps.Keys(known))))
		}
	}
	// The first copy may have come by a long path. A later copy with more hops left reaches further.
	s := known[q.Number]
	if f.drop(s == nil) || hops <= s.hops {
		return
	}
	if s.hops < 0 {
		f.deliver(q)
	}
	s.hops = hops
	for _, id := range f.targets {
		if hops > 0 && id != from && id != q.Origin {
			f.post(id, kindQuery, string(q.encode()), wire.AppendUvarint(q.encode(), uint64(hops-1)))
		}
	}
}

func (f *Flood) deliver(q Query) {
	f.out.Emit(q)
	if slices.Contains(f.cfg.Names, q.Name) {
		f.answer(q, f.cfg.ID)
	}
	for _, leaf := range sorted(f.index) {
		if slices.Contains(f.index[leaf].names, q.Name) {
			f.answer(q, leaf)
		}
	}
}

func (f *Flood) answer(q Query, holder coterie.NodeID) {
	s := f.searches[q.Origin][q.Number]
	if f.drop(s == nil) || slices.Contains(s.holders, holder) || f.drop(len(s.holders) == maxNodes) {
		return
	}
	s.holders = append(s.holders, holder)
	if q.Origin == f.cfg.ID {
		f.out.Emit(Found{q, holder})
		return
	}
	body := appendEntry(q.encode(), holder)
	f.post(s.back, kindResponse, string(body), body)
}
