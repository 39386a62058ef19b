package rpc

import (
	"crypto/rand"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring/balance"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/notice"
)

// pool is the link of a Client with many servers. This file follows the list, tiers.go chooses the servers to use,
// member.go keeps their connections, vitals.go notices the servers that do not answer, and route.go assigns the calls.
type pool struct {
	core      *clientCore
	balancer  balance.Balancer[coterie.NodeID]
	seed      string                                     // chooses the subset; random, because many clients may share one ID
	members   atomic.Pointer[map[coterie.NodeID]*member] // copied on write, under mu
	failovers atomic.Uint64
	notice    notice.Limiter
	wg        sync.WaitGroup
	alarm     *time.Timer   // fires when a missing server is due for a change
	refresh   chan struct{} // has capacity 1; tells a polled source of servers that its list may be outdated

	mu                     sync.Mutex                  // guards the fields below
	list                   *tiers                      // the newest list; nil before the first
	missing                map[coterie.NodeID]*absence // the servers that were in use when they vanished from the list
	lowerTiers             int                         // the number of lower tiers in use
	reserve                bool                        // a lower tier has servers, and is not in use
	listedAt               time.Time
	listErr                error // nil if a list came after the last error
	listErrors, badTargets uint64
	changed                chan struct{} // closed and replaced after each list, error and attempt to connect
}

const (
	// defaultDecay is short, so that the slow first response of a new server does not cost it its share for long.
	defaultDecay = 200 * time.Millisecond
	// maxSubsets bounds the servers of one tier that a pool tries to reach, as a multiple of ClientConfig.Subset.
	maxSubsets = 4
	// rewatch is the pause after a watch that ended with an error.
	rewatch = 500 * time.Millisecond
)

func newPool(c *clientCore) *pool {
	p := &pool{
		core: c, balancer: c.cfg.Balance, seed: rand.Text(), listedAt: time.Now(), changed: make(chan struct{}),
		missing: make(map[coterie.NodeID]*absence), alarm: time.NewTimer(0), refresh: make(chan struct{}, 1),
	}
	if p.balancer == nil {
		p.balancer, _ = balance.NewPowerOfTwo(balance.Config[coterie.NodeID]{Decay: defaultDecay}) // the Config is valid
	}
	p.members.Store(&map[coterie.NodeID]*member{})
	p.wg.Go(p.watch)
	p.wg.Go(p.monitor)
	return p
}

func (p *pool) close() {
	p.update(p.core.cancel)
	p.wg.Wait()
}

// watch follows the list until the Client is closed or the list is final.
func (p *pool) watch() {
	ctx := callopt.WithRefresh(p.core.ctx, p.refresh)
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
		p.core.cfg.Log.Warn("rpc: no list of servers; the known servers stay in use", "node", p.core.cfg.ID, "error", err)
	}
}

func (p *pool) takeList(list ServerList) {
	next, bad := newTiers(p.seed, p.core.cfg.Subset, list)
	if bad > 0 && p.notice.Due("target") {
		p.core.cfg.Log.Warn("rpc: servers skipped: no address, an invalid weight or a repeated id", "node", p.core.cfg.ID, "count", bad)
	}
	p.update(func() {
		members := maps.Clone(*p.members.Load())
		for _, id := range list.Left {
			if _, unhealthy := next.proven[id]; !unhealthy {
				delete(p.missing, id)
				p.drop(members, id)
			}
		}
		p.members.Store(&members)
		p.replaceList(next, members)
		p.listErr = nil
		p.badTargets += uint64(bad)
		if len(next.best) > 0 {
			p.listedAt = time.Now()
		}
	})
}

// update makes a change under the lock. Then it adapts the members and wakes the calls that wait for a server.
func (p *pool) update(change func()) {
	p.mu.Lock()
	change()
	before := p.lowerTiers
	p.adapt()
	lowerTiers := p.lowerTiers
	close(p.changed)
	p.changed = make(chan struct{})
	p.mu.Unlock()
	if lowerTiers > before && p.notice.Due("tier") {
		p.core.cfg.Log.Warn("rpc: too few servers answer; backups, missing or unhealthy servers get calls", "node", p.core.cfg.ID)
	}
}

// adapt makes the wanted servers the members. Here and in drop, the balancer has exactly the members.
func (p *pool) adapt() {
	members := maps.Clone(*p.members.Load())
	wanted := p.wanted(members)
	for id, m := range members {
		if wanted[id].Addr != m.core.cfg.Addr {
			p.drop(members, id)
		}
	}
	for id, t := range wanted {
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
}

// drop retires a member, if there is one with the id.
func (p *pool) drop(members map[coterie.NodeID]*member, id coterie.NodeID) {
	if m := members[id]; m != nil {
		delete(members, id)
		_ = p.balancer.Remove(id)
		m.retire()
	}
}
