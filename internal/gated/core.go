package gated

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// Config configures a Core. ID, Members and Source are required, and either Recoverer or Remedy.
type Config struct {
	ID coterie.NodeID
	// Members appends the nodes whose directories this node remembers. The Core calls it in each batch, so they may change.
	Members  func([]coterie.NodeID) []coterie.NodeID
	Settings []greeting.Setting
	Source   rand.Source // must differ in each incarnation

	// Patience is how long after its start the node waits for the verdicts of its peers; see Status. Default 1 s.
	Patience time.Duration
	Hold     bool // the inner Core gets its first Tick only when the node is judged, and is neither lost nor rejected

	Recoverer Recoverer // recovers a lost disk; without it the node stops
	Accept    bool      // without a Recoverer: the operator has decided that the directory counts, even if it has lost data
	Remedy    string    // completes "If that directory is gone, ..." in the error of a node that stops
}

// Fixed returns a Config.Members for members that never change.
func Fixed(members []coterie.NodeID) func([]coterie.NodeID) []coterie.NodeID {
	members = slices.Clone(members)
	return func(ids []coterie.NodeID) []coterie.NodeID { return append(ids, members...) }
}

const (
	retry      = time.Second // greeting.Config.Retry
	maxClients = 1024        // greeting.Config.Clients: nodes that only coordinate are not members, and there can be many
)

// Core wires a greeting.Gate around a Core that knows nothing of handshakes. The inner Core gets only the messages of Open peers.
// The gate's record stands among the inner Core's records, from the first start with members on.
// It has no type parameter, because each importer of a protocol would then compile it again.
type Core struct {
	Inner coterie.Core

	cfg      Config
	gate     *greeting.Gate
	record   greeting.Record
	backlog  greeting.Backlog
	journal  interleaving
	recovery recovery
	settings settingsCheck
	misfits  misfits
	contacts firstContacts
	status   Status
	out      coterie.Outbox

	members, scratch []coterie.NodeID

	now          time.Time
	deadline     time.Time // the end of the wait for verdicts; zero before the first Tick
	wake         time.Time // the time of the inner Core's next Tick
	running      bool      // the inner Core has had its first Tick
	stopped      bool
	asksPrevious bool // see handshakeWithFormer
}

// NewCore wraps a Core that has not started.
func NewCore(inner coterie.Core, cfg Config) *Core {
	cfg.Patience = cmp.Or(cfg.Patience, time.Second)
	return &Core{
		Inner:    inner,
		cfg:      cfg,
		gate:     greeting.NewGate(greeting.Config{ID: cfg.ID, Retry: retry, Clients: maxClients}),
		record:   greeting.NewRecord(cfg.ID),
		contacts: firstContacts{},
		settings: settingsCheck{sum: greeting.SettingsChecksum(cfg.Settings)},
	}
}

// Replay rejects the journal of another node.
// On that journal this node would lack the writes that it has acknowledged, see greeting.Record.Replay.
func (c *Core) Replay(record []byte) error {
	if !greeting.IsRecord(record) {
		c.journal.inner()
		return c.Inner.Replay(record)
	}
	c.journal.own()
	return c.record.Replay(record)
}

// At tells the time of a typed call of the inner Core.
func (c *Core) At(now time.Time) { c.now = now }

// Running reports whether the inner Core has had its first Tick; see Config.Hold.
// Before that, a call of the inner Core could claim an epoch that is used already; see Status.mayAct.
func (c *Core) Running() bool { return c.running }

// Tick implements coterie.Core.
func (c *Core) Tick(now time.Time) {
	c.now = now
	due := func(at time.Time) bool { return !at.IsZero() && !now.Before(at) }
	switch {
	case c.deadline.IsZero():
		c.start()
	// A held or stopped Core may have lost its disk, see Status.mayAct.
	case c.running && due(c.wake):
		c.Inner.Tick(now)
	}
	if !c.status.Judged || c.record.Lost() {
		c.review()
	}
	if due(c.misfits.due) {
		silence := misfitSilence
		// A short outage of the former peers must not let this node begin a second group, see handshakeWithFormer.
		if c.asksPrevious {
			silence = previousSilence
		}
		c.misfits.sendHandshakes(now, silence, c.gate, &c.out)
		c.review()
	}
}

func (c *Core) start() {
	c.deadline = c.now.Add(c.cfg.Patience)
	// A held Core could otherwise act on a lost disk, see Status.mayAct.
	if !c.cfg.Hold {
		c.run()
	}
	// A mark that no peer has confirmed stays: the last incarnation may have worked on an older copy already.
	// A new mark would include that work, which the Recoverer could then take for work that the peers have seen.
	// It would overlook the lost changes, and the replicas would diverge.
	hasRun := c.record.HasIdentity()
	if c.record.Confirmed() || !hasRun {
		c.takeOwnMark()
	}
	c.followMembers()
	c.handshakeWithFormer()
	// A node that lists no members, not even itself, has chosen to remember no directories. Its name may change, as in a dynamic group.
	if !hasRun && len(c.members) == 0 {
		c.record.StartPassing(c.cfg.Source)
		c.say()
		return
	}
	c.record.Start(c.gate, c.cfg.Source, c.say)
	c.status.Doubted = hasRun
	c.emitIncarnation()
}

func (c *Core) run() {
	if c.asksPrevious {
		c.gate.SetPeers(c.members...)
	}
	c.running = true
	c.Inner.Tick(c.now)
}

func (c *Core) beginIncarnation() {
	c.record.BeginIncarnation(c.cfg.Source)
	c.emitIncarnation()
	c.say()
}

func (c *Core) emitIncarnation() {
	directory := c.record.Directory()
	c.status.tag = directory.Tag()
	c.out.Emit(c.status)
}

func (c *Core) say() {
	c.gate.Say(c.record.Directory(), c.record.Lost(), slices.Concat(c.cfg.Settings, c.recovery.given)...)
}

// followMembers sends a handshake to the current members of the inner Core.
func (c *Core) followMembers() (changed bool) {
	c.scratch = c.cfg.Members(c.scratch[:0])
	if slices.Equal(c.scratch, c.members) {
		return false
	}
	c.members, c.scratch = c.scratch, c.members
	c.gate.SetPeers(c.members...)
	c.misfits.keep(c.gate.Has)
	return true
}

// handshakeWithFormer lets a held node whose new settings leave it alone ask its former peers. If they still run, they reject it.
// Otherwise the node would be a second group beside them, with higher epochs than theirs.
func (c *Core) handshakeWithFormer() {
	if !c.cfg.Hold || c.gate.Len() > 0 || c.record.Agreed() == c.settings.sum {
		return
	}
	previous := c.record.KnownPeers()
	c.gate.SetPeers(previous...)
	c.asksPrevious = len(previous) > 0
}

// Step gives the inner Core the messages that count.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	c.now = now
	switch {
	// The node could break the promises of its lost disk, see onLoss.
	case c.stopped:
		return nil
	case from == c.cfg.ID:
		return c.Inner.Step(now, from, payload)
	case greeting.Is(payload):
		return c.onHandshake(from, payload)
	}
	verdict := c.backlog.Admit(c.gate, from, payload)
	if verdict == greeting.Refused && !c.gate.Has(from) { // a client does not send a handshake by itself when its settings are corrected
		c.gate.Ask(from)
	}
	// Suppose that b gives a promise, and is wiped. The inner Core would count a response of b that breaks this promise.
	// It could lose an acknowledged write, or elect a second leader.
	if verdict != greeting.Open {
		return nil
	}
	message, tag := greeting.Unwrap(payload)
	if tag == 0 {
		c.noteMissingHandshake(from)
	}
	// A held Core could answer from a lost disk, see Status.mayAct.
	if !c.running {
		return nil
	}
	return c.Inner.Step(now, from, message)
}

// noteMissingHandshake ends the wait for verdicts if a member speaks without a handshake. A Core without a gate gives no verdict.
func (c *Core) noteMissingHandshake(id coterie.NodeID) {
	news := c.gate.NoteMissingHandshake(id)
	if news {
		c.review()
	}
}

func (c *Core) onHandshake(from coterie.NodeID, payload []byte) error {
	r, err := c.gate.Step(from, payload, 0, &c.out)
	if r.Peer == "" {
		return err
	}
	delete(c.contacts, from)
	if r.Stranger {
		c.out.Emit(greeting.StrangerError{Peer: from})
	} else if r.News {
		c.out.Emit(r)
	}
	if m, ok := c.gate.Member(from); ok {
		c.misfits.heard(c.now, m)
		// A node that ignored the verdict could break its previous promises at the peers that know no better; see onLoss.
		if r.Ours.Lost() && !isMisfit(m) { // a misfit may mean a node of another group
			c.onLoss(from)
		}
	}
	c.review()
	for _, payload := range c.backlog.Take(c.gate, from) {
		// The handshake may have stopped this node, see onLoss.
		if c.running {
			message, _ := greeting.Unwrap(payload)
			err = cmp.Or(err, c.Inner.Step(c.now, from, message))
		}
	}
	return err
}

// Ready adds the handshakes and the gate's record to the effects of the inner Core.
func (c *Core) Ready() coterie.Ready {
	changed := c.followMembers()
	if changed && !c.record.HasIdentity() && !c.stopped {
		c.beginIncarnation()
	}
	if changed {
		c.say()
		c.review()
	}
	memory, memoryChanged := c.gate.Flush(c.now, &c.out)
	if !c.stopped { // the accuser may belong to another group, see stop
		c.record.Remember(memory, memoryChanged)
	}

	r := c.Inner.Ready()
	c.wake = r.Wake
	c.scheduleTick()
	// The peer could count these messages, although its quorums need not meet this node's quorums.
	// Each side could then decide on its own value.
	if !c.misfits.due.IsZero() { // a rejected peer may have forgotten this node's handshake, and take it for a node without a gate
		r.Send = slices.DeleteFunc(r.Send, func(e coterie.Envelope) bool { return c.gate.Refusal(e.To) != nil })
	}
	released := c.journal.pass(&r)
	// A compaction may release the gate's record. Without a new one, this node would accept a wiped peer after its next restart.
	// That peer would count without the writes that it has acknowledged.
	if c.record.Unsaved() || (released && c.record.HasIdentity()) {
		c.journal.add(&r, c.record.Take())
	}
	own := c.out.Take()
	r.Send = join(own.Send, r.Send)
	r.Events = join(own.Events, r.Events)
	r.Wake = own.Wake
	tag := c.gate.Tag() // Seal may go on to a new incarnation, which must not get the promises of a lost disk
	r = c.gate.Seal(r)
	r.Send = c.addEnvelopes(r.Send, tag)
	return r
}

func (c *Core) scheduleTick() {
	if c.running {
		c.out.Wake(c.wake)
	}
	if !c.status.Judged && !c.stopped {
		c.out.Wake(c.deadline)
	}
	c.out.Wake(c.recovery.until)
	c.out.Wake(c.misfits.due)
}

func join[T any](own, core []T) []T {
	if len(own) == 0 {
		return core
	}
	return slices.Concat(own, core)
}
