package choreo

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/txn/internal/timer"
)

const (
	pageSize  = 32           // messages that leave together
	maxFlying = 8 * pageSize // calls of Send by one lane at a time
	maxOlder  = 1 << 14      // keys in relay.older
)

// relay sends the stored messages of one destination, in two lanes. One lane gives each new message its first try. The other
// lane repeats whatever stays in the outbox. So messages that keep failing or hanging delay no new message.
type relay struct {
	news    chan struct{} // has capacity 1; signals that fresh has keys
	leftOut chan struct{} // has capacity 1; signals that a new message is left to the repeating lane
	claimed sync.Map      // the keys that a lane is sending or removing

	mu    sync.Mutex
	fresh []string // the keys of new messages, the newest last
	older []string // the keys that newer messages have pushed out of fresh, the newest last
}

// startRelay starts the goroutines of a destination.
func (s *Service[T]) startRelay(to string) *relay {
	r := &relay{news: make(chan struct{}, 1), leftOut: make(chan struct{}, 1)}
	for _, run := range []func(*lane[T]){(*lane[T]).sendFresh, (*lane[T]).repeat} {
		l := &lane[T]{Service: s, relay: r, to: to, flying: map[string]bool{}, results: make(chan sendResult, maxFlying)}
		s.wg.Go(func() { run(l) })
	}
	return r
}

// offer notes new messages. In a backlog the newest messages go first, and both lanes send the older messages.
func (r *relay) offer(keys []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fresh = append(r.fresh, keys...)
	if over := len(r.fresh) - maxFlying; over > 0 {
		r.older, r.fresh = append(r.older, r.fresh[:over]...), r.fresh[over:]
		r.older = r.older[max(0, len(r.older)-maxOlder):]
		notify(r.leftOut)
	}
	notify(r.news)
}

// takeFresh removes up to a page of keys. Older messages may hang, so they leave half of the lane to the next new messages.
func (r *relay) takeFresh(flying int) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.fresh) == 0 && flying+pageSize <= maxFlying/2 {
		rest := max(0, len(r.older)-pageSize)
		keys := slices.Clone(r.older[rest:])
		if r.older = r.older[:rest]; rest == 0 {
			r.older = nil // releases the memory of a burst
		}
		return keys
	}
	n := min(len(r.fresh), pageSize)
	keys := r.fresh[:n:n]
	r.fresh = r.fresh[n:]
	return keys
}

// lane sends messages page by page. It waits for a page at most Config.Resend. A slower message stays in flight while the next
// pages leave. One goroutine owns a lane.
type lane[T Tx] struct {
	*Service[T]
	relay   *relay
	to      string
	flying  map[string]bool // by key
	results chan sendResult // has room for all messages in flight

	sent []entry // delivered, and still in the outbox
	last error   // the last error in this pass

	failing time.Time // the first error since the last pass without one; zero if there is none
}

type sendResult struct {
	key string
	err error
}

// sendFresh tries each new message once, until the service is closed.
func (l *lane[T]) sendFresh() {
	for l.ctx.Err() == nil {
		l.makeRoom()
		if keys := l.relay.takeFresh(len(l.flying)); len(keys) > 0 {
			l.sendPage(keys)
		} else {
			l.awaitNews()
		}
		if l.last != nil {
			l.last, l.failing = nil, time.Time{} // the other lane takes over
			notify(l.relay.leftOut)
		}
	}
}

// awaitNews waits for a new message, or for the result of a slow message.
func (l *lane[T]) awaitNews() {
	select {
	case result := <-l.results:
		l.take(result)
		l.removeSent()
	case <-l.relay.news:
	case <-l.ctx.Done():
	}
}

// repeat passes over the outbox until the service is closed. An idle lane also polls, for the messages of other processes and
// for commits that landed after an error.
func (l *lane[T]) repeat() {
	for failures := 0; l.ctx.Err() == nil; {
		l.flush()
		if l.last != nil || len(l.flying) > 0 {
			l.rest(timer.Backoff(l.cfg.Resend, failures), nil)
			failures++
			continue
		}
		failures, l.failing = 0, time.Time{}
		if l.rest(timer.Backoff(l.cfg.Resend, math.MaxInt), l.relay.leftOut) {
			l.rest(l.cfg.Resend, nil)
			failures++
		}
	}
}

// flush tries each message once, so that a rejected message does not block the others.
func (l *lane[T]) flush() {
	l.last = nil
	for from := ""; ; {
		l.makeRoom()
		var page []entry
		err := l.update(l.ctx, func(tx *local[T]) (err error) {
			page, err = tx.list(outboxOf(l.to), from, pageSize)
			return err
		})
		if l.fail(err); err != nil || len(page) == 0 {
			return
		}
		from = page[len(page)-1].key + " " // the next key, because keys are printable
		keys := make([]string, len(page))
		for i, e := range page {
			keys[i] = e.key
		}
		l.sendPage(keys)
	}
}

// makeRoom waits until a whole page may leave. So a lane claims no message that it cannot send at once.
func (l *lane[T]) makeRoom() {
	for len(l.flying) > maxFlying-pageSize {
		l.take(<-l.results)
		l.removeSent()
	}
}

// claim returns the messages that are stored and that no lane is sending. It reads them after the claim, because the other lane
// may have delivered them meanwhile.
func (l *lane[T]) claim(keys []string) (page []entry) {
	keys = slices.DeleteFunc(keys, func(key string) bool {
		_, taken := l.relay.claimed.LoadOrStore(key, nil)
		return taken
	})
	if len(keys) == 0 {
		return nil
	}
	err := l.update(l.ctx, func(tx *local[T]) (err error) {
		page, err = tx.getAll(keys)
		return err
	})
	if l.fail(err); err != nil {
		page = nil
	}
	for _, key := range keys {
		if !slices.ContainsFunc(page, func(e entry) bool { return e.key == key }) {
			l.relay.claimed.Delete(key)
		}
	}
	return page
}

func (l *lane[T]) sendPage(keys []string) {
	defer l.removeSent()
	page := l.claim(keys)
	for _, e := range page {
		l.flying[e.key] = true
		l.wg.Go(func() {
			err := catch.ErrGoexit
			defer func() { l.results <- sendResult{e.key, err} }()
			err = l.send(e.value)
		})
	}
	timeout := time.NewTimer(l.cfg.Resend)
	defer timeout.Stop()
	for slices.ContainsFunc(page, func(e entry) bool { return l.flying[e.key] }) {
		select {
		case result := <-l.results:
			l.take(result)
		case <-timeout.C:
			return
		}
	}
}

func (l *lane[T]) send(payload []byte) error {
	ctx, cancel := context.WithTimeout(l.ctx, l.cfg.SendTimeout)
	defer cancel()
	if l.to == l.cfg.Name {
		return l.Handle(ctx, payload)
	}
	defer l.overdue.Begin("Send", subject{service: l.cfg.Name, to: l.to}, l.cfg.SendTimeout).End()
	return l.cfg.Send(ctx, l.to, payload)
}

// rest waits for the next pass, and takes the results of slow messages meanwhile. It reports whether it was interrupted.
func (l *lane[T]) rest(pause time.Duration, interrupt <-chan struct{}) bool {
	for over := time.After(pause); ; l.removeSent() {
		select {
		case result := <-l.results:
			l.take(result)
		case <-interrupt:
			return true
		case <-over:
			return false
		case <-l.ctx.Done():
			return false
		}
	}
}

func (l *lane[T]) take(result sendResult) {
	if delete(l.flying, result.key); result.err == nil {
		l.sent = append(l.sent, entry{key: result.key})
		return
	}
	// The failure is logged first. Otherwise the other lane could finish the saga, and a Close could then suppress the warning.
	l.fail(result.err)
	l.relay.claimed.Delete(result.key)
}

func (l *lane[T]) removeSent() {
	if len(l.sent) == 0 {
		return
	}
	l.fail(l.update(l.ctx, func(tx *local[T]) error { return tx.remove(l.sent) }))
	for _, e := range l.sent {
		l.relay.claimed.Delete(e.key)
	}
	l.sent = nil
}

// fail notes an error, unless it is nil. The destination may be restarting, so only a panic causes a warning at once.
func (l *lane[T]) fail(err error) {
	l.last = cmp.Or(err, l.last)
	if err == nil || l.ctx.Err() != nil {
		return
	}
	if l.failing.IsZero() {
		l.failing = time.Now()
	}
	level := notice.Level(time.Since(l.failing))
	if _, panicked := catch.Panicked(err); panicked {
		level = slog.LevelWarn
	}
	if l.notices.Due(level.String() + " " + l.to) {
		l.cfg.Log.Log(l.ctx, level, "choreo: cannot deliver, will retry", "service", l.cfg.Name, "to", l.to, "err", err)
	}
}
