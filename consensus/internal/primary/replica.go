// Package primary is the part that Viewstamped Replication and Zab share. A primary numbers the commands, and commits them
// when a majority has saved them. A backup copies the primary's whole log before it counts in a new view.
//
// The two protocols differ in how they choose the primary. That part is a Protocol. The names here are from Viewstamped
// Replication. Zab calls a view an epoch, and a log a history.
package primary

import (
	"cmp"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	maxCommandBytes = 1 << 20
	maxPendingBytes = 16 << 20 // bounds the proposals that are not emitted, and the entries that are not applied
	maxReads        = 1 << 16
	entryOverhead   = 48
	nobody          = -1
)

// Config has the fields of vsr.Config and zab.Config.
type Config struct {
	ID      coterie.NodeID
	Members []coterie.NodeID
	Seed    uint64
	Timeout time.Duration
}

// Protocol chooses the primary. It calls Replica.Enter, then collects logs by Replica.Collect. At most one replica may get a
// majority of logs in a view, and in only one incarnation.
type Protocol interface {
	// Step takes a message with a kind from FirstOwn on.
	Step(from int, m Message)
	// Tick is called five times in each timeout while the replica has no primary. The flag says that a timeout has ended.
	Tick(expired bool)
	// KindName returns the paper's name of a kind, or "".
	KindName(Kind) string
}

// Replica is a consensus.Core. Its invariants are:
//   - Entries with the same index and view are equal, and so are all entries before them.
//   - A replica whose normal view is v holds every entry that was committed before v.
type Replica struct {
	Roster    *part.Roster
	Transfer  *part.Transfer
	PageBytes int // the most bytes of entries in one message

	facts    replica.Facts
	protocol Protocol
	timeout  time.Duration
	out      coterie.Outbox
	inbound  Message

	started     bool
	origin      time.Time
	now         part.Instant
	heartbeatAt part.Instant
	expiresAt   part.Instant

	view   uint64 // durable: the replica ignores the primaries of lower views
	normal uint64 // durable: the newest view whose first log it has saved
	log    entryLog
	replay replayState

	commit    uint64
	emitted   uint64
	backlog   part.Backlog
	announced consensus.Leader
	questions part.Questions

	role
}

// role is the state within one view. A restart loses it.
type role struct {
	primary   int         // or nobody
	lead      *leadership // not nil on the primary
	copy      *logCopy    // not nil on a backup, and on a future primary that fetches the newest log
	collected part.Set
	newest    Message // the newest of the collected reports
	newestAt  int
}

// New returns a Replica. Errors begin with the name of the protocol.
func New(name string, cfg Config, protocol Protocol) (*Replica, error) {
	r := &Replica{PageBytes: 1 << 20, protocol: protocol, timeout: cmp.Or(cfg.Timeout, time.Second), role: role{primary: nobody}}
	roster, err := part.NewRoster(part.RosterConfig{
		Protocol: name, Field: "Members", ID: cfg.ID, Members: cfg.Members, Seed: cfg.Seed, Timeout: r.timeout, Warns: true,
	}, &r.out)
	if err != nil {
		return nil, err
	}
	r.Roster, r.Transfer = roster, part.NewTransfer(roster, r.timeout)
	return r, nil
}

// View returns the highest view that the replica has entered.
func (r *Replica) View() uint64 { return r.view }

// Normal returns the newest view in which the replica was the primary, or had the primary's log.
func (r *Replica) Normal() uint64 { return r.normal }

// Primary returns the primary that the replica follows, which can be the replica itself.
func (r *Replica) Primary() (member int, ok bool) { return r.primary, r.primary != nobody }

// Report returns a message with the view and a description of the log.
func (r *Replica) Report(kind Kind) []byte {
	m := Message{Kind: kind, View: r.view, Normal: r.normal, Index: r.log.last(), Commit: r.commit}
	return m.Encode()
}

// Enter gives up the current role, and promises to ignore lower views. The view may be the current one.
func (r *Replica) Enter(view uint64) {
	if r.lead != nil {
		r.abandonProposals()
	}
	r.Transfer.Abort()
	r.role = role{primary: nobody}
	r.extend()
	if view > r.view {
		r.view = view
		r.out.Save(r.Report(views))
	}
}

// Collect counts the Report of a member in the current view. With a majority, the replica fetches the newest log and leads.
func (r *Replica) Collect(from int, report Message) {
	if r.lead != nil || r.copy != nil {
		return
	}
	if r.collected == 0 || report.Newer(r.newest) {
		r.newest, r.newestAt = report, from
	}
	switch r.collected = r.collected.With(from); {
	case r.collected.Len() < r.Roster.Majority():
	case r.newest.Newer(Message{Normal: r.normal, Index: r.log.last()}):
		r.copyFrom(r.newestAt, r.newest.Index)
	default:
		r.becomePrimary()
	}
}

// extend restarts the timeout. Its random part separates competing replicas.
func (r *Replica) extend() {
	r.expiresAt = r.now + r.timeout + time.Duration(r.Roster.Rand.Int64N(int64(r.timeout/2)))
}

func (r *Replica) heartbeat() time.Duration { return r.timeout / 5 }

func (r *Replica) send(to int, m Message) {
	m.View = r.view
	r.Roster.Send(to, m.Encode())
}

// advance sets the clock. Its first call begins the incarnation.
func (r *Replica) advance(now time.Time) {
	if !r.started {
		r.started, r.origin = true, now
		r.questions = part.NewQuestions(r.Roster.Start())
		r.Roster.NameCalls(&r.facts.Names)
		r.extend()
		if r.view == 0 {
			r.saveCheckpoint()
		}
		if r.emitted = r.log.base; r.emitted > 0 {
			r.out.Emit(consensus.Installed{Index: r.emitted, Snapshot: r.Transfer.Current})
		}
		r.out.Emit(consensus.Upgraded{Version: 1})
	}
	r.now = max(r.now, now.Sub(r.origin))
}

// Step takes one message.
func (r *Replica) Step(now time.Time, sender coterie.NodeID, payload []byte) error {
	r.advance(now)
	from, ok, err := r.Roster.Admit(sender, payload)
	if greeting.Is(payload) {
		r.Roster.NameCalls(&r.facts.Names)
	}
	payload, _ = part.Unwrap(payload)
	switch {
	case !ok:
		return err
	case part.IsTransfer(payload):
		return r.Transfer.Step(r.now, from, payload)
	}
	m := &r.inbound
	if err := m.Decode(payload); err != nil {
		return err
	}
	switch {
	case m.Kind >= views && r.protocol.KindName(m.Kind) == "":
		return fmt.Errorf("%w: kind %d is not a message", wire.ErrMalformed, m.Kind)
	case m.Kind >= FirstOwn:
		r.protocol.Step(from, *m)
	case m.Kind == Prepare && m.View >= r.view:
		r.handlePrepare(from, m, payload)
	case m.View == r.view:
		r.stepInView(from, m, payload)
	}
	return nil
}

func (r *Replica) stepInView(from int, m *Message, payload []byte) {
	fromSource := r.copy != nil && from == r.copy.source
	switch {
	case m.Kind == PrepareOK && r.lead != nil:
		r.handlePrepareOK(from, m)
	case m.Kind == GetState:
		r.handleGetState(from, m.Index)
	case m.Kind == NewState && fromSource:
		r.receive(m, payload)
	case m.Kind == snapshot && fromSource:
		r.handleSnapshot(m)
	case m.Kind == read && r.lead != nil:
		r.handleRead(from, m)
	case m.Kind == readOK:
		r.handleReadOK(m)
	}
}

// Tick sends heartbeats, and gives up a silent primary. A primary without a majority gives itself up.
func (r *Replica) Tick(now time.Time) {
	r.advance(now)
	if r.now < r.heartbeatAt {
		return
	}
	r.heartbeatAt = r.now + r.heartbeat()
	expired := r.now >= r.expiresAt
	if expired {
		r.Enter(r.view)
	}
	if r.lead != nil {
		r.lead.roundDue = true
	} else if r.primary == nobody {
		r.protocol.Tick(expired)
	}
}

// Ready ends a batch.
func (r *Replica) Ready() coterie.Ready {
	if !r.started {
		return r.out.Take()
	}
	r.Roster.Ready(r.origin.Add(r.now))
	r.Transfer.Ready(r.now)
	if r.copy != nil {
		r.continueCopy()
	}
	if r.lead != nil {
		r.sendPrepares()
	}
	r.askForReads()
	if leader := (consensus.Leader{ID: r.leader(), Term: r.view}); leader != r.announced {
		r.announced = leader
		r.out.Emit(leader)
	}
	r.emitCommitted()
	r.out.Wake(r.origin.Add(r.heartbeatAt))
	return r.out.Take()
}

// leader returns the node that takes proposals, or "".
func (r *Replica) leader() coterie.NodeID {
	if r.primary == nobody || r.lead != nil && !r.lead.established {
		return ""
	}
	return r.Roster.IDs[r.primary]
}

func (r *Replica) emitCommitted() {
	if r.emitted >= r.commit || r.backlog.Bytes >= maxPendingBytes {
		return
	}
	entries, size := r.log.page(r.emitted, r.commit, maxPendingBytes-r.backlog.Bytes)
	r.out.Emit(consensus.Committed{Index: r.emitted + 1, Entries: entries})
	r.emitted += uint64(len(entries))
	r.backlog.Add(r.emitted, size)
	if r.lead != nil {
		r.lead.pendingBytes -= size
	}
}

// Applied says that the state machine has applied all entries through an index.
func (r *Replica) Applied(now time.Time, index uint64) {
	r.advance(now)
	r.backlog.Applied(index)
}

// Attach implements consensus.Owned. A Replica needs no ability of its owner.
func (r *Replica) Attach(consensus.Owner) *consensus.Shared { return &r.facts }
