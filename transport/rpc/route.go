package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring/balance"
)

// do makes a call over many servers, as often as its semantics allow.
func (p *pool) do(ctx context.Context, c *Client, m *clientMethod, q *request) ([]byte, error) {
	switch c.options.Semantics {
	case AtMostOnce:
		return p.once(ctx, c.options, m, q)
	case AtLeastOnce:
		if c.options.Hedge > 0 {
			q.hedged = new(atomic.Pointer[connLink])
		}
		response, _, err := c.retry(ctx, m, q)
		return response, err
	default:
		return p.call(ctx, ctx, q)
	}
}

func (p *pool) call(tryCtx, callCtx context.Context, q *request) (response []byte, err error) {
	err = p.route(tryCtx, q.lastLink(), &q.roomUntil, func(to choice) (err error) {
		if q.hedged != nil {
			q.hedged.Store(to.link)
		}
		response, err = to.link.call(tryCtx, callCtx, q)
		to.done(err, q.hedged != nil)
		return err
	})
	return response, err
}

// lastLink returns the link of the previous try, nil if there was none.
func (q *request) lastLink() *connLink {
	switch {
	case q.hedged != nil:
		return q.hedged.Load()
	case q.conn != nil:
		return q.conn.link
	}
	return nil
}

// once makes an at-most-once call. The call changes its server only while it has certainly not run.
func (p *pool) once(ctx context.Context, o Options, m *clientMethod, q *request) (response []byte, err error) {
	for paused := 0; ; paused++ {
		err = p.route(ctx, q.lastLink(), &q.roomUntil, func(to choice) (err error) {
			response, err = (&Client{clientCore: to.core, options: o}).once(ctx, m, q)
			to.done(err, false)
			return err
		})
		if err == nil || !notBegun(err) || ctx.Err() != nil || o.MaxTries == 1 {
			return response, err
		}
		if _, ended := p.core.rest(ctx, o.pauses().Pause(paused), nil); ended != nil {
			return nil, fmt.Errorf("%w, after: %w", ended, err)
		}
		o.MaxTries = max(o.MaxTries-1, 0)
		m.retries.Add(1)
	}
}

// open starts a stream at the first server that accepts it. The wait costs nothing, because Send needs the server's
// first credit anyway.
func (p *pool) open(ctx context.Context, m *clientMethod, f forms) (s *stream, release func(), err error) {
	err = p.route(ctx, nil, new(time.Time), func(to choice) error {
		opened, end, err := to.link.open(ctx, m, f)
		if err == nil {
			if err = opened.awaitStart(); err != nil {
				end()
			}
		}
		if err != nil {
			to.done(err, false)
			return err
		}
		cancel := sync.OnceFunc(to.cancel) // the duration of a stream is no latency
		s, release = opened, func() {
			defer cancel()
			end()
		}
		return nil
	})
	return s, release, err
}

// awaitStart waits for the server's first response to a stream. It returns a rejection that another server might not give.
// Other errors are left to Recv.
func (s *stream) awaitStart() error {
	<-s.writable // the first credit or the end, also by the context
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil && notBegun(s.err) {
		return s.err
	}
	return nil
}

// notBegun reports whether a call has certainly not run, and may succeed at another server.
func notBegun(err error) bool { return retryable(err) && !errors.Is(err, coterie.ErrUnknownOutcome) }

// route is offer, repeated while the call may wait for room in a queue; see awaitRoom.
func (p *pool) route(ctx context.Context, avoid *connLink, roomUntil *time.Time, try func(choice) error) error {
	for {
		err := p.offer(ctx, avoid, try)
		if err == nil || !notBegun(err) {
			return err
		}
		if err := p.core.awaitRoom(ctx, err, roomUntil); err != nil {
			return err
		}
	}
}

// offer offers a call to one server after another, each at most once, until a server takes it. It uses the server of
// the link avoid only if there is no other. The function try must end its choice.
func (p *pool) offer(ctx context.Context, avoid *connLink, try func(choice) error) error {
	key, _ := ctx.Value(balanceKey{}).(string)
	var tried []*member
	var last error
	for {
		to, ok := p.pick(key, tried, avoid)
		if !ok {
			var err error
			if to, err = p.await(ctx, key, tried, last); err != nil {
				return err
			}
		}
		last = try(to)
		if last == nil || !notBegun(last) || ctx.Err() != nil {
			return last
		}
		if isError(last) && CodeOf(last) == Overloaded && !p.core.budget.tryTake() {
			return last // without the budget, overloaded servers would each get every call
		}
		tried = append(tried, to.member)
		p.failovers.Add(1)
	}
}

// choice is a server that was acquired for one call.
type choice struct {
	*member
	picked balance.Picked[coterie.NodeID] // zero if the balancer had no usable server
}

// done ends the choice and reports the outcome to the balancer. A rejected caller and a code of the application are not
// failures of the server. Neither is a canceled call, unless it lost against its hedge. They are not successes either.
func (c choice) done(err error, hedged bool) {
	defer c.release() // the balancer's Eject may panic
	c.countTimeout(err)
	switch code := CodeOf(err); {
	case c.picked.Backend == "":
	case code >= FirstAppCode, code == Unauthenticated, code == Forbidden, errors.Is(err, context.Canceled) && !hedged:
		c.picked.Miss()
	default:
		c.picked.Done(balance.Result{Err: err})
	}
}

// cancel ends the choice without an outcome.
func (c choice) cancel() {
	if c.picked.Backend != "" {
		c.picked.Cancel()
	}
	c.release()
}

// pick acquires a connected server that is not silent. The balancer may insist on an unusable server, or may have ejected all
// servers. Any such server is then better than none.
func (p *pool) pick(key string, tried []*member, avoid *connLink) (choice, bool) {
	members := *p.members.Load()
	acquire := func(m *member) bool { return m != nil && m.link != avoid && !slices.Contains(tried, m) && m.acquire() }
	const picks = 3
	for range picks {
		picked, err := p.balancer.Pick(key)
		if err != nil {
			break
		}
		if m := members[picked.Backend]; acquire(m) {
			return choice{m, picked}, true
		}
		picked.Cancel()
	}
	for _, m := range members {
		if !m.silent.Load() && acquire(m) {
			return choice{member: m}, true
		}
	}
	return choice{}, false
}

// pickSilent acquires a silent server, unless a replacement is being connected. The silence may be a short pause.
func (p *pool) pickSilent(tried []*member) (choice, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	members := *p.members.Load()
	for _, m := range members {
		if m.attempts == 0 && !m.slow {
			return choice{}, false
		}
	}
	for _, m := range members {
		if m.silent.Load() && !slices.Contains(tried, m) && m.acquire() {
			return choice{member: m}, true
		}
	}
	return choice{}, false
}

// await waits for a server that the call has not tried. If none comes, it returns the error of the last try, or
// ErrUnreachable.
func (p *pool) await(ctx context.Context, key string, tried []*member, last error) (choice, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, p.core.cfg.DialTimeout, errNoServerInTime)
	defer cancel()
	attempts := make(map[*member]uint64)
	for {
		changed, failure := p.redial(tried, attempts)
		if to, ok := p.pick(key, tried, nil); ok {
			return to, nil
		}
		if to, ok := p.pickSilent(tried); ok {
			return to, nil
		}
		switch {
		case p.core.ctx.Err() != nil:
			return choice{}, fmt.Errorf("rpc: client: %w", coterie.ErrClosed)
		case failure != nil, errors.Is(last, coterie.ErrOverloaded):
			return choice{}, cmp.Or(last, failure)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			if errors.Is(context.Cause(ctx), errNoServerInTime) {
				return choice{}, errNoServerInTime
			}
			return choice{}, fmt.Errorf("%w: %w", ErrUnreachable, ctx.Err())
		}
	}
}

var (
	errNoServerInTime = fmt.Errorf("%w: no server within ClientConfig.DialTimeout", ErrUnreachable)
	errNoServer       = fmt.Errorf("%w: ClientConfig.Servers lists no usable server", ErrUnreachable)
)

// redial asks each untried member for an early attempt to connect, and notes its count of attempts. The failure is nil
// while an attempt or the first list is outstanding.
func (p *pool) redial(tried []*member, attempts map[*member]uint64) (changed <-chan struct{}, failure error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	outstanding := p.list == nil && p.listErr == nil
	failure = errNoServer
	if p.listErr != nil {
		// Only the text: an ErrUnknownOutcome or ErrClosed of the registry says nothing about this call.
		failure = fmt.Errorf("%w: %s", errNoServer, p.listErr.Error())
	}
	for _, m := range *p.members.Load() {
		if slices.Contains(tried, m) && !p.reserve { // the next attempt at a server that shuts down opens the reserve
			continue
		}
		if _, asked := attempts[m]; !asked {
			attempts[m] = m.attempts
			nudge(m.redial)
		}
		outstanding = outstanding || attempts[m] == m.attempts
		failure = cmp.Or(m.dialErr, failure)
	}
	if outstanding {
		return p.changed, nil
	}
	return p.changed, failure
}
