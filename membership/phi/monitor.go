package phi

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/valid"
)

// MonitorConfig configures a Monitor. The zero value gives each peer an [Accrual] with default settings.
//
// New and its detectors run under the lock of the Monitor, so they must not call the Monitor.
type MonitorConfig struct {
	New  func() Estimator // creates the detector for a peer; default an Accrual with the zero Config
	Dead float64          // the level at which a suspected peer is considered dead; default 2

	// MaxLocalPause guards against a pause of this process, during which it hears no peer. If two calls of
	// [Monitor.Check] are further apart, the silence of each peer counts again from the second call. The
	// default, 0, is no guard.
	//
	// Choose a value above the period of your checks, and below the heartbeat delay that your detectors
	// accept. With the default [Config] and a check every 100 ms, one second fits.
	//
	// Each silence is excused only once, so a Monitor with rare checks still finds a dead peer, one check
	// later. A second pause before the peer's next heartbeat counts as silence. [Monitor.Level] and
	// [Monitor.Phi] excuse nothing.
	MaxLocalPause time.Duration
}

// Monitor keeps an Estimator for each of many peers, identified by keys of type K. A Monitor[coterie.NodeID] is a
// [coterie.Detector]. Its methods are safe for concurrent use. Only Watch, Peers and a peer's first Heartbeat allocate.
type Monitor[K cmp.Ordered] struct {
	cfg MonitorConfig

	tell     sync.Mutex // held while watchers are called; taken before mu
	watchers []*func(K, coterie.Liveness)

	mu    sync.Mutex // guards what follows
	peers map[K]*watched
	order []K // sorted
	next  int // the index in order of the next peer that the running Check judges

	checked time.Time // the time of the last Check; before the first, the time of the first heartbeat
}

// watched is a peer.
type watched struct {
	detector Estimator
	opinion  coterie.Liveness // changes only under both locks
	heard    time.Time        // the time of the newest heartbeat
	resumed  time.Time        // the end of the first local pause since that heartbeat; zero if there was none
}

func (p *watched) heartbeat(at time.Time) {
	p.detector.Heartbeat(at)
	if at.After(p.heard) {
		p.heard = at
	}
	if !at.Before(p.resumed) { // a goroutine may have read the clock before the pause
		p.resumed = time.Time{}
	}
}

// excused returns the part of the peer's silence that a local pause explains.
func (p *watched) excused() time.Duration {
	if !p.resumed.After(p.heard) {
		return 0
	}
	return p.resumed.Sub(p.heard)
}

var _ coterie.Detector = (*Monitor[coterie.NodeID])(nil)

// NewMonitor returns a Monitor with no peers. The error names each invalid MonitorConfig field.
func NewMonitor[K cmp.Ordered](cfg MonitorConfig) (*Monitor[K], error) {
	cfg.Dead = cmp.Or(cfg.Dead, 2)
	v := valid.New("phi: MonitorConfig.")
	v.Require(cfg.Dead >= 1, "Dead is %v, must be at least 1", cfg.Dead) // rejects NaN too
	v.Require(cfg.MaxLocalPause >= 0, "MaxLocalPause is negative")
	v.Require(cfg.New == nil || cfg.New() != nil, "New returned nil")
	if err := v.Err(); err != nil {
		return nil, err
	}
	if cfg.New == nil {
		cfg.New = func() Estimator {
			a, err := New(Config{})
			if err != nil {
				panic(err) // the defaults are valid
			}
			return a
		}
	}
	return &Monitor[K]{cfg: cfg, peers: make(map[K]*watched)}, nil
}

// Heartbeat records a heartbeat from a peer, and marks the peer as alive. It adds an unknown peer.
func (m *Monitor[K]) Heartbeat(peer K, at time.Time) {
	if known, alive := m.hear(peer, at); !alive {
		m.tell.Lock()
		defer m.tell.Unlock()
		if m.revive(peer, at, !known) {
			m.announce(peer, coterie.Alive)
		}
	}
}

// hear passes a heartbeat to the detector of a known peer.
func (m *Monitor[K]) hear(peer K, at time.Time) (known, alive bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peers[peer]
	if p == nil {
		return false, false
	}
	p.heartbeat(at)
	return true, p.opinion == coterie.Alive
}

// revive marks a peer as alive, and adds it if Heartbeat found it unknown. The caller holds tell.
func (m *Monitor[K]) revive(peer K, at time.Time, unknown bool) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peers[peer]
	if p == nil && unknown {
		p = &watched{detector: m.cfg.New(), opinion: coterie.Dead}
		p.heartbeat(at)
		m.peers[peer] = p
		if m.checked.IsZero() {
			m.checked = at
		}
		i, _ := slices.BinarySearch(m.order, peer)
		m.order = slices.Insert(m.order, i, peer)
	}
	changed = p != nil && p.opinion != coterie.Alive
	if changed {
		p.opinion = coterie.Alive
	}
	return changed
}

// announce calls the watchers. The caller holds tell.
func (m *Monitor[K]) announce(peer K, l coterie.Liveness) {
	catch.Each(m.watchers, func(f *func(K, coterie.Liveness)) { (*f)(peer, l) })
}

// Check evaluates all peers at a given time, and notifies the watchers of each peer that has become suspect or dead. It
// returns when to check again: at the earliest deadline of a live peer, or within 100 ms while a peer is suspected. The
// result is zero if no peer is alive or suspected. With MonitorConfig.MaxLocalPause, it is at most half of that time ahead.
func (m *Monitor[K]) Check(at time.Time) (next time.Time) {
	m.tell.Lock()
	defer m.tell.Unlock()
	m.mu.Lock()
	m.next = 0
	m.excusePause(at)
	m.mu.Unlock()
	for {
		peer, opinion, changed, again, ok := m.judgeNext(at)
		if !ok {
			return next
		}
		if changed {
			m.announce(peer, opinion)
		}
		if !again.IsZero() && (next.IsZero() || again.Before(next)) {
			next = again
		}
	}
}

// excusePause restarts the silence of the peers if this Check comes after a local pause. The caller holds mu.
//
// Rare checks look like a series of pauses. If each of them restarted the silence, no peer would ever be dead.
func (m *Monitor[K]) excusePause(at time.Time) {
	paused := m.cfg.MaxLocalPause > 0 && at.Sub(m.checked) > m.cfg.MaxLocalPause
	m.checked = at
	if !paused {
		return
	}
	for _, p := range m.peers {
		if p.resumed.IsZero() && p.opinion != coterie.Dead {
			p.resumed = at
		}
	}
}

// judgeNext checks one peer. The caller holds tell, so no peer is added during a Check.
func (m *Monitor[K]) judgeNext(at time.Time) (peer K, opinion coterie.Liveness, changed bool, again time.Time, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.next >= len(m.order) {
		return peer, 0, false, again, false
	}
	peer = m.order[m.next]
	m.next++
	p := m.peers[peer]
	opinion = coterie.Alive
	switch level := p.detector.Level(at.Add(-p.excused())); {
	case level >= m.cfg.Dead:
		opinion = coterie.Dead
	case level >= 1:
		opinion = coterie.Suspect
		again = at.Add(100 * time.Millisecond)
	default:
		again = p.detector.Deadline().Add(p.excused())
		if !again.After(at) { // a rounding error: the peer is about to be suspected
			again = at.Add(time.Millisecond)
		}
	}
	if half := m.cfg.MaxLocalPause / 2; half > 0 && again.After(at.Add(half)) {
		again = at.Add(half) // a longer wait would look like a pause
	}
	// The opinion of a Check stands until the next Check or heartbeat, even if the given time runs backwards.
	changed = opinion > p.opinion
	if changed {
		p.opinion = opinion
	}
	return peer, opinion, changed, again, true
}

// Level returns a peer's suspicion level; see [Estimator]. It returns 0 for an unknown peer.
func (m *Monitor[K]) Level(peer K, at time.Time) float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.peers[peer]; p != nil {
		return p.detector.Level(at)
	}
	return 0
}

// Phi returns a peer's phi value. It returns 0 if the peer is unknown or its detector is not an [Accrual].
func (m *Monitor[K]) Phi(peer K, at time.Time) float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.peers[peer]; p != nil {
		if a, ok := p.detector.(*Accrual); ok {
			return a.Phi(at)
		}
	}
	return 0
}

// Remove stops monitoring a peer. Watchers are not notified.
func (m *Monitor[K]) Remove(peer K) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.peers[peer] == nil {
		return
	}
	delete(m.peers, peer)
	i, _ := slices.BinarySearch(m.order, peer)
	m.order = slices.Delete(m.order, i, i+1)
	if i < m.next {
		m.next--
	}
}

// Peers lists the known peers, sorted.
func (m *Monitor[K]) Peers() []K {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.order)
}

// Watch calls f with the current state of each known peer, then with every change. Check and Heartbeat call f
// synchronously, so f must not block, and must not call Check, Heartbeat, Watch or cancel. It may call Remove.
func (m *Monitor[K]) Watch(f func(K, coterie.Liveness)) (cancel func()) {
	m.tell.Lock()
	defer m.tell.Unlock()
	for _, peer := range m.Peers() {
		m.mu.Lock()
		p := m.peers[peer]
		m.mu.Unlock()
		if p != nil { // f may have removed it
			f(peer, p.opinion)
		}
	}
	entry := &f
	m.watchers = append(m.watchers, entry)
	return func() {
		m.tell.Lock()
		defer m.tell.Unlock()
		m.watchers = slices.DeleteFunc(m.watchers, func(other *func(K, coterie.Liveness)) bool { return other == entry })
	}
}
