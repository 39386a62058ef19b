package rpc

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/exposure"
)

// requests is a pool for the calls of clients. No code keeps a request after its call.
var requests = sync.Pool{New: func() any { return new(request) }}

// do makes a call as often as its semantics allow.
func (c *Client) do(ctx context.Context, m *clientMethod, payload []byte, f forms) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	q := requests.Get().(*request)
	defer requests.Put(q)
	*q = request{method: m.name, payload: payload, trace: TraceOf(ctx), forms: f, large: &m.large}
	q.token, _ = callopt.TokenOf(ctx)
	q.cluster = callopt.ClusterOf(ctx)
	if len(q.trace.State) > maxTraceState {
		q.trace.State = "" // section 3.3.1.5: rather none than a part
	}
	if p, ok := c.link.(*pool); ok {
		return p.do(ctx, c, m, q)
	}
	switch {
	case c.options.Semantics == AtLeastOnce:
		response, _, err := c.retry(ctx, m, q)
		return response, err
	case c.options.Semantics == AtMostOnce || c.cfg.Endpoint != nil:
		return c.once(ctx, m, q)
	}
	return c.try(ctx, q)
}

// try makes one try that counts. If the server is shutting down and has not begun the call, try sends it again, because
// another connection may lead to another server.
func (c *Client) try(ctx context.Context, q *request) ([]byte, error) {
	for again := 3; ; again-- {
		response, err := c.link.call(ctx, ctx, q)
		if err == nil {
			return response, nil
		}
		if e := (*Error)(nil); again == 0 || ctx.Err() != nil || !errors.As(err, &e) || !e.NotRun || e.Code != Unavailable {
			return nil, err
		}
	}
}

// once makes a call that the server knows by its tag. Only if it is certain that no try was executed is one made in
// another session.
func (c *Client) once(ctx context.Context, m *clientMethod, q *request) ([]byte, error) {
	for {
		s, number, err := c.number(ctx, c.options.Semantics == AtMostOnce)
		if err != nil {
			return nil, fmt.Errorf("rpc: open a session: %w", err)
		}
		q.tag = number
		q.session = s
		var response []byte
		unknown := false
		if c.options.Semantics == AtMostOnce {
			response, unknown, err = c.retry(ctx, m, q)
		} else {
			response, err = c.try(ctx, q)
		}
		s.finish(q.tag.seq)
		if ctx.Err() != nil && err != nil {
			c.giveUp(q)
		}
		if e := (*Error)(nil); !errors.As(err, &e) || e.Code != SessionExpired || !e.NotRun {
			return response, err
		}
		c.dropSession(s)
		if c.cfg.Endpoint != nil {
			// A transport may repeat: the server rejected this copy of the request, and had executed another before it
			// forgot the session.
			return nil, errkind.Unknown(err)
		}
		if unknown || ctx.Err() != nil {
			return nil, err
		}
	}
}

// giveUp tells the server that the caller has given up a call of a session. The call may be running between two tries.
func (c *Client) giveUp(q *request) {
	switch l := c.link.(type) {
	case *connLink:
		if q.conn != nil {
			q.conn.out.pushNote(kindCancel, note{id: q.id})
		}
	case *endpointLink:
		l.cancel(q)
	}
}

// retry repeats a call until it has a final response or error. unknown reports that a try may have been executed although
// its response was lost.
func (c *Client) retry(ctx context.Context, m *clientMethod, q *request) (response []byte, unknown bool, err error) {
	c.budget.earn(c.budget.ratio)
	for tries, free, paused := 1, maxFree, 0; ; tries++ {
		var more int
		response, more, err = c.tryFor(ctx, m, q, tries)
		tries += more
		if err == nil {
			if tries > 1 {
				c.budget.earn(answeredRetry)
			}
			return response, unknown, nil
		}
		// Only a call without a tag may run a second time.
		moved := q.tag == (tag{}) && endedWait(err)
		unknown = unknown || moved || sentUnanswered(err)
		if !moved && !retryable(err) || ctx.Err() != nil || c.options.MaxTries > 0 && tries >= c.options.MaxTries {
			break
		}
		if c.member != nil && !c.member.holds(q, unknown) {
			break
		}
		var back <-chan struct{}
		if l, ok := c.link.(*connLink); ok && free > 0 && (errors.Is(err, ErrUnreachable) || errors.Is(err, errBroken)) {
			back = l.connected()
		}
		early, ended := c.rest(ctx, c.options.pauses().Pause(paused), back)
		if ended != nil {
			err = fmt.Errorf("%w, after: %w", ended, err)
			break
		}
		if early {
			free--
		}
		// The server may have rejected the call because of the responses that it keeps. It frees them only when low rises.
		if q.session != nil {
			q.tag.low = q.session.oldest()
		}
		paused++
		m.retries.Add(1)
	}
	if code := CodeOf(err); unknown && (code == Unauthenticated || code == Forbidden) {
		err = hasRun(err) // only the last try was rejected
	}
	if unknown {
		err = errkind.Unknown(err)
	}
	return nil, unknown, err
}

const (
	// answeredRetry is the number of retries that an answered retry adds to the budget. The server works again, so that the
	// waiting retries may follow ever faster.
	answeredRetry = 4
	// maxFree is how many retries of a call need no budget because they follow a new connection. It bounds the calls that
	// bring their server down each time.
	maxFree = 5
	// spread is the time over which calls are sent again on a new connection.
	spread = 100 * time.Millisecond
)

// rest waits before another try, and on until the budget allows one, unless ctx is done or the Client is closed. It returns
// early when back is closed: the server is back and has lost the request, so that the retry adds nothing to its load.
func (c *clientCore) rest(ctx context.Context, d time.Duration, back <-chan struct{}) (early bool, err error) {
	for d > 0 {
		timer := time.NewTimer(d)
		select {
		case <-timer.C:
			if early {
				return true, nil
			}
			d = c.budget.need()
		case <-back:
			timer.Stop()
			early, back = true, nil
			d = rand.N(min(d, spread)) + 1
		case <-ctx.Done():
			timer.Stop()
			return early, ctx.Err()
		case <-c.ctx.Done():
			timer.Stop()
			return early, fmt.Errorf("rpc: client: %w", coterie.ErrClosed)
		}
	}
	return early, nil
}

// errTryTimeout is a try that was not answered in time.
var errTryTimeout = fmt.Errorf("rpc: no response within Options.TryTimeout: %w", coterie.ErrUnknownOutcome)

// tryFor makes a try within TryTimeout. If the call is hedged, it makes further tries in parallel and returns their
// number.
func (c *Client) tryFor(ctx context.Context, m *clientMethod, q *request, tries int) (response []byte, hedges int, err error) {
	if c.cfg.Endpoint != nil && c.options.MaxTries == 0 && c.options.Hedge == 0 {
		q.tryTimeout = c.options.TryTimeout
		q.repeats = tries - 1
		response, err = c.link.call(ctx, ctx, q)
		return response, 0, err
	}
	tryCtx := ctx
	if c.options.TryTimeout > 0 {
		var cancel context.CancelFunc
		tryCtx, cancel = context.WithTimeout(ctx, c.options.TryTimeout)
		defer cancel()
	}
	callCtx := tryCtx // without a tag, the server sees each try as a call of its own
	if q.tag != (tag{}) {
		callCtx = ctx // a later try will ask for the response to this one
	}
	if c.options.Hedge > 0 {
		response, hedges, err = c.hedge(tryCtx, m, q, tries)
	} else {
		response, err = c.link.call(tryCtx, callCtx, q)
	}
	if err != nil && ctx.Err() == nil && tryCtx.Err() != nil && !isError(err) {
		if errors.Is(err, ErrUnreachable) {
			return nil, hedges, fmt.Errorf("%w within Options.TryTimeout", ErrUnreachable)
		}
		if full, ok := errors.AsType[*fullQueueError](err); ok {
			return nil, hedges, full // nothing was sent
		}
		err = errTryTimeout
	}
	return response, hedges, err
}

func isError(err error) bool {
	e := (*Error)(nil)
	return errors.As(err, &e)
}

// sentUnanswered reports whether a try may have been executed although no response came.
func sentUnanswered(err error) bool {
	return !isError(err) && errors.Is(err, coterie.ErrUnknownOutcome)
}

// retryable reports whether another try may fare better: there was no response, or the server says that it has not begun.
func retryable(err error) bool {
	if e := (*Error)(nil); errors.As(err, &e) {
		return e.NotRun && (e.Code == Overloaded || e.Code == Unavailable)
	}
	if errors.Is(err, coterie.ErrClosed) || errors.Is(err, exposure.ErrExposed) {
		return false
	}
	return errors.Is(err, ErrUnreachable) || errors.Is(err, coterie.ErrUnknownOutcome) || errors.Is(err, coterie.ErrOverloaded)
}

// hedge makes a try, and after a while without a response further tries in parallel; the first response counts. All tries
// are over when it returns.
func (c *Client) hedge(ctx context.Context, m *clientMethod, q *request, tries int) (response []byte, hedges int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	type result struct {
		reply []byte
		err   error
	}
	targets := c.options.Backups
	if len(targets) == 0 {
		targets = []*Client{c}
	}
	results := make(chan result, 1+len(targets)) // so that no try waits for a taker
	start := func(to *Client) {
		each := *q
		wg.Go(func() {
			response, err := to.link.call(ctx, ctx, &each)
			results <- result{response, err}
		})
	}
	start(c)
	timer := time.NewTimer(c.options.Hedge)
	defer timer.Stop()
	var failed error // the error to return if no try is answered
	for running := 1; ; {
		select {
		case r := <-results:
			running--
			if e := (*Error)(nil); r.err == nil || errors.As(r.err, &e) && !e.NotRun {
				return r.reply, hedges, r.err
			}
			if failed == nil || worse(r.err, failed) {
				failed = r.err
			}
			if running == 0 {
				return nil, hedges, failed
			}
		case <-timer.C:
			if hedges < len(targets) && (c.options.MaxTries == 0 || tries+hedges < c.options.MaxTries) && c.budget.tryTake() {
				start(targets[hedges])
				hedges++
				running++
				m.hedges.Add(1)
				timer.Reset(c.options.Hedge)
			}
		}
	}
}

// worse chooses between the errors of two tries of one call: it reports whether the caller must get err. An error after
// which the call may have been executed comes first, then a retryable error.
func worse(err, than error) bool {
	if sentUnanswered(err) || sentUnanswered(than) {
		return !sentUnanswered(than)
	}
	return retryable(err) && !retryable(than)
}

// budget bounds retries, see ClientConfig.RetryRatio.
type budget struct {
	ratio, rate float64

	mu     sync.Mutex // guards the fields below
	tokens float64
	filled time.Time
}

const (
	maxTokens = 100            // how many retries may come at once
	maxRefill = 24 * time.Hour // how long at most to wait before another look: a rate may be next to nothing
)

func newBudget(ratio, rate float64) budget {
	return budget{ratio: ratio, rate: rate, tokens: 10}
}

func (b *budget) earn(tokens float64) {
	b.mu.Lock()
	b.tokens = min(b.tokens+tokens, maxTokens)
	b.mu.Unlock()
}

func (b *budget) tryTake() bool { return b.need() == 0 }

// need takes a token, or returns how long it will take until there is one.
func (b *budget) need() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	if now.After(b.filled) && !b.filled.IsZero() { // an infinite rate for no time would be no number
		b.tokens = min(b.tokens+b.rate*now.Sub(b.filled).Seconds(), maxTokens)
	}
	b.filled = now
	if b.tokens >= 1 {
		b.tokens--
		return 0
	}
	return time.Duration(min((1-b.tokens)/b.rate, maxRefill.Seconds())*float64(time.Second)) + 1
}
