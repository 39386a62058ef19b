package stream

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// instant counts nanoseconds from the year 1870, so that 0 can stand for no time. Events lie between 1900 and 2100, which
// leaves room to add and subtract a few durations.
type instant = int64

const (
	year         = 365 * 24 * time.Hour
	maxDuration  = 10 * year
	maxSkew      = time.Minute // the clock of a Task is taken to be at most this far ahead of the clock of a log
	backlogGrace = time.Minute // a dropped event applies when its log is this much further
	maxSources   = 1 << 16

	unixEpoch = instant(100 * year)
	endOfTime = instant(math.MaxInt64 - 2*maxDuration) // the watermark after the end of all sources
	never     = instant(math.MaxInt64)
)

func instantOf(t time.Time) instant {
	const year1900, year2100 = -2208988800, 4102444800
	if seconds := t.Unix(); seconds >= year1900 && seconds < year2100 {
		return seconds*1e9 + int64(t.Nanosecond()) + unixEpoch
	}
	return 0
}

func timeOf(t instant) time.Time { return time.Unix(0, t-unixEpoch).UTC() }

// floor rounds down to a multiple of step, counted from the Unix epoch.
func floor(t instant, step int64) instant {
	rest := (t - unixEpoch) % step
	if rest < 0 {
		rest += step
	}
	return t - rest
}

// arrival is the part of a Stamp that operators need.
type arrival struct {
	source, sources   int
	position          uint64 // set by a Task; all values that a FlatMap makes from one event share it
	logged, processed instant
	silent            time.Duration
	polled            bool // the silence was seen before the latest events of other sources, but after the preceding silence
	end               bool
}

// watermark follows the time of each source of one operator.
type watermark struct {
	wait, idle, maxAhead int64
	skips                bool // idle comes from Skip
	followsDropped       bool // see Window.FollowDropped
	derived              bool // the events come from another operator
	marks
	leaps  []leap // for each source
	blind  bool   // since the last event, a filter has dropped events that could not advance their source
	input  input
	lowest int // the source that holds the watermark back
}

// input is the event of a Task whose values an operator is taking. No batch ends within an event, so it is not saved.
type input struct {
	source   int
	position uint64
	previous instant // the Previous of the source before this event
}

// marks is the saved part of a watermark.
type marks struct {
	Mark            instant // the watermark; it never falls
	Newest, Arrived instant // the newest event of all sources: its time, and its arrival
	Sources         []sourceTime
}

type sourceTime struct {
	Newest, Previous instant // the times of the newest event and of the last event
	Arrived          instant // the arrival of the last event, or else of the first event of any source
	Heard            instant // the log has no further event before this time; 0 if unknown
	Known, Until     instant // the time of all sources at the last polled silence, and at the silence before it
	Resumed          instant // with Idle, the arrival of the first dropped event after a polled silence; otherwise see pass
	Silent           int64   // nanoseconds without an event
	Polled           bool    // the last input was a polled silence
	Ended            bool
}

func (w *watermark) source(a *arrival) *sourceTime {
	for len(w.Sources) < a.sources {
		w.Sources = append(w.Sources, sourceTime{Arrived: w.Arrived})
		w.leaps = append(w.leaps, leap{})
	}
	return &w.Sources[a.source]
}

// event notes the time of an event, and returns the watermark that judges it. That is the watermark of its own source, so
// the pace of other sources does not decide whether an event is late.
func (w *watermark) event(a *arrival, t instant) (instant, error) {
	s, arrived, trusted := w.source(a), a.logged, t
	confirmed := w.confirmed(a, s, t)
	switch {
	case t == 0:
		w.pause(a)
		return 0, ErrNoTime
	case t == a.processed:
		arrived = t
	case arrived != 0 && t-arrived > cmp.Or(w.maxAhead, int64(time.Hour)):
		w.pause(a)
		return 0, ErrAhead
	case t < s.Newest-w.wait: // see straggler
		return max(s.Newest-w.wait, w.Mark), nil
	case arrived != 0 && !w.doubtsLog(a, t):
		trusted = min(t, arrived)
	case w.maxAhead > 0 && t-max(s.Newest, w.Mark+w.wait) > w.maxAhead:
		trusted = min(t, confirmed)
		arrived = min(arrived, trusted)
	}
	w.noteLeap(a, t, s.Newest, trusted)
	w.blind = false
	w.endSilence(s)
	s.Newest, s.Previous, s.Arrived = max(s.Newest, trusted), t, arrived
	if w.Newest == 0 {
		w.begin(trusted, arrived)
	}
	if trusted >= w.Newest {
		w.Newest, w.Arrived = trusted, s.Arrived
	}
	if len(w.Sources) == 1 {
		w.Mark = max(w.Mark, s.Newest-w.wait)
	} else if a.source == w.lowest || w.Sources[w.lowest].Silent > 0 {
		w.raise()
	}
	return w.Mark, nil
}

// confirmed returns the time up to which a source may leap with a value of the time t. Usually that is the previous value's time.
//
// The second item of an order with a wrong year must not confirm the first item, but the rows of a file must confirm each other.
// So within one event a repeated time confirms nothing, nor does a time that the Task's clock contradicts.
func (w *watermark) confirmed(a *arrival, s *sourceTime, t instant) instant {
	sameEvent := a.position != 0 && a.position == w.input.position && a.source == w.input.source
	if !sameEvent {
		w.input = input{a.source, a.position, s.Previous}
	}
	if t == s.Previous || t-a.processed > w.maxAhead {
		return min(s.Previous, w.input.previous)
	}
	return s.Previous
}

// begin follows the first event of all sources. With FollowDropped, it gives a time to the events that were dropped before it.
func (w *watermark) begin(t, arrived instant) {
	for i := range w.Sources {
		s := &w.Sources[i]
		if w.followsDropped && s.Arrived != 0 && arrived != 0 {
			s.Newest = t + s.Arrived - arrived
		} else {
			s.Arrived = arrived
		}
	}
}

func (w *watermark) endSilence(s *sourceTime) {
	if w.skips {
		w.endOutage()
	}
	s.Silent = 0
	s.Polled = false
}

// endOutage forgets a silence of all sources. Otherwise the first backlog to arrive would make the other backlogs late.
func (w *watermark) endOutage() {
	if w.quiet() >= w.idle {
		for i := range w.Sources {
			w.Sources[i].Silent = 0
		}
	}
}

// doubtsLog reports whether MaxAhead treats an event as if it had no Logged. A Logged that only repeats the time of the
// event confirms nothing, unless the clock of a Task agrees.
func (w *watermark) doubtsLog(a *arrival, t instant) bool {
	if w.maxAhead == 0 || w.derived || w.Sources[a.source].Newest == 0 {
		return false
	}
	return a.logged == t && t-a.processed > w.maxAhead
}

// straggler follows an event behind the watermark. Only a taken event ends a silence, or else a source with a wrong clock
// would hold all windows open.
func (w *watermark) straggler(a *arrival, t instant, taken bool) {
	s := w.source(a)
	if taken {
		s.Arrived = max(s.Arrived, a.logged)
		w.endSilence(s)
	} else {
		w.pause(a)
	}
	// If only dropped events have passed this event, the delay has grown. With the old delay all further events would be late.
	if w.followsDropped && !w.runsOn() && s.Resumed != 0 && t > s.Previous {
		s.Previous = t
		s.Arrived = max(s.Arrived, a.logged+s.Newest-t)
	}
}

// runsOn reports whether time goes on during a silence of all sources.
func (w *watermark) runsOn() bool { return w.idle > 0 && !w.skips }

// pass is pause for a Flow, in which a filter may have dropped an event. That event may be the first of a backlog, and far older
// than its arrival suggests. So its arrival waits in Resumed, until the backlog has had time to show an event with its own time.
func (w *watermark) pass(a *arrival, ownTime func() instant) {
	if a.end || a.silent > 0 || w.runsOn() {
		w.pause(a)
		return
	}
	s := w.source(a)
	if a.logged == 0 || a.logged > a.processed+int64(maxSkew) { // a log with a wrong clock must not close the windows
		w.blind = true
		return
	}
	w.endSilence(s)
	switch {
	case s.Resumed == 0 || a.logged < s.Resumed:
		s.Resumed = a.logged
	case a.logged-s.Resumed < int64(backlogGrace):
	case !w.followsDropped:
		w.blind = true
		s.Resumed = a.logged
	default:
		limit := ownTime()
		w.blind = limit == 0 && !w.skips // the log alone would make the events of a lagging producer late
		if !w.blind {
			w.advance(s, s.Resumed, cmp.Or(limit, never))
		}
		s.Resumed = a.logged
	}
}

// advance moves a source to the estimated time of a dropped event, but not beyond a limit.
func (w *watermark) advance(s *sourceTime, arrived, limit instant) {
	if w.Newest == 0 { // see begin
		s.Arrived = min(arrived, limit)
		return
	}
	delay := s.Arrived - s.Newest
	if s.Newest == 0 { // the source has shown no delay of its own
		delay = w.Arrived - w.Newest
	}
	estimate := min(arrived-delay, limit)
	if s.Arrived == 0 || w.Arrived == 0 || arrived <= s.Arrived || estimate <= s.Newest {
		return
	}
	s.Newest = estimate
	s.Arrived = estimate + delay
	if s.Newest > w.Newest {
		w.Newest, w.Arrived = s.Newest, s.Arrived
	}
	w.raise()
}

// pause notes an input without a value: silence, the end of a source, or an event that was filtered out.
func (w *watermark) pause(a *arrival) {
	switch s := w.source(a); {
	case a.end && !s.Ended:
		s.Ended = true
		for i := range w.Sources { // their silence may have begun before the newest event, which raise must not assume
			w.Sources[i].Silent = 0
		}
	case w.idle == 0:
		return
	case a.silent > 0:
		s.Silent, s.Heard, s.Until = min(s.Silent+int64(min(a.silent, maxDuration)), int64(2*maxDuration)), a.logged, never
		if s.Silent >= w.idle && w.Newest == 0 { // no second event has come to confirm the first
			w.Newest = s.Previous
		}
		if a.polled {
			s.Polled, s.Heard, s.Until, s.Known = true, a.processed-int64(maxSkew), s.Known, w.Newest+w.runOn()
		}
	case a.logged != 0 && s.Arrived != 0:
		if s.Polled { // a backlog may begin here, so the dropped events must span Idle themselves
			s.Polled, s.Resumed = false, a.logged
		}
		s.Silent, s.Heard = min(max(s.Silent, a.logged-s.Arrived), int64(2*maxDuration)), a.logged
		if a.logged-max(s.Arrived, s.Resumed) >= w.idle {
			s.Until = never
		}
	}
	w.raise()
}

// quiet returns the time for which all sources have been silent.
func (w *watermark) quiet() int64 {
	quiet := int64(2 * maxDuration)
	for i := 0; i < len(w.Sources) && quiet > 0; i++ {
		if s := &w.Sources[i]; !s.Ended {
			quiet = min(quiet, s.Silent)
		}
	}
	return quiet
}

// runOn returns the time that has passed for idle sources since the newest event.
func (w *watermark) runOn() int64 {
	if w.skips {
		return 0
	}
	return w.quiet()
}

// raise moves the watermark up to the lowest source.
func (w *watermark) raise() {
	quiet, low := w.runOn(), endOfTime
	for i := range w.Sources {
		if s := &w.Sources[i]; !s.Ended {
			if mark := w.timeAt(s, quiet) - w.wait; mark < low {
				low, w.lowest = mark, i
			}
		}
	}
	w.Mark = max(w.Mark, low)
}

// holders returns the sources that keep the watermark behind newer events.
func (w *watermark) holders() (sources []int) {
	newer := w.Newest-w.wait > w.Mark || w.blind
	begun := w.Newest != 0 || slices.ContainsFunc(w.Sources, func(s sourceTime) bool { return s.Previous != 0 })
	if !newer || !begun || w.derived {
		return nil
	}
	quiet := w.runOn()
	for i := range w.Sources {
		if s := &w.Sources[i]; !s.Ended && w.timeAt(s, quiet)-w.wait <= w.Mark {
			sources = append(sources, i)
		}
	}
	return sources
}

// lags reports whether the watermark is well behind the newest event. Sources that stop one after the other are no fault.
func (w *watermark) lags() bool { return w.Newest-w.wait-w.Mark >= int64(stallWarning) }

// timeAt returns the time that a source has reached. An idle source follows the newest event, and goes on while all
// sources are quiet. It stops where it was last heard, because a backlog may have grown since then.
func (w *watermark) timeAt(s *sourceTime, quiet int64) instant {
	gapInLog := s.Arrived != 0 && s.Heard-s.Arrived >= w.idle
	idle := s.Silent >= w.idle || gapInLog && !w.skips // the gap may be an outage
	if !idle || s.Silent == 0 || w.idle == 0 || w.Newest == 0 {
		return s.Newest
	}
	until := s.Until
	switch {
	case s.Heard == 0 || w.Arrived == 0:
	case s.Polled && w.Arrived <= s.Heard: // a replay need not wait for two polls
		until = max(until, w.Newest)
	case !s.Polled:
		quiet = min(quiet, s.Heard-w.Arrived)
		if w.Arrived <= s.Heard-w.idle { // a backlog of this source begins far later
			until = max(until, w.Newest)
		}
	}
	return max(s.Newest, min(w.Newest+quiet, until))
}
