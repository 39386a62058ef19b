package twophase

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/coordinator"
	"github.com/coterie-go/coterie/txn/internal/shutdown"
	"github.com/coterie-go/coterie/txn/internal/timer"
	"github.com/coterie-go/coterie/txn/internal/txnid"
)

// linger is how long a participant's commit record, and so its acknowledgement, waits to share a forced write.
const linger = 20 * time.Millisecond

// maxLazy is how many records may wait for a forced write.
const maxLazy = 1024

// checkpointAfter is the number of records before a checkpoint, in addition to four for each open transaction.
const checkpointAfter = 4096

// maxRecent is how many outcomes a participant remembers to tell to others.
const maxRecent = 4096

// Events of a Core. The first three ask the application to call the resource, outside the Core, and to report the result
// to the Core.
type (
	// PrepareAsked asks for a call of Participant.Prepare. Report the vote with [Core.Voted].
	PrepareAsked struct{ ID txn.ID }
	// CommitAsked asks for calls of Participant.Commit until one succeeds. Then call [Core.Settled].
	CommitAsked struct{ ID txn.ID }
	// AbortAsked asks for calls of Participant.Abort until one succeeds. Then call [Core.Settled].
	AbortAsked struct{ ID txn.ID }
	// Decided reports the outcome of a transaction that this node coordinates. A commit is durable by then.
	Decided struct {
		ID        txn.ID
		Committed bool
		By        coterie.NodeID  // if aborted: the node that voted No or did not respond; this node after Core.Abort
		Reason    string          // if aborted: the reason
		Time      clock.Timestamp // if committed: the commit time; zero if no participant proposed a time
	}
)

// Core is one node's part of two-phase commit, in both roles. Invariants, held between calls:
//
//   - a transaction of the coordinator is committing only if a commit record precedes all its messages and events;
//   - the coordinator drops a committed transaction only after every member that voted yes has acknowledged;
//   - a prepared participant leaves that state only on the coordinator's decision, received directly or from another
//     participant;
//   - a participant that replied "aborted" to another participant without such a decision has logged that it will never
//     vote yes.
//
// While the coordinator is down, a participant that has not voted can abort the transaction for the others (cooperative
// termination). It can do so only if it has never been restarted. A read-only vote is not recorded, so after a crash the
// participant cannot know whether it cast one.
//
// A Core is not safe for concurrent use.
type Core struct {
	cfg Config
	out coterie.Outbox
	// early takes the events of emitEarly before the batch is saved. nil lets them wait.
	early func(event any)
	voted func(from coterie.NodeID) // sees each vote, also a late vote; may be nil
	now   time.Time

	epoch   uint64 // number of this start; the checkpoint that holds it begins the start's records
	started bool   // that checkpoint is durable
	next    uint64 // number of the next transaction
	low     uint64 // every transaction of this epoch before it has its votes or is over
	coord   txnid.Map[*coord]
	load    coordinator.Load // the members of coord that have neither left nor acknowledged
	part    txnid.Map[*part]
	lows    map[coterie.NodeID]position // newest low of each coordinator
	left    map[coterie.NodeID]position // read-only votes on transactions before it may have been forgotten
	recent  txnid.Map[ending]           // the outcomes of the newest finished parts
	ended   []txn.ID                    // the IDs in recent, as a ring
	eldest  int                         // the place of the oldest ID in ended

	members []coterie.NodeID // the members of the last Prepare; parts with the same members share the list

	timers  timer.Heap
	lazy    []note    // records that need no sync of their own
	done    []*part   // committed by the resource, acknowledged and forgotten when lazy is saved
	lazyBy  time.Time // when they may wait no longer; zero if they may forever
	forced  bool      // this batch saves a record that must be durable
	records int       // since the last checkpoint

	closing   bool               // Node.Close has begun: the node votes No, and no record waits
	receivers shutdown.Receivers // the peers that Node.Close waits for
}

// NewCore returns a Core that is ready to replay its journal. The error names each invalid Config field.
func NewCore(cfg Config) (*Core, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	return &Core{cfg: cfg.withDefaults(), lows: map[coterie.NodeID]position{}, left: map[coterie.NodeID]position{}}, nil
}

// Step handles one message. It returns an error and changes nothing if the message is malformed, its sender has no part
// in the transaction, or it contradicts the log (txn.ErrContradiction).
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	c.now = now
	var m message
	err := m.decode(payload, c.members)
	if err != nil {
		return fmt.Errorf("twophase: message from %s: %w", from, err)
	}
	switch m.kind {
	case kindStarted:
		if from != c.cfg.ID {
			return fmt.Errorf("twophase: unexpected Started message from %s to %s", from, c.cfg.ID)
		}
		c.started = c.started || m.epoch == c.epoch
	case kindPrepare, kindPrepareIn:
		err = c.onPrepare(from, &m)
	case kindVote:
		err = c.onVote(from, &m)
	case kindDecision:
		err = c.onDecision(from, &m)
	case kindAck:
		err = c.onAck(from, &m)
	case kindInquire:
		err = c.onInquire(from, &m)
	case kindResponse:
		err = c.onResponse(from, &m)
	case kindIncarnation: // the node has taken it
	}
	if err != nil {
		return fmt.Errorf("twophase: %s from %s: %w", c.Describe(payload), from, err)
	}
	return nil
}

// Tick runs the timers. The first call records a new epoch, so that no ID is used twice, and resumes the transactions in
// the journal. Later calls resend the messages that got no response.
func (c *Core) Tick(now time.Time) {
	c.now = now
	if c.next == 0 {
		c.begin()
	}
	c.timers.Run(now)
}

func (c *Core) begin() {
	c.epoch++
	c.next, c.low = 1, 1
	c.out.Save(c.checkpoint().encode())
	c.out.Keep(1)
	c.records = 0
	c.out.Send(c.cfg.ID, (&message{kind: kindStarted, epoch: c.epoch}).encode())
	for _, t := range c.sortedCoords() {
		c.load.Add(t.waiting(saidYes)...)
		t.timer.Fire = func(time.Time) { c.repeat(t) }
		c.repeat(t)
	}
	for _, p := range c.sortedParts() {
		p.timer.Fire = func(time.Time) { c.inquire(p) }
		if p.phase == Refused {
			c.out.Emit(AbortAsked{p.id}) // it may not have been done
		}
		c.inquire(p)
	}
}

func (c *Core) sortedCoords() []*coord {
	return slices.SortedFunc(c.coord.Values(), func(a, b *coord) int { return cmp.Compare(a.id, b.id) })
}

func (c *Core) sortedParts() []*part {
	return slices.SortedFunc(c.part.Values(), func(a, b *part) int { return cmp.Compare(a.id, b.id) })
}

// Ready ends a batch. Records that need no sync of their own are written with the next forced write, or when they are
// due.
func (c *Core) Ready() coterie.Ready {
	due := !c.lazyBy.IsZero() && !c.now.Before(c.lazyBy)
	full := c.records > checkpointAfter+4*(c.coord.Len()+c.part.Len())
	if c.forced || c.closing || due || full || len(c.lazy) > maxLazy {
		c.flush()
	}
	if full {
		c.out.Save(c.checkpoint().encode())
		c.out.Keep(1)
		c.records = 0
	}
	c.forced = false
	c.out.Wake(c.timers.Next())
	c.out.Wake(c.lazyBy)
	return c.out.Take()
}

// flush saves the waiting records, and releases the messages that waited for them.
func (c *Core) flush() {
	for i, n := range c.lazy {
		c.write(&record{kind: n.kind, openTxn: openTxn{id: n.id}})
		c.lazy[i] = note{}
	}
	for i, p := range c.done {
		c.sendAck(p.coordinator, p.id)
		c.dropPart(p)
		c.done[i] = nil
	}
	c.lazy, c.done, c.lazyBy = c.lazy[:0], c.done[:0], time.Time{}
}

// save makes a record durable before anything that follows leaves.
func (c *Core) save(rec *record) {
	c.write(rec)
	c.forced = true
}

func (c *Core) write(rec *record) {
	c.out.Save(rec.encode())
	c.records++
}

// saveLazily leaves a record to the next sync.
func (c *Core) saveLazily(kind recordKind, id txn.ID) {
	c.lazy = append(c.lazy, note{kind, id})
}

// note is a record about one transaction that waits for a sync.
type note struct {
	kind recordKind
	id   txn.ID
}

func (c *Core) send(to coterie.NodeID, m *message) { c.out.Send(to, m.encode()) }

func (c *Core) sendAck(to coterie.NodeID, id txn.ID) {
	c.send(to, &message{kind: kindAck, id: id})
	c.receivers.Add(c.now, to)
}

// Describe returns a short text for a payload or a record, for traces.
func (c *Core) Describe(payload []byte) string {
	if m, err := decodeMessage(payload); err == nil {
		return m.String()
	}
	return fmt.Sprintf("%d bytes", len(payload))
}

// ending is the outcome of a finished part. With it the node answers other participants and recognises late messages.
type ending struct {
	outcome outcome
	time    uint64 // the commit time
}

// known reports whether the node remembers the ending. It is false for the zero value.
func (e ending) known() bool { return e.outcome != pending }

// remember notes an outcome, which may take the place of an old read-only vote. If the coordinator asks for that vote
// again, the resource does not know the transaction and votes No. The coordinator ignores the No if it has the first vote.
func (c *Core) remember(id txn.ID, e ending) {
	if c.recent.Get(id).known() {
		return
	}
	c.recent.Put(id, e)
	if len(c.ended) < maxRecent {
		c.ended = append(c.ended, id)
		return
	}
	forgotten := c.ended[c.eldest]
	c.ended[c.eldest], c.eldest = id, (c.eldest+1)%maxRecent
	if c.recent.Delete(forgotten).outcome != readOnly {
		return
	}
	node, at, _ := parseID(forgotten)
	if at.seq++; c.left[node].before(at) {
		c.left[node] = at
	}
}
