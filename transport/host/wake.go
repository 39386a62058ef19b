package host

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/overdue"
)

// grid is the step to which wake times are rounded up. Because it is aligned to wall time, all hosts of a machine share
// one grid.
const grid = 10 * time.Millisecond

func roundUp(t time.Time) time.Time {
	if over := t.UnixNano() % int64(grid); over > 0 {
		return t.Add(grid - time.Duration(over))
	}
	return t
}

// wait returns when there is something to do, false if it is to end.
func (h *Host[C]) wait() bool {
	for {
		select {
		case <-h.stop:
			return false
		default:
		}
		if len(h.self) > 0 || !h.in.sleep() {
			return true
		}
		h.arm()
		select {
		case <-h.in.signal:
			return true
		case <-h.stop:
			return false
		case <-h.timer.C:
			h.armed = time.Time{}
			if !h.wake.IsZero() && !time.Now().Before(h.wake) {
				return true
			}
		}
	}
}

// arm makes the timer fire in time for wake. A timer that fires too early costs less than moving it in each round,
// as a wake time that every message pushes back would.
func (h *Host[C]) arm() {
	if h.wake.IsZero() {
		return
	}
	at := roundUp(h.wake)
	if !h.armed.IsZero() && !at.Before(h.armed) {
		return
	}
	h.armed = at
	h.timer.Reset(time.Until(at))
}

// burst is the number of idle Ticks that a core gets between two pauses, once it has had overdue.Limit of them.
const burst = 10

// pace delays the next Tick of a core whose Ticks do nothing and are due again at once. Such a core would occupy a
// processor. It is slowed down and not stopped, because it may do work that the host cannot see.
func (h *Host[C]) pace(now time.Time, ready *coterie.Ready) {
	if idle := h.overdue.Ticked(now, ready); idle < overdue.Limit || idle%burst != 0 {
		return
	}
	h.wake = now.Add(grid)
	if h.overdue.Spinning() && h.warned.spinning.Due("") {
		h.cfg.Log.Warn("the core keeps asking for a Tick at a time in the past, and the Tick does nothing; the host slows it down",
			"node", h.id, "wake", ready.Wake, "late", now.Sub(ready.Wake))
	}
}
