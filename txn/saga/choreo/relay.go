package choreo

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie/txn/internal/timer"
)

const (
	pageSize  = 32           // messages that leave together
	maxFlying = 8 * pageSize // calls of Send to one destination at a time
)

// relay sends the stored messages of one destination, page by page. It waits for a page at most Config.Resend. A slower message
// stays in flight while the next pages leave, so a step that hangs stops no other saga. One goroutine owns a relay.
type relay[T Tx] struct {
	*Service[T]
	to      string
	flying  map[string]bool // by key
	results chan sendResult // has room for all messages in flight

	sent   []entry // delivered, and still in the outbox
	failed int     // messages in this pass
	last   error   // the last error in this pass
}

type sendResult struct {
	key string
	err error
}

// run sends until the service is closed. An idle relay also polls, for commits that landed after an error.
func (r *relay[T]) run(news <-chan struct{}) {
	r.flying, r.results = map[string]bool{}, make(chan sendResult, maxFlying)
	for failures := 0; r.ctx.Err() == nil; {
		r.flush()
		pause, interrupt := timer.Backoff(r.cfg.Resend, math.MaxInt), news
		if r.last == nil && len(r.flying) == 0 {
			failures = 0
		} else {
			pause, failures = timer.Backoff(r.cfg.Resend, failures), failures+1
		}
		if r.failed >= pageSize {
			interrupt = nil // otherwise each new message would repeat the whole backlog
		}
		r.rest(pause, interrupt)
	}
}

// flush tries each message once, so that a refused message does not block the others.
func (r *relay[T]) flush() {
	r.failed, r.last = 0, nil
	for from := ""; ; {
		var page []entry
		err := r.update(r.ctx, func(l *local[T]) (err error) {
			page, err = l.list(outboxOf(r.to), from, pageSize)
			return err
		})
		if r.fail(err); err != nil || len(page) == 0 {
			return
		}
		from = page[len(page)-1].key + " " // the next key, because keys are printable
		r.sendPage(slices.DeleteFunc(page, func(e entry) bool { return r.flying[e.key] }))
		r.removeSent()
	}
}

func (r *relay[T]) sendPage(page []entry) {
	for _, e := range page {
		if len(r.flying) == maxFlying {
			r.take(<-r.results)
		}
		r.flying[e.key] = true
		r.wg.Go(func() { r.results <- sendResult{e.key, r.send(e.value)} })
	}
	patience := time.NewTimer(r.cfg.Resend)
	defer patience.Stop()
	for slices.ContainsFunc(page, func(e entry) bool { return r.flying[e.key] }) {
		select {
		case result := <-r.results:
			r.take(result)
		case <-patience.C:
			return
		}
	}
}

func (r *relay[T]) send(payload []byte) error {
	ctx, cancel := context.WithTimeout(r.ctx, r.cfg.SendTimeout)
	defer cancel()
	if r.to == r.cfg.Name {
		return r.Handle(ctx, payload)
	}
	return r.cfg.Send(ctx, r.to, payload)
}

// rest waits for the next pass, and takes the results of slow messages meanwhile.
func (r *relay[T]) rest(pause time.Duration, interrupt <-chan struct{}) {
	for over := time.After(pause); ; r.removeSent() {
		select {
		case result := <-r.results:
			r.take(result)
		case <-interrupt:
			return
		case <-over:
			return
		case <-r.ctx.Done():
			return
		}
	}
}

func (r *relay[T]) take(result sendResult) {
	if delete(r.flying, result.key); result.err == nil {
		r.sent = append(r.sent, entry{key: result.key})
		return
	}
	r.failed++
	r.fail(result.err)
}

func (r *relay[T]) removeSent() {
	if len(r.sent) > 0 {
		r.fail(r.update(r.ctx, func(l *local[T]) error { return l.remove(r.sent) }))
		r.sent = nil
	}
}

// fail notes an error, unless it is nil.
func (r *relay[T]) fail(err error) {
	r.last = cmp.Or(err, r.last)
	if err != nil && r.ctx.Err() == nil && r.notices.Due(r.to) {
		r.cfg.Log.Warn("choreo: cannot deliver, will retry", "service", r.cfg.Name, "to", r.to, "err", err)
	}
}
