package greeting

import (
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Standing is an event: the members' view of this node has changed.
type Standing struct {
	Judged  bool  // all members have accepted the folder, or the wait for them is over; it stays true
	Doubted bool  // the folder has run before, and no member has accepted it since the start
	Lost    bool  // the node waits for the marks of its peers; see Mender
	Refusal error // the node has met only members that refuse it; it wraps coterie.ErrNoQuorum

	tag Tag // 0 until the folder has an identity
}

// Wrap prepares a message to a node with a Gate that leaves beside the Core. The Guard must have no Mender, because a message of a
// former incarnation could get the envelope of the next one.
func (s *Standing) Wrap(message []byte) []byte {
	if s.tag == 0 {
		return message
	}
	return s.tag.wrap(message)
}

// StrangerError is an event: a peer and this node each know another folder under the other's name.
type StrangerError struct{ Peer coterie.NodeID }

// Error names the causes and the remedy.
func (s StrangerError) Error() string {
	return fmt.Sprintf("%s belongs to another group: correct the address that leads there, or give each node a folder of this group", s.Peer)
}

// Unguarded is an event: for a minute the node has not met a member with a Gate under these names. So it remembers no folders.
type Unguarded struct{ Peers []coterie.NodeID }

const (
	unguardedAfter = time.Minute
	oddRetries     = 5  // a refused peer or a stranger is forgotten after so many greetings without an answer
	formerRetries  = 20 // the same for a former member, whose silence lets this node act alone
	lateVerdicts   = 5  // once a member has accepted the folder, the others get one of so many parts of Patience
)

// stranger reports whether the peer belongs to another group.
func (q *peer) stranger() bool {
	return q.disk == OtherDisk && q.ours == OtherDisk && q.said.Disk.lineage() != q.known.Disk.lineage()
}

func (q *peer) odd() bool { return q.refused != nil || q.stranger() }

// review draws the conclusions from the newest greetings of the members.
func (g *Guard[C]) review() {
	if g.stopped {
		return
	}
	g.giveMarks()
	g.mend()
	fits, ungated, answered, doubted := false, false, true, g.standing.Doubted
	for _, q := range g.gate.peers {
		answered = answered && q.answered && !q.stranger()
		p := g.gate.issue(q.id)
		ungated = ungated || p.mute && p.tag == 0
		fits = fits || ungated || p.admitted != 0
		if q.answered && !g.saved.lost && (q.ours == FirstDisk || q.ours == SameDisk) {
			g.accepted()
			doubted = false
		}
	}
	old := g.standing
	next := Standing{Lost: g.saved.lost, Doubted: doubted, tag: old.tag}
	next.Judged = old.Judged || ungated || answered && !next.Lost || !g.now.Before(g.deadline)
	if !fits {
		next.Refusal = g.refusal()
	}
	if next.Judged != old.Judged || next.Lost != old.Lost || doubted != old.Doubted || (next.Refusal == nil) != (old.Refusal == nil) {
		g.standing = next
		g.out.Emit(next)
	}
	if !g.running && next.Judged && !next.Lost && next.Refusal == nil {
		g.run()
	}
}

// accepted notes that a member has accepted this node's folder and settings.
func (g *Guard[C]) accepted() {
	if s := &g.saved; s.agreed != g.settings || !s.confirmed && g.cfg.Mender != nil {
		s.agreed, s.confirmed, g.dirty = g.settings, true, true
	}
	if soon := g.now.Add(g.cfg.Patience / lateVerdicts); soon.Before(g.deadline) {
		g.deadline = soon
	}
}

// refusal returns why a node without a fitting member must not act. Of two nodes with different settings, the wrong one is the
// node whose settings have changed since a member accepted them. That node stays refused when the other one goes away,
// unless it is meant to be alone.
func (g *Guard[C]) refusal() error {
	cause := g.changedSettings
	for _, q := range g.gate.peers {
		switch {
		case q.refused != nil && g.saved.agreed != g.settings:
			if cause = q.refused; g.saved.agreed != 0 && !g.asksFormer {
				g.changedSettings = cause
			}
		case q.stranger():
			cause = StrangerError{q.id}
		}
	}
	if cause == nil {
		return nil
	}
	return fmt.Errorf("%w: the peers have refused this node: %w", coterie.ErrNoQuorum, cause)
}

// greetOdd greets the refused members and the strangers again, because nothing else shows a corrected address. It forgets the
// greeting of a silent one, which may have stopped or gone back to a release that never greets.
func (g *Guard[C]) greetOdd() {
	g.again = time.Time{}
	silence := oddRetries * g.gate.cfg.Retry
	if g.asksFormer {
		silence = formerRetries * g.gate.cfg.Retry
	}
	for _, q := range g.gate.peers {
		if !q.odd() {
			continue
		}
		if p := g.gate.issue(q.id); g.now.Sub(p.greeted) >= silence {
			*q = peer{id: q.id, known: q.known}
			*p = pass{id: p.id, admitted: p.admitted, since: p.since}
			g.gate.expectGate(q)
		} else {
			g.again = g.now.Add(g.gate.cfg.Retry)
		}
		g.gate.askAgain(q.id, &g.out)
	}
	g.review()
}

// warnUnguarded names the members that keep the folder from getting its identity.
func (g *Guard[C]) warnUnguarded() {
	g.warnAt = time.Time{}
	var missing []coterie.NodeID
	for _, q := range g.gate.peers {
		if !q.said.Gated() {
			missing = append(missing, q.id)
		}
	}
	if missing != nil {
		g.out.Emit(Unguarded{missing})
	}
}

// membersName names the setting with a checksum of a node's members. Only a node with the same members can attest that all of
// them have a Gate.
const membersName = "coterie.members"

func membersSetting(self coterie.NodeID, members []coterie.NodeID) Setting {
	var b []byte
	for _, id := range slices.Compact(slices.Sorted(slices.Values(append(slices.Clip(members), self)))) {
		b = wire.AppendString(b, id)
	}
	return Setting{Name: membersName, Limit: xxhash.Sum64(b)}
}

// sameMembers reports whether a peer has this node's members, or neither node announces any.
func (g *Gate) sameMembers(theirs *Greeting) bool {
	ours, _ := find(g.settings, membersName)
	s, _ := find(theirs.Settings, membersName)
	return s == ours
}

// sumOf returns a checksum of settings, never 0.
func sumOf(settings []Setting) uint64 { return checksum(&Greeting{Settings: settings}) }
