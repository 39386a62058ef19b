package conditions

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"
)

// progress demands that each of the nodes acknowledges a write within the limit.
func (g *group) progress(limit time.Duration, key string, ids ...id) {
	err := each(ids, func(n id) error {
		return retry(limit, func() error { return g.put(n, key+"-"+string(n), tiny) })
	})
	if err != nil {
		fail("no write of %q within %v: %v", key, limit, err)
	}
}

// offer tries one write at each running node. The nodes may reject.
func (g *group) offer(key string) error {
	return each(g.up(), func(n id) error { return g.put(n, key+"-"+string(n), tiny) })
}

// begin starts all nodes, writes two keys at each, and writes and deletes a third one. It returns the nodes with the leader first.
func (g *group) begin() []id {
	g.start(g.ids...)
	g.progress(2*maxWait, g.name, g.ids...)
	g.progress(maxWait, g.name+"-spare", g.ids...)
	g.progress(maxWait, g.name+"-gone", g.ids[0])
	if err := retry(maxWait, func() error { return g.delete(g.ids[0], g.firstDeleted()) }); err != nil {
		fail("a delete fails: %v", err)
	}
	time.Sleep(settle)
	g.begun.Store(true)
	return g.roles()
}

func (g *group) firstDeleted() string { return g.name + "-gone-a" }

// revise overwrites one key that begin has written at a node, and deletes the other one. A node that misses this holds stale data.
func (g *group) revise(limit time.Duration, n id) error {
	if err := retry(limit, func() error { return g.put(n, g.name+"-"+string(n), tiny) }); err != nil {
		return err
	}
	return retry(limit, func() error { return g.delete(n, g.name+"-spare-"+string(n)) })
}

// load writes so many values of a size, under one key each or all under the same key. It revises first.
func (g *group) load(count, size int, key func(int) string) {
	if err := g.revise(maxWait, g.roles()[0]); err != nil {
		fail("an overwrite or a delete fails: %v", err)
	}
	time.Sleep(pick(g.has&eventual != 0, settle)) // a rumour must spread before newer ones displace it
	for i := range count {
		if err := retry(maxWait, func() error { return g.put(g.roles()[0], key(i), size) }); err != nil {
			fail("write %d of %d bytes fails: %v", i, size, err)
		}
	}
}

func numbered(prefix string) func(int) string {
	return func(i int) string { return fmt.Sprint(prefix, i) }
}

// busy begins a call at each of the nodes once a second, and more rarely on slow disks, until stop is called. The calls may fail.
func (g *group) busy(ids ...id) (stop func()) {
	done := make(chan struct{})
	var all sync.WaitGroup
	for first, n := range ids {
		all.Go(func() {
			for i := first; ; i++ {
				all.Go(func() { g.mixedCall(n, i) })
				select {
				case <-done:
					return
				case <-time.After(time.Second + 20*g.sync):
				}
			}
		})
	}
	return sync.OnceFunc(func() { close(done); all.Wait() })
}

// mixedCall writes, reads or deletes one key that all clients share.
func (g *group) mixedCall(n id, i int) {
	switch {
	case i%5 == 1, i%5 == 4:
		g.shows(n, "busy")
	case i%5 == 3 && g.has&eventual == 0: // elsewhere a delete removes only the writes that its node has seen
		g.delete(n, "busy")
	default:
		g.put(n, "busy", tiny)
	}
}

// intact demands that each of the nodes shows the acknowledged writes.
func (g *group) intact(ids ...id) {
	keys := without(g.history.keys(), "busy") // it may still change
	if err := each(ids, func(n id) error { return retry(maxWait, func() error { return g.shows(n, keys...) }) }); err != nil {
		fail("reads fail for %v: %v", maxWait, err)
	}
}

// lacks demands that no node shows a key of another group.
func (g *group) lacks(other *group) {
	keys := without(other.history.keys(), g.history.keys()...)
	each(g.up(), func(n id) error { return g.shows(n, keys...) })
}

// The keys that only the last clients of a scenario use. Other keys stay as they are, because a new write could hide a loss.
const (
	sharedKey      = "last-shared"
	overwrittenKey = "last-overwritten"
	deletedKey     = "last-deleted"
)

// conclude ends each scenario. Several clients work at the healthy nodes at once, and then these nodes must agree on all keys.
func (g *group) conclude() {
	ids := g.connected()
	if len(ids) == 0 {
		fail("no healthy node is left")
	}
	if g.has&eventual != 0 { // a node that has died or is cut off may have the only copy of its writes during the fault
		g.history.forgive(func(w *recordedWrite) bool { return w.In.Key == "busy" && !slices.Contains(ids, w.at) })
	}
	var clients errgroup.Group
	client := func(n id, calls ...func(id) error) {
		clients.Go(func() error {
			for _, call := range calls {
				if err := retry(maxWait, func() error { return call(n) }); err != nil {
					return fmt.Errorf("at %s: %w", n, err)
				}
			}
			return nil
		})
	}
	put := func(key string) func(id) error { return func(n id) error { return g.put(n, key, tiny) } }
	for i := range max(len(ids), 3) {
		n := ids[i%len(ids)]
		client(n, put(sharedKey), func(n id) error { return g.shows(n, sharedKey) })
		if g.has&eventual != 0 { // the shared key shows only that the newest write has travelled
			client(n, put("last-"+string(n)))
		}
	}
	client(ids[0], put(overwrittenKey), put(overwrittenKey))
	client(ids[len(ids)-1], put(deletedKey), func(n id) error { return g.delete(n, deletedKey) })
	if err := clients.Wait(); err != nil {
		fail("a healthy node does not work: %v", err)
	}
	if err := retry(maxWait, func() error { return errors.Join(g.agree(ids), g.knowMembers(ids)) }); err != nil {
		fail("the healthy nodes do not agree: %v", err)
	}
}

// agree returns an error unless the nodes show the same right values, and have them in their own copies.
func (g *group) agree(ids []id) error {
	keys := g.history.keys()
	views := make([]map[string]string, len(ids))
	err := each(ids, func(n id) (err error) {
		views[slices.Index(ids, n)], err = g.view(n, keys...)
		return err
	})
	if err != nil || g.has&direct != 0 { // an unacknowledged write may have reached only some nodes
		return err
	}
	time.Sleep(time.Second) // the last commit reaches the followers
	synctest.Wait()
	for i, n := range ids {
		holds := g.process(n).node.holds
		for key, want := range views[0] {
			if views[i][key] != want {
				return fmt.Errorf("%q is %q at %s, and %q at %s", key, want, ids[0], views[i][key], n)
			}
			if holds != nil && visible(holds(key)) != want {
				return fmt.Errorf("%q is %q, but %q in the copy of %s", key, want, holds(key), n)
			}
		}
	}
	return nil
}

// knowMembers is the invariant of membership: healthy nodes take each other for alive, and no stopped node.
func (g *group) knowMembers(ids []id) error {
	return each(ids, func(n id) error {
		alive := g.process(n).node.alive
		if alive != nil && len(without(ids, alive()...))+len(without(alive(), g.up()...)) > 0 {
			return fmt.Errorf("the live members seem to be %v", alive())
		}
		return nil
	})
}
