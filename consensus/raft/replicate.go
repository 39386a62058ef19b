package raft

import (
	"math"
	"math/bits"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
)

// replicate is the leader's end of a batch. New entries become records and messages of the same bytes. Peers that lag
// get the entries that they lack. Every peer with a message due gets one.
func (c *Core) replicate() {
	l := c.lead
	l.batches = l.batches[:0]
	c.answerReads()
	if l.saved < c.log.last() {
		c.noteWork()
	}
	if l.beat || l.saved < c.log.last() || c.someLag() {
		c.newRound()
	}
	c.saveNew()
	for _, p := range l.peers {
		p.sentNow = false
		if p != l.self {
			c.feed(p)
		}
	}
	if l.beat {
		for _, p := range l.peers {
			if p != l.self && !p.sentNow {
				c.heartbeat(p)
			}
		}
		l.beat = false
		l.beatDue = c.nextBeat()
	}
	if !c.timer.quiet {
		c.hurryCommit()
	}
	clear(l.batches)
	l.confirmAlone(c)
}

// nextBeat returns the time of the next heartbeat. It is a multiple of the interval, the same for all groups of a
// process, so that their heartbeats to one peer go out together.
func (c *Core) nextBeat() instant {
	interval := c.timer.patience(c.cfg.HeartbeatInterval)
	at := c.now + interval
	return at - instant(c.clock.time(at).UnixNano()%int64(interval))
}

// confirmAlone lets a leader that is a quorum by itself answer its reads: no other node would confirm its round.
func (l *leadership) confirmAlone(c *Core) {
	if l.alone && l.contact.Confirmed < l.round {
		c.confirm()
	}
}

// someLag reports whether some peer would be sent entries now.
func (c *Core) someLag() bool {
	for _, p := range c.lead.peers {
		if p != c.lead.self && p.next <= c.lead.saved && c.maySend(p) {
			return true
		}
	}
	return false
}

// hurryCommit makes peers learn soon of newly committed entries. The next entries would tell them; without new entries
// a heartbeat tells them.
func (c *Core) hurryCommit() {
	l := c.lead
	for _, p := range l.peers {
		if p != l.self && p.committed < c.committed && p.match > p.committed {
			l.beatDue = min(l.beatDue, c.now+c.cfg.HeartbeatInterval/8)
			return
		}
	}
}

// saveNew makes records of the entries that have none, and sends itself how far they will be durable.
func (c *Core) saveNew() {
	l := c.lead
	if l.saved == c.log.last() {
		return
	}
	for l.saved < c.log.last() {
		b := c.encodeAppend(&c.log, l.saved, false, math.MaxInt)
		c.save(b.payload[greeting.EnvelopeBytes:], b.last)
		l.saved = b.last
	}
	own := message{kind: kindAppendReply, term: c.term, index: l.saved, round: l.round, epoch: c.conf.index}
	c.send(c.cfg.ID, &own)
}

// maySend reports whether the limits let another message of entries go to a peer.
func (c *Core) maySend(p *peer) bool {
	switch p.mode {
	case probing:
		return !p.probeSent
	case replicating:
		return p.inflight.open(c.cfg.MaxInflightMessages, c.cfg.MaxInflightBytes)
	case installing:
	}
	return false
}

// feed sends a peer the entries it lacks, ahead of its answers. They promise nothing that rests on this node's disk,
// so that they leave before they are durable here (thesis §10.2.1).
func (c *Core) feed(p *peer) {
	l := c.lead
	if p.next < c.conf.index && p.next <= l.saved && p.inflight.empty() && c.maySend(p) {
		c.introduce(p) // the entries that come now may hold addresses that the members have left
	}
	for p.next <= l.saved && c.maySend(p) {
		if p.next <= c.startFor(p) {
			c.beginTransfer(p)
			return
		}
		log := c.logFor(p)
		if log == nil {
			return
		}
		// A witness must know that it is one when it gets entries without data: entries before its membership keep theirs.
		b := c.encodeAppend(log, p.next-1, p.seat.witness && p.next > p.seat.since, c.sender.Bytes(p.id, math.MaxInt))
		c.traceAppend(b.payload, p.id)
		if c.syncsFirst(p) {
			c.out.Send(p.id, b.payload)
		} else {
			c.out.SendEarly(p.id, b.payload)
		}
		p.sentNow, p.committed = true, min(c.committed, b.last)
		if p.mode == probing {
			p.probeSent = true
			return
		}
		p.next = b.last + 1
		p.inflight.add(b.last, b.bytes)
	}
}

// heartbeat sends an append without entries. It says what precedes the next entry, so that a peer that lost some
// refuses it. A peer that needs a snapshot is asked for nothing.
func (c *Core) heartbeat(p *peer) {
	prev := p.next - 1
	if p.mode == installing || prev < c.startFor(p) {
		if p.mode != installing {
			c.beginTransfer(p)
		}
		c.refreshSnapshot(p)
		prev = 0
	}
	if p.match == 0 || p.presence.silent { // its disk can have been wiped since it answered, and its config file can be old
		c.introduce(p)
	}
	l := c.lead
	p.sentNow, p.probeSent = true, true
	p.committed = min(c.committed, prev)
	for i := range l.batches {
		if b := &l.batches[i]; b.prev == prev && b.last == prev {
			c.traceAppend(b.payload, p.id)
			c.out.SendEarly(p.id, b.payload)
			return
		}
	}
	m := c.appendMessage(prev)
	b := batch{prev: prev, last: prev, payload: c.encode(&m)}
	l.batches = append(l.batches, b)
	c.traceAppend(b.payload, p.id)
	c.out.SendEarly(p.id, b.payload)
}

// appendMessage returns an AppendEntries without its entries.
func (c *Core) appendMessage(prev uint64) message {
	m := message{
		kind: kindAppend, term: c.term, index: prev, commit: c.committed, round: c.lead.round, epoch: c.conf.index,
		quiet: c.timer.quiet, free: !c.cfg.LeaseReads,
	}
	if prev > 0 {
		m.at = c.sentTerm(prev)
	}
	c.stamp(&m)
	return m
}

// strippedSize is the least number of bytes that an entry without its command counts, in the limits on messages and on
// bytes in flight.
const strippedSize = 8

// encodeAppend returns an append of the entries after prev, as many as a message holds. It reuses the bytes that were
// already encoded in this Ready: peers in step, and the journal, get the same bytes. A witness gets entries without
// their commands. fit bounds the encoded entries, for a transport that has refused a message.
func (c *Core) encodeAppend(log *entryLog, prev uint64, stripped bool, fit int) batch {
	l := c.lead
	for i := range l.batches {
		if b := &l.batches[i]; b.prev == prev && b.last > prev && b.stripped == stripped && len(b.payload) <= fit {
			return *b
		}
	}
	last, bytes, size := prev, 0, 0
	for last < log.last() {
		e := log.at(last + 1)
		n := len(e.Command)
		counted := n
		if stripped && !e.Internal {
			n, counted = 0, strippedSize
		}
		if last > prev && (bytes+counted > c.cfg.MaxMessageBytes || size+n > fit) {
			break
		}
		last++
		bytes += counted
		size += n + uvarintLen((c.term-e.Term)<<1) + uvarintLen(uint64(n))
	}
	m := c.appendMessage(prev)
	m.count = int(last - prev)
	payload := appendHeader(m.header(c.peers.Envelope(make([]byte, 0, greeting.EnvelopeBytes+m.headerLen()+size))), &m)
	for entries := range log.runs(prev, last) {
		for i := range entries {
			if stripped && !entries[i].Internal {
				payload = appendEntry(payload, &consensus.Entry{Term: entries[i].Term}, c.term)
				continue
			}
			payload = appendEntry(payload, &entries[i], c.term)
		}
	}
	b := batch{prev, last, bytes, stripped, payload}
	l.batches = append(l.batches, b)
	return b
}

func uvarintLen(v uint64) int { return (bits.Len64(v|1) + 6) / 7 }

// headerLen is how many bytes an append has before its entries.
func (m *message) headerLen() int {
	n := 3 // format, kind and quiet
	if m.modern {
		n += 8
	}
	for _, v := range [...]uint64{m.term, m.index, m.at, m.commit, m.round, m.epoch, uint64(m.count)} {
		n += uvarintLen(v)
	}
	return n
}
