package rpc

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
)

// member is one server of a pool, with its own connections and sessions. Its goroutine connects ahead of the calls, so
// that a silent host delays no call.
type member struct {
	pool    *pool
	id      coterie.NodeID
	core    *clientCore
	link    *connLink
	users   atomic.Int64  // calls and streams in progress
	retired atomic.Bool   // takes no more calls
	wake    chan struct{} // has capacity 1; signals that a connection has ended, or that the member is retired or drained
	redial  chan struct{} // has capacity 1; signals that a call waits for the next attempt to connect

	timeouts atomic.Int64 // calls in a row that ended at their deadline
	silent   atomic.Bool  // its connection is open, and does not answer a ping; written under pool.mu

	// pool.mu guards the fields below.
	weight   float64
	attempts uint64 // the attempts to connect that have ended
	dialErr  error  // the error of the newest attempt
	breaks   int    // connections in a row that ended within maxRedial
	vitals
}

// The pause between attempts to connect doubles within these bounds. A restarted server gets calls within a second.
const (
	minRedial = 10 * time.Millisecond
	maxRedial = 800 * time.Millisecond
	// maxHurried replaces maxRedial while calls wait for the attempt.
	maxHurried = 200 * time.Millisecond
	// atOnce is the number of attempts in a row that waiting calls get without a pause.
	atOnce = 3
)

func newMember(p *pool, t Target) *member {
	cfg := p.core.cfg
	cfg.Addr = t.Addr
	if cfg.TLS != nil {
		cfg.Peer = cmp.Or(cfg.Peer, t.ID)
	}
	m := &member{pool: p, id: t.ID, wake: make(chan struct{}, 1), redial: make(chan struct{}, 1)}
	m.dialing = time.Now()
	m.core = newClientCore(p.core.ctx, cfg.withDefaults(), p.core.accounts)
	m.link = newConnLink(m.core)
	m.core.link, m.core.member = m.link, m
	return m
}

// run keeps a connection until the member is retired. Then it waits for the calls in progress, and closes.
func (m *member) run() {
	defer m.link.close()
	ctx := m.core.ctx
	pauses := backoff.Policy{First: minRedial, Longest: maxRedial}
	for failures, hurried := 0, 0; !m.retired.Load() && ctx.Err() == nil; failures++ {
		if m.connect() > maxRedial {
			failures, hurried = 0, 0
		}
		hurried = m.pause(pauses.Pause(failures), hurried)
	}
	m.waitWhile(func() bool { return m.users.Load() > 0 })
}

// pause waits before the next attempt to connect. A waiting call shortens the pause, and less so each time in a row. So time
// bounds the attempts, whatever the number of calls. The argument and the result count the shortened pauses in a row.
func (m *member) pause(usual time.Duration, hurried int) int {
	began := time.Now()
	select {
	case <-time.After(usual):
		return 0
	case <-m.core.ctx.Done():
		return 0
	case <-m.redial:
	}
	if hurried >= atOnce && !m.retired.Load() {
		short := backoff.Policy{First: minRedial, Longest: maxHurried}.Pause(hurried - atOnce)
		_ = backoff.Sleep(m.core.ctx, min(short, usual)-time.Since(began)) // run checks the context
	}
	return hurried + 1
}

// connect makes a connection and offers it to the balancer while it takes calls. It returns how long that was.
func (m *member) connect() time.Duration {
	_, err := m.link.connOf(m.core.ctx, &m.link.small)
	m.pool.update(func() {
		m.attempts++
		m.dialErr, m.vitals = err, vitals{attempted: time.Now()}
		m.timeouts.Store(0)
		m.silent.Store(false)
		m.setHealthy(err == nil)
		select {
		case <-m.redial: // this attempt answers the calls that have asked for one
		default:
		}
		if m.retired.Load() {
			nudge(m.redial)
		}
	})
	if err != nil {
		return 0
	}
	began := time.Now()
	m.waitWhile(func() bool { return m.connected() && !m.retired.Load() })
	if !m.retired.Load() {
		nudge(m.pool.refresh) // a deploy may have replaced the server
	}
	m.pool.update(func() {
		m.dialing = time.Now()
		if m.breaks++; time.Since(began) > maxRedial {
			m.breaks = 0
		}
		m.setHealthy(false)
	})
	return time.Since(began)
}

func (m *member) setHealthy(healthy bool) {
	if !m.retired.Load() { // otherwise the id may belong to a successor
		_ = m.pool.balancer.SetHealthy(m.id, healthy)
	}
}

func (m *member) waitWhile(condition func() bool) {
	for condition() {
		select {
		case <-m.wake:
		case <-m.core.ctx.Done():
			return
		}
	}
}

func (m *member) connected() bool { return m.link.small.live.Load() != nil }

// acquire counts a call, if the member can take one now.
func (m *member) acquire() bool {
	m.users.Add(1)
	if m.retired.Load() || !m.connected() {
		m.release()
		return false
	}
	return true
}

func (m *member) release() {
	if m.users.Add(-1) == 0 && m.retired.Load() {
		nudge(m.wake)
	}
}

func (m *member) retire() {
	m.retired.Store(true)
	nudge(m.wake)
	nudge(m.redial)
}

// holds reports whether a failed request must be tried again at this server. That is so for an at-most-once call that
// may have run here, until the server is gone.
func (m *member) holds(q *request, mayHaveRun bool) bool {
	if !mayHaveRun || q.tag == (tag{}) {
		return false
	}
	lost := m.link.lost.Load()
	return lost == nil || m.connected() || !m.retired.Load() && time.Since(*lost) < m.core.cfg.DialTimeout
}
