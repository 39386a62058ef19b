package notice

import (
	"sync"
	"time"
)

// Grace is how long a fault may recur before [Lasting] reports it. It is also the usual limit of an [Overdue].
const Grace = time.Minute

// Lasting is for a fault that is normal for a moment, such as a payload that arrives before its handler is set. The zero value
// is ready to use, and is safe for concurrent use.
type Lasting struct {
	mu          sync.Mutex
	began, last time.Time // the first and the latest occurrence of the current series
	subject     uint64    // the subject of that series
	limiter     Limiter
}

// Due notes an occurrence, and reports whether a warning should be logged now. The fault must have recurred for Grace, without
// a longer pause than that. The warning is repeated after Every.
func (l *Lasting) Due() bool { return l.DueFor(0) }

// DueFor is Due for one of many subjects, such as channels. It follows one subject until its fault has stopped, so the short
// faults of many subjects do not add up to a lasting one.
func (l *Lasting) DueFor(subject uint64) bool {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.last) > Grace {
		l.began, l.subject = now, subject
	}
	if subject != l.subject {
		return false
	}
	l.last = now
	return now.Sub(l.began) >= Grace && l.limiter.Due("")
}
