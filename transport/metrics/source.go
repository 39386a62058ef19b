package metrics

import (
	"context"
	"log/slog"
	"reflect"
	"runtime/debug"
	"sync"

	"github.com/coterie-go/coterie/internal/notice"
)

// upMetric is the index of NAME_up in source.metrics.
const upMetric = 0

const upHelp = "It is 1 if the source answered this scrape, and 0 if its values are old."

// source is one function of a Set.
type source struct {
	name     string
	given    string    // the text of the labels given to Add
	labels   *labelSet // the exported labels
	summed   bool      // a label has the value "other", so that further sources may share the series
	metrics  []metric
	families []*family // for each metric
	snapshot func(context.Context) (reflect.Value, error)
	extract  extractor
	keys     keys // the keys of the last read; only the running read uses them
	notices  notice.Limiter

	mu      sync.Mutex
	running *attempt // nil between reads
	last    []sample // the samples of the newest read that succeeded; the elements never change
}

// attempt is one read of a source.
type attempt struct {
	done chan struct{}
	ok   bool // valid once done is closed
}

// refresh starts a read, or returns the running read. A source that hangs therefore holds one goroutine only.
func (s *source) refresh(log *slog.Logger) *attempt {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil {
		s.running = &attempt{done: make(chan struct{})}
		go s.read(s.running, log)
	}
	return s.running
}

func (s *source) read(a *attempt, log *slog.Logger) {
	defer func() {
		if p := recover(); p != nil { // a scrape must not end the program
			s.warn(log, "panicked", "panic", p, "stack", string(debug.Stack()))
		}
		s.mu.Lock()
		s.running = nil
		s.mu.Unlock()
		close(a.done)
	}()
	// Several scrapes may share this read, so it does not end with the request that started it.
	ctx, cancel := context.WithTimeout(context.Background(), ScrapeTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { s.warn(log, "has not answered in time", "timeout", ScrapeTimeout) })
	defer stop()
	v, err := s.snapshot(ctx)
	if err != nil {
		s.warn(log, "failed", "error", err)
		return
	}
	s.store(v)
	a.ok = true
}

// warn logs a failed read, rarely for each kind of failure.
func (s *source) warn(log *slog.Logger, failure string, args ...any) {
	if s.notices.Due(failure) {
		notice.Log(log).With("source", s.name, "labels", s.given).Warn("metrics: source "+failure+", so scrapes show its last values", args...)
	}
}

func (s *source) store(snapshot reflect.Value) {
	r := reading{constant: s.labels, samples: make([]sample, 0, len(s.samples())), before: s.keys}
	s.extract(&r, snapshot, place{labels: s.labels})
	s.keys = r.keys
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = r.samples
}

func (s *source) samples() []sample {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// wait reports whether the read has succeeded. A finished read counts even if the context is done.
func (a *attempt) wait(ctx context.Context) bool {
	select {
	case <-a.done:
	case <-ctx.Done():
	}
	select {
	case <-a.done:
		return a.ok
	default:
		return false
	}
}
