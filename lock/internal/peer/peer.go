// Package peer runs a lock.PeerCore as a lock.Locker: the part of a Node that all algorithms among peers share.
package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/gated"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/transport/host"
)

// Node is a running core. It owns its host's goroutine and another that waits for the host's end. Both have ended when
// Close returns, unless the journal hangs. Its methods are safe for concurrent use.
type Node[C lock.PeerCore] struct {
	host    runner[C]
	tryWait time.Duration
	ended   chan struct{} // closed when the host has ended, and all were told

	mu     sync.Mutex // guards the fields below; taken inside the host's goroutine too, so that no call of the host is made under it
	names  map[string]*queue
	closed bool
}

// runner is a host.Host or a gated.Host.
type runner[C any] interface {
	Do(ctx context.Context, f func(now time.Time, core C)) error
	Post(f func(now time.Time, core C)) error
	Done() <-chan struct{}
	Err() error
	Close() error
}

// queue lists the callers on this node that want a name, in the order of their calls. It exists as long as a caller
// wants or holds the name.
type queue struct {
	waiters []*waiter
	lease   *lock.Lease // the holder's lease; nil while the core has not entered
	token   uint64      // the token of an entry that no caller waits for, until it is withdrawn or a caller waits; else 0
}

type waiter struct {
	granted chan *lock.Lease // holds one, so that granting never blocks; closed if there never will be one
	err     error            // then: why, if not because the node is closed; written before
}

// Open starts the core of an algorithm. Its errors begin with the algorithm's name. The core must come from a Config
// that Prepare has accepted. It joins the earlier errors, such as the error of NewCore, with its own.
func Open[C lock.PeerCore](algorithm string, core C, cfg Config, earlier ...error) (*Node[C], error) {
	return OpenGated(algorithm, core, cfg, nil, earlier...)
}

// OpenGated is Open with a gate in front of the core, unless gateConfig is nil.
func OpenGated[C lock.PeerCore](algorithm string, core C, cfg Config, gateConfig *gated.Config, earlier ...error) (*Node[C], error) {
	v := valid.New(algorithm+": Config.", earlier...)
	if v.Require(cfg.Transport != nil, "Transport is required") {
		v.Require(cfg.Transport.LocalID() == cfg.ID, "Transport is of %q, Config.ID is %q", cfg.Transport.LocalID(), cfg.ID)
	}
	v.Require(cfg.Journal != nil, "Journal is required: a node must not forget what it has promised")
	if err := v.Err(); err != nil {
		return nil, err
	}
	n, err := start(core, cfg, gateConfig)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", algorithm, err)
	}
	return n, nil
}

func start[C lock.PeerCore](core C, cfg Config, gateConfig *gated.Config) (*Node[C], error) {
	if cfg.TryWait < 0 {
		return nil, errors.New("lock: Config.TryWait is negative")
	}
	if cfg.TryWait == 0 {
		cfg.TryWait = 100 * time.Millisecond
	}
	n := &Node[C]{tryWait: cfg.TryWait, ended: make(chan struct{}), names: make(map[string]*queue)}
	hosting := host.Config{
		Transport: cfg.Transport, Journal: cfg.Journal, Log: cfg.Log,
		Handle: func(_ time.Time, event any) { n.handle(event) },
	}
	var err error
	if gateConfig == nil {
		n.host, err = host.Start(core, hosting)
	} else {
		n.host, err = gated.Start(core, hosting, *gateConfig)
	}
	if err != nil {
		return nil, err
	}
	go n.watch()
	return n, nil
}

// watch ends all waiting calls when the host ends by itself.
func (n *Node[C]) watch() {
	defer close(n.ended)
	<-n.host.Done()
	n.end()
}

// end tells all waiting callers and holders.
func (n *Node[C]) end() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
	for name, q := range n.names {
		for _, w := range q.waiters {
			close(w.granted)
		}
		if q.lease != nil {
			q.lease.Lose()
		}
		delete(n.names, name)
	}
}

// Acquire waits until this node holds the name and no other caller on this node does. Errors: ctx.Err(); an error of
// Options.Validate; errors.ErrUnsupported for a Mode or a Limit; coterie.ErrClosed.
func (n *Node[C]) Acquire(ctx context.Context, name string, o lock.Options) (*lock.Lease, error) {
	if err := supported(o); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	w, err := n.enqueue(name, false)
	if err != nil {
		return nil, err
	}
	return n.wait(ctx, name, w)
}

// TryAcquire returns lock.ErrBusy if another caller on this node holds or wants the name, or if the peers did not grant
// it within Config.TryWait.
func (n *Node[C]) TryAcquire(ctx context.Context, name string, o lock.Options) (*lock.Lease, error) {
	if err := supported(o); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	w, err := n.enqueue(name, true)
	if err != nil {
		return nil, err
	}
	short, cancel := context.WithTimeout(ctx, n.tryWait)
	defer cancel()
	lease, err := n.wait(short, name, w)
	if err != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("%q: %w", name, lock.ErrBusy)
	}
	return lease, err
}

func supported(o lock.Options) error {
	if err := o.Validate(); err != nil {
		return err
	}
	if o.Mode != lock.Exclusive || o.Limit > 1 {
		return fmt.Errorf("lock: a lock among peers is exclusive: %w", errors.ErrUnsupported)
	}
	return nil
}

// enqueue adds a waiter. The first one makes the core request the name.
func (n *Node[C]) enqueue(name string, alone bool) (*waiter, error) {
	if h, ok := n.host.(*gated.Host[C]); ok {
		if err := h.Refusal(); err != nil {
			return nil, fmt.Errorf("%q: %w", name, err)
		}
	}
	w := &waiter{granted: make(chan *lock.Lease, 1)}
	n.mu.Lock()
	if n.closed {
		n.mu.Unlock()
		return nil, n.closedError()
	}
	q := n.names[name]
	if q != nil && alone {
		n.mu.Unlock()
		return nil, fmt.Errorf("%q: %w", name, lock.ErrBusy)
	}
	first := q == nil
	if first {
		q = &queue{}
		n.names[name] = q
	}
	q.waiters = append(q.waiters, w)
	n.mu.Unlock()
	if first {
		_ = n.host.Post(func(now time.Time, core C) { core.Request(now, name) }) // if it has ended, watch tells the waiter
	}
	return w, nil
}

// wait returns the lease, or takes the waiter out of the queue.
func (n *Node[C]) wait(ctx context.Context, name string, w *waiter) (*lock.Lease, error) {
	select {
	case lease, ok := <-w.granted:
		if !ok {
			return nil, n.rejection(w)
		}
		return lease, nil
	case <-ctx.Done():
	}
	n.mu.Lock()
	if q := n.names[name]; q != nil {
		for i, other := range q.waiters {
			if other == w {
				q.waiters = append(q.waiters[:i], q.waiters[i+1:]...)
				n.mu.Unlock()
				n.withdraw(name)
				return nil, ctx.Err()
			}
		}
	}
	n.mu.Unlock()
	lease, ok := <-w.granted // it is on its way
	if !ok {
		return nil, n.rejection(w)
	}
	_ = n.host.Post(func(now time.Time, core C) { n.left(now, core, name, lease.Token()) }) // at the end all is lost
	return nil, ctx.Err()
}

func (n *Node[C]) rejection(w *waiter) error {
	if w.err != nil {
		return w.err
	}
	return n.closedError()
}

// withdraw withdraws the core's request if no caller wants the name any more. A caller that came meanwhile relies on
// that request. If the core has entered, this caller gets the entry. Otherwise withdraw asks again, which has no effect
// on a pending request.
func (n *Node[C]) withdraw(name string) {
	_ = n.host.Post(func(now time.Time, core C) {
		n.mu.Lock()
		q := n.names[name]
		free := q != nil && q.lease == nil
		idle := free && len(q.waiters) == 0
		granted := free && !idle && q.token != 0
		switch {
		case idle:
			delete(n.names, name)
		case granted:
			n.grant(q, lock.Entered{Name: name, Token: q.token})
		}
		n.mu.Unlock()
		switch {
		case idle:
			core.Release(now, name)
		case free && !granted:
			core.Request(now, name)
		}
	})
}

// handle takes the core's events, on the host's goroutine.
func (n *Node[C]) handle(event any) {
	switch e := event.(type) {
	case lock.Entered:
		n.entered(e)
	case lock.Refused:
		n.rejected(e)
	case lock.Forfeited:
		n.forfeited(e.Name)
	}
}

// rejected tells all callers that wait for a name.
func (n *Node[C]) rejected(e lock.Refused) {
	n.mu.Lock()
	defer n.mu.Unlock()
	q := n.names[e.Name]
	if q == nil || q.lease != nil {
		return
	}
	for _, w := range q.waiters {
		w.err = fmt.Errorf("%q: %w", e.Name, e.Err)
		close(w.granted)
	}
	delete(n.names, e.Name)
}

// entered gives the name to the first waiting caller, or back if there is none any more.
func (n *Node[C]) entered(e lock.Entered) {
	n.mu.Lock()
	q := n.names[e.Name]
	if q == nil || q.lease != nil { // the request was taken back on the way
		n.mu.Unlock()
		return
	}
	if len(q.waiters) == 0 {
		q.token = e.Token
		n.mu.Unlock()
		n.withdraw(e.Name)
		return
	}
	n.grant(q, e)
	n.mu.Unlock()
}

// grant gives the name to the first waiting caller. The caller holds mu.
func (n *Node[C]) grant(q *queue, e lock.Entered) {
	w := q.waiters[0]
	q.waiters = q.waiters[1:]
	q.token = 0
	q.lease = lock.NewLease(lock.LeaseConfig{
		Name: e.Name, Token: e.Token,
		Release: func(ctx context.Context) error { return n.release(ctx, e.Name, e.Token) },
	})
	w.granted <- q.lease
}

// forfeited marks the holder's lease as lost, and asks again for the waiting callers.
func (n *Node[C]) forfeited(name string) {
	n.mu.Lock()
	q := n.names[name]
	if q == nil || q.lease == nil {
		if q != nil {
			q.token = 0 // the withdrawal in progress asks again if necessary
		}
		n.mu.Unlock()
		return
	}
	q.lease.Lose()
	again := n.leave(name, q)
	n.mu.Unlock()
	if again {
		_ = n.host.Post(func(now time.Time, core C) { core.Request(now, name) })
	}
}

// leave ends a holding and reports whether others wait. The caller holds mu.
func (n *Node[C]) leave(name string, q *queue) (again bool) {
	q.lease = nil
	if len(q.waiters) == 0 {
		delete(n.names, name)
		return false
	}
	return true
}

// release gives back a name, and waits until the core has left it.
func (n *Node[C]) release(ctx context.Context, name string, token uint64) error {
	held := false
	err := n.host.Do(ctx, func(now time.Time, core C) { held = n.left(now, core, name, token) })
	if err == nil && !held {
		err = lock.ErrLost
	}
	return err
}

// left makes the core leave a name, and ask again if others on this node wait: behind the other nodes. It reports
// whether the name was held by the token.
func (n *Node[C]) left(now time.Time, core C, name string, token uint64) bool {
	n.mu.Lock()
	q := n.names[name]
	if q == nil || q.lease == nil || q.lease.Token() != token {
		n.mu.Unlock()
		return false
	}
	again := n.leave(name, q)
	n.mu.Unlock()
	core.Release(now, name)
	if again {
		core.Request(now, name)
	}
	return true
}

// Do runs f with the core, as host.Host.Do does.
func (n *Node[C]) Do(ctx context.Context, f func(now time.Time, core C)) error {
	return n.host.Do(ctx, f)
}

// Post runs f with the core and does not wait for it, as host.Host.Post does.
func (n *Node[C]) Post(f func(now time.Time, core C)) error { return n.host.Post(f) }

// Err returns the error that stopped the node. It is nil while the node runs and after a Close.
func (n *Node[C]) Err() error { return n.host.Err() }

func (n *Node[C]) closedError() error {
	if err := n.host.Err(); err != nil {
		return fmt.Errorf("lock: %w: %w", coterie.ErrClosed, err)
	}
	return fmt.Errorf("lock: %w", coterie.ErrClosed)
}

// Close stops the node. Waiting callers get ErrClosed, and held names are lost. The other peers may wait for these
// names until the node is back. Closing twice is harmless.
func (n *Node[C]) Close() error {
	err := n.host.Close()
	if errors.Is(err, host.ErrJournalStuck) {
		n.end()
	} else {
		<-n.ended
	}
	return err
}
