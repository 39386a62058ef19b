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

	// Patience is how long after its start the node waits for the verdicts of its peers; see Standing. Default 200 ms.
	Patience time.Duration
	Hold     bool // the Core gets its first Tick only when the node is judged, and is neither lost nor refused

	Mender Mender // the way back after a lost disk; without it the node stops
	Remedy string // completes "If that folder is gone, ..." in the error of a node that stops
}

// Fixed returns a GuardConfig.Members for members that never change.
func Fixed(members []coterie.NodeID) func([]coterie.NodeID) []coterie.NodeID {
	members = slices.Clone(members)
	return func(ids []coterie.NodeID) []coterie.NodeID { return append(ids, members...) }
}

// Standing is an event: the members' view of this node has changed.
type Standing struct {
	Judged  bool  // all members have accepted the folder, or Patience is over; it stays true
	Lost    bool  // the node waits for the marks of its peers; see Mender
	Refusal error // the node has met only members that refuse it; it wraps coterie.ErrNoQuorum

	tag Tag // 0 until the folder has an identity
}

// Wrap prepares a message to a member that leaves beside the Core. The Guard must have no Mender, because a message of a former
// incarnation could get the envelope of the next one.
func (s *Standing) Wrap(message []byte) []byte {
	if s.tag == 0 {
		return message
	}
	return s.tag.wrap(message)
}

// Stranger is an event: a peer and this node each know another folder under the other's name.
type Stranger struct{ Peer coterie.NodeID }

// Error names the causes and the remedy.
func (s Stranger) Error() string {
	return fmt.Sprintf("%s belongs to another group: correct the address that leads there, or give each node its own folder back", s.Peer)
}

// Stop is an event that ends the host with an error.
type Stop struct{ Err error }

// Guard puts a Gate in front of a Core that knows nothing of greetings. It is a Core itself. It is for protocols whose earlier
// releases did not greet.
//
// Such a group has no leader that could draw its identity. The known folders stand for it: a node of another group has another
// folder than the member with its name, and says the same about this node. So only the first meeting of two names is unchecked.
//
// The Guard saves its own record among those of the Core, but not before all members have a Guard.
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

	now, deadline time.Time // deadline ends Patience; it is zero before the first Tick
	wake          time.Time // of the Core
	again         time.Time // when to greet the strangers: nothing else shows that an address was corrected
	running       bool      // the Core has had its first Tick
	ungated       bool      // a member without a Gate was heard
	stopped       bool
}

// NewGuard wraps a Core that has not started.
func NewGuard[C coterie.Core](core C, cfg GuardConfig) *Guard[C] {
	cfg.Patience = cmp.Or(cfg.Patience, 200*time.Millisecond)
	gate := NewGate(Config{ID: cfg.ID})
	gate.visitors = maxGuests
	return &Guard[C]{Core: core, cfg: cfg, gate: gate}
}

// maxGuests is maxVisitors for a Guard. Nodes that only coordinate are no members, and there can be many.
const maxGuests = 1024

// Replay refuses the journal of another node.
func (g *Guard[C]) Replay(record []byte) error {
	if !IsRecord(record) {
		g.journal.records++
		return g.Core.Replay(record)
	}
	saved, err := decodeGuardRecord(record)
	switch {
	case err != nil:
		return err
	case saved.owner != g.cfg.ID:
		return OtherNode(saved.owner, g.cfg.ID)
	}
	g.saved = saved
	g.journal.own()
	return nil
}

// OtherNode returns the error for the journal of another node.
func OtherNode(owner, self coterie.NodeID) error {
	return fmt.Errorf("the journal is that of node %q, not of %q: give each node its own", owner, self)
}

// At tells the time of a typed call of the Core.
func (g *Guard[C]) At(now time.Time) { g.now = now }

// Running reports whether the Core has had its first Tick; see GuardConfig.Hold.
func (g *Guard[C]) Running() bool { return g.running }

// Tick implements coterie.Core.
func (g *Guard[C]) Tick(now time.Time) {
	g.now = now
	switch {
	case g.deadline.IsZero():
		g.start()
	case g.running && !g.wake.IsZero() && !now.Before(g.wake):
		g.Core.Tick(now)
	}
	if !g.standing.Judged || g.saved.lost {
		g.review()
	}
	if !g.again.IsZero() && !now.Before(g.again) {
		g.again = time.Time{}
		for _, q := range g.gate.peers {
			if q.stranger() {
				g.gate.askAgain(q.id, &g.out)
			}
		}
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
	if g.saved.folder.Disk == 0 {
		g.saved.folder = Passing(g.cfg.Source)
		g.say()
		return
	}
	g.begin()
	g.gate.Restore(g.saved.memory)
	g.gate.expectGates()
}

func (g *Guard[C]) run() {
	g.running = true
	g.Core.Tick(g.now)
}

// begin starts an incarnation, or gives a Passing folder its identity.
func (g *Guard[C]) begin() {
	g.saved.folder.Start(g.cfg.Source)
	g.dirty = true
	g.standing.tag = g.saved.folder.tag()
	g.out.Emit(g.standing)
	g.say()
}

func (g *Guard[C]) say() {
	g.gate.Say(g.saved.folder, g.saved.lost, append(slices.Clip(g.cfg.Settings), g.loss.marks...)...)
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
	if g.gate.Judge(from, tag) != Open {
		return nil
	}
	if tag == 0 && !g.ungated && g.gate.find(from) != nil && !g.gate.issue(from).gated {
		g.ungated = true
		g.review()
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
	q := g.gate.find(from)
	switch {
	case q != nil && q.stranger():
		g.out.Emit(Stranger{from})
		g.again = cmp.Or(g.again, g.now.Add(g.gate.cfg.Retry))
	case r.News:
		g.out.Emit(r)
	}
	if q != nil && r.Err == nil && r.Ours.Lost() && !q.stranger() {
		g.accused(from)
	}
	g.review()
	return nil
}

// stranger reports whether the peer belongs to another group.
func (q *peer) stranger() bool {
	return q.disk == OtherDisk && q.ours == OtherDisk && q.said.Disk.lineage() != q.known.Disk.lineage()
}

// review draws the conclusions from the newest greetings of the members.
func (g *Guard[C]) review() {
	if g.stopped {
		return
	}
	if g.cfg.Mender != nil {
		g.giveMarks()
		g.mend()
	}
	fits, answered, refusal := g.ungated, true, error(nil)
	for _, q := range g.gate.peers {
		answered = answered && q.answered && !q.stranger()
		switch {
		case g.gate.issue(q.id).admitted != 0:
			fits = true
		case q.refused != nil:
			refusal = q.refused
		case q.stranger():
			refusal = Stranger{q.id}
		}
		if s := &g.saved; g.cfg.Mender != nil && !s.lost && !s.confirmed && q.answered && (q.ours == FirstDisk || q.ours == SameDisk) {
			s.confirmed, g.dirty = true, true
		}
	}
	old := g.standing
	next := Standing{Lost: g.saved.lost, tag: old.tag}
	next.Judged = old.Judged || g.ungated || answered && !next.Lost || !g.now.Before(g.deadline)
	if !fits && refusal != nil {
		next.Refusal = fmt.Errorf("%w: the peers have refused this node: %w", coterie.ErrNoQuorum, refusal)
	}
	if next.Judged != old.Judged || next.Lost != old.Lost || (next.Refusal == nil) != (old.Refusal == nil) {
		g.standing = next
		g.out.Emit(next)
	}
	if !g.running && next.Judged && !next.Lost && next.Refusal == nil {
		g.run()
	}
}

// Ready adds the greetings and the record of the Guard to the effects of the Core.
func (g *Guard[C]) Ready() coterie.Ready {
	if g.greet() {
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
