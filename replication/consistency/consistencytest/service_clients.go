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
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/replication/consistency"
)

// Each node has clients for writes and clients for reads. If all clients made both, they would soon wait for a write at a
// node that is cut off, and none would see its stale reads.
const (
	writersPerNode = 2 // few, because the check is exponential in the writes that overlap
	readersPerNode = 1
	hastyPerNode   = 2 // readers that give up soon, and so are free in the first moments of a new leader
	clientsPerNode = writersPerNode + readersPerNode + hastyPerNode

	longestPause = 50 * time.Millisecond // the longest time between two requests at one node
	hastyTimeout = 200 * time.Millisecond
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
	number  int
	timeout time.Duration
}

// startClock makes the history count from now. A Recorder counts from its first Invoke.
func (c *clients[N, S, In, Out]) startClock() time.Time {
	var none In
	c.recorder.Fail(c.recorder.Invoke(0, none))
	return time.Now()
}

// clientsOf returns the idle clients of a node.
func (c *clients[N, S, In, Out]) clientsOf(node int) (writers, readers chan client) {
	number := node * clientsPerNode
	add := func(idle chan client, n int, timeout time.Duration) {
		for range n {
			idle <- client{number, timeout}
			number++
		}
	}
	writers, readers = make(chan client, clientsPerNode), make(chan client, clientsPerNode)
	add(writers, writersPerNode, callTimeout)
	add(readers, readersPerNode, callTimeout)
	if c.cfg.Model.ReadOnly != nil { // otherwise each abandoned read would slow the check
		add(readers, hastyPerNode, hastyTimeout)
	}
	return writers, readers
}

// serve offers requests to the clients of one node until ctx is done. It discards a request if all clients for it are busy.
func (c *clients[N, S, In, Out]) serve(ctx context.Context, node int, m *machine[N], fail func(error)) {
	writers, readers := c.clientsOf(node)
	for ctx.Err() == nil {
		in, kind, pause := c.draw()
		time.Sleep(pause)
		idle := writers
		if kind == &c.reads {
			idle = readers
		}
		at := m.running.Load()
		if at == nil || len(idle) == 0 {
			continue
		}
		caller := <-idle
		c.spawn("ServiceConfig.Call", fail, func() {
			if unknown := c.call(caller, at, in, kind); unknown && kind == &c.writes {
				select {
				case <-time.After(writeBackoff):
				case <-at.alive.Done():
				}
			}
			idle <- caller
		})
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

// call makes and records one call, and reports whether its outcome is unknown.
func (c *clients[N, S, In, Out]) call(caller client, at *incarnation[N], in In, kind *tally) (unknown bool) {
	ctx, cancel := context.WithTimeout(at.alive, caller.timeout)
	defer cancel()
	op := c.recorder.Invoke(caller.number, in)
	out, err := c.cfg.Call(ctx, at.node, in)
	if at.alive.Err() != nil { // no response leaves a node that has crashed
		c.recorder.Unknown(op)
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.recorder.Return(op, out)
		kind.succeeded++
		return false
	}
	kind.lastErr = err
	if hasNoEffect(err) {
		c.recorder.Fail(op)
		return false
	}
	c.recorder.Unknown(op)
	return true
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
