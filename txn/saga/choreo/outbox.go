package choreo

import (
	"fmt"
	"math"
	"strconv"

	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/txn/internal/timer"
)

const outbox = "outbox/"

func outboxOf(to string) string { return outbox + strconv.Quote(to) + "/" }

// emit stores a message, which leaves after the commit.
func (l *local[T]) emit(to string, m message) error {
	m.from, m.to = l.cfg.Name, to
	key := outboxOf(to) + m.key(strconv.Itoa(int(m.kind)))
	l.destinations[to] = append(l.destinations[to], key)
	return l.put(key, m.encode())
}

// findDestinations notes the destinations of the stored messages.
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
		l.destinations[to], from = nil, after(outboxOf(to))
	}
}

// watchOutbox looks for the messages that another process of this service has left, until the service is closed.
func (s *Service[T]) watchOutbox() {
	for backoff.Sleep(s.ctx, timer.Backoff(s.cfg.Resend, math.MaxInt)) == nil {
		if err := s.update(s.ctx, (*local[T]).findDestinations); err != nil && s.ctx.Err() == nil && s.notices.Due(outbox) {
			s.cfg.Log.Warn("choreo: cannot read the outbox, will retry", "service", s.cfg.Name, "err", err)
		}
	}
}

// wake tells the relays and the waiters about the transaction.
func (l *local[T]) wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for to, keys := range l.destinations {
		if l.ctx.Err() != nil {
			break
		}
		if l.relays[to] == nil {
			l.relays[to] = l.startRelay(to)
		}
		l.relays[to].offer(keys)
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
