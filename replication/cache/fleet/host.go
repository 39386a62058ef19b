package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/replication/cache"
)

var (
	errClosed    = fmt.Errorf("fleet: %w", coterie.ErrClosed)
	errNameTaken = errors.New("another process holds this node's ID; this node joins when that process has been silent for a lease")
)

// sharedCore puts a Core behind a lock, so that a hit needs no switch to the goroutine of the host.
type sharedCore struct {
	mu        sync.Mutex
	core      *Core
	callers   map[uint64]chan Result
	posted    bool  // the host will call Ready
	rejection error // fails every call
	trouble   error // the error of the last renewal
}

func (s *sharedCore) with(f func(*Core)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.core)
}

func (s *sharedCore) Replay(record []byte) error { return s.core.Replay(record) }

func (s *sharedCore) Step(now time.Time, from coterie.NodeID, payload []byte) (err error) {
	s.with(func(c *Core) { err = c.Step(s.later(now), from, payload) })
	return err
}

func (s *sharedCore) Tick(now time.Time) { s.with(func(c *Core) { c.Tick(s.later(now)) }) }

// later keeps the time of the core from going back: a caller may have read the clock after the host did.
func (s *sharedCore) later(now time.Time) time.Time {
	if now.Before(s.core.now) {
		return s.core.now
	}
	return now
}

func (s *sharedCore) Ready() (r coterie.Ready) {
	s.with(func(c *Core) { r, s.posted = c.Ready(), false })
	return r
}

func (s *sharedCore) lookup(key string) (r Result, ok bool) {
	now := time.Now()
	s.with(func(c *Core) {
		if s.rejection == nil {
			r, ok = c.Lookup(s.later(now), key)
		}
	})
	return r, ok
}

// reject fails all open and later calls. The caller holds the lock.
func (s *sharedCore) reject(err error) {
	s.rejection = err
	for number, caller := range s.callers {
		s.core.Cancel(number)
		caller <- Result{Call: number, Err: err}
	}
	clear(s.callers)
}

// change calls f under the lock, and has the host perform the effects.
func (n *Node[V]) change(f func(now time.Time, c *Core)) {
	var posted bool
	n.shared.with(func(c *Core) {
		f(time.Now(), c)
		posted, n.shared.posted = n.shared.posted, true
	})
	if !posted {
		_ = n.host.Post(func(time.Time, *sharedCore) {}) // if the host has stopped, attend fails the calls
	}
}

func (n *Node[V]) call(ctx context.Context, begin func(time.Time, *Core) uint64) (r Result) {
	if err := ctx.Err(); err != nil {
		return Result{Err: err}
	}
	s, response := &n.shared, make(chan Result, 1)
	n.change(func(now time.Time, c *Core) {
		if r.Err = s.rejection; r.Err == nil {
			r.Call = begin(now, c)
			s.callers[r.Call] = response
		}
	})
	if r.Err != nil {
		return r
	}
	select {
	case r = <-response:
	case <-ctx.Done():
		s.with(func(c *Core) {
			if r.Err = ctx.Err(); s.trouble != nil {
				r.Err = fmt.Errorf("fleet: %w; the last renewal failed: %s", r.Err, s.trouble.Error())
			} else if open := c.calls.open[r.Call]; open != nil && len(open.to) > 0 {
				r.Err = fmt.Errorf("fleet: %w; no response from %q", r.Err, open.to)
			}
			c.Cancel(r.Call)
			delete(s.callers, r.Call)
		})
	}
	return r
}

func (n *Node[V]) handle(_ time.Time, event any) {
	switch e := event.(type) {
	case Result:
		n.shared.with(func(*Core) {
			if caller := n.shared.callers[e.Call]; caller != nil {
				delete(n.shared.callers, e.Call)
				caller <- e
			}
		})
	case Job:
		ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Timeout)
		n.jobs.Store(e.Key, cancel)
		n.running.Go(func() {
			defer cancel()
			n.run(ctx, e)
		})
	case JobCancelled:
		if cancel, ok := n.jobs.Load(e.Key); ok {
			cancel.(context.CancelFunc)()
		}
	case RenewalDue:
		select {
		case n.due <- struct{}{}:
		default:
		}
	}
}

func (n *Node[V]) run(ctx context.Context, job Job) {
	var data []byte
	var tags []string
	catch.Run(func() (err error) {
		if !job.Store {
			defer n.overdue.Begin("Load", job.Key, n.cfg.Timeout).End()
			data, tags, err = n.load(ctx, job.Key)
			return err
		}
		value, err := n.cfg.Codec.Unmarshal(job.Value)
		if err != nil {
			return err
		}
		defer n.overdue.Begin("Store", job.Key, n.cfg.Timeout).End()
		return n.cfg.Store(ctx, job.Key, value)
	}, func(err error) {
		n.warnOfJob(ctx, job, err)
		n.jobs.Delete(job.Key) // before Finish, which may begin the next job of the key
		n.change(func(now time.Time, c *Core) { c.Finish(now, job.Key, data, tags, err) })
	})
}

// warnOfJob logs a failure that may reach no caller: of a load that may be a renewal, or a panic after the last caller has left.
func (n *Node[V]) warnOfJob(ctx context.Context, job Job, err error) {
	switch _, panicked := catch.Panicked(err); {
	case panicked:
		if n.warnings.Due("panic") {
			n.cfg.Log.Error("fleet: a load or a store panicked", "err", err)
		}
	case err == nil, errors.Is(err, cache.ErrNotFound), errors.Is(ctx.Err(), context.Canceled):
	case !job.Store && n.cfg.Stale > 0 && n.warnings.Due("load"):
		n.cfg.Log.Warn("fleet: a load failed, so readers may get a stale value", "err", err)
	}
}

func (n *Node[V]) load(ctx context.Context, key string) (data []byte, tags []string, err error) {
	if n.cfg.Load == nil {
		return nil, nil, cache.ErrNotFound
	}
	value, err := n.cfg.Load(ctx, key)
	if err != nil {
		return nil, nil, err
	}
	return n.encode(key, value)
}

func (n *Node[V]) loadDirectly(ctx context.Context, key string) ([]byte, error) {
	const message = "fleet: a home or the master is unreachable, so this node loads values itself"
	if home := n.Home(key); n.fallbacks.DueFor(xxhash.Sum64String(string(home))) {
		n.cfg.Log.Warn(message, "home", home)
	} else if n.warnings.Due("fallback") {
		n.cfg.Log.Info(message, "home", home)
	}
	data, _, err := n.load(ctx, key)
	return data, err
}

// attend keeps the node list and the term fresh until the host stops.
func (n *Node[V]) attend() {
	defer n.shared.with(func(*Core) { n.shared.reject(errors.Join(errClosed, n.host.Err())) })
	var logged []coterie.NodeID
	var outage notice.Outages // a master fails for a moment at each of its elections
	for failing := false; ; {
		began := time.Now()
		pause, err := n.renew()
		if n.ctx.Err() != nil {
			return
		}
		n.shared.with(func(*Core) {
			if n.shared.trouble = err; errors.Is(err, ErrRefused) {
				n.shared.reject(err)
			} else if err == nil {
				n.shared.rejection = nil
			}
		})
		if err == nil {
			outage.End("")
		} else {
			outage.Log(n.cfg.Log, "", "fleet: cannot renew the node list", "err", err)
		}
		if view := n.View(); !slices.Equal(view.Nodes, logged) || failing && err == nil {
			logged = view.Nodes
			n.cfg.Log.Info("fleet: node list", "epoch", view.Epoch, "nodes", view.Nodes)
		}
		failing = err != nil
		select {
		case <-n.host.Done():
			return
		case <-n.due:
		case <-time.After(pause - time.Since(began)):
		}
	}
}

func (n *Node[V]) renew() (pause time.Duration, err error) {
	if n.cfg.Coherence == Timed {
		nodes := n.cfg.Nodes()
		n.change(func(now time.Time, c *Core) { err = c.SetNodes(now, nodes) })
		return n.cfg.Lease / renewalsPerTerm, err
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Lease/2)
	defer cancel()
	var command []byte
	asked := time.Now()
	n.shared.with(func(c *Core) { command = c.Renewal(asked) })
	response, err := n.cfg.Master.Propose(ctx, command)
	follower := errors.Is(err, coterie.ErrNotLeader)
	if follower {
		response, err = n.cfg.Master.Read(ctx, nil)
	}
	if err != nil {
		return n.cfg.Lease / 32, fmt.Errorf("call of Config.Master: %w", err)
	}
	n.change(func(now time.Time, c *Core) {
		pause, err = c.Renewed(now, asked, response)
		if _, listed := c.list.members[c.self.id]; err == nil && listed && !c.isMember() {
			err = errNameTaken
		}
		if follower {
			c.Relay()
		}
	})
	return pause, err
}

func (n *Node[V]) shutDown() error {
	err := n.host.Close() // first, so that no peer sees the cancelled loads as failures
	n.cancel()
	err = errors.Join(err, n.direct.Close())
	n.running.Wait()
	if n.cfg.Coherence != Timed {
		n.leave()
	}
	return err
}

// leave spares the fleet the wait for this node's term. It is best effort: the master also removes a silent node.
func (n *Node[V]) leave() {
	var farewell message
	var frame []byte
	n.shared.with(func(c *Core) {
		r := c.report()
		r.leaving, c.termEnd = true, time.Time{}
		farewell = message{kind: kindReport, value: encodeReports(r)}
		frame = farewell.append(c.header().encode())
	})
	ctx, cancel := context.WithTimeout(context.Background(), n.cfg.Lease/renewalsPerTerm)
	defer cancel()
	_, _ = n.cfg.Master.Propose(ctx, farewell.value)
	for _, id := range n.View().Nodes {
		if id != n.cfg.ID {
			_ = n.cfg.Transport.Send(id, frame)
		}
	}
}
