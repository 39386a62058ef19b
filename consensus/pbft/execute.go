package pbft

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/wire"
)

// checkpoint is a stable checkpoint and its proof (§4.3).
type checkpoint struct {
	seq   uint64
	proof certificate
}

// unstableCheckpoints holds the votes for the checkpoints above the stable checkpoint (§4.3).
type unstableCheckpoints struct {
	votes map[uint64]certificate // by sequence number, with a place for each replica
	own   []vote                 // this replica's votes, oldest first; it repeats them
}

// add notes a vote in a group of n replicas, and returns all votes for its sequence number.
func (u *unstableCheckpoints) add(v *vote, n int) certificate {
	if u.votes[v.seq] == nil {
		u.votes[v.seq] = make(certificate, n)
	}
	u.votes[v.seq][v.from] = *v
	return u.votes[v.seq]
}

// discardThrough drops the votes up to a checkpoint that has become stable. It returns this replica's digest there, if it has voted.
func (u *unstableCheckpoints) discardThrough(seq uint64) (own digest, voted bool) {
	maps.DeleteFunc(u.votes, func(n uint64, _ certificate) bool { return n <= seq })
	for len(u.own) > 0 && u.own[0].seq <= seq {
		own, voted = u.own[0].digest, u.own[0].seq == seq
		u.own = slices.Delete(u.own, 0, 1)
	}
	return own, voted
}

// execute executes the committed batches, in order, as far as the state machine keeps up.
func (c *Core) execute() {
	for {
		s := c.slots[c.state.seq+1]
		if s == nil || s.decided == nil {
			return
		}
		b := c.find(s.decided[0].digest)
		if b == nil || c.unapplied.Full(0, b.bytes, c.cfg.MaxUnapplied) {
			return
		}
		c.run(s, b)
	}
}

// run executes one batch.
func (c *Core) run(s *slot, b *batch) {
	c.state.seq++
	c.state.chain = chainOf(c.state.chain, b.digest)
	first := c.state.index + 1
	var entries []consensus.Entry
	var reads []consensus.ReadAt
	for _, q := range b.requests {
		if !admit(c.state.origins, q) {
			c.metrics.Repeated++
			continue
		}
		c.metrics.Requests++
		c.snap.filling.Executed(q.commands)
		own := c.takeOwn(q)
		for i, command := range q.commands {
			e := consensus.Entry{Term: s.decided[0].view, Command: command}
			if own != nil {
				e.ID = own.ids[i]
			}
			entries = append(entries, e)
			c.state.since += uint64(len(command)) + entryOverhead
		}
		c.state.index += uint64(len(q.commands))
		if own != nil {
			c.noteProbe(q, s.decided[0].view)
			for _, id := range own.reads {
				reads = append(reads, consensus.ReadAt{ID: id, Index: c.state.index})
			}
		}
	}
	if len(entries) == 0 {
		c.countIdle(b)
	} else {
		c.terms.Commit(first, entries)
		c.out.Emit(consensus.Committed{Index: first, Entries: entries})
		c.unapplied.Add(c.state.index, b.bytes)
	}
	for _, r := range reads {
		c.out.Emit(r)
	}
	c.renewIncarnation()
	for from := range c.pools {
		c.settlePool(from)
	}
	c.metrics.Executed++
	c.change.attempts = 0
	d := decided{b, s.decided}
	c.log = append(c.log, logged{d, c.state.index, c.now})
	if !s.durable {
		if h := c.batches[b.digest]; h.pre.seq != 0 { // the batch is in a record already
			c.lazy = append(c.lazy, s.decided.append([]byte{format, byte(kindCommitted)}))
		} else {
			c.lazy = append(c.lazy, appendDecided([]byte{format, byte(kindDecided)}, []decided{d}))
		}
	}
	c.next = max(c.next, c.state.seq+1)
	c.takeCheckpoint()
	if c.state.seq <= c.stable.seq {
		c.dropSettled()
	}
}

// entryOverhead is how many bytes an entry counts beyond its command, as in the driver.
const entryOverhead = 64

func appendDecided(b []byte, batches []decided) []byte {
	b = wire.AppendUvarint(b, uint64(len(batches)))
	for i := range batches {
		b = wire.AppendBytes(b, batches[i].batch.raw)
		b = batches[i].proof.append(b)
	}
	return b
}

// takeOwn takes out a request of this replica's that is executed now.
func (c *Core) takeOwn(q *request) *outgoing {
	if q.from != c.me || len(c.own.sent) == 0 || !bytes.Equal(c.own.sent[0].request.raw, q.raw) {
		return nil // the request may be from before this replica lost its disk, with the same numbers
	}
	o := c.own.sent[0]
	c.own.sent = append(c.own.sent[:0], c.own.sent[1:]...)
	c.own.pending -= o.bytes
	c.own.resendAt = c.now.Add(c.cfg.ViewTimeout / 2)
	return &o
}

// renewIncarnation begins another incarnation if requests of this incarnation were executed that this process did not make. Then
// the disk was wiped, or replaced by an older copy, and the other replicas take the requests in flight for repeated
// ones. None of these was or will be executed, so they are sent again.
func (c *Core) renewIncarnation() {
	o := c.state.origins[c.me]
	passed := len(c.own.sent) > 0 && c.own.sent[0].request.num < o.next
	current := o.incarnation < c.incarnation || o.incarnation == c.incarnation && o.next <= c.own.num+1 && !passed
	forgotten := !current || o.incarnation > c.own.journaled && o.incarnation < c.incarnation
	if forgotten && !c.cfg.Rejoin && !c.abstains() {
		c.out.Emit(forgetful{})
		c.own.journaled = max(o.incarnation, c.incarnation)
	}
	if current {
		return
	}
	c.incarnation = o.incarnation + 1
	c.save(kindIncarnation, c.incarnation)
	var again proposal
	for _, s := range append(c.own.sent, outgoing{proposal: c.own.fresh}) {
		if s.request != nil {
			s.commands = s.request.commands
		}
		again.ids, again.commands = append(again.ids, s.ids...), append(again.commands, s.commands...)
		again.reads, again.bytes = append(again.reads, s.reads...), again.bytes+s.bytes
	}
	c.own.fresh, c.own.sent, c.own.num = again, nil, 0
	c.pools[c.me] = pool{}
}

// Applied says how far the state machine is.
func (c *Core) Applied(now time.Time, index uint64) {
	c.enter(now)
	c.unapplied.Applied(index)
	c.execute()
}

// takeCheckpoint asks for a snapshot at a checkpoint if enough has been executed since the last one. It then sends the
// digest of the state to all replicas (§4.3).
func (c *Core) takeCheckpoint() {
	if c.snapshotDue(&c.state) {
		c.snap.due = c.state.clone()
		c.out.Emit(consensus.SnapshotDue{})
		c.snap.filling.Checkpoint(c.now)
	}
	c.tellCheckpoint()
}

// snapshotDue reports whether a snapshot is due after the batch that a state ends with, and then counts from there.
func (c *Core) snapshotDue(s *state) bool {
	due := s.seq%c.group.interval == 0 && s.since >= uint64(c.cfg.SnapshotBytes)
	if due {
		s.since = 0
	}
	return due
}

// tellCheckpoint sends the digest of the state to all replicas after every K batches, until a quorum has sent the same
// digest. It also does so for a state from a snapshot, its own after a restart or another replica's. Its vote may be
// the missing one. Once the log fills the window, nothing is ordered until a checkpoint is stable.
func (c *Core) tellCheckpoint() {
	if c.state.seq == c.stable.seq && c.stable.seq > 0 {
		c.compareHistory(c.state.digest())
	}
	if c.state.seq <= c.stable.seq || c.state.seq%c.group.interval != 0 {
		return
	}
	v := c.signVote(kindCheckpoint, 0, c.state.seq, c.state.digest())
	c.unstable.own = append(c.unstable.own, v)
	c.broadcast(payloadOf(v.append(nil)))
}

// handleCheckpoint collects a quorum of equal checkpoints.
func (c *Core) handleCheckpoint(v *vote) {
	if v.seq <= c.stable.seq || v.seq > c.stable.seq+2*c.group.window {
		return
	}
	if proof := c.matching(c.unstable.add(v, len(c.group.ids)), v); len(proof) >= c.group.quorum {
		c.becomeStable(proof[:c.group.quorum])
	}
}

// becomeStable moves the watermarks, and discards the state below them (§4.3).
func (c *Core) becomeStable(proof certificate) {
	seq := proof[0].seq
	if seq <= c.stable.seq {
		return
	}
	c.stable = checkpoint{seq, proof}
	c.lazy = append(c.lazy, proof.append([]byte{format, byte(kindStable)}))
	c.metrics.Checkpoints++
	if own, voted := c.unstable.discardThrough(seq); voted {
		c.compareHistory(own)
	}
	c.next = max(c.next, seq+1)
	c.dropSettled()
}

// dropSettled forgets the slots that are executed and stable.
func (c *Core) dropSettled() {
	low := min(c.stable.seq, c.state.seq)
	for n := range c.slots {
		if n <= low {
			delete(c.slots, n)
		}
	}
	for d, h := range c.batches {
		if h.seq <= low && d != nullDigest {
			delete(c.batches, d)
		}
	}
}

// loseOwn answers the proposals whose outcome is hidden in a snapshot.
func (c *Core) loseOwn() {
	o := c.state.origins[c.me]
	for len(c.own.sent) > 0 && o.incarnation >= c.incarnation && (o.incarnation > c.incarnation || c.own.sent[0].request.num < o.next) {
		lost := c.own.sent[0]
		c.own.sent = append(c.own.sent[:0], c.own.sent[1:]...)
		c.own.pending -= lost.bytes
		c.rejoin.asked = false
		for _, id := range lost.ids {
			if id != 0 {
				c.out.Emit(consensus.Rejected{ID: id, Err: coterie.ErrUnknownOutcome})
			}
		}
		for _, id := range lost.reads {
			c.out.Emit(consensus.ReadAt{ID: id, Index: c.state.index}) // the snapshot holds the point it marked
		}
	}
}
