package chain

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/transport/sim"
)

// registers are a state machine of keys: "k=v" sets one, "k" asks for it.
type registers map[string]string

func (m registers) Apply(e coterie.Entry) []byte {
	k, v, _ := strings.Cut(string(e.Command), "=")
	m[k] = v
	return []byte(v)
}
func (m registers) Query(query []byte) ([]byte, error) { return []byte(m[string(query)]), nil }
func (m registers) Snapshot() (func(io.Writer) error, error) {
	var b bytes.Buffer
	for _, k := range slices.Sorted(maps.Keys(m)) {
		fmt.Fprintf(&b, "%s=%s\n", k, m[k])
	}
	return func(w io.Writer) error { _, err := w.Write(b.Bytes()); return err }, nil
}

func (m registers) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	clear(m)
	for line := range strings.Lines(string(b)) {
		k, v, _ := strings.Cut(strings.TrimSpace(line), "=")
		m[k] = v
	}
	return err
}

func keyOf(command []byte) []byte {
	k, _, _ := bytes.Cut(command, []byte("="))
	return k
}

type (
	access = consistency.Access[string]
	reply  = consistency.Answer[string]
)

// simWorld is a chain and its master in the simulator, and clients whose history is judged.
type simWorld struct {
	*sim.World
	cluster string // begins the names of its nodes in the World, for a second chain in it
	t       testing.TB
	ids     []coterie.NodeID
	master  *Master
	cut     map[coterie.NodeID]bool // off the master
	manual  bool                    // nobody asks the master
	apps    map[coterie.NodeID]*simApp
	rec     consistency.Recorder[access, reply]
	log     map[uint64]Entry // what was committed where
	applied map[string]int   // how often each write was, on the node that did most
	broken  error
	stop    bool
	every   int  // entries between two snapshots
	careful bool // the master leaves no node out that could be the last one with everything
	written int
	tries   int
	stats   struct{ reads, local, writes, unknown, views, installed, truncated, outdated int }
}

// simApp runs a Node without goroutines, and checks its events.
type simApp struct {
	*Node
	w     *simWorld
	id    coterie.NodeID
	core  *Core
	state registers
	times map[string]int
}

type simCall struct {
	client, op int
	key        string
	done       bool
	call       *call // of the Node; nil before it is made
	then       func()
}

func newSimWorld(tb testing.TB, cfg sim.Config, chain, spare int) *simWorld {
	tb.Helper()
	world, err := sim.New(cfg)
	require.NoError(tb, err)
	return addSimWorld(tb, world, "", chain, spare, nil)
}

// addSimWorld adds a chain to a World. change, if not nil, changes the settings of a node.
func addSimWorld(tb testing.TB, world *sim.World, cluster string, chain, spare int, change func(*Config)) *simWorld {
	tb.Helper()
	var err error
	w := &simWorld{
		World: world, cluster: cluster, t: tb, cut: map[coterie.NodeID]bool{}, apps: map[coterie.NodeID]*simApp{}, log: map[uint64]Entry{},
		applied: map[string]int{}, every: 25,
	}
	w.rec.Now = w.Now
	for i := range chain + spare {
		w.ids = append(w.ids, coterie.NodeID(rune('a'+i)))
	}
	w.master, err = NewMaster(w.ids[:chain]...)
	require.NoError(tb, err)
	first := w.master.view.clone()
	for i, id := range w.ids {
		require.NoError(tb, w.Add(w.place(id), sim.Node{Name: id, New: func(uint64) (coterie.Core, sim.App) {
			c := Config{ID: id, Seed: uint64(len(cluster)), Lease: 500 * time.Millisecond, Clock: w.Clock(w.place(id)).Now, MaxPendingBytes: 100 * entryOverhead, SnapshotBytes: 1 << 12}
			if i < chain {
				c.View = first
			}
			if change != nil {
				change(&c)
			}
			a := &simApp{w: w, id: id, state: registers{}, times: map[string]int{}}
			c.StateMachine, c.Snapshots, c.CommandKey, c.QueryKey, c.Join = simMachine{a.state, a}, w.Snapshots(w.place(id)), keyOf, keyOf, true
			core, err := NewCore(c)
			require.NoError(tb, err)
			a.Node, err = newNode(core, &replica.Simulator{
				After: a.after, Fail: func(err error) { w.fail("%s: %w", id, err) }, WriteTime: 2 * time.Millisecond, ChunkTime: time.Millisecond,
			})
			require.NoError(tb, err)
			a.post, a.core, core.identity.guided = a.do, core, !w.manual
			w.apps[id] = a
			a.poll()
			return core, a
		}}))
	}
	w.Invariant("chain"+cluster, w.check)
	return w
}

// simMachine counts how often a write is applied: a node that counts two has applied a retry.
type simMachine struct {
	registers
	a *simApp
}

func (m simMachine) Apply(e coterie.Entry) []byte {
	m.a.times[string(e.Command)]++
	if n := m.a.times[string(e.Command)]; n > 1 {
		m.a.w.fail("%s applied %q %d times", m.a.id, e.Command, n)
	}
	return m.registers.Apply(e)
}

func (w *simWorld) fail(format string, args ...any) {
	w.broken = errors.Join(w.broken, fmt.Errorf(format, args...))
}

// place is the name of a node in the World.
func (w *simWorld) place(id coterie.NodeID) coterie.NodeID { return coterie.NodeID(w.cluster) + id }

func (w *simWorld) core(id coterie.NodeID) *Core {
	c, _ := w.Core(w.place(id)).(*Core)
	return c
}

func (w *simWorld) check(*sim.World) error {
	for _, id := range w.ids {
		if c := w.core(id); c != nil {
			if err := c.check(); err != nil {
				return fmt.Errorf("%s: %w", id, err)
			}
		}
	}
	return w.broken
}

func (a *simApp) alive() bool { return a.w.Up(a.w.place(a.id)) && a.w.apps[a.id] == a }

func (a *simApp) do(f func(now time.Time, core *Core)) {
	if a.alive() {
		_ = a.w.Do(a.w.place(a.id), func(now time.Time, core coterie.Core) { f(now, core.(*Core)) })
	}
}

func (a *simApp) after(d time.Duration, f func()) {
	a.w.After(d, func() {
		if a.alive() {
			f()
		}
	})
}

// Event counts and checks an event, and gives it to the Node.
func (a *simApp) Event(now time.Time, event any) {
	switch e := event.(type) {
	case Appended:
		if e.First <= a.dirty.last {
			a.w.stats.truncated++
		}
	case ViewChanged:
		a.w.stats.views++
	case Outdated:
		a.w.stats.outdated++
	case Committed:
		a.machine.Spacing = compaction.Spacing{Entries: a.w.every}
		a.committed(e)
	case Installed:
		a.w.stats.installed++
		clear(a.times) // what the snapshot holds is not counted; the sessions are what is tested
	}
	a.handle(now, event)
}

func (a *simApp) later(f func()) {
	a.w.After(time.Duration(a.w.Rand().Int64N(int64(3*time.Millisecond))), f)
}

func (a *simApp) committed(e Committed) {
	w := a.w
	for i, entry := range e.Entries {
		seq := e.First + uint64(i)
		have, ok := w.log[seq]
		if ok && (have.term != entry.term || have.Origin != entry.Origin || have.Boot != entry.Boot || have.ID != entry.ID) {
			w.fail("%s committed %v at %d, another %v", a.id, entry, seq, have)
		}
		w.log[seq] = entry
	}
	core := w.core(a.id)
	if core.isTail() {
		w.replied(a.id, core, e.First+uint64(len(e.Entries))-1)
	}
}

// replied checks what the tail commits: every other node of its view, which it still is in, has it on disk.
func (w *simWorld) replied(tail coterie.NodeID, core *Core, seq uint64) {
	for _, id := range core.view.Chain {
		c := w.core(id)
		if c == nil || !c.begun || c.view.Epoch != core.view.Epoch || id == tail || !c.identity.checked {
			continue
		}
		if c.durable < seq {
			w.fail("%s committed %d, %s has %d on disk", tail, seq, id, c.durable)
		}
	}
}

// answer records the response of the Node.
func (a *simApp) answer(c *simCall, read bool, got response) {
	a.finish(c, func() {
		switch {
		case errors.Is(got.err, coterie.ErrUnknownOutcome):
			a.w.rec.Unknown(c.op)
		case got.err != nil:
			a.w.rec.Fail(c.op)
		case read:
			a.w.stats.reads++
			a.w.rec.Return(c.op, reply{Value: string(got.result)})
		default:
			a.w.rec.Return(c.op, reply{})
		}
	})
}

func (a *simApp) finish(c *simCall, record func()) {
	if !c.done {
		c.done = true
		record()
		c.then()
	}
}

// poll is Node.attend.
func (a *simApp) poll() {
	w := a.w
	w.After(time.Duration(w.Rand().Int64N(int64(60*time.Millisecond))), func() {
		if w.apps[a.id] != a {
			return
		}
		a.core.identity.guided = !w.cut[a.id] && !w.manual
		if a.alive() && a.core.identity.guided {
			d := Decision{View: w.master.view.clone(), Active: w.master.active}
			a.later(func() { a.attend(d) })
		}
		a.poll()
	})
}

func (a *simApp) attend(d Decision) {
	a.do(func(now time.Time, core *Core) {
		if d.View.Epoch > core.view.Epoch {
			if err := core.Configure(now, d.View); err != nil {
				a.w.fail("%s: %w", a.id, err)
			}
		}
		a.survey(now, core)
		for _, id := range d.View.Chain {
			held := core.lease.held[id]
			a.dead[id] = id != a.id && core.place >= 0 && !held.IsZero() && now.Sub(held) > 700*time.Millisecond || a.w.Rand().IntN(3000) == 0
		}
		for _, id := range d.View.Learners {
			a.dead[id] = !a.w.Up(a.w.place(id)) && a.w.Rand().IntN(20) == 0
		}
	})
	for _, wish := range a.nextRequests(d) {
		if a.w.careful && wish.kind == decreeRemove && wish.id != a.id && a.w.master.full <= 2 {
			continue
		}
		a.later(func() {
			if !a.w.cut[a.id] {
				_ = a.w.master.Apply(coterie.Entry{Command: wish.encode()})
			}
		})
	}
}

// client does one operation after the other, each at any node, and gives up after a while.
func (w *simWorld) client(n int) {
	if w.stop {
		return
	}
	r := w.Rand()
	again := func() {
		w.After(time.Duration(r.Int64N(int64(20*time.Millisecond))), func() { w.client(n) })
	}
	a := w.apps[w.ids[r.IntN(len(w.ids))]]
	key := string(rune('x' + r.IntN(2)))
	if !a.alive() || w.core(a.id).place < 0 && r.IntN(20) > 0 {
		again()
		return
	}
	c := &simCall{client: n, key: key, then: again}
	in := access{Kind: consistency.Read, Key: key}
	if r.IntN(2) == 0 {
		w.written++
		in = access{Kind: consistency.Write, Key: key, Value: fmt.Sprint(w.written)}
	}
	c.op = w.rec.Invoke(n, in)
	w.After(time.Duration(1+r.Int64N(int64(2*time.Second))), func() {
		if !c.done && c.call != nil {
			_ = a.withdraw(c.call, errors.New("the client gives up"))
		}
		a.finish(c, func() { w.stats.unknown++; w.rec.Unknown(c.op) })
	})
	if in.Kind == consistency.Write {
		w.stats.writes++
	}
	a.operate(c, in)
}

// operate begins Node.Propose or Node.Read, without a goroutine that waits.
func (a *simApp) operate(c *simCall, in access) {
	a.do(func(now time.Time, _ *Core) {
		if c.done {
			return
		}
		read, key := in.Kind == consistency.Read, []byte(c.key)
		c.call = &call{done: func(got response) { a.answer(c, read, got) }}
		if read {
			result, err, ok := a.readHere(func() time.Time { return now }, key, key)
			if c.call.query = key; ok {
				a.w.stats.local++
				c.call.reply(response{result, err})
				return
			}
		} else {
			c.call.command = []byte(c.key + "=" + in.Value)
		}
		if err := a.ask(c.call); err != nil {
			c.call.reply(response{err: err})
		}
	})
}

// even reports whether every node is in the chain and all have applied the same.
func (w *simWorld) even() bool {
	if len(w.master.view.Chain) != len(w.ids) || !w.master.active {
		return false
	}
	for _, id := range w.ids {
		a := w.apps[id]
		if !a.alive() || w.core(id).view.Epoch != w.master.view.Epoch || a.machine.Index != w.apps[w.ids[0]].machine.Index {
			return false
		}
	}
	return true
}
