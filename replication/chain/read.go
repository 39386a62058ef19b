package chain

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// lease is this node's right to answer reads. All other nodes of the chain grant it for a while. Each of them promises
// to confirm nothing in a later view without this node before the lease has ended.
//
// A later view has at least one node of this view's chain. Nothing is thus committed in it before this node's lease has
// ended, unless this node is in that view too.
type lease struct {
	round     uint64                       // numbers this node's beats: its boot, then a count, so that no number repeats
	sent      [leaseRounds]sentAt          // when those beats left
	held      map[coterie.NodeID]time.Time // when this node asked for each lease that it holds in this view
	given     map[coterie.NodeID]time.Time // when each other node last got a lease from this node, in this view
	heardOf   map[coterie.NodeID]uint64    // the newest round of each other node, in this view
	hold      time.Time                    // the end of the leases that were given to nodes outside this view
	reported  time.Time                    // Until of the last Serving
	savedHold bool                         // the newest State record was saved before hold, so a restart must wait too
	changed   bool                         // the lease has changed since the last Serving
}

const leaseRounds = 64

type sentAt struct {
	round     uint64
	at        time.Time
	committed uint64 // by then
	matched   uint64 // likewise
}

// enter gives up the leases held in the view before, and waits for the end of the leases granted to nodes that were
// left out.
func (l *lease) enter(c *Core) {
	for id, at := range l.given {
		if slices.Contains(c.view.Chain, id) {
			continue
		}
		delete(l.given, id)
		if end := at.Add(c.cfg.promise()); end.After(l.hold) {
			l.hold = end
		}
	}
	l.changed = true
	l.held, l.heardOf = map[coterie.NodeID]time.Time{}, map[coterie.NodeID]uint64{}
}

// ask begins a round. The first waits until the count of this start is durable.
func (l *lease) ask(c *Core) {
	if !c.journal.bootDurable {
		return
	}
	l.round = max(l.round, c.boot<<32) + 1
	l.sent[l.round%leaseRounds] = sentAt{l.round, c.now, c.committed, c.matched}
	l.changed = true
}

// grant returns the round that a beat to a node answers, which gives it its lease; 0 for none.
func (l *lease) grant(c *Core, to coterie.NodeID) uint64 {
	round := l.heardOf[to]
	if round == 0 || !slices.Contains(c.view.Chain, to) {
		return 0
	}
	if c.place >= 0 { // else it only tells which beat it answers
		l.given[to] = c.now
	}
	return round
}

// heard takes another node's round, and the lease that it granted.
func (l *lease) heard(from coterie.NodeID, m *message) {
	l.heardOf[from] = max(l.heardOf[from], m.round)
	if s := l.sent[m.echo%leaseRounds]; m.echo > 0 && s.round == m.echo && s.at.After(l.held[from]) {
		l.held[from] = s.at
		l.changed = true
	}
}

// until is when the lease ends; zero if there is none. A node that is the chain alone gives itself one.
func (l *lease) until(c *Core) time.Time {
	first := l.sent[l.round%leaseRounds].at
	for _, id := range c.view.Chain {
		if id == c.cfg.ID {
			continue
		}
		at := l.held[id]
		if at.IsZero() {
			return time.Time{}
		}
		if at.Before(first) {
			first = at
		}
	}
	if first.IsZero() {
		return time.Time{}
	}
	return first.Add(c.identity.lease)
}

// mayServe reports whether the node may answer reads now.
func (c *Core) mayServe() bool {
	return c.place >= 0 && c.settlement.done && c.lease.until(c).After(c.now)
}

// tellServing reports to the application how long it may answer reads of clean objects by itself.
func (c *Core) tellServing() {
	if !c.lease.changed {
		return
	}
	c.lease.changed = false
	var s Serving
	if c.place >= 0 && c.settlement.done {
		s.Until = c.lease.until(c)
	}
	if !s.Until.Equal(c.lease.reported) {
		c.lease.reported = s.Until
		c.out.Emit(s)
	}
}

// reads are the version queries of this node (CRAQ, §2.3). One query is in progress at a time. A read that begins
// during a query waits for the next one, because the tail may have answered the current one before.
type reads struct {
	waiting []pendingRead
	round   uint64    // the number of the newest query
	asked   time.Time // when that query left; zero if no query is in progress
	known   uint64    // the newest round that was answered
	version uint64    // the tail's last committed entry in that response
}

type pendingRead struct {
	id    uint64
	round uint64 // the first query that left after it began
}

// Read asks for a point in the history whose state is fit to answer a linearizable read that begins now. The response is
// a ReadAt or a Rejected. It comes when the node may serve reads, which may be never: the caller bounds it.
func (c *Core) Read(now time.Time, id uint64) {
	c.now = now
	if c.place < 0 {
		c.out.Emit(Rejected{id, true, ErrNotMember})
		return
	}
	if c.identity.outdated {
		c.out.Emit(Rejected{id, true, errOutdated})
		return
	}
	c.reads.waiting = append(c.reads.waiting, pendingRead{id, c.reads.round + 1})
	c.query()
}

// ForgetRead gives up a read.
func (c *Core) ForgetRead(id uint64) {
	for i, w := range c.reads.waiting {
		if w.id == id {
			c.reads.waiting = append(c.reads.waiting[:i], c.reads.waiting[i+1:]...)
			return
		}
	}
}

// query asks the tail for the last committed entry, if a read needs it and no response is on its way. The first query
// waits until the count of this start is durable, because no two incarnations may use the same round.
func (c *Core) query() {
	n := len(c.reads.waiting)
	switch {
	case n == 0 || !c.reads.asked.IsZero() || c.isTail() || c.place < 0 || !c.journal.bootDurable || !c.identity.checked:
		return
	case c.reads.waiting[n-1].round <= c.reads.round: // a response that serves it has come, and awaits a lease
		return
	}
	c.reads.round++
	c.sendQuery()
}

func (c *Core) sendQuery() {
	c.reads.asked = c.now
	c.out.SendEarly(c.view.Tail(), c.encode(&message{kind: kindQuery, term: term{epoch: c.view.Epoch}, round: c.reads.round}))
}

func (c *Core) repeatQuery() {
	if !c.reads.asked.IsZero() && c.place >= 0 && !c.isTail() {
		c.sendQuery()
	}
}

// enter makes every read ask again. A tail's response in an earlier view does not count in this one, because this node
// may have been left out in between.
func (r *reads) enter() {
	for i := range r.waiting {
		r.waiting[i].round = r.round + 1
	}
	r.asked = time.Time{}
}

// receiveQuery answers, at the tail, with the last committed entry. The tail needs no lease for this, because the
// asking node has one when it answers its read.
func (c *Core) receiveQuery(from coterie.NodeID, m *message) {
	if c.isTail() && c.settlement.done {
		c.out.SendEarly(from, c.encode(&message{kind: kindVersion, term: c.term, round: m.round, seq: c.committed}))
	}
}

// receiveVersion is the tail's response. The node has all entries of the tail, and so learns which of them are committed.
func (c *Core) receiveVersion(from coterie.NodeID, m *message) {
	if from != c.view.Tail() || m.round <= c.reads.known || m.round > c.reads.round {
		return
	}
	c.receiveCommit(from, m.term, m.seq)
	c.reads.known, c.reads.version = m.round, m.seq
	if m.round == c.reads.round {
		c.reads.asked = time.Time{}
	}
}

// answerReads answers the reads that the last version serves, if the node may; the tail's own at once.
func (c *Core) answerReads() {
	r := &c.reads
	if len(r.waiting) == 0 {
		return
	}
	if c.mayServe() {
		left := r.waiting[:0]
		for _, w := range r.waiting {
			switch {
			case c.isTail():
				c.out.Emit(ReadAt{w.id, c.committed})
			case w.round <= r.known:
				c.out.Emit(ReadAt{w.id, r.version})
			default:
				left = append(left, w)
			}
		}
		r.waiting = left
	}
	c.query()
}

func (r *reads) reject(c *Core, err error) {
	for _, w := range r.waiting {
		c.out.Emit(Rejected{w.id, true, err})
	}
	r.waiting = nil
}
