package chain

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/snap"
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

// repair sends a follower the entries that it lacks. The window counts Updates, for entries differ in length.
type repair struct {
	window  snap.Window
	begun   time.Time
	from    uint64   // everything up to here has arrived
	arrived int64    // so many Updates
	ends    []uint64 // the last entry of each Update that was sent and has not arrived
}

const (
	updateBytes  = 64 << 10 // the size of one Update; a longer Update would hold up other messages on a slow link
	repairFlight = 1024     // Updates in flight, at most
)

// timeout is how long a follower may be silent until the messages to it count as lost.
func (c *Core) timeout(f *follower) time.Duration { return 2*c.cfg.Heartbeat + f.trip }

// heard takes a follower's beat: how far it is.
func (c *Core) heard(f *follower, m *message) {
	round := c.lease.sent[m.echo%leaseRounds]
	if round.round == m.echo && m.echo > 0 {
		f.trip = c.now.Sub(round.at)
	} else {
		// A learner of release 1 does not say which beat it answers.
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
	if silent && f.repair != nil && m.seq < f.repair.from {
		f.repair = nil // the follower has restarted, and lacks more than before
	}
	switch {
	case f.repair != nil:
		f.repair.heard(c.now, m.seq, m.want)
	// Entries from after the beat that the follower has answered may still be queued on the link.
	case m.want, silent && m.seq < min(last, round.matched):
		// A node of the chain has all committed entries, whether it knows or not. It thus has the entries before this
		// node's history.
		f.repair = &repair{
			window: snap.NewWindow(0, 1<<62, 1, repairFlight, c.timeout(f)), begun: c.now, from: min(max(m.seq, c.hist.base), last),
		}
	}
	c.feed(f)
	if c.isTail() && c.settlement.done && m.stable >= round.committed {
		c.out.Emit(CaughtUp{Epoch: c.view.Epoch, ID: f.id})
	}
}

// heard takes it that everything up to an entry has arrived, or that an Update came after a gap.
func (r *repair) heard(now time.Time, seq uint64, gap bool) {
	n := 0
	for n < len(r.ends) && r.ends[n] <= seq {
		n++
	}
	if n > 0 {
		r.from, r.ends = r.ends[n-1], r.ends[n:]
		r.arrived += int64(n)
	}
	if n > 0 || gap {
		r.window.Arrived(now.Sub(r.begun), r.arrived)
	}
}

// feed sends a follower the entries that it lacks, as many as may be in flight. When all is sent, updates stream to it
// again.
func (c *Core) feed(f *follower) {
	r := f.repair
	if r == nil {
		return
	}
	now := c.now.Sub(r.begun)
	r.window.Expired(now)
	for {
		if r.from < c.hist.base {
			f.repair = nil // a snapshot has replaced the missing entries; the follower's next report begins another repair
			return
		}
		number, _, ok := r.window.Next(now)
		if !ok {
			break
		}
		i := int(number - r.arrived)
		prev := r.from
		if i > 0 {
			prev = r.ends[i-1]
		}
		if i == len(r.ends) {
			if prev >= c.matched {
				f.repair, f.next, f.moved = nil, prev+1, c.now
				return
			}
			r.ends = append(r.ends, prev+uint64(len(c.run(prev, c.matched, updateBytes))))
		}
		c.sendRun(f, prev, r.ends[i])
	}
}

// due is when feed must be called next; zero if nothing is in flight.
func (f *follower) due() time.Time {
	if f.repair == nil {
		return time.Time{}
	}
	at, ok := f.repair.window.Due()
	if !ok {
		return time.Time{}
	}
	return f.repair.begun.Add(at)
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
		return f.repair != nil && c.now.Sub(f.moved) < 2*c.timeout(f)
	})
}
