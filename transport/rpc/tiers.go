package rpc

import (
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// forgetAfter is how long a pool remembers a missing server that it does not need. Later the address may have another owner.
const forgetAfter = 5 * time.Minute

// tiers is a ServerList without its bad targets. Each tier is in the client's order of preference.
type tiers struct {
	best, unhealthy []Target
	backups         [][]Target
	goodbyes        bool

	all     map[coterie.NodeID]Target
	proven  map[coterie.NodeID]bool // for each unhealthy server: whether it was in the best tier before
	demoted int                     // the number of proven servers
}

// newTiers checks and ranks a list. An id that stands in two tiers counts in the better one.
func newTiers(seed string, subset int, list ServerList) (t *tiers, bad int) {
	t = &tiers{goodbyes: list.Goodbyes, all: make(map[coterie.NodeID]Target), proven: make(map[coterie.NodeID]bool)}
	add := func(targets []Target) []Target {
		valid := validTargets(targets)
		maps.DeleteFunc(valid, func(id coterie.NodeID, _ Target) bool { return t.all[id].ID != "" })
		bad += len(targets) - len(valid)
		tier := heavyFirst(rank(seed, valid), subset)
		for _, target := range tier {
			t.all[target.ID] = target
		}
		return tier
	}
	t.best = add(list.Servers)
	for _, tier := range list.Backups {
		t.backups = append(t.backups, add(tier))
	}
	t.unhealthy = add(list.Unhealthy)
	for _, target := range t.unhealthy {
		t.proven[target.ID] = false
	}
	return t, bad
}

// heavyFirst puts a server into the subset of every client if its share exceeds one place in a subset. Otherwise the clients
// without it would give its share to the others. The light servers in a subset stand for all light servers, so the weights
// of the heavy servers shrink in proportion.
func heavyFirst(ranked []Target, subset int) []Target {
	if len(ranked) <= subset {
		return ranked
	}
	var heavy, light []Target
	place := totalWeight(ranked) / float64(subset)
	for _, t := range ranked {
		if t.Weight > place && len(heavy) < subset-1 {
			heavy = append(heavy, t)
		} else {
			light = append(light, t)
		}
	}
	covered := totalWeight(light[:subset-len(heavy)]) / totalWeight(light)
	for i := range heavy {
		heavy[i].Weight *= covered
	}
	return append(heavy, light...)
}

func totalWeight(targets []Target) (total float64) {
	for _, t := range targets {
		total += t.Weight
	}
	return total
}

// absence is a server that was in use when it vanished from the list.
type absence struct {
	Target
	since  time.Time // when MissingTimeout began; it begins again after an error or an empty list
	late   bool      // MissingTimeout is over
	needed time.Time // when it was last in use
}

// replaceList notes the servers that the next list demotes or lacks. The functions from here on need pool.mu.
func (p *pool) replaceList(next *tiers, members map[coterie.NodeID]*member) {
	old, now := p.list, time.Now()
	p.list = next
	if old == nil {
		return
	}
	prove := func(t Target) {
		if was, unhealthy := next.proven[t.ID]; unhealthy && !was && next.all[t.ID].Addr == t.Addr {
			next.proven[t.ID] = true
			next.demoted++
		}
	}
	for _, t := range old.best {
		prove(t)
	}
	for id, proven := range old.proven {
		if proven {
			prove(old.all[id])
		}
	}
	for _, a := range p.missing {
		prove(a.Target)
	}
	for id := range members {
		if t, wasListed := old.all[id]; wasListed {
			p.missing[id] = &absence{Target: t, needed: now}
		}
	}
	maps.DeleteFunc(p.missing, func(id coterie.NodeID, _ *absence) bool { return next.all[id].ID != "" })
	if over := len(p.missing) - maxSubsets*min(p.core.cfg.Subset, len(p.missing)); over > 0 {
		for _, a := range slices.SortedFunc(maps.Values(p.missing), func(a, b *absence) int { return a.needed.Compare(b.needed) })[:over] {
			delete(p.missing, a.ID)
		}
	}
}

// wanted returns the servers to connect to, by id.
func (p *pool) wanted(members map[coterie.NodeID]*member) map[coterie.NodeID]Target {
	if p.list == nil || p.core.ctx.Err() != nil {
		return nil
	}
	wanted := make(map[coterie.NodeID]Target)
	missing := p.reviewMissing(members, wanted)
	expected := len(p.list.best) + p.list.demoted
	if p.list.goodbyes {
		expected += len(missing)
	}
	answering := p.subset(p.list.best, members, wanted)
	p.lowerTiers, p.reserve = 0, false
	for _, tier := range append(slices.Clip(p.list.backups), missing, p.list.unhealthy) {
		switch {
		case len(tier) == 0:
		case 2*answering < max(expected, 1):
			answering += p.subset(tier, members, wanted)
			p.lowerTiers++
		default:
			p.reserve = true
		}
	}
	return wanted
}

// subset adds the servers of a tier to the wanted servers, until ClientConfig.Subset of them answer. It returns how many
// servers of the tier answer. A server that has not been tried counts as answering, unless the search was given up.
func (p *pool) subset(tier []Target, members map[coterie.NodeID]*member, wanted map[coterie.NodeID]Target) (answering int) {
	size := p.core.cfg.Subset
	for tried, t := range tier {
		switch {
		case answering == size:
			return answering + len(tier) - tried
		case tried/maxSubsets == size:
			return answering
		}
		wanted[t.ID] = t
		if m := members[t.ID]; m == nil || m.core.cfg.Addr != t.Addr || m.answers() {
			answering++
		}
	}
	return answering
}

// reviewMissing adds the missing servers within their MissingTimeout to the wanted servers, and forgets the useless ones.
// It returns the tier of missing servers, and sets the alarm.
func (p *pool) reviewMissing(members map[coterie.NodeID]*member, wanted map[coterie.NodeID]Target) []Target {
	if len(p.missing) == 0 {
		return nil
	}
	now, next := time.Now(), forgetAfter
	trusted := len(p.list.best) > 0 && p.listErr == nil
	tier := make(map[coterie.NodeID]Target, len(p.missing))
	for id, a := range p.missing {
		m := members[id]
		if m != nil {
			a.needed = now
		}
		unused := now.Sub(a.needed)
		if trusted && m != nil && m.dialErr != nil || unused >= forgetAfter {
			delete(p.missing, id)
			continue
		}
		tier[id], next = a.Target, min(next, forgetAfter-unused)
		if !trusted {
			a.since = time.Time{}
		} else if a.since.IsZero() {
			a.since = now
		}
		if trusted && !a.late {
			left := p.core.cfg.MissingTimeout - now.Sub(a.since)
			if a.late = left <= 0; !a.late {
				next = min(next, left)
			}
		}
		if !a.late {
			wanted[id] = a.Target
		}
	}
	p.alarm.Reset(next)
	return rank(p.seed, tier)
}
