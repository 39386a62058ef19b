package choreo

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/coterie-go/coterie/txn/internal/timer"
)

const (
	outbox   = "outbox/"
	pageSize = 32 // messages in flight to one destination
)

func outboxOf(to string) string { return outbox + strconv.Quote(to) + "/" }

// emit stores a message, which leaves after the commit.
func (l *local[T]) emit(to string, m message) error {
	m.from, m.to = l.cfg.Name, to
	l.destinations = append(l.destinations, to)
	return l.put(outboxOf(to)+m.key(strconv.Itoa(int(m.kind))), m.encode())
}

// findDestinations notes the destinations of the messages that an earlier incarnation left.
func (l *local[T]) findDestinations() error {
	for from := ""; ; {
		first, err := l.list(outbox, from, 1)
		if len(first) == 0 {
			return err
		}
		var to string
		if _, err := fmt.Sscanf(first[0].key, outbox+"%q/", &to); err != nil {
			return fmt.Errorf("choreo: key %q: %w", first[0].key, err)
		}
		l.destinations, from = append(l.destinations, to), after(outboxOf(to))
	}
}

// wake tells the relays and the waiters about the transaction.
func (l *local[T]) wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, to := range l.destinations {
		if l.relays[to] == nil && l.ctx.Err() == nil {
			s, news := l.Service, make(chan struct{}, 1)
			s.relays[to] = news
			s.wg.Go(func() { s.relay(to, news) })
		}
		notify(l.relays[to])
	}
	if l.ended == "" {
		return
	}
	for waiter, id := range l.waiters {
		if id == l.ended {
			notify(waiter)
		}
	}
}

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// relay sends the stored messages of one destination. An idle relay also polls, for commits that landed after an error.
func (s *Service[T]) relay(to string, news <-chan struct{}) {
	for failures := 0; s.ctx.Err() == nil; {
		pause, interrupt := timer.Backoff(s.cfg.Resend, math.MaxInt), news
		failed, err := s.flush(to)
		if err == nil || s.ctx.Err() != nil {
			failures = 0
		} else {
			if s.notices.Due(to) {
				s.cfg.Log.Warn("choreo: cannot deliver, will retry", "service", s.cfg.Name, "to", to, "messages", failed, "err", err)
			}
			pause, failures = timer.Backoff(s.cfg.Resend, failures), failures+1
		}
		if failed >= pageSize {
			interrupt = nil // otherwise each new message would repeat the whole backlog
		}
		select {
		case <-interrupt:
		case <-time.After(pause):
		case <-s.ctx.Done():
		}
	}
}

// flush tries each message once, so that a refused message does not block the others. It returns the last error.
func (s *Service[T]) flush(to string) (failed int, last error) {
	for from := ""; ; {
		var page, sent []entry
		err := s.update(s.ctx, func(l *local[T]) (err error) {
			page, err = l.list(outboxOf(to), from, pageSize)
			return err
		})
		if err != nil || len(page) == 0 {
			return failed, cmp.Or(err, last)
		}
		for i, err := range s.sendAll(to, page) {
			if err != nil {
				failed, last = failed+1, err
			} else {
				sent = append(sent, page[i])
			}
		}
		last = cmp.Or(s.update(s.ctx, func(l *local[T]) error { return l.remove(sent) }), last)
		from = page[len(page)-1].key + " " // the next key, because keys are printable
	}
}

func (s *Service[T]) sendAll(to string, page []entry) []error {
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.SendTimeout)
	defer cancel()
	errs := make([]error, len(page))
	var wg sync.WaitGroup
	for i, e := range page {
		if to == s.cfg.Name {
			wg.Go(func() { errs[i] = s.Handle(ctx, e.value) })
		} else {
			wg.Go(func() { errs[i] = s.cfg.Send(ctx, to, e.value) })
		}
	}
	wg.Wait()
	return errs
}
