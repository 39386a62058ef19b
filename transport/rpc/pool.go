package rpc

import (
	"crypto/rand"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring/balance"
	"github.com/coterie-go/coterie/internal/notice"
)

// pool is the link of a Client with many servers. This file follows the list, member.go keeps the connections, and
// route.go assigns the calls.
type pool struct {
	core      *clientCore
	balancer  balance.Balancer[coterie.NodeID]
	seed      string                                     // of the subset; random, because many clients may share one ID
	members   atomic.Pointer[map[coterie.NodeID]*member] // copied on write, under mu
	failovers atomic.Uint64
	notice    notice.Limiter
	wg        sync.WaitGroup

	mu                     sync.Mutex                // guards the fields below
	listed                 map[coterie.NodeID]Target // the newest list; nil before the first
	ranked                 []Target                  // the same, in the order of preference
	listedAt               time.Time
	listErr                error // nil if a list came after the last error
	listErrors, badTargets uint64
	changed                chan struct{} // closed and replaced after each list, error and attempt to connect
}

const (
	// defaultDecay is short, so that the slow first answer of a new server does not cost it its share for long.
	defaultDecay = 200 * time.Millisecond
	// maxSubsets bounds the servers that a pool tries to reach, as a multiple of ClientConfig.Subset.
	maxSubsets = 4
	// rewatch is the pause after a watch that ended with an error.
	rewatch = 500 * time.Millisecond
)

func newPool(c *clientCore) *pool {
	p := &pool{core: c, balancer: c.cfg.Balance, seed: rand.Text(), listedAt: time.Now(), changed: make(chan struct{})}
	if p.balancer == nil {
		p.balancer, _ = balance.NewPowerOfTwo(balance.Config[coterie.NodeID]{Decay: defaultDecay}) // the Config is valid
	}
	p.members.Store(&map[coterie.NodeID]*member{})
	p.wg.Go(p.watch)
	return p
}

func (p *pool) close() {
	p.update(p.core.cancel)
	p.wg.Wait()
}

// watch follows the list until the Client is closed or the list is final.
func (p *pool) watch() {
	ctx := p.core.ctx
	for failed := true; failed && ctx.Err() == nil; {
		failed = false
		for list, err := range p.core.cfg.Servers.Watch(ctx) {
			if ctx.Err() != nil {
				return
			}
			if failed = err != nil; failed {
				p.takeError(err)
			} else {
				p.takeList(list)
			}
		}
		select {
		case <-time.After(rewatch):
		case <-ctx.Done():
		}
	}
}

func (p *pool) takeError(err error) {
	p.update(func() {
		p.listErr = err
		p.listErrors++
	})
	if p.notice.Due("list") {
		p.core.cfg.Logger.Warn("rpc: no list of servers; the known servers stay in use", "node", p.core.cfg.ID, "error", err)
	}
}

func (p *pool) takeList(list ServerList) {
	listed := validTargets(list.Servers)
	ranked := rank(p.seed, listed)
	bad := len(list.Servers) - len(listed)
	if bad > 0 && p.notice.Due("target") {
		p.core.cfg.Logger.Warn("rpc: servers skipped: no address, an invalid weight or a repeated id", "node", p.core.cfg.ID, "count", bad)
	}
	p.update(func() {
		p.listed, p.ranked, p.listErr = listed, ranked, nil
		p.badTargets += uint64(bad)
		if len(listed) > 0 {
			p.listedAt = time.Now()
		}
		for _, id := range list.Left {
			if m := (*p.members.Load())[id]; m != nil {
				m.dismissed = true
			}
		}
	})
}

// update makes a change under the lock. Then it adapts the members and wakes the calls that wait for a server.
func (p *pool) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	members := maps.Clone(*p.members.Load())
	subset := p.subset(members)
	for id, m := range members {
		if !p.keeps(m, subset) {
			delete(members, id)
			_ = p.balancer.Remove(id) // here and below, the balancer has exactly the members
			m.retire()
		}
	}
	for id, t := range subset {
		if members[id] == nil {
			members[id] = newMember(p, t)
			_ = p.balancer.Add(id)
			_ = p.balancer.SetHealthy(id, false)
			p.wg.Go(members[id].run)
		}
		if m := members[id]; m.weight != t.Weight {
			m.weight = t.Weight
			_ = p.balancer.SetWeight(id, t.Weight)
		}
	}
	p.members.Store(&members)
	close(p.changed)
	p.changed = make(chan struct{})
}

// subset returns the listed servers to connect to. Unreachable servers are included but do not count.
func (p *pool) subset(members map[coterie.NodeID]*member) map[coterie.NodeID]Target {
	if p.core.ctx.Err() != nil {
		return nil
	}
	subset, size, usable := make(map[coterie.NodeID]Target), p.core.cfg.Subset, 0
	for _, t := range p.ranked {
		if usable == size || len(subset)/maxSubsets == size {
			break
		}
		subset[t.ID] = t
		if m := members[t.ID]; m == nil || m.dialErr == nil {
			usable++
		}
	}
	return subset
}

// keeps reports whether a member stays. It starts and stops the member's MissingTimeout.
func (p *pool) keeps(m *member, subset map[coterie.NodeID]Target) bool {
	if m.dismissed || p.core.ctx.Err() != nil {
		return false
	}
	if _, listed := p.listed[m.id]; listed {
		m.stopTimeout()
		return subset[m.id].Addr == m.core.cfg.Addr
	}
	if len(p.listed) == 0 || p.listErr != nil {
		m.stopTimeout()
		return true
	}
	if m.timeout == nil {
		m.timeout = time.AfterFunc(p.core.cfg.MissingTimeout, func() { p.update(func() { m.dismissed = m.timeout != nil }) })
	}
	return m.dialErr == nil
}
