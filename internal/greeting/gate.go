package greeting

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Verdict says whether the messages of a peer count.
type Verdict uint8

// The verdicts. A protocol drops a message unless it is Open, or part of the way back of a node that has lost its disk.
const (
	Unjudged   Verdict = iota // the sender's incarnation has not greeted yet; the Gate asks it to
	Open                      // the message counts
	Refused                   // the sender's settings do not fit
	Stale                     // this node knows a later folder of the sender, and the sender may not have heard so
	Recovering                // the sender has saved that its disk does not count, and waits for the protocol's proof
)

// Lost reports whether the sender may have lost data that it acknowledged.
func (v Verdict) Lost() bool { return v == Stale || v == Recovering }

// maxVisitors bounds the passes of nodes that are no members, as far as this node knows. A new leader can be one.
const maxVisitors = 64

// asksPerRetry is how often, within Config.Retry, the dropped messages of a peer make the Gate greet it.
const asksPerRetry = 8

// Gate decides whether the messages of a peer count. It is closed until it has judged the greeting of the sender's incarnation.
// The node that knows decides: a stale peer counts for nothing, whether or not the verdict reaches it. A Gate is not safe for
// concurrent use.
//
// A Gate tells two groups apart only by their greetings. So a protocol names its Group in each message too.
type Gate struct {
	*Peers
	own      standing
	settings []Setting // the protocol's settings
	tag      Tag       // in this node's envelopes
	passes   []*pass
	index    map[coterie.NodeID]*pass // finds the passes, for a Gate with Config.Clients
	visitors int                      // the bound of their passes
	position uint64                   // as Step last said

	asking  bool // a pass has ask
	changed bool // the Memory
	renewed bool // Settle has asked for the second time

	retracted bool
	stalledAt uint64 // the end of the log at the last retraction
}

// pass is the judgement of one peer or visitor.
type pass struct {
	id       coterie.NodeID
	said     Greeting // its newest greeting that was not of another group
	gated    bool     // that greeting announces a Gate
	tag      Tag      // the tag of said; 0 before the first greeting
	verdict  Verdict  // on said
	admitted Tag      // the last incarnation that was Open; it may still run, beside a stranger with its name
	since    uint64   // the position at which the known folder was met or proved; only a later proof replaces that folder
	lenient  bool     // the peer may not know yet that this node's folder has an identity, and so expects envelopes

	former *formerDisk // nil unless the known folder was Recovering when it was met

	ask   bool // a message was dropped in this batch
	asked time.Time

	// Only a Guard sets these fields.
	greeted time.Time // the time of its newest greeting
	mute    bool      // it has spoken without a greeting, as an earlier release does
}

// wraps reports whether the peer expects envelopes. A node whose folder has no identity may go back to release 1 without a word.
func (p *pass) wraps() bool { return p.gated && p.said.Disk != 0 }

// NewGate returns a Gate. It sends no greetings before Say.
func NewGate(cfg Config) *Gate {
	g := &Gate{Peers: New(cfg), own: standing{gated: true}, visitors: max(maxVisitors, cfg.Clients)}
	if cfg.Clients > 0 {
		g.index = map[coterie.NodeID]*pass{}
	}
	return g
}

// Say sets the information that this node announces, and sends it to all peers. lost says that the node has saved that its disk
// does not count, until [Gate.Prove]. A node that learns so begins a new incarnation first, so that its earlier promises stay Stale.
func (g *Gate) Say(folder Folder, lost bool, settings ...Setting) {
	for _, q := range g.peers {
		if folder.Group != g.self.Group && (g.self.Group != 0 || q.known.Group != 0 && q.known.Group != folder.Group) {
			q.known, g.issue(q.id).since, g.changed = Folder{}, 0, true // the folder was met in another group
		}
	}
	if g.tag == 0 {
		g.tag = folder.tag()
	}
	g.own.lost, g.settings, g.self.Folder = lost, settings, folder
	g.announce()
	for _, q := range g.peers {
		if q.heard != 0 && !foreign(&g.self, &q.said) {
			known := q.known
			q.judge(g.cfg.Lone)
			g.judgeMember(q, known)
		}
	}
}

func (g *Gate) announce() {
	g.Peers.Say(g.self.Folder, append(slices.Clip(g.settings), g.own.setting())...)
}

// Prove ends a loss: the protocol has shown that this node is up to date through a position. A peer that met the former folder
// before that position accepts the present one, even if it has missed everything in between. The proof counts only once this node
// names the peer's Group, because a wrong address may lead to a group in which the position means nothing.
func (g *Gate) Prove(position uint64) {
	if !g.own.lost && position == g.own.proved {
		return
	}
	g.own.lost, g.own.proved, g.changed = false, position, true
	g.announce()
}

// Step handles a greeting, as [Peers.Step] does. position is the progress of the group as this node knows it, such as its last
// committed index; see [Gate.Prove].
func (g *Gate) Step(from coterie.NodeID, payload []byte, position uint64, out *coterie.Outbox) (Report, error) {
	var known Folder
	q := g.find(from)
	if q != nil {
		known = q.known
	}
	r, err := g.Peers.Step(from, payload, out)
	if p := g.pass(from); p != nil && r.Foreign {
		was, is := &p.said, &r.Greeting
		later := is.Starts > was.Starts || is.incarnation() == was.incarnation() && is.serial > was.serial
		r.Renamed = later && was.Disk == is.Disk && was.Group == g.self.Group
	}
	if r.Peer == "" || r.Foreign {
		return r, err
	}
	g.position = position
	if q == nil {
		g.rule(g.issue(from), &r.Greeting, r.Err, false)
		return r, nil
	}
	if r.Disk = g.judgeMember(q, known); q.answered && g.self.Disk != 0 {
		g.issue(from).lenient = false
	}
	r.Stranger = g.self.Group == 0 && q.said.Group == 0 && q.stranger()
	return r, nil
}

// judgeMember rules on the newest greeting of a member. known is its known folder before that greeting. The result is the comparison
// with that folder, even if the new folder is known from now on.
func (g *Gate) judgeMember(q *peer, known Folder) Disk {
	p, theirs := g.issue(q.id), standingOf(&q.said)
	if q.said.Disk == 0 && q.known.Disk != 0 {
		q.disk = OtherDisk // an empty folder, or a copy from before the folder got its identity
	}
	disk, ours := q.disk, q.said.Group == g.self.Group
	q.withheld = false
	switch {
	case g.self.Group == 0 && !ours:
		q.known = known // a wrong address may lead to that group; Say judges again when this node has one
	case disk.Lost() && ours && (theirs.lost || theirs.proved > p.since) && g.accepts(q):
		q.known, q.disk = q.said.Folder, SameDisk
	}
	switch {
	case !theirs.lost && !q.disk.Lost():
		p.former = nil
	case p.former != nil && p.former.successor != q.said.Disk && theirs.lost && !p.former.retracted:
		p.former = nil // the successor may have counted
	case p.former != nil && p.former.retracted && theirs.lost:
		q.known = known
	case p.former == nil && theirs.lost && q.known.Disk != known.Disk:
		p.former = &formerDisk{folder: known, since: p.since, successor: q.known.Disk}
	}
	if q.known.incarnation() != known.incarnation() || q.known.Disk != known.Disk || q.known.Group != known.Group {
		p.since, g.changed = max(p.since, g.position), true
	}
	g.changed = g.changed || q.known.Starts != known.Starts
	if !q.disk.Lost() && theirs.proved > p.since {
		p.since, g.changed = theirs.proved, true
	}
	g.rule(p, &q.said, q.refused, q.disk.Lost() && !q.adopt)
	if p.verdict == Open && ours && theirs.settled && !g.own.settled && g.sameMembers(&q.said) && g.settledPeers() > g.cfg.Faulty {
		g.own.settled, g.changed = true, true
		g.announce()
	}
	return disk
}

// rule notes a greeting, and the verdict on its incarnation.
func (g *Gate) rule(p *pass, said *Greeting, refused error, stale bool) {
	theirs := standingOf(said)
	p.lenient = g.self.Disk == 0 || p.lenient && p.tag == said.tag()
	p.said, p.gated, p.tag = *said, theirs.gated, said.tag()
	switch {
	case refused != nil:
		p.verdict = Refused
	case theirs.lost:
		p.verdict = Recovering
	case stale:
		p.verdict = Stale
	default:
		p.verdict, p.admitted = Open, p.tag
		return
	}
	if p.admitted == p.tag {
		p.admitted = 0
	}
}

// Gated reports whether the node has a Gate. A node of release 2 has none: it neither says that it is lost, nor names its proof.
func (g *Greeting) Gated() bool { return standingOf(g).gated }

// Adopt lets a Stale peer count, after the peer has been told the verdict. It is for peers whose loss the protocol handles in
// another way, such as nodes of release 2.
func (g *Gate) Adopt(id coterie.NodeID) {
	if p := g.pass(id); p != nil && p.verdict == Stale {
		p.verdict = Open
		if p.said.Disk != 0 && p.said.Group == g.self.Group {
			g.Peers.Adopt(id)
			g.changed = true
		}
	}
}

// judge returns the verdict on a message. tag is from [Unwrap]. If the sender is Unjudged or Stale, the next Ready greets it again,
// so neither a lost greeting nor a lost verdict lasts. It also does so if a stranger has greeted under the sender's name since.
func (g *Gate) judge(from coterie.NodeID, tag Tag) Verdict {
	if from == g.cfg.ID {
		return Open
	}
	p := g.issue(from)
	verdict := Unjudged
	switch {
	case tag != 0 && tag == p.tag:
		verdict, p.lenient = p.verdict, false
	case tag != 0 && tag == p.admitted:
		verdict = Open
	case tag != 0:
	case p.tag == 0:
		if q := g.find(from); g.self.Group == 0 && (q == nil || q.known.Disk == 0) {
			verdict = Open // it may run release 1, which never greets
		}
	case !p.wraps() || p.lenient:
		verdict = p.verdict
	}
	if verdict == Unjudged || verdict == Stale || tag != 0 && tag != p.tag {
		p.ask, g.asking = true, true
	}
	return verdict
}

// Verdict returns the verdict on the newest greeting of a node. Unlike [Gate.Judge], it asks for no greeting.
func (g *Gate) Verdict(id coterie.NodeID) Verdict {
	if p := g.pass(id); p != nil {
		return p.verdict
	}
	return Unjudged
}

// Flush sends the greetings that are due, asks for the next Tick, and returns the Memory if it has changed. Call it in each Ready,
// and save the Memory in the same batch: no verdict may leave before its reason is durable.
func (g *Gate) Flush(now time.Time, out *coterie.Outbox) (m Memory, changed bool) {
	g.sendGreetings(now, out)
	return g.Changed()
}

func (g *Gate) sendGreetings(now time.Time, out *coterie.Outbox) {
	if g.asking && g.sum != 0 {
		g.asking = false
		for _, p := range g.passes {
			if p.ask && now.Sub(p.asked) >= g.cfg.Retry/asksPerRetry {
				p.asked = now
				g.askAgain(p.id, out)
			}
			p.ask = false
		}
	}
	g.Peers.Ready(now, out)
}

func (g *Gate) askAgain(id coterie.NodeID, out *coterie.Outbox) {
	if q := g.find(id); q != nil {
		q.answered, q.owed, q.wait, g.quiet = false, true, g.cfg.Retry, false
		return
	}
	out.Send(id, (&letter{Greeting: g.self, ask: true}).encode())
}

func (g *Gate) pass(id coterie.NodeID) *pass {
	if g.index != nil {
		return g.index[id]
	}
	for _, p := range g.passes {
		if p.id == id {
			return p
		}
	}
	return nil
}

// issue returns the pass of a node. A new pass may take the place of the oldest visitor's.
func (g *Gate) issue(id coterie.NodeID) *pass {
	if p := g.pass(id); p != nil {
		return p
	}
	if len(g.passes) >= len(g.peers)+g.visitors {
		oldest := slices.IndexFunc(g.passes, func(p *pass) bool { return g.find(p.id) == nil })
		delete(g.index, g.passes[oldest].id)
		g.passes = slices.Delete(g.passes, oldest, oldest+1)
	}
	p := &pass{id: id}
	if g.passes = append(g.passes, p); g.index != nil {
		g.index[id] = p
	}
	return p
}
