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

// maxRetry limits the retry interval to this multiple of Config.Retry. Nodes of release 1 never answer, and log each
// greeting.
const maxRetry = 64

// Peers greets the peers of one node and stores the newest greeting of each. It is not safe for concurrent use.
type Peers struct {
	cfg   Config
	self  Greeting
	sum   uint64 // checksum of self; 0 before Say
	quiet bool   // no greeting is due, and all peers have answered
	peers []*peer
}

// peer is the state of one peer.
type peer struct {
	id      coterie.NodeID
	said    Greeting
	heard   uint64 // checksum of said; 0 if it has not greeted
	refused error  // why it does not fit to this node
	known   Folder // the last folder that was not taken for a loss
	disk    Disk   // the comparison of the folder in said with known
	ours    Disk   // the peer's judgement of this node's folder

	withheld bool // it is not told disk yet, see Gate.accepts
	adopt    bool // its folder is to be known from the next greeting on
	stale    bool // Renew has asked it again
	doubted  bool // an earlier incarnation has greeted since said, and this node's greeting is newer than that
	answered bool // it has the newest greeting of this node
	owed     bool // a greeting, now
	due      time.Time
	wait     time.Duration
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
	p.peers, p.quiet = nil, false
	for _, id := range ids {
		if id == p.cfg.ID || p.find(id) != nil {
			continue
		}
		i := slices.IndexFunc(old, func(q *peer) bool { return q.id == id })
		if i < 0 {
			old, i = append(old, &peer{id: id, owed: true, wait: p.cfg.Retry}), len(old)
		}
		p.peers = append(p.peers, old[i])
	}
}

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
	p.sum, p.quiet = checksum(&p.self), false
	for _, q := range p.peers {
		q.answered, q.owed, q.wait = false, true, p.cfg.Retry
		if q.heard != 0 {
			q.refused = p.cfg.compare(q.id, &p.self, &q.said)
		}
	}
}

// Postpone delays the greetings of the last Say. A peer that asks still gets its answer at once.
func (p *Peers) Postpone(until time.Time) {
	for _, q := range p.peers {
		q.owed, q.due = false, until
	}
}

func checksum(g *Greeting) uint64 { return max(xxhash.Sum64(g.append(nil)), 1) }

// Report is an event: the result of a received greeting.
type Report struct {
	Self, Peer coterie.NodeID
	Greeting   Greeting
	News       bool  // it differs from the last Report on this peer: the application should hear of it
	Err        error // why the peer is refused: a *MismatchError, or several joined
	Foreign    bool  // it is of another group
	Asks       bool  // it wants an answer, as a first greeting to a member does; an answer to a stranger never does
	Disk       Disk  // the peer's folder, compared with the known one
	Ours       Disk  // this node's folder, as the peer judges it
	Answers    bool  // it answers this node's newest greeting
	Renamed    bool  // it is Foreign now, and was of this group before, on the same disk; only a Gate says so
	Stranger   bool  // see the type StrangerError; only a Gate says so
	// Learned is true if Greeting.Folder becomes the known folder of the peer. A protocol that recognises its peers
	// after a restart saves the folder, and passes it to Recall during the replay.
	Learned bool
}

// Step handles a greeting. A malformed greeting gives an error and changes nothing. If this node does not greet the
// sender, Step judges and answers the greeting, but does not store it.
func (p *Peers) Step(from coterie.NodeID, payload []byte, out *coterie.Outbox) (Report, error) {
	l, err := decode(payload)
	if err != nil || from == p.cfg.ID {
		return Report{}, err
	}
	r := Report{Self: p.cfg.ID, Peer: from, Greeting: l.Greeting, Ours: l.disk, Asks: l.ask, Foreign: foreign(&p.self, &l.Greeting)}
	heard := checksum(&l.Greeting)
	q := p.find(from)
	if q == nil {
		r.Err = p.cfg.compare(from, &p.self, &l.Greeting)
		r.News = r.Err != nil
		if p.sum != 0 && l.ask {
			out.Send(from, (&letter{Greeting: p.self, heard: heard}).encode())
		}
		return r, nil
	}
	if p.late(q, &l) {
		return Report{}, nil
	}
	q.doubted = false
	if q.stale && l.incarnation() != q.said.incarnation() {
		defer p.Renew() // it was not running when the others answered, and they may have gone back since
	}
	if l.heard != p.sum {
		r.Ours = UnknownDisk // it refers to an earlier greeting of this node
	}
	r.News = heard != q.heard || r.Ours != q.ours && (r.Ours.Lost() || q.ours.Lost())
	if heard != q.heard {
		q.said, q.heard = l.Greeting, heard
		q.refused = p.cfg.compare(from, &p.self, &q.said)
		if q.disk = UnknownDisk; !foreign(&p.self, &q.said) {
			r.Learned = q.judge(p.cfg.Lone)
		}
	}
	q.ours, q.stale, q.answered = r.Ours, false, l.heard == p.sum
	switch {
	case q.refused == nil:
		q.owed = q.owed || l.ask || !q.answered
	case r.News:
		q.owed, q.wait = true, p.cfg.Retry
		fallthrough
	default:
		q.answered = false // another node may answer under this name later, so it is asked again, more and more rarely
	}
	p.quiet = p.quiet && !q.owed && q.answered
	r.Err, r.Disk, r.Answers = q.refused, q.disk, l.heard == p.sum
	return r, nil
}

// late reports whether the peer has already sent a newer greeting.
//
// An earlier incarnation still runs if the newer one was started on a copy of its folder. A Gate would drop its messages for
// ever. So it makes a new greeting: only a node that still runs can answer that.
func (p *Peers) late(q *peer, l *letter) bool {
	switch {
	case l.incarnation() == q.said.incarnation() && l.Starts == q.said.Starts:
		return l.serial < q.said.serial
	case l.incarnation() == q.said.incarnation() && l.Starts < q.said.Starts, l.precedes(&q.said.Folder), l.precedes(&q.known):
		if !q.doubted && p.self.Gated() {
			q.doubted = true
			p.Say(p.self.Folder, p.self.Settings...)
		}
		return !q.doubted || l.heard != p.sum
	}
	return false
}

// judge compares the peer's folder with the known folder. It reports whether the peer's folder becomes the known one.
func (q *peer) judge(lone bool) (learned bool) {
	q.disk = q.known.compare(&q.said.Folder)
	if q.disk == OlderDisk {
		q.known.Starts = max(q.known.Starts, q.said.Starts) // or its restarts would make it seem new, see remembered
	}
	if q.disk == FirstDisk && q.refused != nil && !lone {
		return false // the peer has never counted, so it may return with the right settings and an empty folder
	}
	if q.said.Disk == 0 || q.disk.Lost() || q.known.incarnation() == q.said.incarnation() && q.known.Group == q.said.Group {
		return false
	}
	q.known = q.said.Folder
	return true
}

// Adopt accepts the present folder of a peer, even if it differs from the known folder. It takes effect after the peer
// has received this node's judgement of its folder.
func (p *Peers) Adopt(id coterie.NodeID) {
	if q := p.find(id); q != nil && q.disk.Lost() {
		q.adopt, q.owed, p.quiet = true, true, false
	}
}

// Recall sets the known folder of a peer, as saved before this node restarted.
func (p *Peers) Recall(id coterie.NodeID, known Folder) {
	if q := p.find(id); q != nil {
		q.known = known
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
		q.stale, q.owed, q.answered, q.wait = true, true, false, p.cfg.Retry
		p.quiet = false
	}
}

// Ready sends the greetings that are due, and asks for the next Tick. Call it in the Ready of each batch. now is the time
// of the batch.
func (p *Peers) Ready(now time.Time, out *coterie.Outbox) {
	if p.quiet || p.sum == 0 {
		return
	}
	p.quiet = true
	for _, q := range p.peers {
		if q.owed || !q.answered && !now.Before(q.due) {
			l := letter{Greeting: p.self, heard: q.heard, disk: q.disk, ask: !q.answered}
			if q.withheld {
				l.disk = UnknownDisk
			}
			out.Send(q.id, l.encode())
			if q.adopt {
				q.known, q.disk, q.adopt = q.said.Folder, SameDisk, false
			}
			q.owed, q.due = false, now.Add(q.wait)
			q.wait = min(2*q.wait, maxRetry*p.cfg.Retry)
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
func (p *Peers) Accepted(by coterie.NodeID) bool {
	q := p.find(by)
	return q != nil && (q.ours == FirstDisk || q.ours == SameDisk)
}

// Find returns the newest greeting of a peer.
func (p *Peers) Find(id coterie.NodeID) (g Greeting, ok bool) {
	if q := p.find(id); q != nil && q.heard != 0 {
		return q.said, true
	}
	return Greeting{}, false
}

// All reports whether every peer has announced the given version or a newer one.
func (p *Peers) All(version uint64) bool {
	return !slices.ContainsFunc(p.peers, func(q *peer) bool { return q.stale || q.said.Version < version })
}

// AllName reports whether the newest greeting of every peer has a setting. The function exempt may be nil.
func (p *Peers) AllName(setting string, exempt func(coterie.NodeID) bool) bool {
	return !slices.ContainsFunc(p.peers, func(q *peer) bool {
		_, ok := find(q.said.Settings, setting)
		return !ok && (exempt == nil || !exempt(q.id))
	})
}

// Without lists the peers whose newest greeting lacks a setting, and the peers that have not greeted.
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
func (p *Peers) Least(name string) uint64 {
	s, _ := find(p.self.Settings, name)
	for _, q := range p.peers {
		if t, ok := find(q.said.Settings, name); ok && !foreign(&p.self, &q.said) {
			s.Limit = min(s.Limit, t.Limit)
		}
	}
	return s.Limit
}
