package chain

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/resend"
)

// follower is a node that this one feeds: its successor or, for the tail, a learner.
//
// Updates stream to it as they come. An Update that does not fit makes the follower complain. Then a repair sends it
// everything from there on, with many Updates in flight, until it has been sent all.
type follower struct {
	id      coterie.NodeID
	next    uint64 // the first entry that it was not sent
	matched uint64 // as its last beat told
	repair  *repair
	moved   time.Time     // its last progress, or when it last had everything
	trip    time.Duration // to it and back, as the beats tell
}

// repair sends a follower the entries that it lacks. It begins with one Update in flight, and each response permits one more.
// After a timeout it begins that way again.
type repair struct {
	inflight resend.Stream
	limit    int       // Updates in flight, at most
	arrived  uint64    // the last entry that the follower has
	sent     uint64    // the last entry in flight
	since    time.Time // the last progress, or the last timeout
	timeouts int       // since the last progress
}

const (
	updateBytes  = 64 << 10              // the size of one Update; a longer Update would hold up other messages on a slow link
	repairFlight = 1024                  // the highest limit of a repair
	longestPause = 20 * time.Millisecond // a repair does not take a pause of this length for a loss
)

// timeout is how long a follower may be silent until the messages to it count as lost.
func (c *Core) timeout(f *follower) time.Duration { return 2*c.cfg.Heartbeat + f.trip }

// heard takes a follower's beat: how far it is.
func (c *Core) heard(f *follower, m *message) {
	round := c.lease.sent[m.echo%leaseRounds]
	if round.round == m.echo && m.echo > 0 {
		f.trip = c.now.Sub(round.at)
	} else {
		// The follower has heard no beat yet, or answers a beat that this node has forgotten.
		round.committed = c.committed
		round.matched = c.matched
	}
	if c.term.boot == 0 || m.term != c.term {
		return // the follower has not heard of this term; the next Update, or the gap before it, will inform the follower
	}
	last := c.matched // later entries may be of another term, and the follower would take them for this term's
	if m.seq > f.matched || m.seq >= last {
		f.moved = c.now
	}
	f.matched = m.seq
	if m.seq < c.hist.base && (c.isTail() || m.want) {
		c.offer(f) // the follower is a learner, or fell behind before its promotion; the entries that it lacks are compacted
		if c.isTail() && c.serving(f.trip) {
			f.repair = nil // a learner that fetches would reject the entries, and they would take the link from the snapshot
			return
		}
	}
	silent := c.now.Sub(f.moved) >= c.timeout(f)
	if silent && f.repair != nil && m.seq < f.repair.arrived {
		f.repair = nil // the follower has restarted, and lacks more than before
	}
	switch {
	case f.repair != nil:
		f.repair.heard(c.now, min(m.seq, last))
	// Entries from after the beat that the follower has answered may still be queued on the link.
	case m.want, silent && m.seq < min(last, round.matched):
		// A node of the chain has all committed entries, whether it knows or not. It thus has the entries before this
		// node's history.
		from := min(max(m.seq, c.hist.base), last)
		f.repair = &repair{inflight: resend.NewStream(2*f.trip+longestPause, c.cfg.Lease/2), arrived: from}
		f.repair.goBack(c.now)
	}
	c.feed(f)
	if c.isTail() && c.settlement.done && m.stable >= round.committed {
		c.out.Emit(CaughtUp{Epoch: c.view.Epoch, ID: f.id})
	}
}

// heard takes it that everything up to an entry has arrived. A complaint is no evidence of a loss here, because the follower
// repeats it until the repair is over.
func (r *repair) heard(now time.Time, seq uint64) {
	if seq <= r.arrived {
		return
	}
	flying := r.inflight.Messages()
	r.inflight.AckedThrough(now, seq)
	r.limit = min(r.limit+flying-r.inflight.Messages(), repairFlight)
	r.arrived = seq
	r.sent = max(r.sent, seq)
	r.since = now
	r.timeouts = 0
}

// goBack makes feed continue with the first entry that has not arrived.
func (r *repair) goBack(now time.Time) {
	r.inflight.Restart()
	r.limit = 1
	r.sent = r.arrived
	r.since = now
}

// feed sends a follower the entries that it lacks, as many as may be in flight. When all is sent, updates stream to it
// again.
func (c *Core) feed(f *follower) {
	r := f.repair
	if r == nil {
		return
	}
	if r.arrived < c.hist.base {
		f.repair = nil // a snapshot has replaced the missing entries; the follower's next report begins another repair
		return
	}
	if r.inflight.Messages() > 0 && !c.now.Before(f.due()) {
		r.inflight.Expired(r.inflight.Awaited())
		r.timeouts++
		r.goBack(c.now)
	}
	for r.inflight.Messages() < r.limit && r.inflight.Room() > 0 {
		if r.sent >= c.matched {
			f.repair, f.next, f.moved = nil, r.sent+1, c.now
			return
		}
		last := r.sent + uint64(len(c.run(r.sent, c.matched, updateBytes)))
		c.sendRun(f, r.sent, last)
		r.inflight.SentThrough(c.now, last, c.hist.size(r.sent, last))
		r.sent = last
	}
}

// due is when feed must be called next; zero if nothing is in flight.
func (f *follower) due() time.Time {
	r := f.repair
	if r == nil || r.inflight.Messages() == 0 {
		return time.Time{}
	}
	return r.since.Add(r.inflight.Timeout(r.inflight.Awaited(), r.timeouts))
}

// sendRun sends the entries of one term from behind prev up to last, and asks for a response.
func (c *Core) sendRun(f *follower, prev, last uint64) {
	m := c.update(prev, true)
	m.entries = c.hist.between(prev, last)
	m.wrote, m.time = m.entries[0].term, m.entries[0].Time
	c.out.SendEarly(f.id, c.encode(&m))
}

// repairs reports whether a follower is being repaired and makes progress.
func (c *Core) repairs() bool {
	return slices.ContainsFunc(c.down, func(f *follower) bool {
		return f.repair != nil && c.now.Sub(f.moved) < 2*c.timeout(f)+f.repair.inflight.Transfer(f.repair.inflight.Awaited())
	})
}
