package chain

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// Events of a Core, beside Rejected.
type (
	// Began comes first. It has the incarnation of the node, and the snapshot that its journal names, if any.
	Began struct {
		Boot     uint64
		Snapshot Snapshot
	}
	// Appended says that these entries are on this node's disk, dirty: not known to be committed. Entries that were
	// appended at First or beyond before are gone.
	Appended struct {
		First   uint64
		Entries []Entry
	}
	// Committed says that these entries are on the disk of every node of the chain. They come in order, without gaps
	// and once per incarnation.
	Committed struct {
		First   uint64
		Entries []Entry
	}
	// ReadAt answers Read: a state that has applied Seq answers it.
	ReadAt struct{ ID, Seq uint64 }
	// Rejected answers Propose or Read. Err is ErrNotMember, coterie.ErrOverloaded, ErrTooLarge, or, of a proposal that
	// may yet be committed, coterie.ErrUnknownOutcome.
	Rejected struct {
		ID   uint64
		Read bool // the ID came from Read; else from Propose
		Err  error
	}
	// Serving says that clean objects may be read here until then. A zero time ends it at once.
	Serving struct{ Until time.Time }
	// ViewChanged says which view the node is in: at its start if it has one, and after each change.
	ViewChanged struct{ View View }
	// Settled says that every node of the view's chain has begun to work in it.
	Settled struct{ Epoch uint64 }
	// CaughtUp says that a learner, which this node feeds, has all that is committed.
	CaughtUp struct {
		Epoch uint64
		ID    coterie.NodeID
	}
	// Installed says that the state machine is to be restored from the snapshot, which holds all up to Seq.
	Installed struct {
		Seq      uint64
		Snapshot Snapshot
	}
	// Outdated says that the others know a newer state of this node's directory: its disk was wiped, or replaced by an older
	// copy. The node takes no part in the chain until it has been left out and let in again.
	Outdated struct{ Epoch uint64 }
	// Superseded says that no durable record names this snapshot any more.
	Superseded struct{ Name string }
	// ReadChunk asks to read up to Limit bytes of a snapshot and to call ChunkRead.
	ReadChunk struct {
		To     coterie.NodeID
		Name   string
		Offset int64
		Limit  int
	}
	// WriteChunk asks to append Data to a snapshot and to call ChunkWritten. Offset 0 begins the snapshot again. The
	// chunk that reaches its Size ends it: the checksum is compared and the snapshot is made durable first.
	WriteChunk struct {
		Snapshot Snapshot
		Offset   int64
		Data     []byte
	}
)

// Errors of this package. It also returns errors of package coterie.
var (
	// ErrNotMember is returned by a node that is not in the view, or not yet part of the chain. Ask another node.
	ErrNotMember = errors.New("chain: not a member of the chain")
	// ErrOutdated comes with ErrNotMember from a node whose disk was wiped or replaced by an older copy. Have the node left
	// out of the chain and let in again. With a Config.Master and Config.Join it asks for that itself.
	ErrOutdated = errors.New("chain: the others know a newer state of this node's folder")
	// ErrTooLarge is returned for a command over the least Config.MaxCommandBytes of all nodes.
	ErrTooLarge = fmt.Errorf("chain: command %w", coterie.ErrTooLarge)
	// ErrCorruptSnapshot stops a node whose journal names a snapshot that is not there as it was. Remove the node's data,
	// and let it join as a new one.
	ErrCorruptSnapshot = errors.New("chain: corrupt snapshot")
	// ErrLogMissing is returned by Start when there are snapshots but the journal is empty: the disk of the journal is not
	// mounted, or only a part was restored. Bring back the journal. To begin with an empty node, remove the snapshots too.
	ErrLogMissing = errors.New("chain: the log is missing")
	// ErrView is returned for a View that cannot follow the current one.
	ErrView = errors.New("chain: bad view")
)

// Core is one node of a chain. Invariants, held between calls:
//   - base <= committed <= durable, matched <= last, of a node of the chain
//   - a committed entry is never truncated
//   - stable, the history that the node confirms, is on its disk and equals the head's history of this term
//
// A Core is not safe for concurrent use.
type Core struct {
	cfg   Config
	now   time.Time
	begun bool
	boot  uint64    // counts the starts of this node
	start time.Time // when this incarnation began
	keeps bool      // the chain has lost committed entries of this node: see keepHistory

	view       View
	place      int                       // the node's index in view.Chain; -1 outside
	joined     uint64                    // the epoch since which the node is in the chain; 0 for an initial member; never outside
	known      map[string]coterie.NodeID // the nodes of the view, so that decoding need not allocate their names
	contacts   []contact                 // by place + 1; the first one takes the facts about all other nodes
	down       []*follower               // the successor; at the tail, the learners
	settlement settlement

	term      term    // the head's term, as far as known; its boot is 0 until the head is heard in this epoch
	hist      history // all entries, also those that are still being written to disk
	durable   uint64  // the last entry that is on this disk
	matched   uint64  // up to this entry, the history is known to equal the head's history in term
	committed uint64
	emitted   uint64 // the last entry that a Committed has reported to the application
	sent      int    // bytes of entries that are not committed: the paper's Sent list
	time      int64  // the Time of the newest entry

	batch     batch
	acks      acks
	journal   journal
	snapshots snapshots
	identity  identity
	requests  requests
	reads     reads
	lease     lease
	recovery  recovery
	gap       gap
	fetch     fetch
	heartbeat heartbeat

	out coterie.Outbox
}

// never is a time after all others.
const never = math.MaxUint64

// NewCore makes a node without history; Replay restores the history of an earlier incarnation. The error names the
// field of Config that is wrong. It does not use the fields that Config marks for Start.
func NewCore(cfg Config) (*Core, error) {
	limited := cfg.MaxLogBytes != 0
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	c := &Core{cfg: cfg, place: -1, joined: never, known: map[string]coterie.NodeID{}, identity: newIdentity(cfg)}
	c.snapshots.spacing = cfg.spacing(limited)
	c.batch = newBatch(&cfg)
	c.requests = newRequests(&cfg)
	c.lease.given = map[coterie.NodeID]time.Time{}
	c.enter(cfg.View.clone())
	c.regroup(false)
	if c.place >= 0 {
		c.joined = 0
	}
	return c, nil
}

// Step takes a message of another node, or one to itself.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	if c.keeps {
		return nil
	}
	if greeting.Is(payload) {
		return c.receiveHandshake(now, from, payload)
	}
	plain, tag := greeting.Unwrap(payload)
	m, err := decode(plain, c.known)
	if err != nil {
		return err
	}
	if (m.kind == kindSaved) != (from == c.cfg.ID) || m.kind == kindState {
		return fmt.Errorf("chain: %v from %q: %w", m.kind, from, wire.ErrMalformed)
	}
	c.now = now
	_, ok := policy.Admit(c.identity.gate, &c.identity, from, tag, header{m.kind, m.group})
	if ok && from != c.cfg.ID {
		ok = c.screen(from, &m)
	}
	if !ok {
		return nil
	}
	switch m.kind {
	case kindSaved:
		c.receiveSaved(&m)
		return nil
	case kindView:
		c.receiveView(from, m.view)
		return nil
	case kindFetch:
		c.receiveFetch(from, &m)
		return nil
	case kindChunk:
		c.receiveChunk(from, &m)
		return nil
	case kindBeat: // a beat of any view counts, because a deaf node does not learn of a new view
		k := c.contact(from)
		c.listen(from, m.echo > k.echo)
		k.echo = max(k.echo, m.echo)
	default: // has an epoch
	}
	if !c.current(from, m.term.epoch) {
		return nil
	}
	return c.receive(from, &m, payload)
}

// receive takes a message of the current view.
func (c *Core) receive(from coterie.NodeID, m *message, payload []byte) error {
	if c.provesLoss(from, m) {
		return c.keepHistory()
	}
	if c.empty() && from == c.predecessor() {
		c.name(greeting.ID(m.group)) // before a term, a held Update or a snapshot, which must all be of one chain
	}
	switch m.kind {
	case kindUpdate:
		return c.receiveUpdate(from, m, payload)
	case kindRequest:
		c.receiveRequest(from, m)
	case kindStable:
		c.receiveStable(from, m.term, m.seq, c.bootOfStable(from, m))
	case kindCommit:
		c.receiveCommit(from, m.term, m.seq)
	case kindBeat:
		c.receiveBeat(from, m)
	case kindQuery:
		c.receiveQuery(from, m)
	case kindVersion:
		c.receiveVersion(from, m)
	case kindOffer:
		c.receiveOffer(from, m)
	case kindAsk:
		c.receiveAsk(from, m)
	case kindReturn:
		c.receiveReturn(from, m)
	default: // has been taken
	}
	return nil
}

// current reports whether a message is of the current view. A message of an older view is answered with the newer view,
// and a message of a newer view makes the node ask for that view.
func (c *Core) current(from coterie.NodeID, epoch uint64) bool {
	switch {
	case epoch < c.view.Epoch:
		c.out.SendEarly(from, c.encode(&message{kind: kindView, view: c.view}))
		return false
	case epoch > c.view.Epoch:
		if c.heartbeat.mayAsk(c.now, c.cfg.Heartbeat) {
			c.beat(from, false)
		}
		return false
	}
	return true
}

// Tick begins the node's incarnation, then repeats what may have been lost.
func (c *Core) Tick(now time.Time) {
	c.now = now
	if !c.begun {
		c.begin()
	}
	if c.heartbeat.due(now, c.cfg.Heartbeat) {
		if i := &c.identity; i.outdated || i.unknown && !i.checked {
			c.beats() // to hear of the view that leaves it out
		}
		if !c.identity.checked {
			return
		}
		c.beats()
		c.requests.overdue(c)
		c.repeatQuery()
		c.repeatAsk()
	}
	c.sendFetches()
	for _, f := range c.down {
		c.feed(f)
	}
	c.reportGap()
}

// begin is the first Tick. It counts the start, and assumes that every lease that this node may have granted before
// still has its full time.
func (c *Core) begin() {
	c.begun, c.start = true, c.now
	if c.journal.torn {
		panic("chain: the journal lacks entries behind its snapshot")
	}
	c.boot++
	c.durable, c.settlement.replayed = c.hist.last(), c.hist.last()
	c.requests.renumber(c.view.Epoch)
	for _, id := range c.view.Chain {
		c.lease.given[id] = c.now
	}
	if c.lease.savedHold {
		c.lease.hold = c.now.Add(c.cfg.promise())
	}
	c.reads.round, c.reads.known = c.boot<<32, c.boot<<32
	c.save(c.encode(c.state()))
	c.startGate()
	c.out.Emit(Began{c.boot, c.snapshots.current})
	if c.view.Epoch > 0 {
		c.out.Emit(ViewChanged{c.view.clone()})
	}
	if c.snapshots.current.Name != "" {
		c.out.Emit(Installed{Seq: c.hist.base, Snapshot: c.snapshots.current})
	}
	c.emitted, c.committed = c.hist.base, max(c.committed, c.hist.base)
	if c.hist.count > 0 {
		c.out.Emit(Appended{First: c.hist.base + 1, Entries: c.hist.between(c.hist.base, c.hist.last())})
	}
	c.heartbeat.next = c.now
}

// Ready ends a batch: it reports the entries that have become stable and committed, then appends the batch's commands
// in one Update.
//
// The head may let commands wait, so that more of them share a sync: see package pace.
func (c *Core) Ready() coterie.Ready {
	c.identify()
	c.upgrade()
	told := c.tell()
	c.requests.flush(c)
	if told {
		c.batch.pace.Committed(c.now, c.committed)
		c.batch.inflight.AckedThrough(c.now, c.committed)
	}
	again := false
	if c.batch.due() {
		switch {
		case !c.batch.pace.Gathers(c.now, told, c.batch.bytes):
			c.appendBatch()
		case told:
			again = true
		default:
			c.out.Wake(c.batch.pace.Deadline())
		}
	}
	c.tellServing()
	c.answerReads()
	if c.begun {
		c.flushGate()
	}
	if c.journal.dirty || again {
		m := message{kind: kindSaved, boot: c.boot, term: term{epoch: c.journal.durableEpoch}, seq: c.durable}
		if c.journal.dirty {
			m.term.epoch, m.seq = c.view.Epoch, c.hist.last()
		}
		m.at, _ = c.hist.termAt(m.seq)
		c.journal.dirty = false
		c.out.Send(c.cfg.ID, c.encode(&m))
	}
	for _, f := range c.down {
		c.out.Wake(f.due())
	}
	c.out.Wake(c.fetch.due())
	if !c.gap.since.IsZero() {
		c.out.Wake(c.gap.since.Add(c.gapTimeout()))
	}
	if c.begun {
		c.out.Wake(c.heartbeat.next)
		if c.lease.hold.After(c.now) {
			c.out.Wake(c.lease.hold)
		}
	}
	return c.identity.gate.Seal(c.out.Take())
}

// receiveSaved takes this node's message to itself: its saved records are durable.
func (c *Core) receiveSaved(m *message) {
	if m.boot != c.boot {
		return // it cannot be
	}
	c.journal.synced(m.term.epoch)
	if t, ok := c.hist.termAt(m.seq); ok && t == m.at {
		c.durable = max(c.durable, m.seq)
		c.batch.pace.Saved(c.now, c.durable)
	}
	c.lead()
}

// save makes a record durable, with the batch. The journal holds no envelopes.
func (c *Core) save(record []byte) {
	record, _ = greeting.Unwrap(record)
	c.out.Save(record)
	c.journal.add()
}

// Status returns the node's state. Term is the epoch of the view. Applied equals Committed, because only the
// application knows which entries it has applied.
func (c *Core) Status() coterie.Status {
	return coterie.Status{
		ID: c.cfg.ID, Leader: c.view.Head(), Term: c.view.Epoch, Committed: c.committed, Applied: c.emitted,
	}
}

// View returns the view that the node is in.
func (c *Core) View() View { return c.view.clone() }

// Describe returns a short description of a message or a record.
func (c *Core) Describe(payload []byte) string {
	payload, _ = greeting.Unwrap(payload)
	switch {
	case greeting.Is(payload):
		return greeting.Describe(payload)
	case isDirectory(payload):
		return "Folder"
	}
	m, err := decode(payload, nil)
	switch {
	case err != nil:
		return fmt.Sprintf("not of a chain: %v", err)
	case m.kind == kindUpdate:
		return fmt.Sprintf("Update term=%d/%d prev=%d entries=%d", m.term.epoch, m.term.boot, m.seq, len(m.entries))
	case m.kind == kindView:
		return "View " + m.view.String()
	case m.kind == kindState:
		return fmt.Sprintf("State boot=%d view=%v seq=%d", m.boot, m.view, m.seq)
	case m.kind == kindBeat:
		return fmt.Sprintf("Beat term=%d/%d matched=%d stable=%d committed=%d", m.term.epoch, m.term.boot, m.seq, m.stable, m.committed)
	}
	return fmt.Sprintf("%v term=%d/%d seq=%d", m.kind, m.term.epoch, m.term.boot, m.seq)
}

// check returns an error for an invariant that does not hold.
func (c *Core) check() error {
	last := c.hist.last()
	var errs []error
	if c.hist.base > c.committed || c.committed > last || c.matched > last || c.durable > last || c.emitted > c.committed {
		errs = append(errs, fmt.Errorf("chain: base %d, emitted %d, committed %d, matched %d, durable %d, last %d",
			c.hist.base, c.emitted, c.committed, c.matched, c.durable, last))
	}
	size, before := 0, c.hist.baseTerm
	for seq := c.hist.base + 1; seq <= last; seq++ {
		e := c.hist.at(seq)
		if e.term.before(before) {
			errs = append(errs, fmt.Errorf("chain: term of %d goes down", seq))
		}
		size, before = size+e.size(), e.term
	}
	sent := c.hist.size(c.committed, last)
	if size != c.hist.bytes || sent != c.sent {
		errs = append(errs, fmt.Errorf("chain: %d bytes of entries, %d not committed, counted %d and %d", size, sent, c.hist.bytes, c.sent))
	}
	return errors.Join(append(errs, c.requests.check()...)...)
}
