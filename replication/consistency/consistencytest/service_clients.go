package consistencytest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/replication/consistency"
)

// Each node has clients of its own for writes and for reads. If all clients made both, they would soon wait for a write at a
// node that is cut off, and none would see its stale reads.
//
// Writers are few, because the check is exponential in the writes that overlap. Some of them are shared, and go only to
// nodes that accept writes. They then overlap also in a service that writes only at its leader.
const (
	sharedWriters = 3
	hastyReaders  = 2 // at each node; they give up soon, and so are free in the first moments of a new leader
	hastyTimeout  = 200 * time.Millisecond
	longestPause  = 50 * time.Millisecond // the longest time between two requests at one node
)

// Each write of unknown outcome slows the check, and may explain a wrong response. These two times keep such writes rare.
const (
	callTimeout  = 30 * time.Second
	writeBackoff = 5 * time.Second
)

// A service makes progress if so many writes, and so many reads, succeed within the limit.
const (
	enoughCalls   = 10
	progressLimit = time.Minute
)

// clients makes the calls of one run, and records them.
type clients[N io.Closer, S, In, Out any] struct {
	cfg      ServiceConfig[N, S, In, Out]
	recorder consistency.Recorder[In, Out]
	calls    sync.WaitGroup

	mu            sync.Mutex // guards the fields below, and the calls of cfg.Request
	random        *rand.Rand
	reads, writes tally
}

// tally counts the reads or the writes.
type tally struct {
	requested bool // Request has made one
	succeeded int  // since the last awaitProgress began
	lastErr   error
}

// client makes one call at a time.
type client struct {
	number  int // unique among the clients that call one node, and below clientNumbers
	timeout time.Duration
}

// pool holds idle clients.
type pool chan client

// clientNumbers lets a client's number in the history show its node: 10 to 19 call the first node, and so on.
const clientNumbers = 10

// newPool makes a client for each timeout, with numbers from first on.
func newPool(first int, timeouts ...time.Duration) pool {
	p := make(pool, len(timeouts))
	for i, timeout := range timeouts {
		p <- client{first + i, timeout}
	}
	return p
}

// take returns an idle client from the first pool that has one, and that pool. The pool is nil if all clients are busy.
func take(pools ...pool) (client, pool) {
	for _, p := range pools {
		select {
		case idle := <-p:
			return idle, p
		default:
		}
	}
	return client{}, nil
}

// station is the clients of one node.
type station[N io.Closer] struct {
	machine                  *machine[N]
	firstNumber              int
	writers, shared, readers pool
	acceptsWrites            atomic.Bool // the last write that ended here has succeeded
}

// start makes calls at the machines until ctx is done. It returns the time from which the history counts.
func (c *clients[N, S, In, Out]) start(ctx context.Context, machines []*machine[N], fail func(error)) time.Time {
	var none In
	c.recorder.Fail(c.recorder.Invoke(0, none)) // a Recorder counts from its first Invoke

	readers := []time.Duration{callTimeout}
	if c.cfg.Model.ReadOnly != nil { // otherwise each abandoned read would slow the check
		readers = append(readers, slices.Repeat([]time.Duration{hastyTimeout}, hastyReaders)...)
	}
	shared := newPool(1, slices.Repeat([]time.Duration{callTimeout}, sharedWriters)...)
	for i, m := range machines {
		s := &station[N]{
			machine: m, firstNumber: (i + 1) * clientNumbers,
			writers: newPool(0, callTimeout), shared: shared, readers: newPool(1+sharedWriters, readers...),
		}
		c.spawn("ServiceConfig.Request or Model", fail, func() {
			for ctx.Err() == nil {
				c.offer(s, fail)
			}
		})
	}
	return time.Now()
}

// offer gives the next request to a client of the station. It discards the request if the node is down or its clients are busy.
func (c *clients[N, S, In, Out]) offer(s *station[N], fail func(error)) {
	in, kind, pause := c.draw()
	time.Sleep(pause)
	at := s.machine.running.Load()
	if at == nil {
		return
	}
	pools := []pool{s.writers}
	switch {
	case kind == &c.reads:
		pools = []pool{s.readers}
	case s.acceptsWrites.Load():
		pools = append(pools, s.shared)
	}
	caller, home := take(pools...)
	if home == nil {
		return
	}
	c.spawn("ServiceConfig.Call", fail, func() {
		err := c.call(s.firstNumber+caller.number, caller.timeout, at, in, kind)
		if kind == &c.writes {
			s.acceptsWrites.Store(err == nil)
			backOff(at.alive, err)
		}
		home <- caller
	})
}

// backOff pauses after a write of unknown outcome, unless the node has crashed.
func backOff(alive context.Context, err error) {
	if err == nil || hasNoEffect(err) {
		return
	}
	select {
	case <-time.After(writeBackoff):
	case <-alive.Done():
	}
}

// spawn runs f on a goroutine. A panic or a Goexit in f fails the run.
func (c *clients[N, S, In, Out]) spawn(name string, fail func(error), f func()) {
	c.calls.Go(func() {
		catch.Run(func() error { f(); return nil }, func(err error) {
			if err != nil {
				fail(fmt.Errorf("%s: %w", name, err))
			}
		})
	})
}

func (c *clients[N, S, In, Out]) draw() (in In, kind *tally, pause time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	in, kind = c.cfg.Request(c.random), &c.writes
	if isRead(c.cfg.Model, in) {
		kind = &c.reads
	}
	kind.requested = true
	return in, kind, time.Duration(1 + c.random.Int64N(int64(longestPause)))
}

// isRead asks the model's ReadOnly. Without it, a request is a read if it leaves the initial state unchanged.
func isRead[S, In, Out any](m consistency.Model[S, In, Out], in In) bool {
	if m.ReadOnly != nil {
		return m.ReadOnly(in, nil)
	}
	initial := m.Init()
	differs := func(next S) bool {
		if m.Equal != nil {
			return !m.Equal(next, initial)
		}
		return !reflect.DeepEqual(next, initial)
	}
	if m.Step == nil {
		return !slices.ContainsFunc(m.Choices(initial, in, nil), differs)
	}
	next, ok := m.Step(initial, in, nil)
	return !ok || !differs(next)
}

// call makes and records one call.
func (c *clients[N, S, In, Out]) call(number int, timeout time.Duration, at *incarnation[N], in In, kind *tally) error {
	ctx, cancel := context.WithTimeout(at.alive, timeout)
	defer cancel()
	op := c.recorder.Invoke(number, in)
	out, err := c.cfg.Call(ctx, at.node, in)
	if at.alive.Err() != nil { // no response leaves a node that has crashed
		c.recorder.Unknown(op)
		return errCrashed
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err == nil:
		c.recorder.Return(op, out)
		kind.succeeded++
		return nil
	case hasNoEffect(err):
		c.recorder.Fail(op)
	default:
		c.recorder.Unknown(op)
	}
	kind.lastErr = err
	return err
}

func hasNoEffect(err error) bool {
	rejected := errors.Is(err, coterie.ErrNotLeader) || errors.Is(err, coterie.ErrOverloaded)
	return rejected && !errors.Is(err, coterie.ErrUnknownOutcome)
}

// awaitProgress returns when enough further calls have succeeded. A history of failed calls is linearizable, and so is a
// history of reads alone, but neither shows anything.
func (c *clients[N, S, In, Out]) awaitProgress(ctx context.Context) error {
	c.mu.Lock()
	c.reads.succeeded, c.writes.succeeded = 0, 0
	c.mu.Unlock()
	deadline := time.Now().Add(progressLimit)
	for {
		time.Sleep(time.Second)
		err := c.checkProgress()
		if err == nil || ctx.Err() != nil || !time.Now().Before(deadline) {
			return err
		}
	}
}

func (c *clients[N, S, In, Out]) checkProgress() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !c.writes.requested:
		return errors.New("the service is idle: by the Model, no request of ServiceConfig.Request changes the state")
	case c.writes.succeeded < enoughCalls:
		return c.writes.tooFew("writes")
	case c.reads.requested && c.reads.succeeded < enoughCalls:
		return c.reads.tooFew("reads")
	}
	return nil
}

func (t tally) tooFew(kind string) error {
	return fmt.Errorf("too few calls succeed: %d %s in %v, but %d are required; the last error: %w",
		t.succeeded, kind, progressLimit, enoughCalls, cmp.Or(t.lastErr, errors.New("none")))
}
