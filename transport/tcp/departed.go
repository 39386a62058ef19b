package tcp

import (
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
)

// The dials for the old payloads of a departed peer.
const (
	departureGrace = time.Minute // they keep their usual rate this long, so that a short partition heals at once
	restDivisor    = 8           // then the time between them is this fraction of the further absence
	longestRest    = 10 * time.Minute
)

// SetDeparted implements transport.DepartureSetter. The peer keeps its addresses and its queue. After a minute, the dials
// for queued payloads become rarer, down to one in ten minutes, and no goroutine waits between them. A Send, a new address
// and a connection from the peer each cause a dial, as for any peer.
func (t *Transport) SetDeparted(id coterie.NodeID, since time.Time) {
	p := (*t.peers.Load())[id]
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.departed.IsZero(): // a second mark does not restart the absence
		p.departed = since
	case since.IsZero():
		p.departed = time.Time{}
		p.hurry()
	}
}

// rest returns how long payloads may wait after a failed dial, beyond the usual pause. The caller holds p.mu.
func (p *peer) rest() time.Duration {
	if p.departed.IsZero() {
		return 0
	}
	return min(max(time.Since(p.departed)-departureGrace, 0)/restDivisor, longestRest)
}

// park reports whether the peer's goroutine must end, because no dial is due. Send or the alarm starts the next goroutine.
// tried is the queue's count of pushes before the last dial.
func (p *peer) park(tried uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	// Suppose that the flag were cleared after the look at the queue. A Send between the two would start no goroutine.
	p.running.Store(false)
	if p.ctx.Err() != nil || p.queue.empty() {
		p.queue.releaseSpare()
		return true
	}
	rest := p.rest()
	if rest == 0 || p.hurried || p.queue.pushed() != tried {
		return !p.running.CompareAndSwap(false, true)
	}
	p.queue.releaseSpare()
	p.stopAlarm()
	p.alarm = time.AfterFunc(rest-rand.N(rest/2+1), func() { p.t.run(p) })
	return true
}

// stopAlarm cancels the dial that park has scheduled. The caller holds p.mu.
func (p *peer) stopAlarm() {
	if p.alarm != nil {
		p.alarm.Stop()
		p.alarm = nil
	}
}

// close ends the peer's goroutine and timers. The caller holds t.mu.
func (p *peer) close() {
	p.stop()
	if p.expiry != nil {
		p.expiry.Stop()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopAlarm()
}
