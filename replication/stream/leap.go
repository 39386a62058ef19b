package stream

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

const (
	minLeap  = int64(30 * time.Minute)     // a shorter step of time is ordinary; a wrong time zone is not
	yearLeap = int64(300 * 24 * time.Hour) // a step that looks like a wrong year

	// These surpluses of late events blame a leap. Stragglers also follow a true pause, such as a night.
	leapMargin = 100
	lastMargin = 10 // at the end of the input, when no further event can confirm the leap
)

// leap is the last long step in the time of a source that no log has confirmed. The step was probably a wrong time if most
// of the following events lie before it. A leap changes no result, so it is not saved.
type leap struct {
	from, to instant // the watermarks of the source before and after the step
	lost     instant // the time of the first event that the step has made late; 0 for none
	steps    int     // the long steps that it consists of
	surplus  int64   // the late events since then, less the events in time
}

// noteLeap follows an event that is in time. The source has reached the time from before it, and the time to after it.
func (w *watermark) noteLeap(a *arrival, t, from, to instant) {
	l := &w.leaps[a.source]
	if to-from > minLeap && (a.logged == 0 || a.logged == t) {
		confirmed := l.surplus < -lastMargin || l.steps > lastMargin
		if l.steps == 0 || confirmed { // otherwise the earlier step may be wrong too, and both count as one
			*l = leap{from: from - w.wait}
		}
		l.to = to - w.wait
		l.steps++
		l.surplus = max(l.surplus, 0)
	}
	l.surplus--
}

// blameLeap follows a late event. It returns an error once for each leap that the late events contradict.
func (w *watermark) blameLeap(source int, t instant) error {
	l := &w.leaps[source]
	if w.derived || t < l.from || l.to-t <= minLeap {
		return nil
	}
	l.lost = cmp.Or(l.lost, t)
	l.surplus++
	if l.surplus < leapMargin {
		return nil
	}
	return w.blame(source)
}

// lastBlame is blameLeap for the end of the input.
func (w *watermark) lastBlame() (err error) {
	for source, l := range w.leaps {
		wrongYear := l.lost != 0 && l.to-l.lost > yearLeap
		if l.surplus >= lastMargin || (wrongYear && l.surplus >= 0) {
			err = errors.Join(err, w.blame(source))
		}
	}
	return err
}

func (w *watermark) blame(source int) error {
	l := w.leaps[source]
	w.leaps[source] = leap{}
	return fmt.Errorf("%w: source %d has leapt to %v, so its events from %v on are lost; correct that time, or see Window.MaxAhead",
		ErrLate, source, timeOf(l.to+w.wait), timeOf(l.lost))
}
