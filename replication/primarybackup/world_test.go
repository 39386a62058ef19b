package primarybackup

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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

type (
	access   = consistency.Access[string]
	response = consistency.Answer[string]
)

// store is the state machine of the simulation: registers, and every write there ever was.
type store struct {
	Values map[string]string
	Seen   map[string]bool
}

func newStore() *store { return &store{Values: map[string]string{}, Seen: map[string]bool{}} }

func (s *store) Apply(e coterie.Entry) []byte {
	if key, value, ok := strings.Cut(string(e.Command), "="); ok {
		s.Values[key] = value
		s.Seen[value] = true
	}
	return nil
}

func (s *store) Query(key []byte) ([]byte, error) { return []byte(s.Values[string(key)]), nil }

func (s *store) Snapshot() (func(io.Writer) error, error) {
	frozen, err := json.Marshal(s)
	return func(w io.Writer) error { _, err := w.Write(frozen); return err }, err
}

func (s *store) Restore(r io.Reader) error {
	*s = *newStore()
	return json.NewDecoder(r).Decode(s)
}

// world is a group in the simulator, with a master that is slow and loses calls, detectors that go by silence, and
// clients.
type world struct {
	*sim.World
	group  string // begins the names of its nodes in the World, for a second group in it
	lossy  bool   // disks return from the past: a primary can take office without what it had, and must acknowledge nothing
	t      *testing.T
	cfg    Config
	ids    []coterie.NodeID
	apps   map[coterie.NodeID]*app
	views  *Views
	broken error
	busy   bool
	wrong  float64 // probability that a detector is wrong, whenever it looks

	history  consistency.Recorder[access, response]
	acked    []write                   // acknowledged to clients
	places   map[uint64]Term           // what was committed where, in Sync and SemiSync
	rewound  map[coterie.NodeID]uint64 // see noteStart
	rulers   map[uint64]coterie.NodeID // who acknowledged in an epoch
	lost     map[string]bool
	losses   map[uint64]loss // in the failover to an epoch
	most     loss            // the worst of them
	failed   int             // failovers
	next     int             // value
	installs int
	outdated int
	unknowns int
}

type write struct {
	value string
	size  int
	index uint64
	term  Term
	at    time.Duration // when it was acknowledged
}

type loss struct {
	records, bytes int
	first, last    time.Duration // when those were acknowledged
}

// app runs one incarnation of a Node without goroutines, and checks its events.
type app struct {
	node  *Node
	w     *world
	id    coterie.NodeID
	core  *Core
	last  *Core // of the incarnation before, until this one has begun
	state *store
	heard map[coterie.NodeID]time.Time
}

// watched is a core whose messages tell a detector who is alive.
type watched struct {
	*Core
	app *app
}

func (c *watched) Unwrap() coterie.Core { return c.Core }

func (c *watched) Tick(now time.Time) {
	if a := c.app; a.last != nil {
		a.w.noteStart(a.last, c.Core)
		a.last = nil
	}
	c.Core.Tick(now)
}

func (c *watched) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	c.app.heard[from] = now
	return c.Core.Step(now, from, payload)
}

func newWorld(t *testing.T, n int, cfg sim.Config, core Config) *world {
	t.Helper()
	sw, err := sim.New(cfg)
	require.NoError(t, err)
	return addWorld(t, sw, "", n, core)
}

// place is the name of a node in the World.
func (w *world) place(id coterie.NodeID) coterie.NodeID { return coterie.NodeID(w.group) + id }

// addWorld adds a group to a World.
func addWorld(t *testing.T, sw *sim.World, group string, n int, core Config) *world {
	t.Helper()
	w := &world{
		World: sw, group: group, t: t, cfg: core, apps: map[coterie.NodeID]*app{}, views: &Views{}, places: map[uint64]Term{},
		rulers: map[uint64]coterie.NodeID{}, lost: map[string]bool{}, losses: map[uint64]loss{}, rewound: map[coterie.NodeID]uint64{},
	}
	w.history.Now = sw.Now
	for i := range n {
		w.ids = append(w.ids, coterie.NodeID(rune('a'+i)))
	}
	for _, id := range w.ids {
		require.NoError(t, sw.Add(w.place(id), sim.Node{Name: id, New: func(incarnation uint64) (coterie.Core, sim.App) {
			c := w.cfg
			c.ID, c.Seed = id, uint64(len(group))
			state := newStore()
			c.StateMachine, c.Snapshots, c.Clock = state, w.Snapshots(w.place(id)), w.Clock(w.place(id)).Now
			inner, err := NewCore(c)
			require.NoError(t, err)
			a := &app{w: w, id: id, core: inner, state: state, heard: map[coterie.NodeID]time.Time{}}
			a.node, err = newNode(inner, &replica.Simulator{
				After: a.after, Fail: func(err error) { w.fail("%s: %v", id, err) }, WriteTime: 5 * time.Millisecond, ChunkTime: time.Millisecond,
			})
			require.NoError(t, err)
			a.node.post, a.node.machine.Spacing = a.do, compaction.Spacing{Entries: 40}
			if before := w.apps[id]; before != nil {
				a.last = cmp.Or(before.last, before.core)
			}
			w.apps[id] = a
			w.After(0, func() { a.look(incarnation) })
			return &watched{inner, a}, a
		}}))
	}
	w.Invariant("world"+group, func(*sim.World) error {
		for _, id := range w.ids {
			if core, ok := w.Core(w.place(id)).(*Core); ok && core.begun {
				if err := core.check(); err != nil {
					return fmt.Errorf("%s: %w", id, err)
				}
			}
		}
		return w.broken
	})
	return w
}

func (w *world) fail(format string, args ...any) {
	if w.broken == nil {
		w.broken = fmt.Errorf(format, args...)
	}
}

func (w *world) alive(a *app) bool { return w.Up(w.place(a.id)) && w.apps[a.id] == a }

func (a *app) do(f func(now time.Time, core *Core)) {
	if a.w.alive(a) {
		_ = a.w.Do(a.w.place(a.id), func(now time.Time, core coterie.Core) { f(now, core.(*Core)) })
	}
}

// look is the detector and the poll of the master.
func (a *app) look(incarnation uint64) {
	w := a.w
	if !w.alive(a) || w.Incarnation(w.place(a.id)) != incarnation {
		return
	}
	a.do(func(now time.Time, core *Core) {
		for _, id := range w.ids {
			if id == a.id {
				continue
			}
			if a.heard[id].IsZero() {
				a.heard[id] = now
			}
			l := coterie.Alive
			if now.Sub(a.heard[id]) > 300*time.Millisecond || w.Rand().Float64() < w.wrong {
				l = coterie.Dead
			}
			if id == core.View().Primary || core.Leading() {
				core.Liveness(now, id, l)
			} else {
				core.Liveness(now, id, coterie.Alive)
				a.heard[id] = now
			}
		}
	})
	if w.Rand().IntN(8) == 0 {
		if v := w.views.groups[""]; v.Epoch > 0 {
			a.do(func(now time.Time, core *Core) { _ = core.Adopt(now, v) })
		} else if w.Rand().IntN(2) == 0 {
			a.master(Change{View: w.cfg.Initial.sorted()})
		}
	}
	w.After(40*time.Millisecond+time.Duration(w.Rand().Int64N(int64(40*time.Millisecond))), func() { a.look(incarnation) })
}

// master is a call of the master: it takes a while, is lost, or its response is.
func (a *app) master(c Change) {
	w := a.w
	latency := func() time.Duration { return time.Duration(w.Rand().Int64N(int64(60 * time.Millisecond))) }
	if c.View.Epoch == 0 {
		c.View.Epoch = 1
	}
	if w.Rand().IntN(5) == 0 {
		return
	}
	w.After(latency(), func() {
		if w.beyondTheBound(c.View) {
			return
		}
		reason, v, err := decodeResponse(w.views.Apply(coterie.Entry{Command: c.encode()}))
		if err != nil {
			w.fail("master: %v", err)
		}
		if w.Rand().IntN(5) == 0 {
			return
		}
		w.After(latency(), func() {
			a.do(func(now time.Time, core *Core) {
				_ = core.Adopt(now, v)
				if reason != "" {
					core.Declined(now, c)
				}
			})
		})
	})
}

// after runs f in a later batch of the node.
func (a *app) after(d time.Duration, f func()) {
	a.w.After(d, func() { a.do(func(time.Time, *Core) { f() }) })
}

// Event counts and checks an event, and gives it to the Node.
func (a *app) Event(now time.Time, event any) {
	switch e := event.(type) {
	case Committed:
		a.committed(e)
	case Installed:
		a.w.installs++
	case Wanted:
		a.master(e.Change)
		return
	case ViewChanged:
		a.inOffice(e.View)
	case Outdated:
		a.w.outdated++
	}
	a.node.handle(now, event)
}

func (a *app) committed(e Committed) {
	w := a.w
	for i := range e.Entries {
		index, entry := e.Index+uint64(i), &e.Entries[i]
		if w.cfg.Initial.Mode != Async {
			if t, ok := w.places[index]; ok && t != entry.Term {
				w.fail("%s commits %d of term %v, which was of term %v", a.id, index, entry.Term, t)
			}
			w.places[index] = entry.Term
		}
	}
}

// acknowledged notes a write that the Node has confirmed.
func (a *app) acknowledged(in access, at logPoint) {
	w := a.w
	if ruler, ok := w.rulers[at.term.Epoch]; ok && ruler != a.id {
		w.fail("%s and %s both acknowledge in epoch %d", ruler, a.id, at.term.Epoch)
	}
	w.rulers[at.term.Epoch] = a.id
	w.acked = append(w.acked, write{in.Value, len(in.Key + "=" + in.Value), at.index, at.term, w.Elapsed()})
}

// operate begins Node.Propose or Node.Read, without a goroutine that waits.
func (a *app) operate(in access, finish func(result string, err error)) {
	call := &waiter{done: func(o outcome) {
		if o.err == nil && in.Kind == consistency.Write {
			a.acknowledged(in, o.at)
		}
		finish(string(o.result), o.err)
	}}
	var err error
	if in.Kind == consistency.Read {
		err = a.node.read([]byte(in.Key), call)
	} else {
		_, err = a.node.propose([]byte(in.Key+"="+in.Value), call)
	}
	if err != nil {
		finish("", err)
	}
}

// inOffice measures what a promotion has lost.
func (a *app) inOffice(v View) {
	w := a.w
	if w.lossy || v.Primary != a.id || a.core.term.Epoch != v.Epoch || a.core.lead == nil || v.Epoch != w.views.groups[""].Epoch {
		return // or of an epoch that is over: it will learn
	}
	if v.Epoch > 1 {
		w.failed++
	}
	n, own := w.losses[v.Epoch], 0 // the primary before may go on until its window is full: a restart sees more
	for _, x := range w.acked {
		t, ok := a.core.log.term(x.index)
		if x.index <= a.core.log.start {
			ok, t = a.state.Seen[x.value], x.term
		}
		if (!ok || t != x.term) && !w.lost[x.value] {
			w.lost[x.value] = true
			if n.records == 0 {
				n.first = x.at
			}
			n.last = max(n.last, x.at)
			n.records++
			n.bytes += x.size
			if x.term.Epoch == v.Epoch {
				own++
			}
		}
	}
	w.losses[v.Epoch] = n
	w.most.records, w.most.bytes = max(w.most.records, n.records), max(w.most.bytes, n.bytes)
	window, failovers := a.core.cfg.Window, w.failoversUntil(v.Epoch)
	switch {
	case own > 0:
		w.fail("%s restarts without %d writes that it has acknowledged", a.id, own)
	case v.Mode != Async && n.records > 0:
		w.fail("%s takes office in %v without %d acknowledged writes", a.id, v, n.records)
	case failovers == 1 && n.last-n.first > window.Age:
		w.fail("%s takes office in %v without what was acknowledged within %v", a.id, v, n.last-n.first)
	case n.records > failovers*window.Records || n.bytes > failovers*window.Bytes:
		w.fail("%s takes office in %v without %d acknowledged writes of %d bytes", a.id, v, n.records, n.bytes)
	}
}

// failoversUntil returns how many promotions the losses of an epoch cover. A primary that begins after the end of its epoch is
// not measured, so its losses appear at its successor.
func (w *world) failoversUntil(epoch uint64) int {
	failovers := 1
	for earlier := epoch - 1; earlier > 1; earlier-- {
		if _, measured := w.losses[earlier]; measured {
			break
		}
		failovers++
	}
	return failovers
}

// client calls one node after the other, one operation at a time.
func (w *world) client(number int) {
	if !w.busy {
		return
	}
	again := func() {
		w.After(time.Duration(w.Rand().Int64N(int64(15*time.Millisecond))), func() { w.client(number) })
	}
	a := w.apps[w.target()]
	if !w.alive(a) {
		again()
		return
	}
	in := access{Kind: consistency.Read, Key: fmt.Sprint("k", w.Rand().IntN(3))}
	if w.Rand().IntN(2) == 0 {
		w.next++
		in.Kind, in.Value = consistency.Write, fmt.Sprint(w.next)
	}
	op, done := w.history.Invoke(number, in), false
	finish := func(result string, err error) {
		if done {
			return
		}
		done = true
		switch {
		case err == nil:
			w.history.Return(op, response{Value: result})
		case errors.Is(err, coterie.ErrUnknownOutcome):
			w.unknowns++
			w.history.Unknown(op)
		default:
			w.history.Fail(op)
		}
		again()
	}
	a.do(func(time.Time, *Core) { a.operate(in, finish) })
	w.After(400*time.Millisecond, func() { finish("", coterie.ErrUnknownOutcome) })
}

// target is mostly the primary of the master's view; at times it is another node, a deposed one too.
func (w *world) target() coterie.NodeID {
	if v := w.views.groups[""]; v.Epoch > 0 && w.Rand().IntN(4) > 0 {
		return v.Primary
	}
	return w.ids[w.Rand().IntN(len(w.ids))]
}

// settle ends the faults and requires that there is a primary which acknowledges, and that all end equal.
func (w *world) settle() error {
	w.HealAll()
	w.wrong = 0
	acked := len(w.acked)
	if err := w.RunUntil(func() bool { return len(w.acked) > acked+20 }, time.Minute); err != nil {
		return fmt.Errorf("no progress: %w (%v)", err, w.views.groups[""])
	}
	w.busy = false
	return w.RunUntil(w.equal, time.Minute)
}

func (w *world) equal() bool {
	v := w.views.groups[""]
	leader, ok := w.Core(w.place(v.Primary)).(*Core)
	if !ok || !leader.Leading() || leader.committed != leader.log.last() || leader.view.Epoch != v.Epoch {
		return false
	}
	for _, id := range w.ids {
		core, ok := w.Core(w.place(id)).(*Core)
		if !ok || core.committed != leader.committed || w.apps[id].node.machine.Index != leader.committed || len(core.view.Backups) != len(w.ids)-1 {
			return false
		}
		if len(w.apps[id].state.Seen) != len(w.apps[v.Primary].state.Seen) {
			return false
		}
	}
	return true
}
