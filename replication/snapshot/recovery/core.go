package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// RolledBack is the event of a node that has undone orphans. [Core.Unwrap] returns another Core from then on.
type RolledBack struct {
	From, To uint64 // numbers of the newest step before and after; 0 is the initial state
}

// Failed is the event of a node that has stopped. Config.State or Config.Restore has failed, or the wrapped Core has
// rejected a step that it took before.
type Failed struct{ Err error }

// Core is a wrapped [coterie.Core]. It is not safe for concurrent use.
//
// Invariants:
//   - A step number is never used twice. Its high bits count the node's restarts and rollbacks.
//   - A node takes a number only if it knows all earlier losses of the number's owner. So a higher number in a vector
//     never hides a lost number.
type Core struct {
	cfg      Config
	settings uint32 // hash of Members and Method
	self     int
	inner    coterie.Core
	out      coterie.Outbox
	err      error

	started                             time.Time // zero before the first call with a time
	innerWake, statusDue, checkpointDue time.Time

	vector Vector     // the vector of the current state
	stable Vector     // each member can restore its state through this step from its disk
	lost   []link.Set // each member's lost steps
	peers  []peer

	round       uint64
	checkpoints []checkpoint // oldest first; no rollback goes beyond the first
	records     int          // in the journal
	log         []*step      // after the first checkpoint
	logBytes    int
	unsaved     int     // bytes
	copies      []*step // steps of any member that are not known to be durable
	recovering  bool    // the node collects the copies of its steps

	events []waiting[any]
	sends  []waiting[coterie.Envelope]
}

type peer struct {
	checkpoints []Vector // from its last status
	fence       uint64   // while its horizon is lower, it is recovering
	answered    bool     // it has returned its copies to this node
}

// waiting is an effect of a step that may not leave yet.
type waiting[T any] struct {
	vector Vector
	effect T
}

// Wrap returns a Core that runs core, which must be in its initial state. After a restart, Config.Restore replaces
// core. The error names each wrong field of the Config.
func Wrap(core coterie.Core, cfg Config) (*Core, error) {
	cfg, err := cfg.resolve()
	if core == nil {
		err = errors.Join(err, errors.New("the core is nil"))
	}
	if err != nil {
		return nil, fmt.Errorf("recovery: %w", err)
	}
	n, settings := len(cfg.Members), []byte{byte(cfg.Method)}
	for _, id := range cfg.Members {
		settings = wire.AppendString(settings, id)
	}
	return &Core{
		cfg: cfg, settings: crc32.ChecksumIEEE(settings), self: slices.Index(cfg.Members, cfg.ID), inner: core,
		vector: make(Vector, n), stable: make(Vector, n), lost: make([]link.Set, n), peers: make([]peer, n),
	}, nil
}

// Unwrap returns the wrapped Core for reading. Its state may still be rolled back. Change it by Input only.
// Call Unwrap for each use, because a rollback replaces the wrapped Core; sim.World.Core keeps the first one.
func (c *Core) Unwrap() coterie.Core { return c.inner }

// Input passes a request from outside to the wrapped Core's Step, with an empty sender. The request is safe from
// rollbacks once an event of its step has come. While the node recovers or pauses, the error is [coterie.ErrOverloaded].
func (c *Core) Input(now time.Time, payload []byte) error {
	c.start(now)
	return c.execute(now, fromInput, nil, payload)
}

// Step takes one message.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	place, member := slices.BinarySearch(c.cfg.Members, from)
	m, err := c.decode(payload, kindData, kindResponse)
	switch {
	case !member:
		return fmt.Errorf("recovery: sender %q is not in Config.Members", from)
	case err != nil:
		return fmt.Errorf("recovery: message from %q: %w", from, err)
	}
	switch c.start(now); {
	case c.err != nil:
	case m.kind == kindAsk:
		c.onAsk(place, &m)
	case m.kind == kindResponse:
		c.onResponse(place, &m)
	case c.recovering:
	case m.kind == kindStatus:
		c.onStatus(place, &m)
	case m.kind == kindCopied:
		c.onCopied(place, &m)
	case !c.knows(m.stable) || !c.knows(m.vector) || c.isOrphan(m.vector) || c.isFenced(m.vector):
	case m.kind == kindCopy:
		c.keepCopies(place, &m)
	default:
		c.keepCopies(place, &m)
		c.enterRound(m.round)
		return c.execute(now, place, m.vector, m.body)
	}
	return c.err
}

// Tick runs the timers.
func (c *Core) Tick(now time.Time) {
	if c.start(now); c.err != nil {
		return
	}
	if !c.innerWake.IsZero() && !now.Before(c.innerWake) {
		_ = c.execute(now, fromTick, nil, nil) // a paused node ticks later
	}
	if !now.Before(c.checkpointDue) || c.paused() {
		c.checkpointDue = now.Add(c.cfg.CheckpointEvery)
		if c.cfg.Method != Coordinated || c.self == 0 || c.paused() {
			c.Checkpoint(now)
		}
	}
	if !now.Before(c.statusDue) {
		c.statusDue = now.Add(c.cfg.Interval)
		c.announce()
	}
}

// Ready returns the effects that may leave. No message is Early, so the node may count its own records as durable.
func (c *Core) Ready() coterie.Ready {
	if c.err != nil {
		return c.out.Take()
	}
	if c.cfg.Method == Pessimistic || c.unsaved > maxUnsaved {
		c.saveLog()
	}
	c.releaseSends()
	c.commit()
	if !c.paused() {
		c.out.Wake(c.innerWake)
	}
	c.out.Wake(c.statusDue)
	c.out.Wake(c.checkpointDue)
	return c.out.Take()
}

func (c *Core) paused() bool {
	return c.recovering || len(c.checkpoints) >= maxCheckpoints || c.logBytes+len(c.events)*link.Overhead > c.cfg.MaxBytes
}

// execute makes a new step.
func (c *Core) execute(now time.Time, from int, dependencies Vector, payload []byte) error {
	if c.err != nil {
		return c.err
	}
	if c.paused() {
		return fmt.Errorf("recovery: %w: the node waits for the other members", coterie.ErrOverloaded)
	}
	s := &step{
		owner: c.self, from: from, previous: c.vector[c.self], vector: slices.Clone(c.vector), holders: 1 << c.self,
		time: c.started.UnixNano() + int64(now.Sub(c.started)), payload: bytes.Clone(payload),
	}
	s.vector.merge(dependencies)
	s.vector[c.self] = max(s.previous, c.horizon(c.self)) + 1
	ready, err := c.apply(s)
	if err != nil {
		return err
	}
	if c.innerWake = ready.Wake; !ready.Wake.IsZero() {
		c.innerWake = c.started.Add(ready.Wake.Sub(c.started)) // back on the monotonic clock
	}
	c.logStep(s)
	for _, e := range ready.Send {
		c.sends = append(c.sends, waiting[coterie.Envelope]{s.vector, e})
	}
	for _, event := range ready.Events {
		c.events = append(c.events, waiting[any]{s.vector, event})
	}
	return nil
}

// apply runs a step as a batch of its own, so that a replay has the same batches.
func (c *Core) apply(s *step) (ready coterie.Ready, err error) {
	switch now := time.Unix(0, s.time).UTC(); s.from {
	case fromTick:
		c.inner.Tick(now)
	case fromInput:
		err = c.inner.Step(now, "", s.payload)
	default:
		err = c.inner.Step(now, c.cfg.Members[s.from], s.payload)
	}
	if err != nil {
		return ready, err
	}
	c.vector = s.vector
	return c.inner.Ready(), nil
}

func (c *Core) send(place int, m message) { c.out.Send(c.cfg.Members[place], c.encode(m)) }

func (c *Core) save(m message) {
	c.records++
	c.out.Save(c.encode(m))
}

func (c *Core) fail(err error) {
	c.err = fmt.Errorf("recovery: %w", err)
	c.out.Emit(Failed{c.err})
}
