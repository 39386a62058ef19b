package crdt

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

// NextTime returns the timestamp for the next write of replica id; now is its wall time. That write wins over all writes
// that m has seen, despite any clock skew. Among concurrent writes, the replica with the faster clock has an advantage.
//
// The wall time counts in steps of 65.536 µs. Two unrelated writes in one step are ordered by their replica ids, even with
// equal clocks: the greater id wins.
//
// NextTime takes O(1) and changes nothing, so call it again for each write. With package gossip, call it inside Update.
//
// It needs no disk. A replica that starts empty should merge a peer's state first, or its writes may lose to earlier
// ones.
//
// The result is comparable to the timestamps of a [clock.HLC]. But NextTime does not reject a clock that is far ahead.
// All replicas count on from that clock's time, until their own clocks reach it. The count saturates at [clock.MaxTime],
// in the year 2262, where a write may lose.
func (m LWWMap[K, V]) NextTime(id coterie.NodeID, now time.Time) clock.Timestamp {
	if m.s == nil {
		return timeAfter(0, id, now)
	}
	return timeAfter(m.s.latest, id, now)
}

// NextTime returns the timestamp for the next Add or Remove of replica id; now is its wall time. That operation wins
// over all operations that s has seen, despite any clock skew. See [LWWMap.NextTime].
func (s LWWSet[E]) NextTime(id coterie.NodeID, now time.Time) clock.Timestamp {
	return s.m.NextTime(id, now)
}

// NextTime returns the timestamp for the next Set of replica id; now is its wall time. That write wins over the current
// value, despite any clock skew. See [LWWMap.NextTime].
func (r LWWRegister[T]) NextTime(id coterie.NodeID, now time.Time) clock.Timestamp {
	return timeAfter(r.s.at.Time, id, now)
}

// timeAfter is the rule of a hybrid logical clock whose memory is the state itself.
func timeAfter(latest uint64, id coterie.NodeID, now time.Time) clock.Timestamp {
	sinceEpoch := max(now.Sub(time.Unix(0, 0)), 0) // Sub saturates, where UnixNano would overflow
	at := clock.Timestamp{Time: uint64(sinceEpoch), Node: id}
	wall := at.Time - uint64(at.Logical())
	at.Time = min(max(wall, latest+1), clock.MaxTime)
	return at
}
