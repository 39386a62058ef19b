package epaxos

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// Core is one replica of EPaxos* as a coterie.Core, for transport/sim or a loop of your own. Most programs use [Start]. It is
// not safe for concurrent use.
//
// It emits [Executed] and [DiskLost]. It also emits these events of package consensus: Rejected, Installed (without an
// index), SnapshotDue, Superseded, ReadChunk and WriteChunk.
//
// Its invariants are:
//   - Agreement: all replicas commit the same batch and the same dependencies in an instance.
//   - Visibility: of two committed batches that conflict, at least one depends on the other.
//   - Closure: dependencies that include an instance also include its initial dependencies, unless it becomes a no-op.
type Core struct {
	cfg        Config
	affecter   Affecter
	out        coterie.Outbox
	roster     *part.Roster
	transfer   *part.Transfer
	self       int
	fastQuorum int // n-e in the paper; the other quorums are majorities, n-f
	metrics    Metrics

	incarnation uint64 // 0 before the first Tick
	origin      time.Time
	now         part.Instant
	heartbeatAt part.Instant

	rows    []row       // by owner
	waiting []*instance // their recoveries wait for other instances

	own ownCommands

	executed vector
	closures []closure // by owner
	emitted  uint64    // the newest Executed.Sequence
	backlog  part.Backlog

	peers     []peer
	fetchAt   part.Instant // the earliest time of the next Fetch
	fetchedTo vector       // the committed prefix that the newest Fetch named

	base          base   // the base of the current snapshot
	fence         vector // the floor that the executed barriers permit
	sinceSnapshot int64
	capturing     *base
	damaged       bool         // a chunk of the snapshot could not be read
	repairAt      part.Instant // the earliest time of the next replacement
	incoming      *incoming

	limits  replica.Upgrade
	rules   replica.Upgrade
	uniques uniqueSource
}

// Executed is an event: apply the commands in order, answer the reads among them if Own is set, then call [Core.Applied].
// After a restart the commands since the snapshot come again.
type Executed struct {
	Sequence uint64 // counts these events in this incarnation; other replicas have another order
	Own      bool   // this incarnation proposed the commands, and their ids are valid
	Commands []Command
	Unique   uint64 // Commands[i] has the Unique of this number plus i; 0 if they have none, see [UniqueApplier]

	id    instanceID
	batch *batch
}

// String describes the event, for traces.
func (e Executed) String() string {
	return fmt.Sprintf("Executed %d: %d commands", e.Sequence, len(e.Commands))
}

// DiskLost is an event: a member knew a newer state of this node's disk. The Core takes no part in the protocol any more.
type DiskLost struct {
	Witness coterie.NodeID
}

// Metrics counts the work of a replica since its start. An instance holds a batch of commands.
type Metrics struct {
	FastCommits  uint64 `help:"Own instances that took one round trip."`
	SlowCommits  uint64 `help:"Own instances that took two round trips."`
	Recoveries   uint64 `help:"Ballots that were begun to finish an overdue instance."`
	Noops        uint64 `help:"Instances that a recovery has cancelled. A living owner proposes their commands again."`
	Executed     uint64 `help:"Commands and reads of all replicas that this replica has executed."`
	Snapshots    uint64 `help:"Snapshots that this replica has taken."`
	Installs     uint64 `help:"Snapshots that this replica has received."`
	Instances    int    `help:"Instances in memory."`
	PendingBytes int    `help:"Bytes that count against Config.MaxPendingBytes."`
	Diverged     uint64 `help:"Calls of CompareStates at a peer whose state differed from the state of this node."`
}

// NewCore returns the Core of one replica. The error names each wrong field.
func NewCore(cfg Config) (*Core, error) {
	cfg = cfg.withDefaults()
	c := &Core{cfg: cfg}
	c.affecter, _ = coterie.As[Affecter](cfg.StateMachine)
	c.findAbilities()
	roster, err := part.NewRoster(part.RosterConfig{
		Protocol: "epaxos", Field: "Peers", ID: cfg.ID, Members: slices.Collect(maps.Keys(cfg.Peers)), Seed: cfg.Seed,
		Salt: cfg.salt, Timeout: cfg.Timeout, Settings: c.settings(), Initial: initialLimits(cfg.StateMachine),
	}, &c.out)
	if err := errors.Join(err, cfg.validateCore()); err != nil {
		return nil, err
	}
	n := len(roster.IDs)
	f := n - roster.Majority()
	c.fastQuorum = n - min(f, (n-f+1)/2) // the largest e with n >= 2e+f-1
	c.roster, c.self, c.transfer = roster, roster.Self, part.NewTransfer(roster, cfg.Timeout)
	c.rows, c.peers = make([]row, n), make([]peer, n)
	c.resetTo(base{executed: make(vector, n), floor: make(vector, n)})
	return c, nil
}

func (c *Core) settings() []greeting.Setting {
	all := []greeting.Setting{greeting.Equal("MaxCommandBytes", c.cfg.MaxCommandBytes), greeting.Equal("Affecter", c.affecter != nil)}
	return c.announce(append(all, replica.Shared(unordered{StateMachine: c.cfg.StateMachine})...))
}

// Metrics returns the counters.
func (c *Core) Metrics() Metrics {
	m := c.metrics
	m.PendingBytes = c.own.pendingBytes
	for _, instances := range c.rows {
		m.Instances += len(instances)
	}
	return m
}

// Replay restores one record.
func (c *Core) Replay(record []byte) error {
	if part.IsRoster(record) {
		return c.roster.Replay(record)
	}
	var m message
	if err := m.decode(record, len(c.rows)); err != nil {
		return err
	}
	c.uniques.learn(m.batch)
	switch m.kind {
	case kindSnapshot:
		c.transfer.Current = m.file
		c.resetTo(m.base)
	case kindInstance:
		in := c.findOrAdd(m.id)
		if m.batch == nil {
			m.batch = in.batch
		}
		// A replay can begin after the record with the batch. A later snapshot then covers the instance, or saves it again.
		if m.batch != nil || m.deps == nil {
			in.state, in.batchSaved = m.state, m.batch != nil
		}
	default:
		return fmt.Errorf("%w: %s is not a record", wire.ErrMalformed, kindNames[m.kind])
	}
	return nil
}

// save makes the state of an instance durable. No message of this Core is early, so each message and event follows the sync.
func (c *Core) save(in *instance) {
	m := message{kind: kindInstance, id: in.id, state: in.state}
	if in.batchSaved {
		m.batch = nil
	}
	in.batchSaved = in.batch != nil
	c.out.Save(m.encode())
}

func (c *Core) send(to int, m message) { c.roster.Send(to, m.encode()) }

func (c *Core) sendOthers(m message) { c.roster.Broadcast(m.encode(), part.Set(0).With(c.self)) }

// advance sets the clock. Its first call begins the incarnation.
func (c *Core) advance(now time.Time) {
	if c.incarnation == 0 {
		c.origin, c.incarnation = now, c.roster.Start()
		if c.transfer.Current.Name != "" {
			c.out.Emit(consensus.Installed{Snapshot: c.transfer.Current})
		}
	}
	c.now = max(c.now, now.Sub(c.origin))
}

// Step takes one message.
func (c *Core) Step(now time.Time, sender coterie.NodeID, payload []byte) error {
	c.advance(now)
	lost := c.roster.Lost
	from, ok, err := c.roster.Admit(sender, payload)
	if c.roster.Lost && !lost {
		c.out.Emit(DiskLost{Witness: sender})
	}
	if !ok {
		return err
	}
	payload, _ = part.Unwrap(payload)
	if part.IsTransfer(payload) {
		return c.transfer.Step(c.now, from, payload)
	}
	var m message
	if err := m.decode(payload, len(c.rows)); err != nil {
		return err
	}
	if c.hasForgotten(&m) {
		c.roster.Lost = true
		c.out.Emit(DiskLost{Witness: sender})
		return nil
	}
	c.uniques.learn(m.batch)
	switch m.kind {
	case kindPreAccept, kindAccept, kindRecover, kindValidate:
		if from != c.coordinator(m.id, m.promised) {
			return fmt.Errorf("%w: %s uses ballot %d of another member", wire.ErrMalformed, sender, m.promised)
		}
		c.handleRequest(from, &m)
	case kindPreAcceptOK, kindAcceptOK, kindRecoverOK, kindValidateOK, kindReject:
		c.handleReply(from, &m)
	case kindCommit:
		c.handleCommit(from, &m)
	case kindWaiting:
		if in := c.admit(m.id); in != nil {
			in.supported = true
		}
	case kindStatus, kindFetched:
		c.handleStatus(from, &m)
	case kindFetch:
		c.handleFetch(from, m.deps)
	case kindSnapshot:
		c.handleSnapshot(from, &m)
	case kindInstance:
		return fmt.Errorf("%w: a record is not a message", wire.ErrMalformed)
	}
	return nil
}

// hasForgotten reports whether a message shows an own instance that this disk lacks. An instance is durable before a peer
// hears of it, so the disk is an older copy.
func (c *Core) hasForgotten(m *message) bool {
	last := max(c.rows[c.self].top(), c.executed[c.self])
	if m.deps != nil && m.deps[c.self] > last || m.batch != nil && m.batch.initial[c.self] > last {
		return true
	}
	if m.kind > kindInstance || m.id.owner != c.self {
		return false
	}
	in := c.find(m.id)
	return m.id.number > last || in != nil && in.hasOtherBatch(m.batch)
}

func (c *Core) coordinator(id instanceID, ballot uint64) int {
	if ballot == 0 {
		return id.owner
	}
	return int(ballot % uint64(len(c.rows)))
}

func (c *Core) handleRequest(from int, m *message) {
	switch in := c.admit(m.id); {
	case in == nil: // one of the two replicas is far behind, and catches up after the next status
	case in.hasOtherBatch(m.batch):
		c.send(in.id.owner, message{kind: kindReject, id: in.id, state: state{batch: in.batch}})
	case in.phase == committed:
		c.send(from, commitOf(in))
	case m.promised < in.promised:
		c.send(from, message{kind: kindReject, id: in.id, state: state{promised: in.promised}})
	case m.kind == kindPreAccept:
		c.handlePreAccept(from, in, m)
	case m.kind == kindAccept:
		c.handleAccept(from, in, m)
	case m.kind == kindRecover:
		c.promise(in, m.promised)
		c.send(from, message{kind: kindRecoverOK, id: in.id, state: in.state})
	case m.promised == in.promised:
		c.handleValidate(from, in, m)
	}
}

func (c *Core) handleReply(from int, m *message) {
	in := c.find(m.id)
	if in == nil || in.attempt == nil {
		return
	}
	switch a := in.attempt; {
	case m.kind == kindReject:
		c.promise(in, m.promised)
	case m.promised != in.promised:
	case m.kind == kindRecoverOK && a.recovery != nil:
		c.handleRecoverOK(from, in, m)
	case a.answered.Has(from):
	case m.kind == kindPreAcceptOK && a.step == kindPreAccept:
		c.handlePreAcceptOK(from, in, m.deps)
	case m.kind == kindAcceptOK && a.step == kindAccept:
		c.handleAcceptOK(from, in)
	case m.kind == kindValidateOK && a.step == kindValidate:
		c.handleValidateOK(from, in, m)
	}
}

func (c *Core) heartbeat() time.Duration { return c.cfg.Timeout / 5 }

// Tick sends the status, repeats unanswered messages, and recovers overdue instances.
func (c *Core) Tick(now time.Time) {
	c.advance(now)
	if c.now < c.heartbeatAt {
		return
	}
	c.heartbeatAt = c.now + c.heartbeat()
	c.sendOthers(message{kind: kindStatus, state: state{deps: c.executed}})
	c.reportPeers()
	c.watchInstances()
}

// Ready ends a batch of calls. The proposals of the batch share an instance.
func (c *Core) Ready() coterie.Ready {
	if c.incarnation > 0 {
		c.upgrade()
		c.roster.Ready(c.origin.Add(c.now))
		c.transfer.Ready(c.now)
		c.installIncoming()
		c.waiting = slices.DeleteFunc(c.waiting, c.endWait)
		c.execute()
		c.openInstances()
		c.out.Wake(c.origin.Add(c.heartbeatAt))
	}
	return c.out.Take()
}
