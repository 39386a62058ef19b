package kvtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
)

// atMostOnce checks that no write is doubled, and that its error tells the truth.
func atMostOnce(s *suite) { s.appliedAsReported(s.loseResponses(time.Second)) }

func exactlyOnce(s *suite) {
	if !s.ExactlyOnce() {
		s.is(fmt.Errorf("the client has no sessions: %w", errors.ErrUnsupported), nil)
	}
	errs := s.loseResponses(timeout)
	for _, err := range errs {
		// The suite cancels a write of the burst that still waits at the stopped leader.
		if !errors.Is(err, context.Canceled) {
			s.is(err, nil)
		}
	}
	s.appliedAsReported(errs)
}

// appliedAsReported compares the store with the result of the only write of each key.
func (s *suite) appliedAsReported(errs map[string]error) {
	const twice = "was applied twice; without a session, nothing may retry a write after coterie.ErrUnknownOutcome"
	versions := map[string]int{}
	for k, err := range s.All(s.ctx, kv.Span{}, 0) {
		s.is(err, nil)
		versions[k.Key] = int(k.Version)
	}
	for key, err := range errs {
		switch {
		case err == nil:
			s.NotZero(versions[key], "the acknowledged write of %q is lost", key)
			s.Equal(1, versions[key], "the acknowledged write of %q %s", key, twice)
		case errors.Is(err, coterie.ErrUnknownOutcome):
			s.LessOrEqual(versions[key], 1, "the write of %q %s", key, twice)
		default:
			s.Zero(versions[key], "the write of %q was applied, but its error is not coterie.ErrUnknownOutcome: %v", key, err)
		}
	}
}

// retryTime is the time that an interrupted write gets to reach the new leader. A wrong retry needs that time to show:
// its first attempt often goes to the stopped leader, and etcd gives such a write up only after 7 s.
const retryTime = 10 * time.Second

// loseResponses is writeAcrossFailover with a burst of writes, so that the leader stops between the commit of a write and its
// response. The writes of the burst may go on for retryTime after the other writes have found the new leader.
func (s *suite) loseResponses(limit time.Duration) map[string]error {
	s.needs(s.store.StopLeader, "StopLeader")
	b := newBurst()
	if s.round == 0 { // the hold costs real time, and one try shows all that it can show
		s.openIfSupported(kv.Config{Validate: b.hold})
	}
	ctx, cancel := context.WithCancel(s.ctx)
	defer b.writers.Wait()
	defer cancel()
	errs := s.writeAcrossFailover(func() { b.interrupt(ctx, s.store) }, limit)
	defer time.AfterFunc(retryTime, cancel).Stop()
	b.writers.Wait()
	maps.Copy(errs, b.errs)
	return errs
}

func (s *suite) openIfSupported(cfg kv.Config) {
	if store, err := s.cfg.New(s.t, cfg); !errors.Is(err, errors.ErrUnsupported) {
		s.is(err, nil)
		s.store, s.Client = store, store.Client
	}
}

// writeAcrossFailover stops the leader amid concurrent writes, each of a new key and with a time limit. It returns their errors by key.
func (s *suite) writeAcrossFailover(stopLeader func(), limit time.Duration) map[string]error {
	const writers, each = 4, 10 // each writer succeeds so often after the stop
	var stopped atomic.Bool
	var mu sync.Mutex // guards errs
	errs, busy := map[string]error{}, make(chan struct{})
	var waits []func()
	for writer := range writers {
		waits = append(waits, s.start(func() error {
			for i, left := 0, each; left > 0 && s.ctx.Err() == nil; i++ {
				key, late := strconv.Itoa(i*writers+writer), stopped.Load()
				ctx, cancel := context.WithTimeout(s.ctx, limit)
				_, err := s.Put(ctx, key, nil)
				cancel()
				mu.Lock()
				if errs[key] = err; len(errs) == writers*each {
					close(busy)
				}
				mu.Unlock()
				if err == nil && late {
					left--
				}
				time.Sleep(time.Millisecond) // else virtual time would stand still
			}
			return s.ctx.Err()
		}))
	}
	select {
	case <-busy:
	case <-s.ctx.Done():
	}
	stopLeader()
	stopped.Store(true)
	for _, wait := range waits {
		wait()
	}
	return errs
}
