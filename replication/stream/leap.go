package stream

import (
	"fmt"
	"time"
)

const (
	minLeap  = int64(time.Hour)            // a shorter step of time is ordinary
	yearLeap = int64(300 * 24 * time.Hour) // a step that looks like a wrong year
	// leapMargin is the surplus of late events that blames a leap. A few stragglers also follow a true pause, such as a night.
	leapMargin = 10
)

// leap is the last long step in the time of a source that no log has confirmed. The step was probably a wrong time if most
// of the following events lie before it. A leap changes no result, so it is not saved.
type leap struct {
	from, to instant // the watermarks of the source before and after the step
	surplus  int64   // the events since then that the step has made late, less the events in time
}

// noteLeap follows an event that is in time. The source has reached the time from before it, and the time to after it.
func (w *watermark) noteLeap(a *arrival, t, from, to instant) {
	l := &w.leaps[a.source]
	if to-from > minLeap && (a.logged == 0 || a.logged == t) {
		*l = leap{from: from - w.wait, to: to - w.wait}
	}
	l.surplus--
}

// blameLeap follows a late event. It returns an error once for each leap that the late events contradict.
func (w *watermark) blameLeap(source int, t instant) error {
	l := &w.leaps[source]
	if w.derived || t < l.from || l.to-t <= minLeap {
		return nil
	}
	l.surplus++
	margin := int64(leapMargin)
	if l.to-t > yearLeap {
		margin = 0
	}
	if l.surplus < margin {
		return nil
	}
	suspect := timeOf(l.to + w.wait)
	*l = leap{}
	return fmt.Errorf("%w: source %d has leapt to %v, so its events from %v on are lost; correct that time, or see Window.MaxAhead",
		ErrLate, source, suspect, timeOf(t))
}
