package greeting

import (
	"cmp"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// Config configures Peers.
type Config struct {
	ID    coterie.NodeID   // this node
	Peers []coterie.NodeID // to greet; this node among them is skipped
	Retry time.Duration    // until a peer that has not answered is greeted again; default 1 s
	// Remedy completes the sentence "these are two groups: correct the address, or ...". Default: start the node that is to
	// change its group with an empty folder.
	Remedy string
	// Clients is the number of nodes outside Peers whose verdicts a Gate keeps, if the protocol has clients that no member lists.
	Clients int
	// Mutual is for members of a group without a Group. The Gate accepts the loss or the proof of a peer only after that peer has
	// accepted this node's folder. A node of another group never does. A member must forget all known folders when it learns of
	// its own loss.
	Mutual bool
	// Faulty is the number of peers that may lie. The Gate learns that it is Settled only from more peers than that.
	Faulty int
	// Lone says that a peer may work without this node, even if it is refused. Its first folder is then remembered too.
	Lone bool
}

// maxRetry limits the retry interval to this multiple of Config.Retry. Nodes of release 1 never answer, and log each greeting.
const maxRetry = 64

// Peers greets the peers of one node and stores the newest greeting of each. It is not safe for concurrent use.
type Peers struct {
	cfg   Config
	self  Greeting
	sum   uint64 // checksum of self; 0 before Say
	quiet bool   // no greeting is due, and all peers have answered
	peers []*peer
}

// New returns Peers. They send no greetings before Say.
func New(cfg Config) *Peers {
	if cfg.Retry <= 0 {
		cfg.Retry = time.Second
	}
	cfg.Remedy = cmp.Or(cfg.Remedy, moveRemedy)
	p := &Peers{cfg: cfg}
	p.Greet(cfg.Peers...)
	return p
}

// Greet sets the nodes to greet. It discards the greetings of all other nodes.
func (p *Peers) Greet(ids ...coterie.NodeID) {
	old := p.peers
	p.peers = nil
	p.quiet = false
	for _, id := range ids {
		if id == p.cfg.ID || p.find(id) != nil {
			continue
		}
		i := slices.IndexFunc(old, func(q *peer) bool { return q.id == id })
		// A peer that stays keeps its known folder, or its wiped disk would pass for a first disk and vote.
		if i < 0 {
			i = len(old)
			old = append(old, &peer{id: id, owed: true, wait: p.cfg.Retry})
		}
		p.peers = append(p.peers, old[i])
	}
}

// Len returns the number of peers.
func (p *Peers) Len() int { return len(p.peers) }

// Has reports whether a node is a peer.
func (p *Peers) Has(id coterie.NodeID) bool { return p.find(id) != nil }

func (p *Peers) find(id coterie.NodeID) *peer {
	for _, q := range p.peers {
		if q.id == id {
			return q
		}
	}
	return nil
}

// Say sets the information that this node announces, and sends it to all peers.
func (p *Peers) Say(folder Folder, settings ...Setting) {
	folder.Incarnations = slices.Clone(folder.Incarnations)
	p.self = Greeting{Folder: folder, Version: Version, Settings: settings, serial: p.self.serial + 1}
	p.sum = checksum(&p.self)
	p.quiet = false
	for _, q := range p.peers {
		q.askAgain(p.cfg.Retry)
		// This node's new group or settings may not fit the peer, whose votes must then count no longer; see Config.compare.
		if q.heard != 0 {
			q.refused = p.cfg.compare(q.id, &p.self, &q.said)
		}
	}
}

// Postpone delays the greetings of the last Say. A peer that asks still gets its answer at once.
func (p *Peers) Postpone(until time.Time) {
	for _, q := range p.peers {
		q.owed = false
		q.due = until
	}
}

func checksum(g *Greeting) uint64 { return max(xxhash.Sum64(g.append(nil)), 1) }

// Step handles a greeting. A malformed greeting gives an error and changes nothing. If this node does not greet the
// sender, Step judges and answers the greeting, but does not store it.
func (p *Peers) Step(from coterie.NodeID, payload []byte, out *coterie.Outbox) (Report, error) {
	l, err := decode(payload)
	if err != nil || from == p.cfg.ID {
		return Report{}, err
	}
	r := Report{Self: p.cfg.ID, Peer: from, Greeting: l.Greeting, Ours: l.disk, Asks: l.ask, Foreign: foreign(&p.self, &l.Greeting)}
	heard := checksum(&l.Greeting)
	// A verdict on an earlier greeting of this node says nothing about its current disk. Suppose that a peer accepts a disk, and the
	// verdict arrives after a wipe. It would confirm the empty disk. The outdated verdict of a removed node would condemn a healthy disk.
	if l.heard != p.sum {
		r.Ours = UnknownDisk
	}
	q := p.find(from)
	if q == nil {
		r.Err = p.cfg.compare(from, &p.self, &l.Greeting)
		r.News = r.Err != nil
		if p.sum != 0 && l.ask {
			out.Send(from, (&letter{Greeting: p.self, heard: heard}).encode())
		}
		return r, nil
	}
	p.challenge(q, &l)
	if p.late(q, &l) {
		return Report{}, nil
	}
	q.doubted = false
	// By their former answers, this node could write data that a downgraded peer cannot read; see All.
	if q.renewing && l.Incarnation() != q.said.Incarnation() {
		defer p.Renew() // it was not running when the others answered, and they may have gone back since
	}
	r.Answers = l.heard == p.sum
	lossChanged := r.Ours != q.ours && (r.Ours.Lost() || q.ours.Lost())
	r.News = heard != q.heard || lossChanged
	// Under its former greeting, a peer could vote with a wiped disk or other quorums; see Folder.compare and Config.compare.
	if heard != q.heard {
		q.said = l.Greeting
		q.heard = heard
		q.refused = p.cfg.compare(from, &p.self, &q.said)
		q.disk = UnknownDisk
		// Suppose that a wrong address leads to the b of another group. If its folder became known, the true b would pass for wiped.
		if !r.Foreign {
			r.Learned = q.compareFolder(p.cfg.Lone)
		}
	}
	q.ours = r.Ours
	q.renewing = false
	q.answered = r.Answers
	switch {
	case q.refused == nil:
		q.owed = q.owed || l.ask || !q.answered
	case r.News:
		q.askAgain(p.cfg.Retry)
	default:
		q.answered = false // another node may answer under this name later, so it is asked again, more and more rarely
	}
	p.quiet = p.quiet && !q.owed && q.answered
	r.Err = q.refused
	r.Disk = q.disk
	return r, nil
}

// late reports whether the peer has already sent a newer greeting. Suppose that b restarts, and the network then delivers a greeting
// of its former start. This node would take b for an older copy.
// Two mistakes could also hide a loss: a late greeting that is taken, or a new greeting that is dropped.
// Under the outdated verdict, a wiped b could vote without the writes that it has acknowledged.
func (p *Peers) late(q *peer, l *letter) bool {
	switch {
	case q.fromPresentStart(&l.Folder):
		// The earlier greeting may lack a group or a setting for which the peer is refused, and would let it vote again.
		return l.serial < q.said.serial
	case q.fromEarlierStart(&l.Folder):
		stillRuns := q.doubted && l.heard == p.sum
		return !stillRuns
	}
	return false
}

// challenge makes a new greeting when an earlier incarnation of a peer greets. Only a node that still runs can answer it.
// The earlier incarnation still runs if the newer one was started on a copy of its folder. A Gate would drop its messages for ever.
func (p *Peers) challenge(q *peer, l *letter) {
	if q.fromEarlierStart(&l.Folder) && !q.doubted && p.self.Gated() {
		q.doubted = true
		p.Say(p.self.Folder, p.self.Settings...)
	}
}

// greetedInGroup reports whether a peer has greeted, and names no other group.
// The folder of any other node must not become the known one, or its vote could complete a quorum here; see foreign.
func (p *Peers) greetedInGroup(q *peer) bool { return q.heard != 0 && !foreign(&p.self, &q.said) }

// replaceFolder makes a peer's other folder its known folder, unless Config.Mutual forbids that.
//
// Suppose that a wrong address leads to the b of another group, which has a proof of its own. Without a Group, only its verdict on
// this node gives it away. If its folder became known, its votes would count here.
func (p *Peers) replaceFolder(q *peer) {
	switch {
	case !p.cfg.Mutual:
		q.acceptFolder()
	case q.ours == UnknownDisk:
		q.withheld = true // the peer has not judged this node yet, and a verdict would make it recover once more
	case !q.ours.Lost():
		q.acceptFolder()
		p.greetNow(q)
	}
}

func (p *Peers) greetNow(q *peer) {
	q.owed = true
	p.quiet = false
}

// GreetAgain asks a node for its greeting in this batch. A peer is asked until it answers, and any other node once.
func (p *Peers) GreetAgain(id coterie.NodeID, out *coterie.Outbox) {
	if q := p.find(id); q != nil {
		q.askAgain(p.cfg.Retry)
		p.quiet = false
		return
	}
	out.Send(id, (&letter{Greeting: p.self, ask: true}).encode())
}

// Adopt accepts the present folder of a peer, even if it differs from the known folder. It takes effect after the peer
// has received this node's judgement of its folder.
func (p *Peers) Adopt(id coterie.NodeID) {
	if q := p.find(id); q != nil && q.disk.Lost() {
		q.adopt = true
		p.greetNow(q)
	}
}

// Recall sets the known folder of a peer, as saved before this node restarted.
// Without it, a peer that was wiped meanwhile would pass as new, and vote without the writes that it acknowledged.
func (p *Peers) Recall(id coterie.NodeID, known Folder) {
	if q := p.find(id); q != nil {
		q.remember(known)
	}
}

// Known returns the known folder of a peer, or the zero Folder.
func (p *Peers) Known(id coterie.NodeID) Folder {
	if q := p.find(id); q != nil {
		return q.known
	}
	return Folder{}
}

// Renew asks all peers for a new greeting. Until a peer has answered, All reports false: it may have returned to an
// older version. When all have answered, all of them have run at one moment.
func (p *Peers) Renew() {
	for _, q := range p.peers {
		q.renewing = true
		q.askAgain(p.cfg.Retry)
		p.quiet = false
	}
}

// Ready sends the greetings that are due, and asks for the next Tick. Call it in the Ready of each batch. now is the time
// of the batch. With a Gate, call [Gate.Flush] instead.
func (p *Peers) Ready(now time.Time, out *coterie.Outbox) {
	if p.quiet || p.sum == 0 {
		return
	}
	p.quiet = true
	for _, q := range p.peers {
		if q.greetingDue(now) {
			l := q.nextLetter(&p.self, now, maxRetry*p.cfg.Retry)
			out.Send(q.id, l.encode())
		}
		if !q.answered {
			out.Wake(q.due)
			p.quiet = false
		}
	}
}

// Refusal returns the reason why a peer does not fit to this node. It returns nil if the peer fits or has not greeted.
func (p *Peers) Refusal(id coterie.NodeID) error {
	if q := p.find(id); q != nil {
		return q.refused
	}
	return nil
}

// Disk returns the comparison of a peer's folder with its known folder.
func (p *Peers) Disk(id coterie.NodeID) Disk {
	if q := p.find(id); q != nil {
		return q.disk
	}
	return UnknownDisk
}

// Accepted reports whether the newest greeting of a peer has judged this node's folder, and found no loss.
// A peer without a verdict may know a later folder.
// If that passed for acceptance, this node could act on an older copy, which lacks acknowledged writes.
func (p *Peers) Accepted(by coterie.NodeID) bool {
	q := p.find(by)
	return q != nil && (q.ours == FirstDisk || q.ours == SameDisk)
}

// Informed reports whether a peer has this node's newest settings.
// After a wrong true, its lease could rest on a former time-out of this node, and allow a stale read.
func (p *Peers) Informed(id coterie.NodeID) bool {
	q := p.find(id)
	return q != nil && q.answered && q.refused == nil
}

// Accusers returns the number of peers that claim to know a later folder of this node, despite its newest greeting.
func (p *Peers) Accusers() (n int) {
	for _, q := range p.peers {
		if q.answered && q.ours.Lost() {
			n++
		}
	}
	return n
}

// Find returns the newest greeting of a peer.
func (p *Peers) Find(id coterie.NodeID) (g Greeting, ok bool) {
	if q := p.find(id); q != nil && q.heard != 0 {
		return q.said, true
	}
	return Greeting{}, false
}

// All reports whether every peer has announced the given version or a newer one.
//
// Suppose that b announces a version, and is then downgraded. By its old greeting, the leader would append an entry that b cannot read.
func (p *Peers) All(version uint64) bool {
	return !slices.ContainsFunc(p.peers, func(q *peer) bool { return q.renewing || q.said.Version < version })
}

// AllName reports whether the newest greeting of every peer has a setting. The function exempt may be nil.
// A peer without the setting may run an older release, which could not read the data that the setting announces; see All.
func (p *Peers) AllName(setting string, exempt func(coterie.NodeID) bool) bool {
	return !slices.ContainsFunc(p.peers, func(q *peer) bool {
		_, ok := find(q.said.Settings, setting)
		return !ok && (exempt == nil || !exempt(q.id))
	})
}

// Without lists the peers whose newest greeting lacks a setting, and the peers that have not greeted.
// Both kinds may run an older release, see AllName.
func (p *Peers) Without(setting string) (ids []coterie.NodeID) {
	for _, q := range p.peers {
		if _, ok := find(q.said.Settings, setting); !ok {
			ids = append(ids, q.id)
		}
	}
	return ids
}

// Least returns the smallest limit that this node and its peers have announced for a setting. Peers that have not
// greeted, or that belong to another group, do not count.
//
// Suppose that b has a shorter election time-out than the leader. A lease of the leader's length would outlast the promise of b, and
// allow a stale read.
func (p *Peers) Least(name string) uint64 {
	s, _ := find(p.self.Settings, name)
	for _, q := range p.peers {
		if t, ok := find(q.said.Settings, name); ok && !foreign(&p.self, &q.said) {
			s.Limit = min(s.Limit, t.Limit)
		}
	}
	return s.Limit
}
