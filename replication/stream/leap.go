package stream

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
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
	from    []instant // the watermarks of the source before its last long steps; each may be wrong, so they count as one
	to      instant   // the watermark after these steps
	lost    instant   // the time of the first event that the step has made late; 0 for none
	surplus int64     // the late events since then, less the events in time
}

// noteLeap follows an event that is in time. The source has reached the time from before it, and the time to after it.
func (w *watermark) noteLeap(a *arrival, t, from, to instant) {
	l := &w.leaps[a.source]
	if to-from > minLeap && (a.logged == 0 || a.logged == t) {
		if l.surplus < -lastMargin { // the events since the earlier steps have confirmed them
			*l = leap{from: l.from[:0]}
		}
		if len(l.from) > lastMargin {
			l.from = slices.Delete(l.from, 0, 1)
		}
		l.from = append(l.from, from-w.wait)
		if l.lost < l.from[0] {
			l.lost = 0
		}
		l.to = to - w.wait
		l.surplus = max(l.surplus, 0)
	}
	l.surplus--
}

// blameLeap follows a late event. It returns an error once for each leap that the late events contradict.
func (w *watermark) blameLeap(source int, t instant) error {
	l := &w.leaps[source]
	if w.derived || len(l.from) == 0 || t < l.from[0] || l.to-t <= minLeap {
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
