package consensus

import (
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// World is the part of *sim.World that an Inline uses.
type World interface {
	Do(id coterie.NodeID, f func(now time.Time, core coterie.Core)) error
	After(d time.Duration, f func())
	Up(id coterie.NodeID) bool
	Incarnation(id coterie.NodeID) uint64
	Snapshots(id coterie.NodeID) coterie.Snapshots
}

// InlineConfig holds the resources of an Inline.
type InlineConfig struct {
	ID        coterie.NodeID // required
	World     World          // required
	WriteTime time.Duration  // how long a snapshot is being written while the log goes on; default 0
	// Config is a Driver's. StateMachine and Clock, the World's, are required; Snapshots are the World's by default;
	// Transport, Journal and Check are not used.
	Config
}

// Inline is a Driver without goroutines: it does the same work, by the same code, within the calls of its user. It is
// the application of a node of transport/sim (a sim.App, with a new one for each incarnation). A fault that stops a
// Driver makes an Inline panic. It is not safe for concurrent use.
type Inline struct {
	cfg     InlineConfig
	life    uint64 // the incarnation
	machine *Machine
	desk    *desk[func(Outcome)]
	clerk   *SnapshotFiles
	done    batch[func(Outcome)]
	status  coterie.Status
	now     time.Time // of the newest event or call

	orphans []string // the files in Snapshots at the start; nil once the snapshot of the journal is known
	keeper  keeper
	telling bool
	ticking bool
	ticked  time.Time
	armed   time.Time
}

// NewInline makes the application of the node's present incarnation: call it in sim.Node's New. It panics if a required
// field of the config is missing.
func NewInline(cfg InlineConfig) *Inline {
	if cfg.ID == "" || cfg.World == nil || cfg.StateMachine == nil || cfg.Clock == nil {
		panic("consensus: NewInline without ID, World, StateMachine or Clock")
	}
	cfg.Config = cfg.withDefaults()
	if cfg.Snapshots == nil {
		cfg.Snapshots = cfg.World.Snapshots(cfg.ID)
	}
	names, err := cfg.Snapshots.Names()
	if err != nil {
		panic(fmt.Errorf("consensus: snapshots: %w", err))
	}
	n := &Inline{
		cfg:  cfg,
		life: cfg.World.Incarnation(cfg.ID),
		machine: NewMachine(MachineConfig{
			StateMachine: cfg.StateMachine, SnapshotBytes: cfg.SnapshotBytes, SnapshotEntries: cfg.SnapshotEntries, bug: cfg.bug,
		}),
		desk:    newDesk[func(Outcome)](cfg.MaxPending, cfg.MaxPendingBytes),
		clerk:   NewSnapshotFiles(cfg.ID, cfg.Snapshots),
		status:  coterie.Status{ID: cfg.ID},
		orphans: names,
	}
	n.clerk.log = cfg.Log
	n.keeper = keeper{
		node: cfg.ID, incarnation: n.life, machine: n.machine, log: cfg.Log,
		after:  func(wait time.Duration, f func()) { n.after(wait, func() { f(); n.capture() }) },
		remove: func(name string) { n.serve(Superseded{name}) },
	}
	return n
}

// do runs f with the core soon, unless the node crashes before.
func (n *Inline) do(f func(now time.Time, core Core)) {
	_ = n.cfg.World.Do(n.cfg.ID, func(now time.Time, core coterie.Core) { f(now, core.(Core)) }) // down: f is lost with it
}

// after runs f once, a duration from now, unless the node crashes before.
func (n *Inline) after(d time.Duration, f func()) {
	n.cfg.World.After(d, func() {
		if n.cfg.World.Up(n.cfg.ID) && n.cfg.World.Incarnation(n.cfg.ID) == n.life {
			f()
		}
	})
}

// Machine is the replicated state machine.
func (n *Inline) Machine() *Machine { return n.machine }

// Status returns the same fields as [Driver.Status].
func (n *Inline) Status() coterie.Status { return n.status }

// Propose replicates a command and calls done with its outcome. If tag is not zero, the command belongs to that
// session. The command must not change until done is called. After a crash done is not called.
func (n *Inline) Propose(tag Tag, command []byte, done func(Outcome)) {
	e := envelope{kind: kindPlain, body: command}
	if tag != (Tag{}) {
		e.kind, e.tag = kindOf, tag
	}
	n.propose(&e, done)
}

// OpenSession opens a session; Outcome.Index is its id.
func (n *Inline) OpenSession(done func(Outcome)) {
	n.propose(&envelope{kind: kindOpen, limits: n.cfg.limits()}, done)
}

// EndSession makes the replicas forget a session.
func (n *Inline) EndSession(id uint64, done func(Outcome)) {
	n.propose(&envelope{kind: kindEnd, tag: Tag{Session: id}}, done)
}

func (n *Inline) propose(e *envelope, done func(Outcome)) {
	if err := n.desk.room(len(e.body) + maxHeader); err != nil {
		done(Outcome{Err: err})
		return
	}
	first := n.desk.empty()
	n.desk.propose(e, done)
	if first {
		n.do(n.drain)
	}
}

// Read answers a query linearizably by calling done.
func (n *Inline) Read(query []byte, done func(Outcome)) {
	if err := n.desk.room(len(query)); err != nil {
		done(Outcome{Err: err})
		return
	}
	first := n.desk.empty()
	n.desk.read(query, done)
	if first {
		n.do(n.drain)
	}
}

func (n *Inline) drain(now time.Time, core Core) {
	n.now = now
	wall := stampOf(n.cfg.Clock())
	if n.desk.needsEpoch() {
		// As random as this incarnation: a simulation with the same seed repeats it.
		n.desk.beginEpoch(xxhash.Sum64String(fmt.Sprint(n.cfg.ID, n.life, wall)), func(Outcome) {})
	}
	b := n.desk.take(now, wall, n.done)
	for _, p := range b.proposals {
		core.Propose(now, p.id, b.buf[p.begin:p.end:p.end])
	}
	if b.readID != 0 {
		core.Read(now, b.readID)
	}
	n.done = batch[func(Outcome)]{proposals: b.proposals}
}

// Event takes an event of the core.
func (n *Inline) Event(now time.Time, event any) {
	n.now = now
	switch e := event.(type) {
	case Committed:
		n.removeOrphans("")
		n.status.Committed = e.Index + uint64(len(e.Entries)) - 1
		n.apply(e)
	case ReadAt:
		n.machine.ReadAt(e)
	case Rejected:
		n.reject(e)
	case Installed:
		n.removeOrphans(e.Snapshot.Name)
		n.must(load(n.cfg.Snapshots, n.machine, e))
		n.clerk.expect(e.Snapshot)
		n.keeper.installed(e)
		n.status.Committed = max(n.status.Committed, e.Index)
		n.tellCore()
	case SnapshotDue:
		n.keeper.demand() // it is captured below
	case Superseded:
		n.keeper.supersede(e.Name)
	case ReadChunk:
		answer, err := n.clerk.read(e)
		n.do(answer)
		if err != nil {
			n.keeper.unreadable(e.Name, err)
		}
	case WriteChunk:
		n.serve(e)
	case Leader:
		n.status.Leader, n.status.Term = e.ID, e.Term
	case Upgraded:
		n.desk.upgraded = true
	}
	n.machine.Readable(n.answerRead)
	n.capture()
	n.tick()
	if n.cfg.Event != nil {
		n.cfg.Event(now, event)
	}
}

func (n *Inline) serve(event any) {
	answer, err := n.clerk.Handle(event)
	n.must(err)
	if answer != nil {
		n.do(answer)
	}
}

func (n *Inline) must(err error) {
	if err != nil {
		panic(err)
	}
}

func (n *Inline) removeOrphans(named string) {
	n.must(folder(n.cfg.Snapshots).RemoveOrphans(n.orphans, named))
	n.orphans = nil
}

func (n *Inline) apply(c Committed) {
	outcomes, err := n.machine.Apply(c)
	n.must(err)
	n.tellCore()
	for _, o := range outcomes {
		if done, ok := n.desk.answered(o.ID); ok {
			done(o)
		}
	}
}

func (n *Inline) tellCore() {
	n.status.Applied = n.machine.Index()
	if n.telling {
		return
	}
	n.telling = true
	n.do(func(now time.Time, core Core) {
		n.telling = false
		core.Applied(now, n.machine.Index())
	})
}

func (n *Inline) reject(e Rejected) {
	n.desk.rejected(e.ID)
	if done, ok := n.desk.answered(e.ID); ok {
		done(Outcome{ID: e.ID, Err: e.Err})
	}
	for _, r := range n.desk.answeredRead(e.ID) {
		r.who(Outcome{Err: e.Err})
	}
}

func (n *Inline) answerRead(id uint64) {
	for _, r := range n.desk.answeredRead(id) {
		result, err := n.machine.Query(r.query)
		r.who(Outcome{Result: result, Err: err})
	}
}

func (n *Inline) capture() {
	c, name, _ := n.keeper.capture(false) // the keeper logs the error and tries again
	if c == nil {
		return
	}
	n.after(n.cfg.WriteTime, func() {
		s, err := save(n.cfg.Snapshots, name, c, nil)
		if n.keeper.written(c.Index, s, err) {
			n.clerk.expect(s)
			n.do(func(now time.Time, core Core) { core.Compact(now, c.Index, s) })
		}
	})
}

func (n *Inline) tick() {
	n.desk.clock.see(n.now, n.machine.now)
	if n.ticking || n.status.Leader != n.cfg.ID {
		return
	}
	e, at := n.machine.next(n.ticked, n.desk.upgraded)
	if at.IsZero() || at.Equal(n.armed) {
		return
	}
	clock := logTime(n.desk.clock.read(n.now, stampOf(n.cfg.Clock())))
	if wait := at.Sub(clock); wait > 0 {
		n.armed = at
		n.after(min(wait, longestTimer), func() {
			n.do(func(now time.Time, _ Core) {
				n.now, n.armed = now, time.Time{}
				n.tick()
			})
		})
		return
	}
	n.ticked, n.ticking = clock, true
	n.propose(&e, func(Outcome) { n.ticking = false })
}
