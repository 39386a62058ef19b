package notice

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"
)

// Level returns the level for a state that is normal for a moment, such as the absence of a peer: Info, and Warn from Grace on.
func Level(lasted time.Duration) slog.Level {
	if lasted < Grace {
		return slog.LevelInfo
	}
	return slog.LevelWarn
}

// LogAfter logs such a state at its [Level].
func LogAfter(log *slog.Logger, lasted time.Duration, message string, args ...any) {
	log.Log(context.Background(), Level(lasted), message, args...)
}

// Outages is for work that is repeated until it succeeds, and that fails while a peer restarts. Unlike [Lasting] it hears of
// each success, so the short outages of a rolling deploy do not add up.
//
// The zero value is ready to use. Every method is safe for concurrent use.
type Outages struct {
	mu       sync.Mutex
	current  map[string]outage // by subject
	warnings Limiter
}

type outage struct{ began, last time.Time }

// Log logs a failure. The first failure of an outage has the level Info. A failure after Grace has the level Warn, once in
// each period of Every. All other failures have the level Debug.
func (o *Outages) Log(log *slog.Logger, subject, message string, args ...any) {
	level := slog.LevelDebug
	switch lasted, first := o.fail(subject); {
	case first:
		level = slog.LevelInfo
	case lasted >= Grace && o.warnings.Due(subject):
		level = slog.LevelWarn
	}
	log.Log(context.Background(), level, message, args...)
}

// End notes a success.
func (o *Outages) End(subject string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.current, subject)
}

// fail notes a failure. It follows at most maxSubjects outages, because a peer that has left never succeeds again.
func (o *Outages) fail(subject string) (lasted time.Duration, first bool) {
	now := time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	if known, ok := o.current[subject]; ok {
		o.current[subject] = outage{known.began, now}
		return now.Sub(known.began), false
	}
	if len(o.current) >= maxSubjects {
		maps.DeleteFunc(o.current, func(_ string, old outage) bool { return now.Sub(old.last) >= Every })
	}
	if len(o.current) >= maxSubjects {
		return 0, false
	}
	if o.current == nil {
		o.current = map[string]outage{}
	}
	o.current[subject] = outage{now, now}
	return 0, true
}

// Vacancy measures how long a node has had no leader. It is not safe for concurrent use.
type Vacancy struct {
	began time.Time // zero while the node knows a leader
}

// NewVacancy returns the Vacancy of a node that starts now.
func NewVacancy() Vacancy { return Vacancy{time.Now()} }

// See notes the node's leader, which is empty if the node knows none.
func (v *Vacancy) See(leader string) {
	switch {
	case leader != "":
		v.began = time.Time{}
	case v.began.IsZero():
		v.began = time.Now()
	}
}

// Log logs a report that there is no leader. Such reports come at doubling intervals, so the level is Warn if the next report
// would come after Grace. It is also Warn if See has missed the loss of the leader.
func (v *Vacancy) Log(log *slog.Logger, message string, args ...any) {
	LogAfter(log, 2*min(time.Since(v.began), Grace), message, args...)
}
