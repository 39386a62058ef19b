package peertest

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/transport/sim"
)

// IDs returns n00, n01 and so on.
func IDs(n int) []coterie.NodeID {
	all := make([]coterie.NodeID, n)
	for i := range all {
		all[i] = coterie.NodeID(fmt.Sprintf("n%02d", i))
	}
	return all
}

// World is a simulated group. At every event it checks three rules: one node at a time holds a name, tokens rise, and a
// lock.Fence accepts the newest token and rejects older ones.
type World struct {
	*sim.World
	IDs    []coterie.NodeID
	Order  []coterie.NodeID     // the nodes that entered
	Tokens []uint64             // their tokens
	Lost   int                  // holdings that were forfeited
	Fence  *lock.Fence          // has seen all tokens
	Hold   func() time.Duration // for how long a name is held; default up to 40 ms
	Busy   bool                 // clients go on

	// Epoch is set if silent nodes may be overtaken. Then only one node holds a name, and tokens rise, within each
	// epoch.
	Epoch func(token uint64) uint64

	apps   map[coterie.NodeID]*app // the application of each node's current incarnation
	last   map[string]uint64       // the largest token of each name
	newest map[place]entry         // the largest token of each name and epoch
	broken error
}

// app is the application's knowledge in one incarnation of a node.
type app struct {
	asked map[string]bool   // asked for, without a response
	held  map[string]uint64 // by which token
}

type place struct {
	name  string
	epoch uint64
}

// New makes a group of n nodes with the cores of newCore.
func New[C Core](t *testing.T, n int, cfg sim.Config, newCore func(id coterie.NodeID, peers []coterie.NodeID) (C, error)) *World {
	t.Helper()
	sw, err := sim.New(cfg)
	require.NoError(t, err)
	fence, err := lock.NewFence(lock.FenceConfig{})
	require.NoError(t, err)
	w := &World{
		World: sw, IDs: IDs(n), Fence: fence,
		apps: map[coterie.NodeID]*app{}, last: map[string]uint64{}, newest: map[place]entry{},
	}
	w.Hold = func() time.Duration { return time.Duration(w.Rand().Int64N(int64(40 * time.Millisecond))) }
	for _, id := range w.IDs {
		require.NoError(t, w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			core, err := newCore(id, w.IDs)
			require.NoError(t, err)
			a := &app{asked: map[string]bool{}, held: map[string]uint64{}}
			w.apps[id] = a
			return core, sim.EventFunc(func(_ time.Time, event any) { w.event(id, a, event) })
		}}))
	}
	w.Invariant("exclusion", func(*sim.World) error { return w.exclusion() })
	return w
}

// CheckCores runs check on every core that is up, at every event.
func CheckCores[C Core](w *World, check func(C) error) {
	w.Invariant("core", func(*sim.World) error {
		for _, id := range w.IDs {
			if core, ok := w.Core(id).(C); ok {
				if err := check(core); err != nil {
					return fmt.Errorf("%s: %w", id, err)
				}
			}
		}
		return nil
	})
}

func (w *World) event(id coterie.NodeID, a *app, event any) {
	switch e := event.(type) {
	case lock.Entered:
		w.entered(id, a, e)
	case lock.Forfeited:
		w.Lost++
		delete(a.held, e.Name)
		if a.asked[e.Name] { // lost before it was told
			w.call(id, func(now time.Time, core Core) { core.Request(now, e.Name) })
		}
	}
}

// entered takes a response. The simulator lets an event wait for a sync while the request behind it is taken back, and
// perhaps made again; the core knows.
func (w *World) entered(id coterie.NodeID, a *app, e lock.Entered) {
	token, held := w.Core(id).(Core).Holding(e.Name)
	if !held || token != e.Token {
		return
	}
	fault := func(format string, args ...any) {
		w.broken = errors.Join(w.broken, fmt.Errorf("%s entered %s by %#x: %w", id, e.Name, e.Token, fmt.Errorf(format, args...)))
	}
	if !a.asked[e.Name] {
		fault("unasked")
	}
	delete(a.asked, e.Name)
	a.held[e.Name] = e.Token
	w.Order, w.Tokens = append(w.Order, id), append(w.Tokens, e.Token)
	p := w.place(e.Name, e.Token)
	if before := w.newest[p].token; e.Token <= before {
		fault("after %#x", before)
	}
	w.newest[p] = entry{id, e.Token}
	last := w.last[e.Name]
	if err := w.Fence.Check(e.Name, e.Token); (err != nil) != (e.Token < last) {
		fault("after %#x the fence says %w", last, err)
	}
	if last > 0 && last < e.Token && w.Fence.Check(e.Name, last) == nil {
		fault("%#x passes still", last)
	}
	w.last[e.Name] = max(last, e.Token)
	w.After(w.Hold(), func() {
		if a.held[e.Name] == e.Token && w.apps[id] == a {
			w.Release(id, e.Name)
		}
	})
}

// entry is a holder with its token.
type entry struct {
	holder coterie.NodeID
	token  uint64
}

// ForgetTokens is for a node that has lost its journal. Where it was the last holder, the next token need not exceed its token.
func (w *World) ForgetTokens(id coterie.NodeID) {
	maps.DeleteFunc(w.newest, func(_ place, e entry) bool { return e.holder == id })
}

// place is where one may be: a name, and its epoch if there are some.
func (w *World) place(name string, token uint64) place {
	if w.Epoch == nil {
		return place{name: name}
	}
	return place{name, w.Epoch(token)}
}

func (w *World) exclusion() error {
	holders := map[place]coterie.NodeID{}
	for _, id := range w.IDs {
		if !w.Up(id) {
			continue // the holder is gone
		}
		for name, token := range w.apps[id].held {
			p := w.place(name, token)
			if other, ok := holders[p]; ok {
				return fmt.Errorf("%s and %s hold %s, the latter by %#x", other, id, name, token)
			}
			holders[p] = id
		}
	}
	return w.broken
}

func (w *World) call(id coterie.NodeID, f func(now time.Time, core Core)) {
	if w.Up(id) {
		_ = w.Do(id, func(now time.Time, core coterie.Core) { f(now, core.(Core)) })
	}
}

// Holds reports whether a node was told that it holds a name.
func (w *World) Holds(id coterie.NodeID, name string) bool { return w.apps[id].held[name] > 0 }

// Request asks for a name, unless the node is down, holds it or has asked.
func (w *World) Request(id coterie.NodeID, name string) {
	if a := w.apps[id]; w.Up(id) && !a.asked[name] && a.held[name] == 0 {
		a.asked[name] = true
		w.call(id, func(now time.Time, core Core) { core.Request(now, name) })
	}
}

// Release leaves a name that a node holds.
func (w *World) Release(id coterie.NodeID, name string) {
	if w.Up(id) && w.Holds(id, name) {
		delete(w.apps[id].held, name)
		w.call(id, func(now time.Time, core Core) { core.Release(now, name) })
	}
}

// TakeBack withdraws a request, unless the request is answered first: a paused node may react late.
func (w *World) TakeBack(id coterie.NodeID, name string) {
	a := w.apps[id]
	w.call(id, func(now time.Time, core Core) {
		if a.asked[name] {
			delete(a.asked, name)
			core.Release(now, name)
		}
	})
}

// client asks for names now and then, and sometimes withdraws a request.
func (w *World) client(id coterie.NodeID, names []string) {
	if !w.Busy {
		return
	}
	name := names[w.Rand().IntN(len(names))]
	if w.apps[id].asked[name] && w.Rand().IntN(6) == 0 {
		w.TakeBack(id, name)
	} else {
		w.Request(id, name)
	}
	w.After(time.Duration(w.Rand().Int64N(int64(60*time.Millisecond))), func() { w.client(id, names) })
}

// Disturb plays the faults that follow from the seed while clients are busy, and then heals everything.
func (w *World) Disturb(limits sim.Limits, names ...string) error {
	w.Busy = true
	for _, id := range w.IDs {
		w.client(id, names)
	}
	limits.Nodes = w.IDs
	err := w.Play(sim.DrawSchedule(w.Seed(), limits))
	w.Busy = false
	w.HealAll()
	return err
}

// Each requests every name on every node that is up, and waits until all requests were granted and released.
func (w *World) Each(limit time.Duration, names ...string) error {
	for _, name := range names {
		for _, id := range w.IDs {
			w.Request(id, name)
		}
	}
	return w.RunUntil(w.Quiet, limit)
}

// Quiet reports whether no node that is up holds a name or waits for one.
func (w *World) Quiet() bool {
	for _, id := range w.IDs {
		if a := w.apps[id]; w.Up(id) && len(a.asked)+len(a.held) > 0 {
			return false
		}
	}
	return true
}
