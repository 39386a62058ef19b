package balance

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Errors of the balancers. They come wrapped: test with errors.Is.
var (
	// ErrNoBackend is returned by Pick when every backend is unhealthy or ejected. Retry later.
	ErrNoBackend = errors.New("balance: no backend")
	// ErrUnknown is returned for a backend that was never added.
	ErrUnknown = errors.New("balance: no such backend")
	// ErrDuplicate is returned by Add for a backend that was already added.
	ErrDuplicate = errors.New("balance: backend is there already")
	// ErrWeight is returned for a weight that is not a positive number or is over 1e300. The limit keeps sums of
	// weights from overflowing.
	ErrWeight = errors.New("balance: weight is not a positive number up to 1e300")
)

// Balancer picks backends of type B.
type Balancer[B comparable] interface {
	// Pick chooses a backend for a request. The request counts as in flight until the Done method of the Picked is
	// called. Only Consistent uses the key. The error is ErrNoBackend.
	Pick(key string) (Picked[B], error)
	Add(backends ...B) error
	Remove(backends ...B) error
	SetWeight(backend B, weight float64) error
	// SetHealthy excludes a backend from the choice, or includes it again. Requests in flight continue.
	// Call it only when the health changes: each call with true ends an ejection. See the example of a health check.
	SetHealthy(backend B, healthy bool) error
	// Stats returns the state of a backend, or false for an unknown backend.
	Stats(backend B) (Stats, bool)
}

// Config holds the settings that all balancers share. The zero value never ejects a backend.
type Config[B comparable] struct {
	// Eject is called after each failure with the backend's failure counts. It returns the ejection time, or 0 to keep
	// the backend. It must be safe for concurrent use, but gets the failures of one backend one at a time. It may call Stats,
	// and must not call Done. After its panic the failure counts, and the backend is not ejected. AfterFailures returns a common choice.
	Eject func(backend B, s Stats) time.Duration
	// Decay is the time in which a latency or a reported load loses most of its weight; default 10 s.
	Decay time.Duration
	Now   func() time.Time // default time.Now
	Rand  func() uint64    // 64 random bits, safe for concurrent use; default math/rand/v2
}

// AfterFailures ejects a backend after the given number of failures in a row. The first ejection lasts for base. Each
// failed probe doubles the time, up to 64 times base.
func AfterFailures[B comparable](failures int, base time.Duration) func(B, Stats) time.Duration {
	return func(_ B, s Stats) time.Duration {
		if s.Failures < failures {
			return 0
		}
		return base << min(s.Ejections, 6)
	}
}

// Result is the outcome of a request, for Done.
type Result struct {
	Err  error   // not nil is a failure
	Load float64 // the load that the backend reported, for ReportedLoad; in any unit, but the same for all
}

// Stats is the state of a backend.
type Stats struct {
	Weight    float64
	Pending   int           // requests in flight
	Failures  int           // in a row
	Ejections int           // since its last success
	Latency   time.Duration // peak-EWMA; 0 before the first response
	Healthy   bool
	Ejected   bool
}

// Picked is a backend picked for one request.
type Picked[B comparable] struct {
	Backend B
	b       *backend[B]
	pool    interface{ done(Picked[B], Result) } // with *pool[B], each importer of a Picked would compile all methods of the pool
	began   time.Time
	probe   bool // the request probes an ejected backend
}

// Done reports the outcome of the request. Call it exactly once.
func (p Picked[B]) Done(r Result) { p.pool.done(p, r) }

// Cancel ends a request whose outcome says nothing about the backend, such as a request that was never sent. Latency
// and failure counts stay as they are. Call it instead of Done.
func (p Picked[B]) Cancel() {
	if p.b.pending.Add(-1) == 0 {
		p.b.waitingSince.Store(0)
	}
}

// Miss ends a request that did not succeed, although the backend may not be at fault: the application rejected it, or the
// caller gave up. Latency and failure counts stay as they are, so a miss ejects no backend. A backend with more misses than
// the others gets fewer requests. Call it instead of Done.
func (p Picked[B]) Miss() {
	p.b.mu.Lock()
	defer p.b.mu.Unlock()
	p.b.end(false)
}

// backend is the state of one backend.
type backend[B comparable] struct {
	id      B
	hash    uint64
	pending atomic.Int64

	// The times of the first and the newest request since a request has ended, as pool.stamp gives them.
	waitingSince, askedAt atomic.Int64 // waitingSince is 0 if there is no such request

	judging sync.Mutex // keeps other results away until Config.Eject has judged a failure; taken before the other mutexes

	mu        sync.Mutex // guards the fields below
	weight    float64
	healthy   bool
	index     int64 // its place in pool.live, while it is live
	failures  int
	missed    bool      // its last request did not succeed
	misses    float64   // the fraction of its recent requests that did not succeed; below 1
	arrears   float64   // recent requests that it passed on to other weights, less the requests that it took over
	arrearsAt time.Time // when arrears last changed
	ejections int
	until     time.Time     // ejected till then, and due for a probe after; zero if it is not ejected
	out       time.Duration // for how long it was ejected last
	latency   float64       // seconds, peak-EWMA
	load      float64
	updated   time.Time

	// RoundRobin's mutex guards these fields.
	credit     float64 // the running weight
	creditUnit float64 // the cost of a request: the total weight when the backend last competed; 0 before that
}

// pool holds the backends of a balancer.
type pool[B comparable] struct {
	cfg   Config[B]
	hash  func(B) uint64            // hashes a backend's name; nil if unused
	epoch atomic.Pointer[time.Time] // the time of the first request

	mu      sync.Mutex // guards all; taken before a backend's
	all     map[B]*backend[B]
	order   []*backend[B]                 // the same, as they were added
	live    atomic.Pointer[lineup[B]]     // the backends to choose from; a lineup never changes
	ejected atomic.Pointer[[]*backend[B]] // the backends that wait for a probe

	lastLatency, lastLoad atomic.Uint64 // the values of the last success of any backend, as math.Float64bits
	lastIndex             atomic.Int64  // backend.index of that success; after a change of live it may name another backend
}

func (p *pool[B]) init(cfg Config[B], backends []B) error {
	if cfg.Decay < 0 {
		return errors.New("balance: Config.Decay is negative")
	}
	if cfg.Decay == 0 {
		cfg.Decay = 10 * time.Second
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Rand == nil {
		cfg.Rand = rand.Uint64
	}
	p.cfg = cfg
	p.all = make(map[B]*backend[B])
	p.publish()
	return p.Add(backends...)
}

// publish rebuilds the lists, in the order of addition; the caller holds mu.
func (p *pool[B]) publish() {
	live := lineup[B]{make([]*backend[B], 0, len(p.order)), make([]float64, 0, len(p.order)), make([]float64, 1, len(p.order)+1)}
	var ejected []*backend[B]
	for _, b := range p.order {
		b.mu.Lock()
		healthy, out, weight := b.healthy, !b.until.IsZero(), b.weight
		b.index = int64(len(live.backends))
		b.mu.Unlock()
		switch {
		case healthy && out:
			ejected = append(ejected, b)
		case healthy:
			live.add(b, weight)
		}
	}
	p.live.Store(&live)
	p.ejected.Store(&ejected)
}

// Add adds all given backends or none, with weight 1. The error is ErrDuplicate.
func (p *pool[B]) Add(backends ...B) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	added := make(map[B]*backend[B], len(backends))
	order := slices.Clone(p.order)
	for _, id := range backends {
		if p.all[id] != nil || added[id] != nil {
			return fmt.Errorf("add %v: %w", id, ErrDuplicate)
		}
		b := &backend[B]{id: id, weight: 1, healthy: true}
		if p.hash != nil {
			b.hash = p.hash(id)
		}
		added[id] = b
		order = append(order, b)
	}
	maps.Copy(p.all, added)
	p.order = order
	p.publish()
	return nil
}

// Remove removes all given backends or none. The error is ErrUnknown.
func (p *pool[B]) Remove(backends ...B) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	gone := make(map[B]bool, len(backends))
	for _, id := range backends {
		if p.all[id] == nil || gone[id] {
			return fmt.Errorf("remove %v: %w", id, ErrUnknown)
		}
		gone[id] = true
	}
	for id := range gone {
		delete(p.all, id)
	}
	p.order = slices.DeleteFunc(p.order, func(b *backend[B]) bool { return gone[b.id] })
	p.publish()
	return nil
}

// change applies f to a backend and publishes the lists.
func (p *pool[B]) change(id B, f func(b *backend[B])) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.all[id]
	if b == nil {
		return fmt.Errorf("backend %v: %w", id, ErrUnknown)
	}
	b.mu.Lock()
	f(b)
	b.mu.Unlock()
	p.publish()
	return nil
}

const maxWeight = 1e300

// SetWeight sets a backend's weight. Its share of the requests is in proportion to the weight. The error is ErrUnknown
// or ErrWeight.
func (p *pool[B]) SetWeight(id B, weight float64) error {
	if !(weight > 0 && weight <= maxWeight) {
		return fmt.Errorf("weight %v of %v: %w", weight, id, ErrWeight)
	}
	return p.change(id, func(b *backend[B]) { b.weight = weight })
}

// SetHealthy excludes a backend from the choice, or includes it again. The error is ErrUnknown.
//
// Each call with true ends the backend's ejection and clears its failures, even if the backend was healthy. A periodic
// health check must call it only when its verdict differs from Stats.Healthy, as the example of [Balancer] does.
func (p *pool[B]) SetHealthy(id B, healthy bool) error {
	return p.change(id, func(b *backend[B]) {
		b.healthy = healthy
		if healthy {
			b.until, b.failures, b.ejections = time.Time{}, 0, 0
			b.missed, b.misses = false, 0
		}
	})
}

// Stats returns the state of a backend, or false for an unknown backend.
func (p *pool[B]) Stats(id B) (Stats, bool) {
	p.mu.Lock()
	b := p.all[id]
	p.mu.Unlock()
	if b == nil {
		return Stats{}, false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.stats(), true
}

// stats requires that the caller holds mu.
func (b *backend[B]) stats() Stats {
	return Stats{
		Weight: b.weight, Pending: int(b.pending.Load()), Failures: b.failures, Ejections: b.ejections,
		Latency: time.Duration(b.latency * float64(time.Second)), Healthy: b.healthy, Ejected: !b.until.IsZero(),
	}
}

// begin counts a request on a backend.
func (p *pool[B]) begin(b *backend[B], now time.Time) Picked[B] {
	b.pending.Add(1)
	return Picked[B]{Backend: b.id, b: b, pool: p, began: now}
}

// probe returns an ejected backend that is due for a probe, or nil if there is none. If the probe gets no response, the
// next probe follows after the backend's last ejection time.
func (p *pool[B]) probe(now time.Time) *backend[B] {
	for _, b := range *p.ejected.Load() {
		b.mu.Lock()
		due := !b.until.IsZero() && !now.Before(b.until)
		if due {
			b.until = now.Add(b.out)
		}
		b.mu.Unlock()
		if due {
			return b
		}
	}
	return nil
}

// pick implements Pick for balancers that choose from the live backends.
func (p *pool[B]) pick(choose func(live *lineup[B], now time.Time) *backend[B]) (Picked[B], error) {
	now := p.cfg.Now()
	if b := p.probe(now); b != nil {
		picked := p.begin(b, now)
		picked.probe = true
		return picked, nil
	}
	live := p.live.Load()
	if len(live.backends) == 0 {
		return Picked[B]{}, ErrNoBackend
	}
	return p.begin(choose(live, now), now), nil
}

// done updates a backend after a request.
//
// A request to an ejected backend that is not a probe began before the ejection, perhaps with many others that fail
// together. Such a request does not change the ejection.
func (p *pool[B]) done(picked Picked[B], r Result) {
	now := p.cfg.Now()
	took := max(now.Sub(picked.began), 0).Seconds()
	if p.cfg.Eject != nil {
		picked.b.judging.Lock()
		defer picked.b.judging.Unlock()
	}
	if r.Err == nil {
		p.succeeded(picked, now, took, r.Load)
	} else {
		p.failed(picked, now, took)
	}
}

func (p *pool[B]) succeeded(picked Picked[B], now time.Time, took, load float64) {
	b := picked.b
	b.mu.Lock()
	b.end(true)
	b.learn(now, took, load, p.cfg.Decay)
	p.lastLatency.Store(math.Float64bits(took))
	p.lastLoad.Store(math.Float64bits(load))
	p.lastIndex.Store(b.index)
	wasEjected := !b.until.IsZero()
	returns := wasEjected && picked.probe
	if returns {
		b.misses = 0
	}
	if returns || !wasEjected {
		b.failures, b.ejections, b.until = 0, 0, time.Time{}
	}
	b.mu.Unlock()
	if returns {
		p.republish()
	}
}

func (p *pool[B]) failed(picked Picked[B], now time.Time, took float64) {
	b := picked.b
	b.mu.Lock()
	b.end(false)
	b.latency = max(b.latency, took, math.Float64frombits(p.lastLatency.Load()))
	b.load = max(b.load, math.Float64frombits(p.lastLoad.Load()))
	b.updated = now
	b.failures++
	s := b.stats()
	b.mu.Unlock()
	if p.cfg.Eject == nil || (s.Ejected && !picked.probe) {
		return
	}
	if len(p.live.Load().backends) == 0 { // all have failed, and none is worse than the others
		s.Ejections = min(s.Ejections, 1)
		if len(*p.ejected.Load()) > 1 {
			s.Ejections = 0
		}
	}
	if d := p.cfg.Eject(b.id, s); d > 0 {
		p.eject(b, now, d)
	}
}

func (p *pool[B]) eject(b *backend[B], now time.Time, d time.Duration) {
	b.mu.Lock()
	if b.failures == 0 { // SetHealthy has overruled the verdict meanwhile
		b.mu.Unlock()
		return
	}
	wasEjected := !b.until.IsZero()
	b.until, b.out = now.Add(d), d
	b.ejections++
	b.mu.Unlock()
	if !wasEjected {
		p.republish()
	}
}

// republish is publish for a caller that does not hold mu.
func (p *pool[B]) republish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.publish()
}
