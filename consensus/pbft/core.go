package pbft

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/internal/greeting"
)

// Core is one replica: a consensus.Core. It trusts that its messages have passed Verifier.Verify. Its invariants, held
// between calls:
//   - for one view and sequence number it signs at most one pre-prepare or prepare, and it is saved before it is sent
//   - it signs a commit only for a prepared batch, and the proof is saved before it is sent (§4.2)
//   - it executes in the order of sequence numbers, each when a quorum has committed it
//   - stable <= the number of every slot it votes in <= stable + L (the watermarks, §4.2)
//   - a request is executed once, after all earlier requests of its replica's incarnation
//
// A Core is not safe for concurrent use.
type Core struct {
	cfg   Config
	group *group
	me    int
	rand  rand.PCG
	out   coterie.Outbox

	// Persistent state, in records.
	view        uint64
	active      bool // the replica has entered the view, and does not wait for its NEW-VIEW
	incarnation uint64
	base        base
	slots       map[uint64]*slot
	stable      checkpoint
	lazy        [][]byte // records on which no message rests; they are saved with the next urgent record

	// The result of the execution.
	state   state
	log     []logged // the newest batches executed, for replicas that are late
	batches map[digest]*held
	next    uint64 // sequence number that a primary assigns next

	booted    bool
	now       time.Time
	unapplied part.Backlog // the emitted batches that the state machine has not applied yet

	own    ownRequests
	pools  []pool
	change changing
	peers  []peer

	unstable unstableCheckpoints
	status   statusTimer
	snap     snapshots
	terms    *signed.Terms
	rejoin   rejoining
	evidence evidence

	lastLeader consensus.Leader
	in         message
	metrics    Metrics
}

// Metrics counts the work of a replica since it started.
type Metrics struct {
	Executed    uint64 `help:"Batches that were executed."`
	Requests    uint64 `help:"Requests in the executed batches, without repeated requests."`
	Repeated    uint64 `help:"Requests that were not executed, because they were not the next request of their replica."`
	ViewChanges uint64 `help:"Changes of the view that this replica has begun."`
	NewViews    uint64 `help:"Views that this replica has entered."`
	Checkpoints uint64 `help:"Checkpoints that became stable."`
	Installs    uint64 `help:"Snapshots that came from other replicas."`
	Vouched     uint64 `help:"Own snapshots that this replica has attested."`
	Caught      uint64 `help:"Batches that came from the log of another replica."`
	BadChunks   uint64 `help:"Snapshots that were given up, because their content was not the attested content."`
	Diverged    uint64 `help:"Forks, and snapshots of any replica that differ from an attested snapshot. The log names the replica."`
	Rejoining   bool   `help:"It is 1 while the replica does not vote, because it has lost its directory."`
	DoubleVotes uint64 `help:"Times that a peer has signed two different votes for one step. The log names the peer."`
}

// base is the state that stands before the log, and its snapshot.
type base struct {
	state    state
	snapshot consensus.Snapshot // Name is empty if there is none yet
}

// slot is the state of one sequence number that is not yet both stable and executed.
type slot struct {
	pre       vote // the accepted pre-prepare; seq is 0 if there is none
	since     time.Time
	prepares  []vote      // by replica, the pre-prepare at the primary's place
	commits   []vote      // by replica
	prepared  certificate // the certificate of the highest view in which the slot prepared here
	decided   certificate
	durable   bool // a record holds the decision
	committed bool // this replica has sent its commit in the view of pre
}

// held is a batch that may be needed, and the highest number it was accepted for.
type held struct {
	*batch
	seq uint64
	pre vote // the pre-prepare that brought the batch; seq is 0 if it came otherwise
}

// logged is an executed batch with the proof that it was committed.
type logged struct {
	decided
	index uint64    // the log's last entry after this batch
	at    time.Time // when it was executed
}

// ownRequests holds the requests that this replica wants executed.
type ownRequests struct {
	fresh    proposal // the commands and reads that are in no request yet
	sent     []outgoing
	num      uint64 // the number of the last request
	pending  int    // bytes of commands without a response
	resendAt time.Time

	journaled uint64 // the newest incarnation that the replica knows to have had before this one
}

// proposal is commands and reads, with the ids that name their responses.
type proposal struct {
	ids      []uint64
	commands [][]byte
	reads    []uint64
	bytes    int
}

// outgoing is a request in flight.
type outgoing struct {
	proposal
	request *request
}

// peer is this replica's knowledge of another replica.
type peer struct {
	executed  uint64 // the last executed batch, according to the peer's last status
	answered  time.Time
	heard     time.Time   // its last message
	busyUntil time.Time   // until then the last long copy may be on the link to it, unless the peer makes progress
	change    *viewChange // the peer's newest VIEW-CHANGE
	lied      bool        // the peer sent a snapshot whose content differs from the attested content
}

// pool holds the requests of one replica that are not executed.
type pool struct {
	incarnation uint64
	requests    map[uint64]*request
	num         uint64    // the number of the next request to execute
	since       time.Time // when the wait for that request began; zero if it has not come
	came        time.Time // when that request came, or the view began
	passed      int       // batches executed since then
}

const (
	poolWindow  = 32 // how many requests of one replica may wait
	ownInflight = 2  // the most own requests in flight; fewer requests carry more commands, and each costs a signature
)

// NewCore returns the Core of one replica, to be given its records by Replay and then its first Tick.
func NewCore(cfg Config) (*Core, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	g := newGroup(&cfg)
	n := len(g.ids)
	c := &Core{
		cfg: cfg, group: g, slots: map[uint64]*slot{}, batches: map[digest]*held{},
		unstable: unstableCheckpoints{votes: map[uint64]certificate{}},
		state:    newState(n), active: true, next: 1, pools: make([]pool, n), peers: make([]peer, n),
	}
	c.me, _ = g.find(cfg.ID)
	c.terms = signed.NewTerms(g.keys, c.me, cfg.Key, cfg.StateMachine, &c.out, func(b []byte) []byte { return appendChunk(0, 0, b) })
	c.base.state = c.state.clone()
	c.rand.Seed(cfg.Seed, 0x70626674)
	c.hold(newBatch(nil), 0)
	return c, nil
}

func (s *state) clone() state {
	c := *s
	c.origins = append([]origin(nil), s.origins...)
	return c
}

// boot is the first Tick.
func (c *Core) boot() {
	c.booted = true
	c.own.journaled = c.incarnation
	c.incarnation++
	if c.cfg.Rejoin || c.cfg.node {
		// The clock keeps the incarnation new. Otherwise an old request in the log could answer a new read.
		c.incarnation = max(c.incarnation, uint64(max(c.now.UnixMilli(), 0)))
	}
	if c.cfg.Rejoin {
		c.beginRejoin()
	}
	c.saveRecord(c.ownerRecord())
	c.save(kindIncarnation, c.incarnation)
	c.terms.Start(c.cfg.Seed + c.incarnation)
	c.state = c.base.state.clone()
	c.dropSettled() // the snapshot may cover replayed slots
	c.next = c.state.seq + 1
	for n, s := range c.slots {
		if s.decided != nil || s.pre.seq != 0 && s.pre.view == c.view { // else it is free in this view
			c.next = max(c.next, n+1)
		}
	}
	c.next = max(c.next, c.stable.seq+1)
	c.status.next = c.now.Add(time.Duration(c.rand.Uint64() % uint64(c.cfg.StatusInterval)))
	c.status.due = c.incarnation > 1
	if c.base.snapshot.Name != "" {
		c.out.Emit(consensus.Installed{Index: c.state.index, Snapshot: c.base.snapshot})
		c.beginHashing()
	}
	c.tellCheckpoint()
	c.restartTimers()
	c.tellLeader()
	if !c.active {
		c.sendViewChange()
	}
	for n := c.state.seq + 1; n < c.next; n++ {
		if s := c.slots[n]; s != nil {
			c.repeatVotes(s, -1)
		}
	}
}

func (c *Core) enter(now time.Time) {
	if now.After(c.now) {
		c.now = now
	}
	if !c.booted {
		c.boot()
	}
}

// Step takes one message. Verifier.Verify has already checked its signatures and proofs.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	i, ok := c.group.find(from)
	if !ok {
		return fmt.Errorf("pbft: %q is not a replica", from)
	}
	inner, _ := greeting.Unwrap(payload)
	m := &c.in
	if err := m.decode(inner); err != nil {
		return err
	}
	if err := c.checkReplicas(m); err != nil {
		return err
	}
	if m.kind >= kindBase {
		return fmt.Errorf("pbft: %v is not a message", m.kind)
	}
	c.enter(now)
	if m.kind == kindChunk && m.seq == 0 {
		err := c.terms.Step(c.now, i, m.data, c.state.seq)
		return cmp.Or(err, c.terms.StepEarly(func(vote []byte) error { return c.Step(now, from, vote) }))
	}
	if c.terms.Ignores(i) || m.kind.binds() && !c.terms.Counts(i, payload) {
		return nil
	}
	c.watchMessage(m)
	c.peers[i].heard = c.now
	switch m.kind {
	case kindRequest:
		c.handleRequest(i, m.request)
	case kindPrePrepare:
		c.handlePrePrepare(&m.vote, m.batch)
	case kindPrepare:
		c.handlePrepare(&m.vote)
	case kindCommit:
		c.handleCommit(&m.vote)
	case kindCheckpoint:
		c.handleCheckpoint(&m.vote)
	case kindViewChange:
		c.handleViewChange(m.change)
	case kindNewView:
		c.handleNewView(m.newView)
	case kindStatus:
		c.handleStatus(i, &m.status)
	case kindDecided:
		c.handleDecided(m.decided)
	case kindStable:
		c.becomeStable(m.proof)
	case kindAttestation:
		c.handleAttestation(m.attestations[0])
	case kindOffer:
		c.handleOffer(i, m)
	case kindAskChunk:
		c.handleAskChunk(i, m.seq, m.offset)
	case kindChunk:
		c.handleChunk(i, m.seq, m.offset, m.data)
	default:
	}
	c.execute()
	return nil
}

// checkReplicas rejects a message that names an unknown replica, so that unchecked bytes cannot make a Core panic.
func (c *Core) checkReplicas(m *message) error {
	n := len(c.group.ids)
	ok := m.vote.from < n
	inside := func(votes certificate) {
		for i := range votes {
			ok = ok && votes[i].from < n
		}
	}
	inside(m.proof)
	requests := func(b *batch) {
		for _, q := range b.requests {
			ok = ok && q.from < n
		}
	}
	if m.batch != nil {
		requests(m.batch)
	}
	if m.request != nil {
		ok = ok && m.request.from < n
	}
	change := func(vc *viewChange) {
		ok = ok && vc.from < n
		inside(vc.proof)
		for _, p := range vc.prepared {
			inside(p)
		}
	}
	if m.change != nil {
		change(m.change)
	}
	if m.newView != nil {
		ok = ok && m.newView.from == c.group.primary(m.newView.view)
		inside(m.newView.prePrepares)
		for _, vc := range m.newView.changes {
			change(vc)
		}
	}
	for i := range m.decided {
		requests(m.decided[i].batch)
		inside(m.decided[i].proof)
	}
	for i := range m.attestations {
		ok = ok && m.attestations[i].from < n
	}
	ok = ok && m.status.helper < n && (m.kind != kindOffer || len(m.state.origins) == n && len(m.attestations) > 0)
	if !ok {
		return fmt.Errorf("pbft: %v of a group of another size", m.kind)
	}
	return nil
}

// Tick lets time pass.
func (c *Core) Tick(now time.Time) {
	c.enter(now)
	if at := c.deadline(); !at.IsZero() && !c.now.Before(at) {
		c.startViewChange(c.view + 1)
	}
	if !c.now.Before(c.status.next) {
		c.status.beginPeriod(c.now.Add(c.cfg.StatusInterval), c.me, len(c.group.ids))
		c.resendOwn()
		c.passOn()
		c.snapshotTick()
	}
	c.execute()
}

// Ready ends a batch of calls: new requests and pre-prepares are made here, of all that the batch brought.
func (c *Core) Ready() coterie.Ready {
	if c.booted {
		c.advanceRejoin()
		c.fill()
		c.sendOwn()
		c.order()
		c.execute()
		if c.status.takeDue() {
			c.sendStatus()
		}
		c.terms.Ready(c.now)
		c.out.Wake(c.status.next)
		c.out.Wake(c.deadline())
	}
	return c.terms.Take()
}

// Metrics returns the counters.
func (c *Core) Metrics() Metrics {
	m := c.metrics
	m.Rejoining = c.cfg.Rejoin && !c.booted || c.abstains()
	return m
}

// View returns the view this replica is in and whether it is active, that is, not waiting for its NEW-VIEW.
func (c *Core) View() (view uint64, active bool) { return c.view, c.active }

// payloadOf is the message of a body.
func payloadOf(body []byte) []byte { return append([]byte{format}, body...) }

// broadcast sends to all, this replica included: its own vote counts when it has come back.
func (c *Core) broadcast(payload []byte) {
	for _, id := range c.group.ids {
		c.out.Send(id, payload)
	}
}

func (c *Core) broadcastOthers(payload []byte) {
	for i, id := range c.group.ids {
		if i != c.me {
			c.out.Send(id, payload)
		}
	}
}

func (c *Core) signVote(k kind, view, seq uint64, d digest) vote {
	v := vote{kind: k, view: view, seq: seq, digest: d, from: c.me}
	v.sig = c.group.sign(c.cfg.Key, v.appendUnsigned(nil))
	return v
}

func (c *Core) isPrimary() bool { return c.group.primary(c.view) == c.me }

// tellLeader emits the primary to the driver.
func (c *Core) tellLeader() {
	l := consensus.Leader{Term: c.view}
	if c.active {
		l.ID = c.group.ids[c.group.primary(c.view)]
	}
	if l != c.lastLeader || c.view == 0 {
		c.lastLeader = l
		c.out.Emit(l)
	}
}

// hold keeps a batch that has been accepted for a number.
func (c *Core) hold(b *batch, seq uint64) *batch {
	h := c.batches[b.digest]
	if h == nil {
		h = &held{batch: b}
		c.batches[b.digest] = h
	}
	h.seq = max(h.seq, seq)
	return h.batch
}

func (c *Core) find(d digest) *batch {
	if h := c.batches[d]; h != nil {
		return h.batch
	}
	return nil
}

func (c *Core) slot(seq uint64) *slot {
	s := c.slots[seq]
	if s == nil {
		n := len(c.group.ids)
		s = &slot{prepares: make([]vote, n), commits: make([]vote, n)}
		c.slots[seq] = s
	}
	return s
}

// inWindow reports whether a number is between the watermarks (§4.2).
func (c *Core) inWindow(seq uint64) bool {
	return seq > c.stable.seq && seq <= c.stable.seq+c.group.window
}

// chainOf adds a batch to the digest of a history.
func chainOf(before, batch digest) digest {
	return sha256.Sum256(append(before[:], batch[:]...))
}
