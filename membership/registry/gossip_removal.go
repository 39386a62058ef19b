package registry

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie/membership"
)

const (
	keptRemovals = 8192
	// A member waits a random time before it repeats a removal, so that few members of a large group repeat it. The longest
	// wait grows by repeatStep for each member, up to maxRepeatWait.
	repeatStep    = 200 * time.Millisecond
	maxRepeatWait = 30 * time.Second
)

// removals remembers the removed registrations whose owners may not have heard of it. It outlives the member that published
// the tombstone, and the group's memory of the owner. The zero value is ready to use.
type removals struct {
	order map[uint64]uint64 // by token: a rising number, from 1
	added uint64
}

func (r *removals) add(token uint64) {
	if r.order == nil {
		r.order = make(map[uint64]uint64)
	}
	r.added++
	if r.order[token] = r.added; len(r.order) > 2*keptRemovals {
		r.dropOldest()
	}
}

// dropOldest keeps the newest keptRemovals.
func (r *removals) dropOldest() {
	limit := slices.Sorted(maps.Values(r.order))[len(r.order)-keptRemovals]
	maps.DeleteFunc(r.order, func(_, number uint64) bool { return number < limit })
}

// repeatRemovals publishes the tombstones that no live member publishes, until the registry is closed.
func (g *Gossip) repeatRemovals() {
	var due <-chan time.Time
	for {
		wake := g.wake
		if due != nil {
			wake = nil // the look at the time due covers all changes until then
		}
		select {
		case <-g.done:
			return
		case <-wake:
			due = time.After(g.repeatWait())
		case <-due:
			if due = nil; g.repeat() != nil {
				due = time.After(g.repeatWait())
			}
		}
	}
}

func (g *Gossip) repeatWait() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return repeatStep + rand.N(min(time.Duration(len(g.members)+1)*repeatStep, maxRepeatWait))
}

func (g *Gossip) repeat() error {
	g.mu.Lock()
	needed := len(g.unpublished()) > 0
	g.mu.Unlock()
	if !needed {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	err := g.publish(ctx, func(m *metadata) error {
		m.tombstones = slices.AppendSeq(m.tombstones, maps.Keys(g.unpublished()))
		slices.Sort(m.tombstones)
		m.tombstones = slices.Compact(m.tombstones)
		return nil
	})
	if err != nil {
		g.registrar.writeErrors.Add(1)
	}
	return err
}

// unpublished returns the removed registrations that a known member still claims, and for which no live member has a
// tombstone. An absent owner counts too, so that members which start before its return hear of the removal. The caller holds mu.
func (g *Gossip) unpublished() map[uint64]bool {
	tokens := make(map[uint64]bool)
	for token := range g.removals.order {
		if g.claims[token] != nil {
			tokens[token] = true
		}
	}
	for _, m := range g.members {
		for _, token := range m.tombstones {
			if m.state <= membership.Suspect {
				delete(tokens, token)
			}
		}
	}
	return tokens
}
