package paxoscommit

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/txn/internal/txnid"
)

const (
	linger          = 20 * time.Millisecond // how long the record of an end waits for another forced write
	checkpointAfter = 16384                 // saved messages, in addition to four for each open transaction
)

// journal collects the messages that a batch saves.
type journal struct {
	pending []byte
	due     time.Time // when the pending messages must be saved; zero if there are none
	settled []*part   // acknowledged when the pending messages are saved
	count   int       // messages since the last checkpoint
}

// save makes a message durable within a delay. With the delay 0 it is durable before the messages of this batch leave.
func (c *Core) save(m *message, delay time.Duration) {
	j := &c.journal
	if j.due.IsZero() || delay == 0 {
		j.due = c.now.Add(delay)
	}
	j.pending = m.append(j.pending)
	j.count++
}

func (c *Core) flushJournal() {
	j := &c.journal
	mayWait := c.now.Before(j.due) && !c.closing
	if j.due.IsZero() || mayWait {
		c.out.Wake(j.due)
		return
	}
	c.out.Save(append(c.header(5+len(j.pending)), j.pending...))
	for _, p := range j.settled {
		c.finish(p)
	}
	j.pending, j.settled, j.due = j.pending[:0], nil, time.Time{}
	if j.count > checkpointAfter+4*(len(c.parts)+len(c.instances)) {
		c.checkpoint()
	}
}

// checkpoint saves the whole state as one record, and releases the older records.
func (c *Core) checkpoint() {
	b := (&message{kind: kindIncarnation, id: c.nextID()}).append(c.header(0))
	for _, id := range slices.Sorted(maps.Keys(c.parts)) {
		if p := c.parts[id]; p.logged {
			b = p.vote().append(b)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(c.instances)) {
		if in := c.instances[id]; in.logged {
			b = in.state().append(b)
		}
	}
	c.out.Save(b)
	c.out.Keep(1)
	c.journal.count = 0
}

// Replay implements coterie.Core. It rejects the journal of another node, or of other acceptors.
func (c *Core) Replay(record []byte) error {
	if greeting.IsRecord(record) {
		return nil
	}
	list, err := c.decode(nil, record)
	if err != nil {
		return err
	}
	for _, m := range list {
		switch {
		case m.kind == kindIncarnation:
			var owner coterie.NodeID
			if owner, c.epoch, _, _ = txnid.Parse(m.id); owner != c.cfg.ID {
				return fmt.Errorf("paxoscommit: the journal belongs to %q, not to %q", owner, c.cfg.ID)
			}
		case m.kind == kindVote:
			p := c.newPart(m.id)
			p.phase, p.logged, p.members, p.route, p.outcome = prepared, true, m.members, m.route, m.number
		case m.kind == kindAck:
			delete(c.parts, m.id)
		case m.kind == kindPhase1b && c.rank >= 0:
			in := c.newInstances(&m)
			in.logged = true
			for i, p := range m.proposals {
				in.acceptors[i].Restore(m.ballot, p)
			}
		case m.kind == kindForget:
			delete(c.instances, m.id)
		default:
			return fmt.Errorf("paxoscommit: %w: %s is not a record of this node", wire.ErrMalformed, kindNames[m.kind])
		}
	}
	return nil
}
