package registry

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie/membership"
)

const (
	keptRemovals   = 8192
	tombstoneBytes = 8
	// A member waits a random time before it repeats a removal, so that few members of a large group repeat it. The longest
	// wait grows by repeatStep for each member, up to maxRepeatWait.
	repeatStep    = 200 * time.Millisecond
	maxRepeatWait = 30 * time.Second
)

var errUnchanged = errors.New("registry: the metadata has not changed")

// removals remembers the removed registrations whose owners may not have heard of it. It outlives the member that published
// the tombstone, and the group's memory of the owner. The zero value is ready to use.
type removals struct {
	order map[uint64]uint64 // by token: a rising number, from 1
	added uint64
}

// add leaves a known token in its place. Otherwise members could displace each other's removals without end.
func (r *removals) add(token uint64) {
	if r.order[token] > 0 {
		return
	}
	if r.order == nil {
		r.order = make(map[uint64]uint64)
	}
	r.added++
	if r.order[token] = r.added; len(r.order) > 2*keptRemovals {
		r.dropOldest()
	}
}

// newest returns the last keptRemovals tokens, in the order of their arrival.
func (r *removals) newest() []uint64 {
	numbers := slices.Sorted(maps.Values(r.order))
	numbers = numbers[max(len(numbers)-keptRemovals, 0):]
	tokens := make([]uint64, len(numbers))
	for token, number := range r.order {
		if at, found := slices.BinarySearch(numbers, number); found {
			tokens[at] = token
		}
	}
	return tokens
}

// dropOldest keeps the newest keptRemovals.
func (r *removals) dropOldest() {
	limit := slices.Sorted(maps.Values(r.order))[len(r.order)-keptRemovals]
	maps.DeleteFunc(r.order, func(_, number uint64) bool { return number < limit })
}

// repeatRemovals publishes the tombstones that no live member publishes, and withdraws the needless ones, until the
// registry is closed.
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

// repeat publishes the metadata if this member's tombstones have to change.
func (g *Gossip) repeat() error {
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	err := g.publish(ctx, func(m *metadata) error {
		next := *m
		g.addRemembered(&next)
		if slices.Equal(slices.Sorted(slices.Values(next.tombstones)), slices.Sorted(slices.Values(g.published.tombstones))) {
			return errUnchanged
		}
		return nil
	})
	if err == nil || errors.Is(err, errUnchanged) || errors.Is(err, errClosed) {
		return nil
	}
	g.registrar.writeErrors.Add(1)
	return err
}

// addRemembered adds the remembered removals that this member publishes already, or that no live member publishes. It adds
// them also if their registrations are unknown, because a member that starts cannot fetch the metadata of an absent owner.
// The newest removals get the free room, and stand last, so that readers learn their order. The caller holds mu and writing.
func (g *Gossip) addRemembered(next *metadata) {
	if len(g.removals.order) == 0 {
		return
	}
	covered := make(map[uint64]bool)
	cover := func(tokens []uint64, value bool) {
		for _, token := range tokens {
			covered[token] = value
		}
	}
	for _, m := range g.members {
		if m.state <= membership.Suspect {
			cover(m.tombstones, true)
		}
	}
	cover(g.published.tombstones, false)
	cover(next.tombstones, true)
	tokens := slices.DeleteFunc(g.removals.newest(), func(token uint64) bool { return covered[token] })
	room := max(maxMetadata-len(next.encode())-binary.MaxVarintLen32, 0) / tombstoneBytes // the count may get longer
	next.tombstones = slices.Concat(tokens[max(len(tokens)-room, 0):], next.tombstones)
}
