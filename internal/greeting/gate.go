package greeting

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// asksPerRetry is how often, within Config.Retry, the dropped messages of a peer make the Gate greet it.
const asksPerRetry = 8

// Gate decides whether the messages of a peer count. It is closed until it has judged the greeting of the sender's incarnation.
// The node that knows decides: a stale peer counts for nothing, whether or not the verdict reaches it. A Gate is not safe for
// concurrent use.
//
// A Gate tells two groups apart only by their greetings. So a protocol names its Group in each message too.
type Gate struct {
	*Peers
	senders  senderTable
	own      status
	settings []Setting // the protocol's settings
	tag      Tag       // the tag in this node's envelopes

	changed bool // the Memory has changed since the last call of Changed
	renewed bool // Settle has asked for the second time

	retracted bool   // a retraction is in force; see Retract
	stalledAt uint64 // the end of the log at the last retraction
}

// NewGate returns a Gate. It sends no greetings before Say.
func NewGate(cfg Config) *Gate {
	return &Gate{Peers: New(cfg), own: status{gated: true}, senders: newSenderTable(cfg.Clients)}
}

// Say sets the information that this node announces, and sends it to all peers. lost says that the node has saved that its disk
// does not count, until [Gate.Prove]. A node that learns so begins a new incarnation first, so that its earlier promises stay Stale.
func (g *Gate) Say(folder Folder, lost bool, settings ...Setting) {
	for _, q := range g.peers {
		if metInOtherGroup(&q.known, g.self.Group, folder.Group) {
			q.remember(Folder{})
			g.sender(q.id).history.reset(0)
			g.changed = true
		}
	}
	// Later only Seal changes the tag, or the promises from before a loss could leave under the new incarnation.
	// They would count after the proof, and could hide an acknowledged write.
	if g.tag == 0 {
		g.tag = folder.Tag()
	}
	g.own.lost = lost
	g.settings = settings
	g.announceFolder(folder)
	for _, q := range g.peers {
		// The peer's settings may fit no longer. Under the former verdict its votes would count, see sender.judgeGreeting.
		if g.greetedInGroup(q) {
			known := q.known
			q.compareFolder(g.cfg.Lone)
			g.judgeMember(q, known)
		}
	}
}

// metInOtherGroup reports whether a known folder loses its meaning when this node's group changes. Suppose that a cluster is recovered
// under a new identity, and b joins it with an empty disk. The folder from the former cluster would make b Stale.
func metInOtherGroup(known *Folder, old, next ID) bool {
	// Within one group the folders must stay, or a wiped peer would pass for a first disk and vote.
	if next == old {
		return false
	}
	return old != 0 || (known.Group != 0 && known.Group != next)
}

func (g *Gate) announce() { g.announceFolder(g.self.Folder) }

func (g *Gate) announceFolder(folder Folder) {
	g.Peers.Say(folder, append(slices.Clip(g.settings), g.own.setting())...)
}

// Prove ends a loss: the protocol has shown that this node is up to date through a position. A peer that met the former folder
// before that position accepts the present one, even if it has missed everything in between. The proof counts only once this node
// names the peer's Group, because a wrong address may lead to a group in which the position means nothing.
func (g *Gate) Prove(position uint64) {
	if !g.own.lost && position == g.own.proved {
		return
	}
	g.own.lost = false
	g.own.proved = position
	g.changed = true
	g.announce()
}

// Proved returns the position of this node's last proof, or 0.
func (g *Gate) Proved() uint64 { return g.own.proved }

// Step handles a greeting, as [Peers.Step] does. position is the progress of the group as this node knows it, such as its last
// committed index; see [Gate.Prove].
func (g *Gate) Step(from coterie.NodeID, payload []byte, position uint64, out *coterie.Outbox) (Report, error) {
	known := g.Known(from)
	r, err := g.Peers.Step(from, payload, out)
	if r.Peer == "" {
		return r, err
	}
	// The folder or the proof of another group must not replace the knowledge of the true member.
	// The foreign node could become Open, and complete a quorum that the true member knows nothing of.
	if r.Foreign {
		r.Renamed = g.renamed(from, &r.Greeting)
		return r, nil
	}
	q := g.find(from)
	if q == nil { // the Gate knows no folder of a visitor, so a visitor is never Stale
		g.sender(from).judgeGreeting(&g.self.Folder, &r.Greeting, r.Err, false)
		return r, nil
	}
	g.sender(from).probe.note(q, g.self.serial, position)
	r.Disk = g.judgeMember(q, known)
	// From now on, a message without an envelope may be the vote of a wiped peer; see judgeBare.
	if q.answered && g.self.Disk != 0 {
		g.sender(from).requireEnvelopes()
	}
	r.Stranger = g.self.Group == 0 && q.said.Group == 0 && q.stranger()
	return r, nil
}

// renamed reports whether a foreign greeting comes from a disk that was in this node's group before.
// An empty node may then take the new identity. By any other greeting, it could join a foreign or a former group, and diverge.
func (g *Gate) renamed(from coterie.NodeID, said *Greeting) bool {
	s := g.senders.find(from)
	return s != nil && said.follows(&s.said) && s.said.Disk == said.Disk && s.said.Group == g.self.Group
}

// judgeMember gives the verdict on the newest greeting of a member. before is its known folder before that greeting. The result is
// the comparison with that folder, even if the new folder is known from now on.
func (g *Gate) judgeMember(q *peer, before Folder) Disk {
	s := g.sender(q.id)
	theirs := statusOf(&q.said)
	q.beginVerdict()
	disk := q.disk
	// The position belongs to the known folder. Once that is forgotten, the late handshake of a previous disk must not inherit it.
	if before.Disk == 0 {
		s.history.reset(0)
	}

	// Choose the folder to remember.
	switch {
	// With a foreign folder as the known one, a node of another group could complete a quorum in the member's place.
	case g.self.Group == 0 && q.said.Group != 0:
		q.remember(before) // a wrong address may lead to that group; Say judges again when this node has one
	case disk.Lost() && g.mayReplaceFolder(q, s.history.since):
		if theirs.lost && !g.confirmRunning(q, s) {
			q.withheld = true
			s.deferVerdict(&g.self.Folder, &q.said, q.refused)
			return disk
		}
		g.replaceFolder(q)
	}
	s.history.follow(q, before, theirs.lost)

	// Only a proof from after this moment can replace that folder.
	// An older copy could otherwise pass by its outdated proof (see mayReplaceFolder), or after a restart of this node.
	if !q.known.sameStart(&before) {
		s.probe.requestDate()
		g.changed = true
	}
	g.dateFolder(q, s)
	// Without the saved count, an older copy could pass by its many starts after this node has restarted; see peer.compareFolder.
	if q.known.Starts != before.Starts {
		g.changed = true
	}
	// Each proof counts once. An older copy names the same proof, and would vote without the later entries; see mayReplaceFolder.
	isKnown := !q.disk.Lost() && q.known.Disk == q.said.Disk
	if isKnown && theirs.proved > s.history.since {
		s.history.advance(theirs.proved)
		g.changed = true
	}

	s.judgeGreeting(&g.self.Folder, &q.said, q.refused, q.disk.Lost() && !q.adopt)
	if s.verdict == Open && !g.own.settled && g.attestsSettled(&q.said) {
		g.settle()
	}
	return disk
}

// mayReplaceFolder reports whether a member's other folder may become its known folder. The member must have saved its loss, or
// have a proof from after the position since.
//
// Suppose that b is proved at position 5, and its folder is copied. Then b restarts, and acknowledges entry 9. The copy names the
// proof at 5 too, but it lacks entry 9. A position of another group proves nothing either.
func (g *Gate) mayReplaceFolder(q *peer, since uint64) bool {
	theirs := statusOf(&q.said)
	return q.said.Group == g.self.Group && (theirs.lost || theirs.proved > since)
}

// judge returns the verdict on a message. If the sender is Unjudged or Stale, the next Flush greets it again, so neither a lost
// greeting nor a lost verdict lasts. It also does so if a stranger has greeted under the sender's name since.
func (g *Gate) judge(from coterie.NodeID, tag Tag) Verdict {
	if from == g.cfg.ID {
		return Open
	}
	s := g.sender(from)
	var verdict Verdict
	// A wiped peer must not vote under the greeting of its former disk, see judgeEnvelope and judgeBare.
	if tag != 0 {
		verdict = s.judgeEnvelope(tag)
	} else {
		verdict = g.judgeBare(s)
	}
	otherIncarnation := tag != 0 && tag != s.tag
	if verdict == Unjudged || verdict == Stale || otherIncarnation {
		g.senders.ask(s)
	}
	return verdict
}

// Verdict returns the verdict on the newest greeting of a node. Unlike [Policy.Admit], it asks for no greeting.
func (g *Gate) Verdict(id coterie.NodeID) Verdict {
	if s := g.senders.find(id); s != nil {
		return s.verdict
	}
	return Unjudged
}

// GroupOf returns the group in the newest handshake of a node, or 0. The node need not be a member: a leader may be removing itself.
func (g *Gate) GroupOf(id coterie.NodeID) ID {
	if s := g.senders.find(id); s != nil {
		return s.said.Group
	}
	return 0
}

// Ask makes the next Flush greet a node again, as a dropped message of that node does.
func (g *Gate) Ask(id coterie.NodeID) { g.senders.ask(g.sender(id)) }

// Idle reports whether Flush has nothing to do, as in nearly every batch. A busy protocol skips the call then.
// A changed Memory must not wait. After a restart without it, a wiped peer could vote without its acknowledged writes.
func (g *Gate) Idle() bool { return g.quiet && !g.senders.asking && !g.changed }

// Flush sends the greetings that are due, asks for the next Tick, and returns the Memory if it has changed. Call it in each Ready,
// and save the Memory in the same batch: no verdict may leave before its reason is durable.
func (g *Gate) Flush(now time.Time, out *coterie.Outbox) (m Memory, changed bool) {
	g.SendGreetings(now, out)
	return g.Changed()
}

// SendGreetings is Flush for a protocol that calls [Gate.Changed] at another point of the batch, or stores no folders.
func (g *Gate) SendGreetings(now time.Time, out *coterie.Outbox) {
	if g.senders.asking && g.sum != 0 {
		for _, id := range g.senders.takeAsked(now, g.cfg.Retry/asksPerRetry) {
			g.GreetAgain(id, out)
		}
	}
	g.Ready(now, out)
}

// sender returns the entry of a node, which may be new.
func (g *Gate) sender(id coterie.NodeID) *sender {
	if s := g.senders.find(id); s != nil {
		return s
	}
	return g.senders.add(id, g.Peers)
}
