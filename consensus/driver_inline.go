package consensus

import (
	"cmp"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/replica"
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
	ID    coterie.NodeID // required
	World World          // required
	// WriteTime is the simulated duration of a snapshot write, during which the log advances. Default 0.
	WriteTime time.Duration
	// Config is the same as for a Driver. StateMachine is required, and so is Clock, which must be the
	// World's clock. Snapshots defaults to the World's store. Transport, Journal and Check are ignored.
	// A nil Log is silent.
	Config
}

// Inline is a [Driver] without goroutines, for simulations: it runs the same code synchronously. It implements sim.App of
// package transport/sim; create one for each incarnation. A fault that stops a Driver makes an Inline panic. It is not safe for
// concurrent use.
type Inline struct {
	cfg         InlineConfig
	incarnation uint64
	run         applier
	requests    *requests
	done        batch
	status      coterie.Status
	now         time.Time // the time of the newest event or call
	attached    bool      // the core knows its Owner, or soon will
	telling     bool      // a call that tells the core of the applied index is in progress
}

// NewInline returns the sim.App for a node's current incarnation: call it in sim.Node's New. It panics if a required
// field of the config is missing.
func NewInline(cfg InlineConfig) *Inline {
	if cfg.ID == "" || cfg.World == nil || cfg.StateMachine == nil || cfg.Clock == nil {
		panic("consensus: NewInline requires ID, World, StateMachine and Clock")
	}
	cfg.Log = notice.SimulatedLog(cfg.Log)
	cfg.Config = cfg.withDefaults()
	if cfg.Snapshots == nil {
		cfg.Snapshots = cfg.World.Snapshots(cfg.ID)
	}
	n := &Inline{
		cfg: cfg, incarnation: cfg.World.Incarnation(cfg.ID), status: coterie.Status{ID: cfg.ID},
		requests: newRequests(cfg.MaxPending, cfg.MaxPendingBytes),
	}
	n.run = applier{post: n.do, applied: n.answerApplied}
	n.must(n.run.init(cfg.Config, replica.Config{
		Node: cfg.ID, Incarnation: n.incarnation, Read: n.answerRead,
		Leader:    &replica.Leader{State: n.leaderState, Wall: cfg.Clock, Propose: n.proposeOwn},
		Simulator: &replica.Simulator{After: n.after, Fail: n.must, WriteTime: cfg.WriteTime},
	}))
	return n
}

// do runs f with the core soon, unless the node crashes before.
func (n *Inline) do(f func(now time.Time, core Core)) {
	_ = n.cfg.World.Do(n.cfg.ID, func(now time.Time, core coterie.Core) { f(now, core.(Core)) }) // down: f is lost with it
}

// attach declares the Inline to its core, at the first event or call. NewInline cannot reach the core yet.
func (n *Inline) attach() {
	if n.attached {
		return
	}
	n.attached = true
	n.do(func(_ time.Time, core Core) {
		// See preamble.needsLimits for a new cluster without these limits.
		if shared, m := n.cfg.attach(core), n.run.machine; shared != nil && m.app.Settle != nil && !m.used {
			n.requests.preamble.setLimits(m.app.Settle())
		}
	})
}

// after runs f once, a duration from now, unless the node crashes before.
func (n *Inline) after(d time.Duration, f func()) {
	n.cfg.World.After(d, func() {
		switch {
		// A timer from before a crash would write or remove snapshots in the directory of the next incarnation.
		case !n.cfg.World.Up(n.cfg.ID) || n.cfg.World.Incarnation(n.cfg.ID) != n.incarnation:
		case n.run.machine.app.Proposes(): // that needs the node's time, which only its core is told
			n.do(func(now time.Time, _ Core) {
				n.now = now
				f()
			})
		default:
			f()
		}
	})
}

// Status returns the same fields as [Driver.Status].
func (n *Inline) Status() coterie.Status { return n.status }

// Propose replicates a command and calls done with its outcome. If tag is not zero, the command belongs to that
// session. The command must not change until done is called. After a crash done is not called.
func (n *Inline) Propose(tag Tag, command []byte, done func(Outcome)) {
	e := envelope{kind: kindPlain, body: command}
	// Without its tag, a retry would be applied twice; see session.applied.
	if tag != (Tag{}) {
		e.kind = kindSession
		e.tag = tag
	}
	n.propose(&e, done)
}

// OpenSession opens a session; Outcome.Index is its id.
func (n *Inline) OpenSession(done func(Outcome)) {
	n.propose(&envelope{kind: kindOpen, limits: n.cfg.limits()}, done)
}

// EndSession deletes a session on the replicas.
func (n *Inline) EndSession(id uint64, done func(Outcome)) {
	n.propose(&envelope{kind: kindEnd, tag: Tag{Session: id}}, done)
}

func (n *Inline) propose(e *envelope, done func(Outcome)) {
	// In the log, a rejected command could stop the replicas; see applier.check.
	if err := cmp.Or(n.run.check(e, n.Status), n.requests.room(len(e.body)+maxHeader)); err != nil {
		done(Outcome{Err: err})
		return
	}
	n.attach()
	first := n.requests.empty()
	n.requests.propose(e, &waiter{done: done})
	if first {
		n.do(n.drain)
	}
}

// Read runs a linearizable query and calls done with its outcome.
func (n *Inline) Read(query []byte, done func(Outcome)) {
	if err := n.requests.room(len(query)); err != nil {
		done(Outcome{Err: err})
		return
	}
	first := n.requests.empty()
	n.requests.read(query, &waiter{done: done})
	if first {
		n.do(n.drain)
	}
}

func (n *Inline) drain(now time.Time, core Core) {
	n.now = now
	wall := replica.StampOf(n.cfg.Clock())
	if !n.run.machine.used {
		n.requests.beginWithLimits(&waiter{done: func(Outcome) {}})
	}
	if n.requests.needsEpoch() {
		// As random as this incarnation: a simulation with the same seed repeats it.
		n.requests.beginEpoch(xxhash.Sum64String(fmt.Sprint(n.cfg.ID, n.incarnation, wall)), &waiter{done: func(Outcome) {}})
	}
	b := n.requests.take(now, wall, n.done)
	b.proposeTo(now, core)
	if b.readID != 0 {
		core.Read(now, b.readID)
	}
	n.done = batch{proposals: b.proposals}
}

// Event handles an event of the core.
func (n *Inline) Event(now time.Time, event any) {
	n.now = now
	n.attach()
	switch e := event.(type) {
	// If the journal names a snapshot, Installed has come first, and this call does nothing.
	// In the other order it would remove the only copy of the compacted writes.
	case Committed:
		n.must(n.run.RemoveOrphans(""))
		n.status.Committed = e.Index + uint64(len(e.Entries)) - 1
	case Rejected:
		n.reject(e)
	// The named snapshot must stay, because it is the only copy of the compacted writes.
	case Installed:
		n.must(n.run.RemoveOrphans(e.Snapshot.Name))
		n.status.Committed = max(n.status.Committed, e.Index)
	case Leader:
		n.status.Leader = e.ID
		n.status.Term = e.Term
	// Without these events no epoch begins, and two clients could share a session; see preamble.needsEpoch.
	case Upgraded, replica.Unanimous:
		n.requests.preamble.observe(event)
	}
	n.run.route(event)
	if n.cfg.Event != nil {
		n.cfg.Event(now, event)
	}
}

// must stops the simulation where a Driver would stop. A replica that went on after a failed entry or restore would diverge.
func (n *Inline) must(err error) {
	if err != nil {
		panic(err)
	}
}

// answerApplied tells the core the last applied entry, and gives the proposers their outcomes.
func (n *Inline) answerApplied(outcomes []Outcome) {
	n.status.Applied = n.run.machine.Index()
	n.requests.clock.See(n.now, n.run.machine.now)
	if !n.telling {
		n.telling = true
		n.do(func(now time.Time, core Core) {
			n.telling = false
			core.Applied(now, n.run.machine.Index())
		})
	}
	for _, o := range outcomes {
		who, ok := n.requests.answered(o.ID)
		if ok {
			who.done(o)
		}
	}
}

func (n *Inline) reject(e Rejected) {
	n.requests.preamble.rejected(e.ID)
	who, ok := n.requests.answered(e.ID)
	if ok {
		who.done(Outcome{ID: e.ID, Err: e.Err})
	}
	for _, r := range n.requests.answeredRead(e.ID) {
		r.who.done(Outcome{Err: e.Err})
	}
}

func (n *Inline) answerRead(id uint64) {
	for _, r := range n.requests.answeredRead(id) {
		result, err := n.run.machine.Query(r.query)
		r.who.done(Outcome{Result: result, Err: err})
	}
}

// leaderState is replica.Leader.State.
// If upgraded were true too early, a member without the new entries would diverge; see replica.ticker.maySetLimits.
func (n *Inline) leaderState() (clock time.Time, leads, upgraded bool) {
	stamp := n.requests.clock.Read(n.now, replica.StampOf(n.cfg.Clock()))
	return logTime(stamp), n.status.Leader == n.cfg.ID, n.requests.preamble.upgraded
}

// proposeOwn is replica.Leader.Propose.
func (n *Inline) proposeOwn(command []byte) error {
	n.propose(ownEnvelope(command), func(Outcome) { n.run.Answered() })
	return nil
}
