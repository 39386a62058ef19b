package rpc

import (
	"sync/atomic"
	"time"
)

// pulse detects a dead connection without deadlines, because setting a deadline costs as much as a small write. A
// ticker asks a few times within each timeout.
type pulse struct {
	maxBeats int // beats without a sign of life

	heard           atomic.Bool  // something was read since the last beat
	heardSinceCheck atomic.Bool  // likewise, since the last check of a pool
	mute            atomic.Int64 // beats without
	moved           uint64       // as of the last beat
	stuck           int          // beats with a write in progress that did not move
}

// beats is how often within an IdleTimeout a peer gives a sign of life.
const beats = 4

// beatsIn returns how many beats make up the timeout.
func beatsIn(timeout, beat time.Duration) int { return int((timeout + beat - 1) / max(beat, 1)) }

// beat reports whether the connection has been silent, or stuck, for too long.
func (p *pulse) beat(o *outbox) (dead bool) {
	if p.heard.Swap(false) || o.holds.Load() { // while nothing is read, only the progress of writes shows whether the peer is alive
		p.mute.Store(0)
	} else {
		p.mute.Add(1)
	}
	switch moved := o.moved.Load(); {
	case moved != p.moved:
		p.moved, p.stuck = moved, 0
	case o.busy.Load():
		p.stuck++
	default:
		p.stuck = 0
		o.trim()
	}
	return int(p.mute.Load()) > p.maxBeats || p.stuck > p.maxBeats
}

func (p *pulse) hear() {
	if !p.heard.Load() {
		p.heard.Store(true)
	}
	if !p.heardSinceCheck.Load() {
		p.heardSinceCheck.Store(true)
	}
}
