package kv

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/cleanup"
	"github.com/coterie-go/coterie/internal/deadline"
	"github.com/coterie-go/coterie/internal/valid"
)

// LeaseConfig is how a Lease is kept alive.
type LeaseConfig struct {
	TTL time.Duration // how long the store keeps it without a renewal; at least 1 ms; default 10 s
	// Drift is how much sooner the owner considers the lease lost than the store does. It must be at least the largest
	// difference between the wall clocks of the replicas, plus the drift in a TTL. It counts the drift of the replicas'
	// wall clocks and of the owner's monotonic clock. At least 1 ms; default a fifth of the TTL.
	Drift time.Duration

	// Renewed is told of each renewal, and Ended is told once when the lease is lost or closed. Default none.
	//
	// They run one at a time, and Renewed never follows Ended. They must not block. They may call all methods of the Lease
	// except Close, which waits for them. Ended has returned before Close revokes the lease, but Lost and Err may be earlier.
	Renewed func(expires time.Time)
	Ended   func()
}

func (cfg *LeaseConfig) prepare() error {
	v := valid.New("kv: LeaseConfig.")
	v.Unit("TTL", cfg.TTL)
	v.Unit("Drift", cfg.Drift)
	if cfg.TTL == 0 {
		cfg.TTL = 10 * time.Second
	}
	if cfg.Drift == 0 {
		cfg.Drift = cfg.TTL / 5
	}
	v.Refuse(cfg.TTL < 0 || cfg.TTL > MaxTTL, "TTL %v is not from 0 to %v", cfg.TTL, MaxTTL)
	v.Refuse(cfg.TTL > 0 && (cfg.Drift < 0 || cfg.Drift >= cfg.TTL), "Drift %v is not from 0 to below the TTL, %v", cfg.Drift, cfg.TTL)
	return v.Err()
}

// Lease is a lease of the store that is renewed until Close, three times as often as is needed. It counts as lost when the
// time is over since the newest renewal left that was answered, by the owner's monotonic clock or by its wall clock. The
// wall clock counts too because the monotonic one stands still while the machine is suspended. No response is needed to know,
// and a response that comes later does not bring the lease back. Its methods are safe for concurrent use. It has one
// goroutine, which ends with Close.
type Lease struct {
	c   *Client
	cfg LeaseConfig
	id  uint64

	cancel context.CancelFunc
	done   chan struct{} // closed when the goroutine has ended
	lost   chan struct{}
	told   chan struct{} // closed when Ended has returned

	mu      sync.Mutex // guards what follows
	expires time.Time
	ended   bool
	telling bool        // Renewed is running, so its goroutine must call Ended
	gone    bool        // by the word of the store
	timer   *time.Timer // runs look when it expires

	interrupted atomic.Bool            // the context of a Close was done before the store had answered
	surrendered atomic.Bool            // its LeaseKeeper has shut down
	failure     atomic.Pointer[string] // why the last renewal has failed; nil after a response
}

// LeaseKeeper is a Replica that revokes the leases of its process when it shuts down, as a node of consensus/embed does.
type LeaseKeeper interface {
	// KeepLease hears of each lease of [Client.KeepAlive]. The keeper calls lose before it revokes the lease. The Lease calls
	// forget when it needs the keeper no more. An error goes to the caller of KeepAlive, and the unused lease expires.
	KeepLease(id uint64, lose func()) (forget func(), err error)
}

// KeepAlive makes a lease and keeps it alive. Close it.
func (c *Client) KeepAlive(ctx context.Context, cfg LeaseConfig) (*Lease, error) {
	if err := cfg.prepare(); err != nil {
		return nil, err
	}
	sent := time.Now()
	id, err := c.Grant(ctx, cfg.TTL)
	if err != nil {
		return nil, err
	}
	inner, cancel := context.WithCancel(context.WithoutCancel(ctx))
	l := &Lease{
		c: c, cfg: cfg, id: id, cancel: cancel, expires: endOf(sent, &cfg),
		done: make(chan struct{}), lost: make(chan struct{}), told: make(chan struct{}),
	}
	l.mu.Lock() // the timer may be quicker than its assignment
	l.timer = time.AfterFunc(deadline.Wait(time.Now(), l.expires), l.look)
	l.mu.Unlock()
	forget := func() {}
	if keeper, ok := c.replica.(LeaseKeeper); ok {
		if forget, err = keeper.KeepLease(id, l.surrender); err != nil {
			l.timer.Stop()
			cancel()
			return nil, err
		}
	}
	go l.run(inner, sent, forget)
	return l, nil
}

// endOf is when a lease ends whose renewal left then.
func endOf(sent time.Time, cfg *LeaseConfig) time.Time { return sent.Add(cfg.TTL - cfg.Drift) }

// ID is the id of the lease, for Put.
func (l *Lease) ID() uint64 { return l.id }

// Lost is closed when the lease may have ended. It is not closed by Close.
func (l *Lease) Lost() <-chan struct{} { return l.lost }

// Expires is when the lease counts as lost if it is not renewed any more.
func (l *Lease) Expires() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.expires
}

// Err is nil until the lease ends, and an ErrNoLease afterwards. It looks at the clock itself, and so is right at the
// moment it looks even if a pause delayed Lost. After the shutdown of a [LeaseKeeper] it is coterie.ErrClosed too.
func (l *Lease) Err() error {
	l.look()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.ended {
		return nil
	}
	err := fmt.Errorf("%w: %d", ErrNoLease, l.id)
	if l.surrendered.Load() {
		err = fmt.Errorf("%w; its replica has shut down: %w", err, coterie.ErrClosed)
	} else if failure := l.failure.Load(); failure != nil {
		err = fmt.Errorf("%w; the last renewal has failed: %s", err, *failure) // as text, because the cause does not classify err
	}
	return err
}

// Close ends the lease, and removes its keys. ErrNoLease says that it had ended before.
//
// If ctx is done first, Close returns its error, and goes on in the background for at most 5 s. If that fails too, the keys go
// when the lease expires in the store. A later Close cannot tell that revocation from another node's. It returns ErrNoLease
// only if Lost is closed.
func (l *Lease) Close(ctx context.Context) error {
	defer l.cancel() // the renewals end even if Ended panics
	l.end(false)
	<-l.told
	l.cancel()
	<-l.done
	l.mu.Lock()
	gone := l.gone
	l.mu.Unlock()
	if gone {
		return fmt.Errorf("%w: %d", ErrNoLease, l.id)
	}
	return cleanup.Retry(ctx, l.revoke)
}

// revoke takes a missing lease for a success after an interrupted try. The owner has not lost that lease: the try, or its
// repetition in the background, has revoked it. A lease that was lost before Close stays an error.
func (l *Lease) revoke(ctx context.Context) error {
	err := l.c.Revoke(ctx, l.id)
	if errors.Is(err, ErrNoLease) && l.interrupted.Load() {
		return nil
	}
	select {
	case <-l.lost:
	default:
		if err != nil && ctx.Err() != nil {
			l.interrupted.Store(true)
		}
	}
	return err
}

// run renews until the lease has ended.
func (l *Lease) run(ctx context.Context, sent time.Time, forget func()) {
	defer close(l.done)
	defer forget()
	interval := (l.cfg.TTL - l.cfg.Drift) / 3
	timer := time.NewTimer(time.Until(sent.Add(interval)))
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-l.lost:
			return
		case <-ctx.Done():
			return
		}
		sent = time.Now()
		// The response is of no use after the end.
		try, cancel := context.WithDeadline(ctx, l.Expires())
		l.failure.CompareAndSwap(nil, new("no response")) // the lease may end before the call returns
		err := l.c.Renew(try, l.id)
		cancel()
		next := sent.Add(interval)
		switch {
		case err == nil:
			l.failure.Store(nil)
			l.renewed(sent)
		case errors.Is(err, ErrNoLease):
			l.failure.Store(nil)
			l.lose()
		default:
			l.failure.Store(new(err.Error()))
			next = time.Now().Add(interval / 8)
		}
		timer.Reset(time.Until(next))
	}
}

// surrender ends a lease because its LeaseKeeper shuts down.
func (l *Lease) surrender() {
	l.surrendered.Store(true)
	l.lose()
}

// lose ends a lease that needs no revocation. It waits for Ended, because a LeaseKeeper revokes the lease next.
func (l *Lease) lose() {
	l.mu.Lock()
	l.gone = true
	l.mu.Unlock()
	l.end(true)
	<-l.told
}

// renewed moves the end, unless it has come already. That the renewal was tried several times does no harm: the store
// counted the TTL from a later time than the first try.
func (l *Lease) renewed(sent time.Time) {
	l.look()
	expires := endOf(sent, &l.cfg)
	l.mu.Lock()
	if l.ended {
		l.mu.Unlock()
		return
	}
	l.expires = expires
	l.telling = true
	l.mu.Unlock()

	defer l.afterRenewed() // also follows runtime.Goexit
	if l.cfg.Renewed != nil {
		l.cfg.Renewed(expires)
	}
}

// afterRenewed calls Ended if the lease has ended while Renewed was running.
func (l *Lease) afterRenewed() {
	l.mu.Lock()
	l.telling = false
	ended := l.ended
	l.mu.Unlock()
	if ended {
		l.tellEnd()
	}
}

// look ends the lease if its time is over, and sets the timer for the next look.
func (l *Lease) look() {
	l.mu.Lock()
	now := time.Now()
	over := deadline.Passed(now, l.expires)
	if !over && !l.ended {
		l.timer.Reset(deadline.Wait(now, l.expires))
	}
	l.mu.Unlock()
	if over {
		l.end(true)
	}
}

// end never waits for a callback, because that callback may be its caller.
func (l *Lease) end(lost bool) {
	l.mu.Lock()
	if l.ended {
		l.mu.Unlock()
		return
	}
	l.ended = true
	l.timer.Stop()
	if lost {
		close(l.lost)
	}
	postponed := l.telling
	l.mu.Unlock()
	if !postponed {
		l.tellEnd()
	}
}

func (l *Lease) tellEnd() {
	defer close(l.told)
	if l.cfg.Ended != nil {
		l.cfg.Ended()
	}
}
