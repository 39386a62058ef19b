package raft

import (
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// instant is a point of the node's monotonic clock, counted from its first Tick.
type instant = part.Instant

const (
	never = part.Never
	long  = part.Long
)

// env is the surroundings of all parts of a node: the settings, the time, the random numbers and the effects of the present batch.
type env struct {
	cfg     settings
	rand    rand.PCG
	out     coterie.Outbox
	clock   nodeClock
	now     instant // never decreases
	metrics Counters
}

// nodeClock converts between the caller's time and instants.
type nodeClock struct {
	started bool      // the Core has had its first input
	origin  time.Time // the time of the first input, which is instant 0
}

func (c *nodeClock) instant(t time.Time) instant { return t.Sub(c.origin) }
func (c *nodeClock) time(at instant) time.Time   { return c.origin.Add(at) }

func (e *env) startClock(origin time.Time) { e.clock = nodeClock{started: true, origin: origin} }

// advanceClock never goes back. Otherwise a lease that has ended would hold again, and give stale reads. See quorumContact.leased.
func (e *env) advanceClock(now time.Time) { e.now = max(e.now, e.clock.instant(now)) }

// reject answers a proposal or a read with an error.
func (e *env) reject(id uint64, err error) {
	e.metrics.Rejected++
	e.out.Emit(consensus.Rejected{ID: id, Err: err})
}

// finish answers a call of the operator. Id 0 stands for a procedure that the node has begun by itself.
func (e *env) finish(id uint64, err error) {
	if id != 0 {
		e.out.Emit(Done{ID: id, Err: err})
	}
}

// locate tells the application the addresses of the members.
func (e *env) locate(m Membership) { e.out.Emit(Introduced{Members: m.clone()}) }
