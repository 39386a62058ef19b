// Package notice has the default log, and keeps repeated warnings rare, so that a lasting fault does not fill a log.
package notice

import (
	"maps"
	"sync"
	"time"
)

const (
	// Every is the time after which a warning about a lasting fault is repeated.
	Every = 10 * time.Minute
	// maxSubjects bounds the memory: subjects can be names that strangers chose.
	maxSubjects = 1024
)

// Limiter remembers which warnings were logged. The zero value is ready to use. Every method is safe for concurrent use.
type Limiter struct {
	mu   sync.Mutex
	last map[string]time.Time // by subject
}

// Due reports whether a warning about the subject should be logged now: the first time, and again after Every. It
// returns false while warnings about 1024 other subjects are younger than that.
func (l *Limiter) Due(subject string) bool {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	old := func(_ string, at time.Time) bool { return now.Sub(at) >= Every }
	if at, known := l.last[subject]; known && !old("", at) {
		return false
	}
	if len(l.last) >= maxSubjects {
		maps.DeleteFunc(l.last, old)
	}
	if l.last == nil {
		l.last = make(map[string]time.Time)
	}
	if _, known := l.last[subject]; !known && len(l.last) >= maxSubjects {
		return false
	}
	l.last[subject] = now
	return true
}
