package paxos

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// A Core has two layers. The inner layer is the protocol of the papers: server.go says where each rule is. It assumes that a name
// always means the same disk and the same cluster. The outer layer makes that true: see admission.go and admission_recover.go.
// The inner layer knows the outer layer only through the interfaces of core_layers.go.

// Core is the Multi-Paxos state machine of one node, which is proposer, acceptor and learner. It implements [consensus.Core].
// It runs one Paxos instance for each log slot, with one phase 1 for all of them. These invariants hold between calls:
//   - The slots are ordered: applied <= emitted <= chosen. Every slot through chosen has a chosen value (Lamport 2001, §3).
//   - The promised ballot never goes back. No slot was accepted in a higher ballot (P1a).
//   - The value of a chosen slot never changes (P2).
//   - A leader leads the ballot that it has promised. It proposes one value per slot and ballot, and in no slot beyond chosen + Alpha.
//     That value is from the highest ballot that a phase 1 quorum reported, if any (P2c).
//   - Votes are counted by node, slot and ballot. The leader's own vote is a message to itself, after the sync.
//
// A Core is not safe for concurrent use.
type Core struct {
	state     *state
	server    server
	admission admission
	recovery  recovery
	diagnosis diagnosis

	in message // the message that Step handles
}

// NewCore returns the Core of one node. Pass it the journal's records through Replay, and then call Tick.
func NewCore(cfg Config) (*Core, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	conf, err := newConfiguration(0, cfg.members(), cfg.Quorums)
	if err != nil {
		return nil, err
	}
	c := new(Core)
	c.state = newState(cfg, conf, &outerParts{&c.admission, &c.recovery, &c.diagnosis})
	c.server = newServer(c.state, &cfg)
	c.admission = newAdmission(&c.server, &cfg)
	c.recovery = recovery{identity: c.admission.identity, server: &c.server, disk: c.admission.disk}
	c.diagnosis = diagnosis{identity: c.admission.identity, disk: c.admission.disk, recovery: &c.recovery, conflict: &c.admission.conflict}
	return c, nil
}

// Attach implements [consensus.Owned].
func (c *Core) Attach(owner consensus.Owner) *consensus.Shared {
	c.state.owner = owner
	return c.state.facts
}

// boot is the first Tick: the journal has been read.
func (c *Core) boot(now time.Time) {
	c.server.restore()
	c.state.start(now)
	c.admission.startGate()
	c.server.beginFollowing()
}

// enter begins every input. It advances the clock.
func (c *Core) enter(now time.Time) {
	if !c.state.booted() {
		c.boot(now)
	}
	c.state.advanceClock(now)
}

// Step handles one message from another node, or from itself. A node counts its own votes by messages to itself.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	if greeting.Is(payload) {
		return c.stepHandshake(now, from, payload)
	}
	payload, tag := greeting.Unwrap(payload)
	m := &c.in
	if err := m.decode(payload, c.state.promised); err != nil {
		return err
	}
	if m.kind == kindSurvey || m.kind == kindSurveyReply {
		return c.stepRecovery(now, from, m)
	}
	recovers := c.recovery.transfers(from, m)
	// A message of another cluster could mix two histories in this log, see takesCluster.
	if !recovers && !c.admission.belongs(from, m) {
		if c.admission.isForeignCall(m) {
			c.enter(now)
			c.admission.noteForeignCall(from, m)
		}
		return nil
	}
	if err := c.check(from, m); err != nil {
		return err
	}
	c.enter(now)
	defer c.checkInvariants()
	c.server.book.keep(c.state.now, &c.state.out, from)
	c.admission.disk.bootstrap.noteInvitation(m)
	c.diagnosis.hear(from)
	admitted := recovers || (!c.recovery.frozen() && c.admission.admit(from, tag, m))
	if !admitted {
		return nil // as if the message were lost
	}
	// The gate comes first. Until this node has an identity, only the gate recognises another cluster, whose slots differ.
	if err := c.state.contradicts(m); err != nil {
		return err
	}
	switch {
	case recovers:
		c.server.step(from, m, payload)
	case m.kind == kindDiskRestored:
		c.admission.handleDiskRestored(from, m)
	default:
		c.admission.disk.observe(from, m)
		c.server.step(from, m, payload)
	}
	// Until an identity is chosen, only the envelope tells the leader from another process.
	if m.kind == kindAccept && from == c.state.leader {
		c.state.facts.Names.HearLeader(from, cmp.Or(uint64(m.group), uint64(tag)))
	}
	return nil
}

func (c *Core) stepHandshake(now time.Time, from coterie.NodeID, payload []byte) error {
	c.enter(now)
	defer c.checkInvariants()
	return c.admission.handleHandshake(from, payload)
}

func (c *Core) stepRecovery(now time.Time, from coterie.NodeID, m *message) error {
	if err := m.readValues(); err != nil {
		return err
	}
	c.enter(now)
	defer c.checkInvariants()
	c.recovery.step(from, m)
	return nil
}

// check rejects a message that no correct node sends, before anything has changed.
func (c *Core) check(from coterie.NodeID, m *message) error {
	switch m.kind {
	case kindState, kindBase, kindDirectory:
		return m.wrong("is a record, not a message")
	case kindPrepare, kindAccept:
		switch {
		// Two proposers in one ballot could give a slot two values, and their votes would add up.
		case m.ballot.Node != from:
			return m.wrong("is from " + string(from))
		case from == c.state.cfg.ID:
			return m.wrong("is from the node itself")
		case m.first == 0 || m.ballot.Round == 0:
			return m.wrong("has no slot or no round")
		}
	case kindSnapshot:
		if len(m.confs) == 0 || from == c.state.cfg.ID {
			return m.wrong("has invalid fields")
		}
	case kindPromise, kindAccepted, kindRejected, kindLearn, kindChosen, kindRead, kindReadReply, kindDiskRestored, kindSurvey, kindSurveyReply:
	}
	switch m.kind {
	case kindPromise, kindAccept, kindChosen:
		return m.readValues()
	default:
		return nil
	}
}

// Tick advances time, which drives heartbeats, ballots and timeouts.
func (c *Core) Tick(now time.Time) {
	c.enter(now)
	defer c.checkInvariants()
	c.server.tick()
	c.admission.conflict.Expire(c.state.now) // the book forgets the addresses of the callers by itself
}

// Propose queues a command if this node leads.
func (c *Core) Propose(now time.Time, id uint64, command []byte) {
	c.enter(now)
	switch {
	case c.admission.settings.tooLarge(command):
		c.state.reject(id, c.admission.settings.errTooLarge(command))
	case c.rejection() != nil:
		c.state.reject(id, c.rejection())
	case c.state.lead == nil:
		c.state.reject(id, c.state.notLeader())
	case c.state.delivery.overloaded(len(command), c.state.cfg.MaxPendingBytes):
		c.state.reject(id, coterie.ErrOverloaded)
	default:
		c.state.metrics.Proposals++
		c.state.lead.enqueue(id, command)
	}
}

// redirectBytes returns the longest command that Propose would only reject with the name of the leader, or 0.
func (c *Core) redirectBytes() int {
	if c.state.lead != nil || c.rejection() != nil {
		return 0
	}
	return c.admission.settings.maxCommand
}

// Read requests the slot at which a linearizable read can be served. A leader confirms its leadership with a quorum, or relies
// on its lease. A follower asks the leader.
func (c *Core) Read(now time.Time, id uint64) {
	c.enter(now)
	defer c.checkInvariants()
	switch {
	case c.rejection() != nil:
		c.state.reject(id, c.rejection())
	case c.state.lead != nil:
		c.state.metrics.Reads++
		c.state.lead.read(part.Read{ID: id})
	case c.state.leader == "":
		c.state.reject(id, c.state.notLeader())
	default:
		c.state.metrics.Reads++
		c.server.reads.add(id)
	}
}

// Reconfigure replaces the members. It emits a [Done] with the id once the new configuration is in effect and no longer needs
// the previous members. The configuration takes effect Alpha slots after the slot in which it is chosen. The leader fills the
// slots in between with no-ops if necessary. Each slot has one configuration, so the old and new members need not overlap.
//
// Before anything is proposed, the new members must respond and apply the log; otherwise the result is [ErrNotCaughtUp]. The
// members that have responded recently and applied the log must also form the next configuration's quorums. An empty address
// keeps a member's current address.
func (c *Core) Reconfigure(now time.Time, id uint64, members []Member) {
	c.enter(now)
	// With a second member the conflict would end, and both clusters would acknowledge writes.
	err := c.rejection()
	if err == nil {
		err = c.server.reconfigure(id, members)
	}
	if err != nil {
		c.state.out.Emit(Done{ID: id, Err: err})
	}
}

// UnsafeRecover makes the given voters the whole cluster: for a cluster that has lost its quorum for good, or runs on copies of
// different times. Values that only the lost nodes held are lost. If a quorum of the old cluster runs again, there are two clusters.
// Call it on one of the voters, and only when the lost nodes can never come back. It emits a [Done] with the id.
//
// The node collects the values of all members that respond, and emits [consensus.SnapshotDue]. The cluster gets a new identity,
// and the named voters fetch that snapshot. All other nodes of the old cluster are rejected: start them with Config.Join and
// empty directories, and add them again.
//
// Under a Driver or an Inline, the revisions and fencing tokens of a [consensus.Restorable] or [consensus.Advancer] continue after a gap of
// 100,000,000, as after a restore. That does not cover another recovery that these voters have missed.
//
// These errors come within five election timeouts, and mean that nothing has changed:
//   - coterie.ErrNoQuorum names the voters that do not respond.
//   - ErrInvalidChange names a running member with a newer snapshot: call that member instead. It can also name voters without quorums.
//   - ErrBusy says that the cluster has a leader or a quorum without the named voters, or that another recovery is in progress.
//
// The result is nil once the voters have a leader. If a voter fails in between, the error is coterie.ErrUnknownOutcome: repeat the
// call on the same node. The call changes nothing while exactly these voters have a leader, unless there is only one voter.
// The recovery continues after the context of [Node.UnsafeRecover] is done.
func (c *Core) UnsafeRecover(now time.Time, id uint64, voters []coterie.NodeID) {
	c.enter(now)
	defer c.checkInvariants()
	if err := c.recovery.begin(id, voters); err != nil {
		c.state.out.Emit(Done{ID: id, Err: err})
	}
}

// Applied reports that the state machine has applied all slots through index.
func (c *Core) Applied(now time.Time, index uint64) {
	c.enter(now)
	c.state.delivery.apply(index)
	c.server.fetcher.resume()
}

// Compact replaces the slots through index with a snapshot. It keeps some trailing slots for nodes that lag slightly. An
// unreadable snapshot may be replaced at the same slot.
func (c *Core) Compact(now time.Time, index uint64, snapshot consensus.Snapshot) {
	c.enter(now)
	defer c.checkInvariants()
	if !c.state.mayRebase(index) {
		c.state.out.Emit(replica.Refused{Name: snapshot.Name})
		c.state.out.Emit(consensus.Superseded{Name: snapshot.Name})
		return
	}
	old := c.state.base
	oldConfs := c.state.savedConfs(old.slot)
	c.server.useSnapshot(index, snapshot)
	if c.recovery.awaitsSnapshot(index) {
		c.recovery.beginCluster()
	} else {
		c.server.compact()
	}
	c.state.metrics.Compactions++
	c.server.supplier.snapshots.retire(c.state.now, &c.state.out, old, oldConfs)
}

// ChunkRead completes a [consensus.ReadChunk], and sends the chunk to the peer that requested it.
func (c *Core) ChunkRead(now time.Time, id uint64, data []byte, err error) {
	c.enter(now)
	c.server.supplier.chunkRead(id, data, err)
}

// ChunkWritten completes a [consensus.WriteChunk]. After the last chunk it installs the snapshot.
func (c *Core) ChunkWritten(now time.Time, id uint64, err error) {
	c.enter(now)
	defer c.checkInvariants()
	c.server.chunkWritten(id, err)
}

// TooLarge tells the Core that the transport has rejected a message of this size. It reports whether later batches and snapshot
// chunks for that node will be smaller. It is meant for host.Config.TooLarge.
func (c *Core) TooLarge(_ time.Time, to coterie.NodeID, bytes int) (shorter bool) {
	return c.server.supplier.shorten(to, bytes)
}

// Disconnected tells the Core that a peer's connection has closed. If the peer was the leader, this node campaigns early.
// It first waits for a possible lease to expire, unless the leader is a [Node] without Config.LeaseReads.
// A false alarm is harmless: the nodes that still hear the leader reject the campaign.
func (c *Core) Disconnected(now time.Time, id coterie.NodeID) {
	c.enter(now)
	c.server.disconnected(id)
}

// StepDown ends this node's leadership, and asks another member to take over. It does nothing, and returns false, unless this node
// leads other members. A Driver calls it in Close.
func (c *Core) StepDown(now time.Time) bool {
	c.enter(now)
	if c.state.lead == nil || slices.Equal(c.state.memberIDs(), []coterie.NodeID{c.state.cfg.ID}) {
		return false
	}
	c.server.handOver()
	return true
}

// Replay restores one journal record. Call it for each record, in order, before the first Tick.
func (c *Core) Replay(record []byte) error {
	var m message
	err := m.decode(record, c.state.promised)
	// A node that started without this record could help to choose a second value, see admission.replay.
	if err == nil {
		err = c.admission.replay(&m)
	}
	if err != nil {
		return fmt.Errorf("record %d: %w", c.state.records.count+1, err)
	}
	return nil
}

// Ready ends a batch. It encodes the messages of the batch once for all acceptors.
func (c *Core) Ready() coterie.Ready {
	if !c.state.booted() {
		return c.state.out.Take()
	}
	// The check follows the messages of the batch, which may have waited for this node's own sync. It precedes the flush, so a leader
	// that was paused sends no new proposals.
	if c.state.lead != nil && c.state.lead.lostQuorum() {
		c.server.resign()
	}
	if c.recovery.call != nil {
		c.recovery.proceed()
	}
	c.server.flush()
	c.diagnosis.announceRemoval()
	c.admission.flushGate()
	c.state.facts.Names.SetOwn(uint64(c.admission.group()), uint64(c.admission.directory.Tag()))
	c.state.facts.SetRedirects(c.redirectBytes())
	if at := min(c.server.due(), c.recovery.due()); at != never {
		c.state.out.Wake(c.state.origin.Add(at))
	}
	return c.admission.peers.Seal(c.state.out.Take())
}

// checkInvariants panics if an invariant in Core's comment does not hold. It runs at the end of every input in tests and
// under the race detector.
// A node that went on could apply a value that is not chosen, or help to choose a second value.
func (c *Core) checkInvariants() {
	if !checked {
		return
	}
	st := c.state
	d := &st.delivery
	if d.applied > d.emitted || d.emitted > st.chosen || st.chosen > max(st.log.last(), st.base.slot) || st.base.slot > st.chosen ||
		st.log.start > st.base.slot {
		panic(fmt.Sprintf("paxos: start %d, base %d, applied %d, emitted %d, chosen %d, last %d out of order",
			st.log.start, st.base.slot, d.applied, d.emitted, st.chosen, st.log.last()))
	}
	if l := st.lead; l != nil {
		if st.candidacy == nil || st.candidacy.ballot != st.promised {
			panic(fmt.Sprintf("paxos: leads, but promised %v", st.promised))
		}
		if l.next > st.chosen+uint64(st.cfg.Alpha)+1 || l.next <= st.chosen {
			panic(fmt.Sprintf("paxos: proposes %d with %d chosen", l.next, st.chosen))
		}
	}
	if n := st.log.last(); n > st.log.start {
		if s, _ := st.log.at(n); s.state == accepted && st.promised.Less(st.log.ballot(s.ballot)) {
			panic(fmt.Sprintf("paxos: slot %d accepted in %v, promised %v", n, st.log.ballot(s.ballot), st.promised))
		}
	}
	if d.pending < 0 || d.unapplied.Bytes < 0 {
		panic(fmt.Sprintf("paxos: %d bytes pending, %d unapplied", d.pending, d.unapplied.Bytes))
	}
}
