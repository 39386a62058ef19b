package crdt

import (
	"cmp"
	"errors"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// ErrBehind is returned for a state that lacks events that another replica has already garbage-collected. The state
// belongs to an evicted replica, or was restored from a backup. That replica must merge the full state of another
// replica.
var ErrBehind = errors.New("crdt: state predates garbage collection; a full sync is required")

// Stability computes which events are causally stable, so that their tombstones can be garbage-collected. All types of
// this package, text.Text and package gossip use one rule:
//
//	An event e is stable at replica r if every replica has e, and r has all that any replica did before it had e.
//
//	m ──x1────x2────[e]──report──x3──▶   m has e, and reports: "my state includes x1, x2 and e".
//	     ╲     ╲           ╲      ╲      r has x1 and x2 too, so the report applies, and e is stable at r.
//	r ────┴─────┴──e────────┴──────┴─▶   x3 arrives later, from a replica that knew e.
//
// Every event that r has yet to receive comes from a replica that knew e. So r needs no data to handle events
// concurrent to e. An event stays stable when r merges more, and it is stable at each replica that merges the full
// state of r.
//
// Each replica reports the events in its state, and Ack records the report. A report applies as soon as the local state
// includes that replica's state, with its removals and garbage collections.
//   - If each operation of a type is an event, as with text.Text, the versions show this, and Frontier waits for it.
//   - For all other types call Ack only after a merge of the replica's whole state or Diff, as package gossip does.
//
// If you store deltas in a journal, store each call of Stable that collects something too, and repeat it in the replay.
// Otherwise a tombstone can come back, and win over a later add.
//
// All replicas must have the same members:
//   - Call Ack only for a replica that has the same members as this one.
//   - An unresponsive member holds back the frontier until the application evicts it on every replica. Then changes
//     of that member that no other replica has seen are lost. Reject its messages; Evicted reports whether a replica
//     was evicted. The evicted replica can come back under a new id, with a copy of another replica's state.
//   - An eviction cancels all earlier reports, because the other replicas may have merged changes of the evicted replica
//     since.
//   - A new member starts with the state of a replica that has called Join for it. Its report does not apply before that.
//
// The zero value has no members. It is not safe for concurrent use.
type Stability struct {
	members []acknowledged   // by id
	evicted []coterie.NodeID // sorted
	own     clock.Vector     // all that Frontier was ever given
	stable  clock.Vector     // all that it returned
}

// report describes a replica: the events in its state, and the frontier that it has passed to Stable.
type report struct{ version, given clock.Vector }

func (r report) merged(o report) report {
	return report{r.version.Merged(o.version), r.given.Merged(o.given)}
}

// acknowledged is a replica with its latest report that applies here, and its later reports.
type acknowledged struct {
	id           coterie.NodeID
	ready        report
	next, newest report // next is the first that does not apply yet
}

// Join adds a replica as a member. The frontier makes no progress until the member's first Ack. An evicted replica
// cannot join again: Join returns false.
func (s *Stability) Join(id coterie.NodeID) bool {
	if s.Evicted(id) {
		return false
	}
	if i, found := s.find(id); !found {
		s.members = slices.Insert(s.members, i, acknowledged{id: id})
	}
	return true
}

// find returns the index of a member, or its place if it is missing.
func (s *Stability) find(id coterie.NodeID) (int, bool) {
	return slices.BinarySearchFunc(s.members, id, func(m acknowledged, id coterie.NodeID) int { return cmp.Compare(m.id, id) })
}

// Evict removes a replica forever. Earlier reports of the other replicas no longer apply.
func (s *Stability) Evict(id coterie.NodeID) {
	if i, found := s.find(id); found {
		s.members = slices.Delete(s.members, i, i+1)
		for i := range s.members {
			s.members[i] = acknowledged{id: s.members[i].id}
		}
	}
	if i, found := slices.BinarySearch(s.evicted, id); !found {
		s.evicted = slices.Insert(s.evicted, i, id)
	}
}

// Evicted reports whether a replica was evicted.
func (s *Stability) Evicted(id coterie.NodeID) bool {
	_, found := slices.BinarySearch(s.evicted, id)
	return found
}

// Evictions returns the evicted replicas, sorted.
func (s *Stability) Evictions() []coterie.NodeID { return slices.Clone(s.evicted) }

// Ack records that a member's state includes the events of version. It ignores replicas that are not members. A stale
// report is harmless.
func (s *Stability) Ack(id coterie.NodeID, version clock.Vector) {
	s.AckStable(id, version, clock.Vector{})
}

// AckStable is Ack for a member that has also reported the frontier that it has passed to Stable.
func (s *Stability) AckStable(id coterie.NodeID, version, frontier clock.Vector) {
	if i, found := s.find(id); found && version.Covers(s.stable) { // else it is new, or the report is old
		m := &s.members[i]
		m.newest = m.newest.merged(report{version, frontier})
		if m.next.version.Len() == 0 {
			m.next = m.newest
		}
	}
}

// Frontier returns the events that are stable here. The argument own is the version of the local state. The frontier
// never shrinks, even if own shrinks, as can happen with types that drop data.
func (s *Stability) Frontier(own clock.Vector) clock.Vector {
	s.own.Merge(own)
	least := s.own.Clone()
	for i := range s.members {
		m := &s.members[i]
		for _, r := range []report{m.next, m.newest} {
			if r.version.Len() > 0 && s.own.Covers(r.version) {
				m.ready, m.next = r, report{}
			}
		}
		if m.next.version.Len() == 0 && !m.ready.version.Covers(m.newest.version) {
			m.next = m.newest
		}
		least = common(least, m.ready.version)
	}
	s.stable.Merge(least)
	return s.stable.Clone()
}

// Resume restores the frontier after a restart.
func (s *Stability) Resume(frontier clock.Vector) { s.stable.Merge(frontier) }

// Settled returns the part of the local frontier that every member has passed to Stable, according to the reports that
// apply. For these events, no replica will ever again do an operation that Stable forbids. Call Frontier first: it
// determines which reports apply.
func (s *Stability) Settled(frontier clock.Vector) clock.Vector {
	least := frontier.Clone()
	for i := range s.members {
		least = common(least, s.members[i].ready.given)
	}
	return least
}

// common returns the events that both vectors contain. The result may be v itself.
func common(v, o clock.Vector) (c clock.Vector) {
	if o.Covers(v) { // most do, most of the time
		return v
	}
	for id, n := range v.All() {
		c.Set(id, min(n, o.Get(id)))
	}
	return c
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state.
func (s *Stability) UnmarshalJSON([]byte) error { return wire.RefuseJSON(s) }
