package coordinate

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
)

// MaxPeers is the number of peers that a Tracker remembers. A further peer replaces the peer that was added first.
const MaxPeers = 1 << 14

// Tracker keeps the coordinate of one node, and the coordinates of the peers that it has measured. It implements
// swim.RoundTrips. It is deterministic, and safe for concurrent use.
type Tracker struct {
	id coterie.NodeID

	mu      sync.Mutex // guards the fields below
	random  *rand.Rand
	own     Coordinate
	peers   map[coterie.NodeID]*peer
	order   []coterie.NodeID // the keys of peers, oldest first
	metrics Metrics
}

type peer struct {
	at     Coordinate
	recent [3]time.Duration // round trips, newest first
}

// Metrics counts the measurements of a Tracker.
type Metrics struct {
	Accepted uint64 `help:"Measurements that were used."`
	Refused  uint64 `help:"Measurements whose coordinate or round trip was out of range."`
}

// NewTracker returns the Tracker of a node.
func NewTracker(id coterie.NodeID) *Tracker {
	return &Tracker{id: id, random: rand.New(rand.NewPCG(hashring.Hash(string(id)), 0)), peers: make(map[coterie.NodeID]*peer)}
}

// Note returns the encoded coordinate of this node, for the Observe of a peer.
func (t *Tracker) Note() []byte {
	own, _ := t.Coordinate(t.id)
	note, _ := own.MarshalBinary()
	return note
}

// Observe learns from a round trip to a peer and from the peer's Note. It uses the median of the last three round trips,
// so that a single delayed packet moves nothing. It ignores a peer without a note, and counts invalid input.
func (t *Tracker) Observe(id coterie.NodeID, roundTrip time.Duration, note []byte) {
	if len(note) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	var at Coordinate
	if at.UnmarshalBinary(note) != nil || checkRoundTrip(roundTrip) != nil {
		t.metrics.Refused++
		return
	}
	p := t.peers[id]
	if p == nil {
		if len(t.order) == MaxPeers {
			delete(t.peers, t.order[0])
			t.order = t.order[1:]
		}
		p = &peer{recent: [3]time.Duration{roundTrip, roundTrip}}
		t.peers[id], t.order = p, append(t.order, id)
	}
	p.at, p.recent = at, [3]time.Duration{roundTrip, p.recent[0], p.recent[1]}
	sorted := p.recent
	slices.Sort(sorted[:])
	t.own, _ = t.own.Update(at, sorted[1], t.random) // all three were checked
	t.metrics.Accepted++
}

// Coordinate returns the newest coordinate of this node or of a peer, false if the peer was never measured.
func (t *Tracker) Coordinate(id coterie.NodeID) (Coordinate, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id == t.id {
		return t.own, true
	}
	if p := t.peers[id]; p != nil {
		return p.at, true
	}
	return Coordinate{}, false
}

// Distance returns the predicted round trip to a node, false if the node was never measured. It is 0 for this node.
func (t *Tracker) Distance(id coterie.NodeID) (time.Duration, bool) {
	at, known := t.Coordinate(id)
	if !known || id == t.id {
		return 0, known
	}
	own, _ := t.Coordinate(t.id)
	return own.Distance(at), true
}

// Metrics returns the counters.
func (t *Tracker) Metrics() Metrics {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.metrics
}
