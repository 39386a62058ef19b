package host

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/internal/overdue"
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
//
// Items, the timer and Close all give the one signal of the inbox. A select with the channel of a timer would put the timer
// into the runtime's heap and take it out again in each round.
func (l *loop) wait() bool {
	for !l.stopping() {
		if len(l.self) > 0 || !l.in.sleep() {
			return true
		}
		l.arm()
		<-l.in.signal
		if !l.fired.Load() {
			return !l.stopping()
		}
		l.fired.Store(false)
		l.armed = time.Time{}
		if !l.wake.IsZero() && !time.Now().Before(l.wake) {
			return !l.stopping()
		}
	}
	return false
}

func (l *loop) stopping() bool {
	select {
	case <-l.stop:
		return true
	default:
		return false
	}
}

// fire is the function of the timer.
func (l *loop) fire() {
	l.fired.Store(true)
	l.in.notify()
}

// arm makes the timer fire in time for wake. A timer that fires too early costs less than moving it in each round,
// as a wake time that every message pushes back would.
func (l *loop) arm() {
	if l.wake.IsZero() {
		return
	}
	at := roundUp(l.wake)
	if !l.armed.IsZero() && !at.Before(l.armed) {
		return
	}
	l.armed = at
	l.timer.Reset(time.Until(at))
}

// burst is the number of idle Ticks that a core gets between two pauses, once it has had overdue.Limit of them.
const burst = 10

// pace delays the next Tick of a core whose Ticks do nothing and are due again at once. Such a core would occupy a
// processor. It is slowed down and not stopped, because it may do work that the host cannot see.
func (l *loop) pace(now time.Time, ready *coterie.Ready) {
	if idle := l.overdue.Ticked(now, ready); idle < overdue.Limit || idle%burst != 0 {
		return
	}
	l.wake = now.Add(grid)
	if l.overdue.Spinning() && l.warned.spinning.Due("") {
		l.cfg.Log.Warn("the core keeps asking for a Tick at a time in the past, and the Tick does nothing; the host slows it down",
			"node", l.id, "wake", ready.Wake, "late", now.Sub(ready.Wake))
	}
}
