package pbft

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Messages are lost, so each replica reports its progress to the others now and then. They repeat the messages that it
// lacks (§5.2 of the TOCS version). All replicas repeat short messages. Long ones come only from the replica that is
// asked to help. That is another replica each time, because some may not answer.

// statusTimer decides when a replica sends its status, and which other replica the status asks for help.
type statusTimer struct {
	next   time.Time // the start of the next period
	due    bool      // the current batch sends a status
	helper int
}

// beginPeriod makes a status due, and passes the role of the helper to the next of n replicas.
func (t *statusTimer) beginPeriod(end time.Time, me, n int) {
	t.next, t.due = end, true
	if t.helper = (t.helper + 1) % n; t.helper == me {
		t.helper = (t.helper + 1) % n
	}
}

// takeDue reports whether a status is due, and counts that status as sent.
func (t *statusTimer) takeDue() (due bool) {
	due, t.due = t.due, false
	return due
}

func (c *Core) sendStatus() {
	s := status{
		view: c.view, active: c.active, executed: c.state.seq, stable: c.stable.seq, attested: c.snap.offered, helper: c.status.helper,
	}
	for _, n := range c.sortedSlots() {
		if n <= c.state.seq || len(s.missing) == maxMissing {
			continue
		}
		slot := c.slots[n]
		if slot.decided != nil && c.find(slot.decided[0].digest) == nil {
			s.missing = append(s.missing, slot.decided[0].digest)
		} else if slot.pre.seq != 0 && c.find(slot.pre.digest) == nil {
			s.missing = append(s.missing, slot.pre.digest)
		}
	}
	c.broadcastOthers(payloadOf(s.encode()))
}

// handleStatus repeats the messages that a replica lacks. It ignores a replica that asks too often without progress.
func (c *Core) handleStatus(from int, s *status) {
	p := &c.peers[from]
	stuck := s.executed <= p.executed
	if from == c.me || stuck && c.now.Before(p.answered.Add(c.cfg.StatusInterval/4)) {
		return
	}
	p.executed, p.answered = s.executed, c.now
	if !stuck {
		p.busyUntil = time.Time{}
	}
	to := c.group.ids[from]
	helper := s.helper == c.me
	if s.view < c.view || s.view == c.view && !s.active {
		switch {
		case c.active && c.change.newView != nil && (helper || c.isPrimary()):
			c.out.Send(to, c.change.newView)
		case !c.active && c.change.mine != nil:
			c.out.Send(to, c.change.mine)
		}
	}
	for i := range c.unstable.own {
		if c.unstable.own[i].seq > s.stable {
			c.out.Send(to, payloadOf(c.unstable.own[i].append(nil)))
		}
	}
	if c.snap.mine != nil && c.snap.mine.seq > s.attested {
		c.out.Send(to, payloadOf(c.snap.mine.append(nil)))
	}
	if helper {
		c.help(from, s)
	}
	if stuck && s.view == c.view && s.active {
		for n := s.executed + 1; n <= s.executed+2*uint64(c.cfg.MaxInflight); n++ {
			if slot := c.slots[n]; slot != nil && c.now.Sub(slot.since) >= c.cfg.StatusInterval/2 {
				c.repeatVotes(slot, from)
			}
		}
	}
}

// These limits bound the response to one status.
const (
	helpBatches = 64
	helpBytes   = 512 << 10
)

// help sends the long messages: batches with proof that they are committed, or a snapshot if the batches are compacted.
func (c *Core) help(from int, s *status) {
	to := c.group.ids[from]
	if s.stable < c.stable.seq {
		c.out.Send(to, c.stable.proof.append([]byte{format, byte(kindStable)}))
	}
	for _, d := range s.missing {
		if h := c.batches[d]; h != nil && h.pre.seq != 0 && c.mayRepeat(from, h.bytes, time.Time{}) {
			c.sendCopy(from, c.prePrepare(h.pre, h.batch))
		}
	}
	start := c.state.seq - uint64(len(c.log)) // the log holds the batches after start
	if s.executed < start {
		if c.snap.offered > s.executed {
			c.out.Send(to, c.snap.offer)
		}
		return
	}
	var batches []decided
	size := 0
	for n := s.executed - start; n < uint64(len(c.log)) && len(batches) < helpBatches && size < helpBytes; n++ {
		if size += len(c.log[n].batch.raw) + minVote*c.group.quorum; len(batches) > 0 && size > c.snap.fit.Bytes(from, size) {
			break
		}
		batches = append(batches, c.log[n].decided)
	}
	if len(batches) > 0 && c.mayRepeat(from, size, c.log[s.executed-start].at) {
		c.sendCopy(from, appendDecided([]byte{format, byte(kindDecided)}, batches))
	}
}

// TooLarge says that the transport has rejected a message of so many bytes. It reports whether the chunks for that replica
// are shorter from now on. It is meant for host.Config.TooLarge.
func (c *Core) TooLarge(_ time.Time, to coterie.NodeID, bytes int) (shorter bool) {
	replica, _ := c.group.find(to)
	return c.snap.fit.Refused(replica, bytes)
}

// handleDecided takes batches that are proven to be committed.
func (c *Core) handleDecided(batches []decided) {
	for _, d := range batches {
		seq := d.proof[0].seq
		if seq <= c.state.seq || seq > c.state.seq+2*helpBatches {
			continue
		}
		s := c.slot(seq)
		if s.decided == nil {
			s.decided = d.proof
			c.metrics.Caught++
			c.status.due = true // the next status asks for the following batches
		}
		if s.decided[0].digest == d.batch.digest {
			c.hold(d.batch, seq)
		}
	}
}

// appendChunk encodes a chunk of a snapshot.
func appendChunk(seq uint64, offset int64, data []byte) []byte {
	b := append(make([]byte, 0, len(data)+24), format, byte(kindChunk))
	b = wire.AppendUvarint(b, seq)
	b = wire.AppendUvarint(b, uint64(offset))
	return append(b, data...)
}
