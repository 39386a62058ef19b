package primarybackup

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/pace"
)

// reign is the state of a node while it is the primary.
type reign struct {
	peers   []*peer // everybody in the view but this node, by id
	open    bool    // the term is durable: it may be named to others
	saved   uint64  // the log has records through it
	durable uint64  // ... and they are durable
	pace    pace.Pace
	floor   uint64 // the first entry of the term: all that was acknowledged before stands before it
	found   uint64 // the end of the log when this node took office; no caller waits for these entries

	beat    bool // everybody is owed a message
	beatDue time.Time
	round   uint64 // the newest round of confirmations
	asking  bool   // the next messages begin a round
	reads   []pendingRead
	batches []batch // encoded in this Ready

	marks     []mark // Async: when the writes were acknowledged that some backup lacks
	pending   View   // the view that the master is asked for, or will be; Epoch 0 is none
	askDue    time.Time
	beats     [keptBeats]beat // the newest ones, by their number modulo keptBeats
	beaten    uint64          // so many beats have begun
	fencedBy  uint64          // somebody obeys no epoch before this one
	fencedDue time.Time
}

// beat is the index that was committed when a round began. Every peer is asked to confirm the round.
type beat struct{ round, committed uint64 }

const keptBeats = 64

// mark says that everything through index was acknowledged by a given time; a zero time is long ago.
type mark struct {
	index uint64
	at    time.Time
}

// peer is a node that gets the log.
type peer struct {
	id    coterie.NodeID
	mode  peerMode
	next  uint64 // the next entry to send
	match uint64 // it has the log through this, durably
	round uint64 // the newest it has confirmed
	sent  uint64 // the newest it was asked about
	met   bool   // it has answered in this term, and so knows the view
	asked bool   // probing: entries are in flight; after a loss the next heartbeat asks in their place
	told  bool   // it was sent one in this Ready
	heard time.Time

	silent int       // periods since its last response, see silence.go
	loss   *diskLoss // not nil while its disk does not count

	inflight resend.Stream // the appends that await their response

	base     uint64    // for a peer that has diverged: its log begins after this index
	shared   uint64    // for a diverged backup in Async: its snapshot must reach this index, see onDiverged
	snapshot Meta      // while installing: the snapshot that is being sent
	push     snap.Push // sends the snapshot's chunks
	begun    time.Time // when the push did
	quiet    int       // beats without a snapshot to send
}

type peerMode byte

const (
	probing     peerMode = iota // where the logs part is not known: one message at a time
	replicating                 // entries stream
	installing                  // a snapshot travels
)

// batch is an append that was encoded.
type batch struct {
	after, last uint64
	bytes       int
	payload     []byte
}

func compareIDs(a, b coterie.NodeID) int { return cmp.Compare(a, b) }

func (l *reign) find(id coterie.NodeID) *peer {
	i, ok := slices.BinarySearchFunc(l.peers, id, func(p *peer, id coterie.NodeID) int { return compareIDs(p.id, id) })
	if !ok {
		return nil
	}
	return l.peers[i]
}

// match returns the index through which a node is known to have the log; 0 if it is not in the view.
func (l *reign) match(id coterie.NodeID) uint64 {
	if p := l.find(id); p != nil {
		return p.match
	}
	return 0
}

// counted is match, but 0 for a node whose disk does not count.
func (l *reign) counted(id coterie.NodeID) uint64 {
	if p := l.find(id); p != nil && p.loss == nil {
		return p.match
	}
	return 0
}

// Propose asks to append a command. The id names it: not 0 and used once in an incarnation. The stamp is wall time, Unix
// nanoseconds; the log's clock never goes back by it. The response comes once: Committed holds an entry with the id, or
// Rejected.
func (c *Core) Propose(now time.Time, id uint64, stamp int64, command []byte) {
	c.now = now
	l := c.lead
	var err error
	switch {
	case l == nil:
		err = c.notLeader()
	case len(command) > c.cfg.MaxCommandBytes:
		err = fmt.Errorf("%w: %d bytes, over %d", ErrTooLarge, len(command), c.cfg.MaxCommandBytes)
	case c.log.last() > c.committed && c.log.bytes(c.committed, c.log.last())+len(command) > c.cfg.MaxPendingBytes:
		err = fmt.Errorf("%w: %d writes are not acknowledged", coterie.ErrOverloaded, c.log.last()-c.committed)
	case c.emitted < c.committed && c.log.bytes(c.emitted, c.committed) > c.cfg.MaxUnapplied:
		err = fmt.Errorf("%w: the state machine is %d writes behind", coterie.ErrOverloaded, c.committed-c.applied)
	}
	if err != nil {
		c.out.Emit(Rejected{id, err})
		return
	}
	c.beginWithLimits(stamp)
	c.append(Entry{ID: id, Time: stamp, Command: command})
}

func (c *Core) append(e Entry) {
	c.clock = max(c.clock, e.Time)
	e.Time, e.Term = c.clock, c.term
	c.log.append(e)
}

func (c *Core) notLeader() error {
	e := &coterie.NotLeaderError{}
	if c.view.Primary != c.cfg.ID {
		e.Leader = c.view.Primary
	}
	return e
}

// replicate ends a batch of the primary. New entries become records and messages of the same bytes, and every node gets
// the messages that are due to it. told says that this Ready reports commits to the application.
func (c *Core) replicate(told bool) {
	l := c.lead
	if l.asking || l.beat {
		l.round++
		l.asking = false
	}
	if !c.gathers(told) {
		c.saveNew()
	}
	if l.open {
		for _, p := range l.peers {
			p.told = false
			c.feed(p)
		}
		for _, p := range l.peers {
			if !p.told && (l.beat || p.sent < l.wanted() && c.view.isBackup(p.id)) { // reads wait for no beat
				c.heartbeat(p)
			}
		}
	}
	if l.beat {
		l.beat = false
		l.beats[l.beaten%keptBeats] = beat{l.round, c.committed}
		l.beaten++
		l.beatDue = c.now.Add(c.cfg.Heartbeat)
	}
	clear(l.batches)
	l.batches = l.batches[:0]
	c.answerReads()
}

// gathers reports whether the entries that have no record yet are to wait for more: see package pace. The first of a
// term never does.
func (c *Core) gathers(told bool) bool {
	l := c.lead
	if told {
		l.pace.Committed(c.now, c.committed)
	}
	last := c.log.last()
	if l.saved == last || l.saved < l.floor || !l.pace.Gathers(c.now, told, c.log.bytes(l.saved, last)) {
		return false
	}
	if told { // this makes another Ready follow at once
		c.send(c.cfg.ID, &message{kind: kindSaved, term: c.term, index: l.durable})
	} else {
		c.out.Wake(l.pace.Deadline())
	}
	return true
}

// saveNew makes records of the entries that have none. The node counts its own copy when it hears from itself that they
// are durable.
func (c *Core) saveNew() {
	l := c.lead
	if l.saved == c.log.last() {
		return
	}
	for l.saved < c.log.last() {
		b := c.encodeBatch(l.saved, c.log.last())
		l.batches = append(l.batches, b)
		c.saveEntries(b.payload[greeting.EnvelopeBytes:], b.last)
		l.saved = b.last
	}
	l.pace.Appended(c.now, l.saved)
	c.send(c.cfg.ID, &message{kind: kindSaved, term: c.term, index: l.saved})
}

// encodeBatch encodes an append of entries after an index, as many as one message holds but none beyond through.
func (c *Core) encodeBatch(after, through uint64) batch {
	last := after + 1
	for last < through && c.log.bytes(after, last+1) <= c.cfg.MaxMessageBytes {
		last++
	}
	m := c.appendMessage(after)
	m.entries = c.log.slice(after, last)
	return batch{after: after, last: last, bytes: c.log.bytes(after, last), payload: c.encode(&m)}
}

func (c *Core) appendMessage(after uint64) message {
	m := message{kind: kindAppend, term: c.term, index: after, commit: c.committed}
	m.at, _ = c.log.term(after)
	if c.lead != nil {
		m.round = c.lead.round
	}
	return m
}

// feed sends a peer the entries that it lacks. These messages confirm nothing about this node's disk, and so leave
// before the entries are durable here.
func (c *Core) feed(p *peer) {
	l := c.lead
	for p.next <= l.saved && c.maySend(p) {
		if p.next <= c.log.start {
			c.beginTransfer(p)
			return
		}
		b, ok := l.encoded(p.next - 1)
		if !ok || !p.met {
			b = c.encodeFor(p, l.saved)
			if p.met {
				l.batches = append(l.batches, b)
			}
		}
		c.out.SendEarly(p.id, b.payload)
		p.told, p.sent = true, l.round
		if p.mode == probing {
			p.asked = true
			return
		}
		p.next = b.last + 1
		p.inflight.SentThrough(c.now, b.last, b.bytes)
	}
}

// encoded finds a batch that was encoded in this Ready.
func (l *reign) encoded(after uint64) (batch, bool) {
	for i := range l.batches {
		if l.batches[i].after == after {
			return l.batches[i], true
		}
	}
	return batch{}, false
}

// encodeFor encodes an append for a peer. It includes the view until the peer has answered.
func (c *Core) encodeFor(p *peer, through uint64) batch {
	if p.met {
		return c.encodeBatch(p.next-1, through)
	}
	m := c.appendMessage(p.next - 1)
	m.view = c.view
	last := p.next
	for last < through && c.log.bytes(m.index, last+1) <= c.cfg.MaxMessageBytes {
		last++
	}
	m.entries = c.log.slice(m.index, last)
	return batch{after: m.index, last: last, bytes: c.log.bytes(m.index, last), payload: c.encode(&m)}
}

func (c *Core) maySend(p *peer) bool {
	switch p.mode {
	case probing:
		return !p.asked
	case replicating:
		f := &p.inflight
		return f.Messages() == 0 || f.Room() > 0 && f.InFlight() < c.cfg.MaxInflightBytes && f.Messages() < maxInflight
	case installing:
	}
	return false
}

// maxInflight is how many messages may be in flight to a peer: after a loss, each is sent again.
const maxInflight = 1024

// heartbeat sends an append without entries: it says what precedes the next one, so that a peer that lost some rejects
// it. A peer that needs a snapshot is not asked about its log.
func (c *Core) heartbeat(p *peer) {
	p.told, p.sent = true, c.lead.round
	after := p.next - 1
	if p.mode == installing || after < c.log.start {
		if p.mode != installing {
			c.beginTransfer(p)
		} else if c.lead.beat {
			c.resendChunk(p)
		}
		after = max(p.match, c.log.start) // a node that restarted learns what of its log is counted
	}
	m := c.appendMessage(after)
	if !p.met {
		m.view = c.view
	}
	c.out.SendEarly(p.id, c.encode(&m))
}

// onSaved takes the news that the primary's own records are durable.
func (c *Core) onSaved(m *message) {
	l := c.lead
	if l == nil || m.term != c.term || m.index > l.saved {
		return // the message is from an earlier term or incarnation
	}
	l.open = true
	if m.index > l.durable {
		l.durable = m.index
		l.pace.Saved(c.now, l.durable)
		c.advance()
	}
}

// onAck is the response to an append.
func (c *Core) onAck(from coterie.NodeID, m *message) error {
	l := c.lead
	if l == nil || m.term != c.term {
		return nil
	}
	p := l.find(from)
	if p == nil {
		return nil // it was in an earlier view
	}
	if m.round > l.round || m.status == taken && m.index > c.log.last() {
		return fmt.Errorf("%w: an acknowledgement of entries that were never sent", wire.ErrMalformed)
	}
	if p.loss != nil && m.round < p.loss.round {
		return nil // the previous disk may have sent it
	}
	c.responded(p, m)
	if m.status == gapped && m.index < p.match && m.round >= p.round && p.mode != installing {
		p.restart(c.log.last()) // it runs on a copy that was made during its last incarnation, which the gate cannot see
	}
	p.round = max(p.round, m.round)
	switch m.status {
	case taken:
		p.acknowledge(c.now, m.index)
		if p.loss != nil {
			c.prove(p)
		}
		c.advance()
	case gapped, conflicts, compacted:
		if p.mode == installing || p.mode == replicating && m.rejected <= p.match || p.mode == probing && m.rejected != p.next-1 {
			break // the response is to an earlier append
		}
		next := max(min(m.index+1, c.log.last()+1), p.match+1)
		if p.mode != probing || next != p.next {
			p.probe() // else the next beat asks again: a response to each response would be a storm
		}
		p.next = next
	case diverged:
		c.onDiverged(p, m.index)
	case lastStatus:
	}
	return nil
}

// responded notes a response of a peer in this term.
func (c *Core) responded(p *peer, m *message) {
	p.heard, p.silent = c.now, 0
	p.met = m.group == uint64(c.identity.directory.Group) // a node takes the identity only together with the view, see joins
}

// onDiverged sends a snapshot to a peer that has committed entries which this log lacks. The peer's log begins after base.
//
// A peer that has compacted beyond the snapshot drops its whole log. But a backup may be promoted at any moment, so in Async its
// snapshot must hold every entry that the two logs can share. The window keeps this node from committing those entries by an entry
// of its term while the backup lacks them. So it commits them at once, which acknowledges no write.
func (c *Core) onDiverged(p *peer, base uint64) {
	if p.base = base; base <= p.match {
		c.committed = max(c.committed, base) // an earlier primary committed what the peer has applied, and this log has it too
	}
	if c.view.Mode == Async && c.view.isBackup(p.id) {
		p.shared = c.lead.found
		c.committed = max(c.committed, p.shared)
	}
	if p.mode != installing {
		c.beginTransfer(p)
	}
}

// acknowledge records that the peer's log is equal through index.
func (p *peer) acknowledge(now time.Time, index uint64) {
	if index < p.match || p.mode == installing {
		return
	}
	p.match = index
	p.next = max(p.next, index+1)
	p.inflight.AckedThrough(now, index)
	if p.mode == probing && index == p.next-1 {
		p.mode = replicating
	}
	p.asked = false
}

// restart forgets which entries the peer has. last is the end of the primary's log.
func (p *peer) restart(last uint64) {
	p.match, p.next = 0, last+1
	p.probe()
}

func (p *peer) probe() {
	p.mode, p.asked = probing, false
	p.inflight.Restart()
}

// advance commits the entries that are on enough copies for the view. While the master may have decided on another
// view, they must be on enough copies for both. As in Raft (Ongaro and Ousterhout 2014, §5.4.2) only an entry of this
// term commits, with all before it: a later primary might lack an entry of an older term.
func (c *Core) advance() {
	l := c.lead
	target := c.view.held(l.durable, l.counted)
	if l.pending.Epoch > 0 {
		target = min(target, l.pending.held(l.durable, l.counted))
	}
	async := c.view.Mode == Async || l.pending.Epoch > 0 && l.pending.Mode == Async
	if async {
		target = c.windowed(target)
	}
	if target <= c.committed || target < l.floor {
		return
	}
	c.committed = target
	if async && target > c.safe() {
		l.marks = append(l.marks, mark{target, c.now})
	}
}

// safe returns the index through which every backup has the log, including the backups of a view to come.
func (c *Core) safe() uint64 {
	l := c.lead
	safe := c.view.everywhere(l.saved, l.counted)
	if l.pending.Epoch > 0 {
		safe = l.pending.everywhere(safe, l.counted)
	}
	return safe
}

// windowed returns the index through which an Async primary may acknowledge: the entries that are on every backup, and
// beyond them no more than the window.
func (c *Core) windowed(target uint64) uint64 {
	l, w := c.lead, c.cfg.Window
	safe := c.safe()
	n := 0
	for n < len(l.marks) && l.marks[n].index <= safe {
		n++
	}
	l.marks = append(l.marks[:0], l.marks[n:]...)
	if len(l.marks) == 0 && c.committed > safe { // the write comes from another mode, or a new backup lacks it: it may be of any age
		l.marks = append(l.marks, mark{index: c.committed})
	}
	switch {
	case target <= safe:
		return target
	case safe < c.log.start: // more than is in memory is missing somewhere
		return safe
	case len(l.marks) > 0 && c.now.Sub(l.marks[0].at) >= w.Age:
		target = min(target, l.marks[0].index)
	}
	target = min(target, safe+uint64(w.Records))
	for target > safe && c.log.bytes(safe, target) > w.Bytes {
		target--
	}
	return target
}
