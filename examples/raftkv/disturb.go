package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
)

// disturb gives the writers a steady supply of different keys until all disturbances of the plan are done.
func (l *load) disturb(ctx context.Context, todo chan<- pair) error {
	done := make(chan error, 1)
	go func() {
		if l.plan.reconfigure {
			done <- l.growAndShrink(ctx)
		} else {
			done <- l.harass(ctx)
		}
	}()
	for i := 0; ; i++ {
		p := l.pairs[i%len(l.pairs)]
		if round := i / len(l.pairs); round > 0 {
			p.key = fmt.Sprintf("%s#%d", p.key, round)
		}
		select {
		case todo <- p:
		case err := <-done:
			return err
		case <-ctx.Done():
			return errors.Join(ctx.Err(), <-done)
		}
	}
}

// settle is the time for which the load continues between two changes.
const settle = time.Second

// newcomers are the replicas that join later.
var newcomers = []coterie.NodeID{"d", "e"}

// reserve finds addresses for the newcomers, so that clients know them from the start.
func (c *cluster) reserve() error {
	addrs, err := freeAddrs(2 * len(newcomers))
	if err != nil {
		return err
	}
	for i, id := range newcomers {
		c.listen[id] = addrs[2*i]
		c.urls[id] = "http://" + addrs[2*i+1]
	}
	return nil
}

// growAndShrink adds two replicas, which become voters when they have caught up. Then it removes two of the first
// three, including the leader, in one step.
func (l *load) growAndShrink(ctx context.Context) error {
	if err := sleep(ctx, settle); err != nil {
		return err
	}
	var grow raft.Change
	for _, id := range newcomers {
		if err := l.create(ctx, id); err != nil {
			return err
		}
		grow.Set = append(grow.Set, raft.Member{ID: id, Address: l.listen[id], Role: raft.Learner, AutoPromote: true})
	}
	l.ids = append(l.ids, newcomers...)
	if err := l.reconfigure(ctx, grow, func(m raft.Membership) bool { return len(m.Voters()) == 5 && !m.Joint() }); err != nil {
		return err
	}
	if err := sleep(ctx, settle); err != nil {
		return err
	}
	leader, err := l.leader(ctx)
	if err != nil {
		return err
	}
	leave := []coterie.NodeID{leader}
	for _, id := range l.ids[:3] {
		if id != leader && len(leave) < 2 {
			leave = append(leave, id)
		}
	}
	left := func(m raft.Membership) bool { return len(m.Voters()) == 3 && !m.Joint() }
	if err := l.reconfigure(ctx, raft.Change{Remove: leave}, left); err != nil {
		return err
	}
	for _, id := range leave {
		l.kill(id)
		l.ids = slices.DeleteFunc(l.ids, func(other coterie.NodeID) bool { return other == id })
	}
	if err := sleep(ctx, settle); err != nil {
		return err
	}
	l.disturbances = fmt.Sprintf("grown to 5 replicas, shrunk to %v by removing %v, the leader %s among them", l.ids, leave, leader)
	return nil
}

// reconfigure sends the change to the current leader until the membership is as wanted.
func (l *load) reconfigure(ctx context.Context, change raft.Change, reached func(raft.Membership) bool) error {
	var last error
	for {
		leader, err := l.leader(ctx)
		if err != nil {
			return errors.Join(err, last)
		}
		var m raft.Membership
		if err := l.ask(ctx, leader, "GET", "/members", nil, &m); err == nil && reached(m) {
			return nil
		}
		// If the change is already in progress, another request changes nothing or is rejected.
		last = l.ask(ctx, leader, "POST", "/members", change, nil)
		if sleep(ctx, 20*time.Millisecond) != nil {
			return errors.Join(ctx.Err(), last)
		}
	}
}

// harass disturbs the replicas in random ways, one after the other, for the time that the plan says.
func (l *load) harass(ctx context.Context) error {
	acts := []struct {
		what string
		do   func(context.Context, coterie.NodeID) error
	}{
		{"kills", l.killAndRestart}, {"pauses", l.pauseAndResume}, {"transfers", l.depose},
		{"wiped disks", l.wipe}, {"moves, each with a restart by an old config file", l.move},
	}
	counts := make([]int, len(acts))
	for end := time.Now().Add(l.plan.soak); time.Now().Before(end); {
		for _, i := range rand.Perm(len(acts)) {
			if !time.Now().Before(end) {
				break
			}
			id := l.ids[rand.IntN(len(l.ids))]
			if rand.IntN(2) == 0 {
				leader, err := l.leader(ctx)
				if err != nil {
					return err
				}
				id = leader
			}
			err := acts[i].do(ctx, id)
			if err == nil {
				err = l.awaitReady(ctx) // two wiped disks at once could lose writes
			}
			if err != nil {
				return fmt.Errorf("%s of %s: %w", acts[i].what, id, err)
			}
			counts[i]++
			if err := sleep(ctx, time.Duration(rand.IntN(500))*time.Millisecond); err != nil {
				return err
			}
		}
	}
	var words []string
	for i, act := range acts {
		words = append(words, fmt.Sprintf("%d %s", counts[i], act.what))
	}
	l.disturbances = strings.Join(words, ", ")
	return nil
}

func (l *load) killAndRestart(ctx context.Context, id coterie.NodeID) error {
	l.kill(id)
	if err := sleep(ctx, time.Duration(rand.IntN(1500))*time.Millisecond); err != nil {
		return err
	}
	return l.start(id)
}

func (l *load) pauseAndResume(ctx context.Context, id coterie.NodeID) error {
	p := l.running[id]
	if err := p.Freeze(); err != nil {
		return err
	}
	return errors.Join(sleep(ctx, time.Duration(rand.IntN(2500))*time.Millisecond), p.Thaw())
}

// depose transfers the leadership, if there is a leader that can do so.
func (l *load) depose(ctx context.Context, _ coterie.NodeID) error {
	leader, err := l.leader(ctx)
	if err != nil {
		return err
	}
	if err := l.ask(ctx, leader, "POST", "/transfer", nil, nil); err != nil && ctx.Err() != nil {
		return err
	}
	return nil
}

// wipe gives a replica an empty disk, as if the old one had died.
func (l *load) wipe(_ context.Context, id coterie.NodeID) error {
	l.kill(id)
	for _, data := range []string{"log", "snapshots"} {
		if err := os.RemoveAll(filepath.Join(l.directory(id), data)); err != nil {
			return err
		}
	}
	return l.start(id)
}

// move gives a replica another address and tells the cluster. Then it restarts another replica whose arguments still
// have the old address, like an outdated config file.
func (l *load) move(ctx context.Context, id coterie.NodeID) error {
	addrs, err := freeAddrs(1)
	if err != nil {
		return err
	}
	l.kill(id)
	l.listen[id] = addrs[0]
	if err := l.start(id); err != nil {
		return err
	}
	moved := func(m raft.Membership) bool {
		return slices.ContainsFunc(m.Members, func(m raft.Member) bool { return m.ID == id && m.Address == addrs[0] })
	}
	if err := l.reconfigure(ctx, raft.Change{Set: []raft.Member{{ID: id, Address: addrs[0]}}}, moved); err != nil {
		return err
	}
	other := l.ids[(slices.Index(l.ids, id)+1)%len(l.ids)]
	return l.killAndRestart(ctx, other)
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
