package greeting

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// GuardConfig configures a Guard. ID, Members and Source are required, and either Mender or Remedy.
type GuardConfig struct {
	ID coterie.NodeID
	// Members appends the nodes whose folders this node remembers. The Guard calls it in each batch, so they may change.
	Members  func([]coterie.NodeID) []coterie.NodeID
	Settings []Setting
	Source   rand.Source // must differ in each incarnation

	// Patience is how long after its start the node waits for the verdicts of its peers; see Standing. Default 1 s.
	Patience time.Duration
	Hold     bool // the Core gets its first Tick only when the node is judged, and is neither lost nor refused

	Mender Mender // the way back after a lost disk; without it the node stops
	Accept bool   // without a Mender: the operator has decided that the folder counts, whatever it has lost
	Remedy string // completes "If that folder is gone, ..." in the error of a node that stops
}

// Fixed returns a GuardConfig.Members for members that never change.
func Fixed(members []coterie.NodeID) func([]coterie.NodeID) []coterie.NodeID {
	members = slices.Clone(members)
	return func(ids []coterie.NodeID) []coterie.NodeID { return append(ids, members...) }
}

// Stop is an event that ends the host with an error.
type Stop struct{ Err error }

// Guard puts a Gate in front of a Core that knows nothing of greetings. It is a Core itself. It is for protocols whose earlier
// releases did not greet.
//
// Such a group has no leader that could draw its identity. The known folders stand for it: a node of another group has another
// folder than the member with its name, and says the same about this node. So only the first meeting of two names is unchecked.
//
// The Guard saves its own record among the Core's records, but not before all members have a Guard.
type Guard[C coterie.Core] struct {
	Core C

	cfg      GuardConfig
	gate     *Gate
	saved    guardRecord
	dirty    bool // saved is not in the journal yet
	journal  interleaving
	loss     loss
	standing Standing
	out      coterie.Outbox

	members, scratch []coterie.NodeID
	settings         uint64 // the checksum of cfg.Settings
	changedSettings  error  // see refusal
	early            early

	now      time.Time
	deadline time.Time // the end of the wait for verdicts; zero before the first Tick
	wake     time.Time // the time of the Core's next Tick
	again    time.Time // the time of the next greetOdd
	warnAt   time.Time // the time of the next warnUnguarded
	running  bool      // the Core has had its first Tick
	stopped  bool

	asksFormer bool // see greetFormer
}

// NewGuard wraps a Core that has not started.
func NewGuard[C coterie.Core](core C, cfg GuardConfig) *Guard[C] {
	cfg.Patience = cmp.Or(cfg.Patience, time.Second)
	return &Guard[C]{Core: core, cfg: cfg, gate: NewGate(Config{ID: cfg.ID, Clients: maxGuests}), settings: sumOf(cfg.Settings)}
}

// maxGuests is maxVisitors for a Guard. Nodes that only coordinate are no members, and there can be many.
const maxGuests = 1024

// Replay refuses the journal of another node.
func (g *Guard[C]) Replay(record []byte) error {
	if !IsRecord(record) {
		g.journal.records++
		return g.Core.Replay(record)
	}
	g.journal.own()
	return g.saved.replay(record, g.cfg.ID)
}

// OtherNode returns the error for the journal of another node.
func OtherNode(owner, self coterie.NodeID) error {
	return fmt.Errorf("the journal belongs to node %q, not to %q: give each node its own", owner, self)
}

// At tells the time of a typed call of the Core.
func (g *Guard[C]) At(now time.Time) { g.now = now }

// Running reports whether the Core has had its first Tick; see GuardConfig.Hold.
func (g *Guard[C]) Running() bool { return g.running }

// Tick implements coterie.Core.
func (g *Guard[C]) Tick(now time.Time) {
	g.now = now
	due := func(at time.Time) bool { return !at.IsZero() && !now.Before(at) }
	switch {
	case g.deadline.IsZero():
		g.start()
	case g.running && due(g.wake):
		g.Core.Tick(now)
	}
	if !g.standing.Judged || g.saved.lost {
		g.review()
	}
	if due(g.again) {
		g.greetOdd()
	}
	if due(g.warnAt) {
		g.warnUnguarded()
	}
}

func (g *Guard[C]) start() {
	g.deadline = g.now.Add(g.cfg.Patience)
	if !g.cfg.Hold {
		g.run()
	}
	if s := &g.saved; g.cfg.Mender != nil && (s.confirmed || s.folder.Disk == 0) {
		s.mark, s.confirmed = g.cfg.Mender.Mark(g.cfg.ID), false
	}
	g.greet()
	g.greetFormer()
	if g.saved.folder.Disk == 0 {
		g.saved.folder, g.warnAt = Passing(g.cfg.Source), g.now.Add(unguardedAfter)
		g.say()
		return
	}
	g.standing.Doubted = true
	g.begin()
	g.gate.resume(g.saved.memory)
}

func (g *Guard[C]) run() {
	if g.asksFormer {
		g.gate.Greet(g.members...)
	}
	g.running = true
	g.Core.Tick(g.now)
}

// begin starts an incarnation, or gives a Passing folder its identity.
func (g *Guard[C]) begin() {
	g.saved.folder.Start(g.cfg.Source)
	g.dirty, g.warnAt = true, time.Time{}
	g.standing.tag = g.saved.folder.tag()
	g.out.Emit(g.standing)
	g.say()
}

func (g *Guard[C]) say() {
	g.gate.Say(g.saved.folder, g.saved.lost, slices.Concat(g.cfg.Settings, g.loss.marks, []Setting{membersSetting(g.cfg.ID, g.members)})...)
}

// greet follows the members of the Core. It reports whether they have changed.
func (g *Guard[C]) greet() bool {
	if g.scratch = g.cfg.Members(g.scratch[:0]); slices.Equal(g.scratch, g.members) {
		return false
	}
	g.members, g.scratch = g.scratch, g.members
	g.gate.Greet(g.members...)
	return true
}

// greetFormer lets a held node whose new settings leave it alone ask its former peers. If they still run, they refuse it.
// Otherwise the node would be a second group beside them, with higher epochs than theirs.
func (g *Guard[C]) greetFormer() {
	if !g.cfg.Hold || len(g.gate.peers) > 0 || g.saved.agreed == g.settings {
		return
	}
	var former []coterie.NodeID
	for _, p := range g.saved.memory.peers {
		former = append(former, p.id)
	}
	g.gate.Greet(former...)
	g.asksFormer = len(former) > 0
}

// Step gives the Core the messages that count.
func (g *Guard[C]) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	g.now = now
	switch {
	case g.stopped:
		return nil
	case from == g.cfg.ID:
		return g.Core.Step(now, from, payload)
	case Is(payload):
		return g.onGreeting(from, payload)
	}
	message, tag := Unwrap(payload)
	if verdict := g.early.judge(g.gate, from, payload); verdict != Open {
		if verdict == Refused && g.gate.find(from) == nil { // a guest does not greet by itself when its settings are corrected
			g.gate.Ask(from)
		}
		return nil
	}
	if tag == 0 {
		if p := g.gate.issue(from); p.tag == 0 && !p.mute {
			p.mute = true
			g.review()
		}
	}
	if !g.running {
		return nil
	}
	return g.Core.Step(now, from, message)
}

func (g *Guard[C]) onGreeting(from coterie.NodeID, payload []byte) error {
	r, err := g.gate.Step(from, payload, 0, &g.out)
	if r.Peer == "" {
		return err
	}
	if r.Stranger {
		g.out.Emit(StrangerError{from})
	} else if r.News {
		g.out.Emit(r)
	}
	q := g.gate.find(from)
	switch g.gate.issue(from).greeted = g.now; {
	case q == nil:
	case q.odd():
		g.again = cmp.Or(g.again, g.now.Add(g.gate.cfg.Retry))
	case r.Ours.Lost():
		g.accused(from)
	}
	g.review()
	for _, payload := range g.early.take(g.gate, from) {
		if message, _ := Unwrap(payload); g.running {
			err = cmp.Or(err, g.Core.Step(g.now, from, message))
		}
	}
	return err
}

// Ready adds the greetings and the record of the Guard to the effects of the Core.
func (g *Guard[C]) Ready() coterie.Ready {
	if g.greet() {
		g.say()
		g.review()
	}
	if len(g.gate.peers) > 0 { // a node alone may yet join nodes of an earlier release
		g.gate.Settle()
	}
	if g.gate.own.settled && g.saved.folder.Disk == 0 && !g.stopped {
		g.begin()
	}
	g.gate.Ready(g.now, &g.out)
	if m, ok := g.gate.Changed(); ok {
		g.saved.memory, g.dirty = m, true
	}
	r := g.Core.Ready()
	g.wake = r.Wake
	if g.running {
		g.out.Wake(r.Wake)
	}
	if !g.standing.Judged && !g.stopped {
		g.out.Wake(g.deadline)
	}
	g.out.Wake(g.loss.until)
	g.out.Wake(g.again)
	g.out.Wake(g.warnAt)
	if !g.again.IsZero() { // a refused peer may have forgotten this node's greeting, and take it for an earlier release
		r.Send = slices.DeleteFunc(r.Send, func(e coterie.Envelope) bool { return g.gate.Refusal(e.To) != nil })
	}
	if cut := g.journal.pass(&r); (g.dirty || cut) && g.saved.folder.Disk != 0 {
		g.saved.owner, g.dirty = g.cfg.ID, false
		g.journal.add(&r, g.saved.encode())
	}
	own := g.out.Take()
	r.Send, r.Events, r.Wake = join(own.Send, r.Send), join(own.Events, r.Events), own.Wake
	g.gate.Seal(r.Send)
	return r
}

func join[T any](own, core []T) []T {
	if len(own) == 0 {
		return core
	}
	return slices.Concat(own, core)
}
