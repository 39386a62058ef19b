package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/fragment"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/transport/host"
)

// Driver runs a Core as a coterie.Replica. It batches proposals and reads, and applies the decided entries on a
// goroutine of its own. It keeps the sessions, by which a command is applied exactly once. It takes and sends
// snapshots, and gives the log its clock. The Node of a protocol wraps a Driver and adds its own calls by Do.
//
// A Driver owns the goroutine of its host, one for the state machine, one for chunks of snapshots, and one while it
// writes a snapshot. All have ended when Close returns nil. Its methods are safe for concurrent use.
type Driver[C Core] struct{ driver }

// driver is the part of a Driver that does not name the type of the core. If it were generic, each package that imports a
// protocol would compile it again.
type driver struct {
	cfg     Config
	id      coterie.NodeID
	host    *host.Host[Core]
	run     applier
	forward *forwarder  // nil without Config.Forward
	own     []io.Closer // the resources that StartNode opened, to be closed in order
	unwatch func()      // ends the reports of closed connections

	comparer       comparer  // the core, in a Byzantine group
	forwardWarning sync.Once // see warnOfForward

	fit   fit
	pacer *replica.Pacer
	used  atomic.Bool // the state machine has got a command or a snapshot

	meter   meter
	calls   calls
	waiters sync.Pool  // holds *waiter
	mu      sync.Mutex // guards desk and refusal
	desk    *desk[*waiter]
	refusal error // why nothing is accepted any more; nil while it is

	done    batch[*waiter]                 // the last batch, whose slices are used again; of the host's goroutine
	drain   func(now time.Time, core Core) // hands the batch to the core
	applied atomic.Uint64                  // for the core
	clock   atomic.Int64                   // the log's, as applied
	telling atomic.Bool                    // a call that tells the core of applied is in progress
	tell    func(now time.Time, core Core) // that call

	status struct {
		sync.Mutex
		leader    coterie.NodeID
		term      uint64
		committed uint64
		reign     context.Context // ends when there is another leader or term, or the driver stops
		endReign  context.CancelFunc
	}

	answers []answered // only the applying goroutine uses it

	closing  sync.Once
	closeErr error
}

// waiter is a call that waits for an answer. Waiters are reused.
type waiter struct {
	answer chan Outcome  // holds one, so that answering never blocks; nil if nobody waits for an entry of the driver's own
	tick   bool          // such an entry, of which only one is proposed at a time
	began  time.Duration // the time of a caller's proposal, by meter.now

	inspect func(*Machine) error // for a read: runs in place of the query
}

var errStopped = fmt.Errorf("consensus: %w", coterie.ErrClosed)

// Start replays the journal into the core, restores the state machine from the snapshot it names, and runs both until
// Close. The core is the driver's from now on. Start returns ErrCorruptSnapshot if the file of that snapshot is
// damaged.
func Start[C Core](core C, cfg Config) (*Driver[C], error) {
	d := new(Driver[C])
	if err := d.start(core, cfg); err != nil {
		return nil, err
	}
	return d, nil
}

func (d *driver) start(core Core, cfg Config) error {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return err
	}
	d.cfg = cfg
	d.id = cfg.Transport.LocalID()
	d.pacer = replica.NewPacer()
	d.desk = newDesk[*waiter](cfg.MaxPending, cfg.MaxPendingBytes)
	d.drain, d.tell, d.meter.started = d.drainBatch, d.tellApplied, time.Now()
	d.waiters.New = func() any { return &waiter{answer: make(chan Outcome, 1)} }
	d.status.reign, d.status.endReign = context.WithCancel(context.Background())
	d.run = applier{applied: d.answerApplied, post: func(f func(time.Time, Core)) {
		_ = d.host.Post(f) // ended: nobody asks
	}}
	err := d.run.init(cfg, replica.Config{
		Node: d.id, Incarnation: rand.Uint64(), Read: d.answerRead, Stopped: d.answerAll, Closed: errStopped, Diverged: d.diverged,
		Matched: d.matched, Leader: &replica.Leader{State: d.leaderState, Wall: cfg.Clock, Propose: d.proposeOwn, Compare: d.CompareStates},
	})
	if err != nil {
		return err
	}
	if d.comparer, _ = core.(comparer); d.comparer == nil {
		d.run.machine.compare = d.run.Compare
	}
	link := cfg.Transport
	if cfg.members != nil {
		link = directed{link, cfg.members}
	}
	d.host, err = replica.Host(d.run.Applier, core, host.Config{
		Transport: fragment.New(link), Journal: cfg.Journal, Handle: d.handle, Check: cfg.Check, Log: cfg.Log,
		CloseTimeout: cfg.CloseTimeout, TooLarge: tooLarge(core),
	})
	if err != nil {
		return err
	}
	if err := replica.Restore[Installed](d.run.Applier); err != nil {
		return err
	}
	if settle := d.run.machine.app.Settle; settle != nil && !d.used.Load() && d.fit.outdated.Load() != nil {
		d.desk.limits = settle()
	}
	if cfg.Forward != nil {
		d.forward = newForwarder(forwardLink{fragment.New(cfg.Forward), &d.fit}, d)
	}
	d.unwatch = d.watchPeers(core)
	d.run.Run()
	return nil
}

// handle takes the core's events, on the host's goroutine.
func (d *driver) handle(now time.Time, event any) {
	shown := true // to Config.Event
	switch e := event.(type) {
	case Committed:
		d.status.Lock()
		d.status.committed = e.Index + uint64(len(e.Entries)) - 1
		d.status.Unlock()
		shown = false
	case Rejected:
		d.reject(e)
		shown = false
	case ReadAt, ReadChunk, WriteChunk, replica.Agreed:
		shown = false
	case replica.Outdated:
		d.fit.outdated.Store(&e)
		shown = false
	case replica.Pace:
		d.pacer.Set(e)
		shown = false
	case Installed:
		d.status.Lock()
		d.status.committed = max(d.status.committed, e.Index)
		d.status.Unlock()
	case Done:
		d.calls.Answer(e.ID, e.Err)
	case Upgraded:
		d.mu.Lock()
		d.desk.upgraded = true
		d.mu.Unlock()
	case replica.Unanimous:
		d.mu.Lock()
		d.desk.unanimous = true
		d.mu.Unlock()
	case Leader:
		d.status.Lock()
		d.status.leader, d.status.term = e.ID, e.Term
		d.status.endReign()
		d.status.reign, d.status.endReign = context.WithCancel(context.Background())
		d.status.Unlock()
	}
	d.run.route(event)
	if shown && d.cfg.Event != nil {
		d.cfg.Event(now, event)
	}
}

// drainBatch hands the core all that has been asked since the last time.
func (d *driver) drainBatch(now time.Time, core Core) {
	wall := replica.StampOf(d.cfg.Clock())
	d.mu.Lock()
	if d.desk.onlyReads() {
		// Reads wait for no disk. A busy node would therefore serve them one by one, with a round of its goroutines for
		// each. Callers that are about to ask go first.
		d.mu.Unlock()
		runtime.Gosched()
		d.mu.Lock()
	}
	d.desk.clock.See(now, d.clock.Load())
	if !d.used.Load() && (d.desk.upgraded || d.fit.allCurrent()) {
		d.desk.beginWithLimits(new(waiter))
	}
	if d.desk.needsEpoch() {
		d.desk.beginEpoch(rand.Uint64(), new(waiter))
	}
	b := d.desk.take(now, wall, d.done)
	d.mu.Unlock()
	for _, p := range b.proposals {
		core.Propose(now, p.id, b.buf[p.begin:p.end:p.end])
	}
	if b.readID != 0 {
		// The time is read again, because some of these reads were asked after the host had read now. A pause in
		// between may have been longer than the lease that held then.
		core.Read(time.Now(), b.readID)
	}
	d.done = batch[*waiter]{proposals: b.proposals}
}

func (d *driver) tellApplied(now time.Time, core Core) {
	d.telling.Store(false) // before the load, so that a later Apply reports again
	core.Applied(now, d.applied.Load())
}

func (d *driver) reject(e Rejected) {
	d.mu.Lock()
	who, ok := d.desk.answered(e.ID)
	reads := d.desk.answeredRead(e.ID)
	d.desk.rejected(e.ID)
	d.mu.Unlock()
	if ok {
		d.answer(who, Outcome{ID: e.ID, Err: e.Err})
	}
	for _, r := range reads {
		r.who.answer <- Outcome{Err: e.Err}
	}
}

func (d *driver) answer(who *waiter, o Outcome) {
	switch {
	case who.tick:
		d.run.Answered()
	case who.answer != nil:
		who.answer <- o
	}
}

// Propose replicates a command and returns the result of the state machine. It is not tried again; a Session does that
// without applying it twice. Beside the errors of coterie.Replica: if ctx ends first the error is ctx.Err(), and
// ErrUnknownOutcome too unless the command has not left this node. The command may be changed after the return.
func (d *driver) Propose(ctx context.Context, command []byte) ([]byte, error) {
	o, err := d.propose(ctx, &envelope{kind: kindPlain, body: command})
	if err == nil || !callopt.Forwards(ctx) {
		return o.Result, err
	}
	result, failure := d.passOn(ctx, err, ask{verb: verbPropose, body: command})
	if errors.Is(failure, errUnreachable) { // nothing was done, and the caller knows only the errors of coterie.Replica
		failure = fmt.Errorf("%w: %w", err, failure)
	}
	return result, failure
}

// ProposeAs is Propose of one try of a session's command: of all tries with one Tag at most one is applied, and all
// that are answered give its result. Use a Session, which numbers and retries.
func (d *driver) ProposeAs(ctx context.Context, tag Tag, command []byte) ([]byte, error) {
	if tag.Low == 0 || tag.Low > tag.Seq {
		return nil, fmt.Errorf("consensus: Tag.Low %d is not from 1 to Tag.Seq %d", tag.Low, tag.Seq)
	}
	o, err := d.propose(ctx, &envelope{kind: kindOf, tag: tag, body: command})
	if err != nil {
		return d.passOn(ctx, err, ask{verb: verbPropose, tag: tag, body: command})
	}
	return o.Result, nil
}

// OpenSession opens a session and returns its id. One whose answer is lost stays open until it expires.
func (d *driver) OpenSession(ctx context.Context) (id uint64, err error) {
	o, err := d.propose(ctx, &envelope{kind: kindOpen, limits: d.cfg.limits()})
	if err == nil {
		return o.Index, nil
	}
	answer, err := d.passOn(ctx, err, ask{verb: verbOpen})
	if err != nil {
		return 0, err
	}
	return decodeSession(answer)
}

// EndSession makes the replicas forget a session.
func (d *driver) EndSession(ctx context.Context, id uint64) error {
	_, err := d.propose(ctx, &envelope{kind: kindEnd, tag: Tag{Session: id}})
	if err != nil {
		_, err = d.passOn(ctx, err, ask{verb: verbEnd, id: id})
	}
	return err
}

func (d *driver) propose(ctx context.Context, e *envelope) (Outcome, error) {
	if err := ctx.Err(); err != nil {
		return Outcome{}, err
	}
	if err := d.run.check(e, d.Status); err != nil {
		return Outcome{}, err
	}
	if err := d.fit.check(d.cfg.Transport, len(e.body)); err != nil {
		return Outcome{}, err
	}
	if d.pacer.Limits() {
		if err := d.pacer.Wait(ctx, d.Done(), len(e.body)+maxHeader); err != nil {
			return Outcome{}, err
		}
	}
	w := d.waiters.Get().(*waiter)
	defer d.waiters.Put(w) // no other goroutine uses it then: it leaves the desk before its answer, or by abandon
	w.began = d.meter.now()
	id, err := d.ask(e, w, callopt.IsSecret(ctx))
	if err != nil {
		return Outcome{}, err
	}
	o, err := d.await(ctx, id, w)
	d.meter.end(w.began, err)
	return o, err
}

func (d *driver) await(ctx context.Context, id uint64, w *waiter) (o Outcome, err error) {
	if ctx.Done() == nil { // a select would cost more than all the rest of this
		o = <-w.answer
		return o, o.Err
	}
	select {
	case o = <-w.answer:
	case <-ctx.Done():
		d.mu.Lock()
		waited, handed := d.desk.abandon(id)
		d.mu.Unlock()
		switch {
		case waited && handed:
			err = fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, ctx.Err())
		case waited:
			err = ctx.Err()
		default:
			o = <-w.answer // it is on its way
		}
	}
	if err == nil {
		err = o.Err
	}
	return o, err
}

// ask adds a proposal to the batch. The first of a batch makes the host drain it.
func (d *driver) ask(e *envelope, w *waiter, secret bool) (id uint64, err error) {
	d.mu.Lock()
	if err = d.refusal; err == nil {
		err = d.desk.room(len(e.body) + maxHeader)
	}
	if err != nil {
		d.mu.Unlock()
		return 0, err
	}
	first := d.desk.empty()
	d.isolate(secret)
	id = d.desk.propose(e, w)
	d.isolate(secret)
	d.mu.Unlock()
	if first {
		_ = d.host.Post(d.drain) // if it has ended, everyone who waits is told
	}
	return id, nil
}

// isolate begins an epoch. An entry between two such calls has an epoch of its own, so no other entry reveals its Unique.
func (d *driver) isolate(secret bool) {
	if secret && d.desk.upgraded && !d.desk.unanimous {
		d.desk.propose(&envelope{kind: kindEpoch, epoch: epochOf(rand.Uint64())}, new(waiter)) // the global source is unpredictable
	}
}

// Read answers a query linearizably. All reads that wait for one round of the core share it. If ctx ends first the
// error is ctx.Err(). The query may be changed after the return.
func (d *driver) Read(ctx context.Context, query []byte) ([]byte, error) {
	return d.read(ctx, query, nil)
}

func (d *driver) read(ctx context.Context, query []byte, inspect func(*Machine) error) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	w := d.waiters.Get().(*waiter)
	w.inspect = inspect
	d.mu.Lock()
	err := d.refusal
	if err == nil {
		err = d.desk.room(len(query))
	}
	if err != nil {
		d.mu.Unlock()
		d.waiters.Put(w)
		return nil, err
	}
	first := d.desk.empty()
	d.desk.read(query, w)
	d.mu.Unlock()
	if first {
		_ = d.host.Post(d.drain) // if it has ended, everyone who waits is told
	}
	select {
	case o := <-w.answer:
		d.waiters.Put(w)
		return o.Result, o.Err
	case <-ctx.Done():
		return nil, ctx.Err() // the waiter is left to its answer
	}
}

// Do runs f with the core between two of its steps and waits for f to return: for a protocol's own calls. Its errors
// are the host's: ctx.Err() or ErrClosed (wrapped) only if f has not run and never will. f must not block, and may not
// call the Driver.
func (d *Driver[C]) Do(ctx context.Context, f func(now time.Time, core C)) error {
	return d.do(ctx, func(now time.Time, core Core) { f(now, core.(C)) })
}

func (d *driver) do(ctx context.Context, f func(now time.Time, core Core)) error {
	return d.host.Do(ctx, f)
}

// Snapshot writes a snapshot of all that has been applied and gives it to the core, which may then compact its log. The
// driver also does so by itself, at the intervals in Config. Snapshot does not wait for the pause after a failed snapshot.
// The error is ErrOverloaded while another snapshot is being written. A [Durable] state machine is synced, and not copied.
func (d *driver) Snapshot(ctx context.Context) error { return d.run.Snapshot(ctx) }

// Status returns this node's present view of the cluster.
func (d *driver) Status() coterie.Status {
	d.status.Lock()
	defer d.status.Unlock()
	return coterie.Status{
		ID: d.id, Leader: d.status.leader, Term: d.status.term, Committed: d.status.committed, Applied: d.applied.Load(),
	}
}

// Done is closed when the driver has stopped, by Close or by itself.
func (d *driver) Done() <-chan struct{} { return d.run.Done() }

// Err tells why the driver stopped by itself: the host's error, a corrupt snapshot, a log of a newer version. It is
// nil while it runs and after a Close.
func (d *driver) Err() error { return d.run.Err() }

// Close stops the driver and waits for its goroutines. A pending proposal gets ErrClosed, and also ErrUnknownOutcome if
// it had reached the core. Close returns Err, or host.ErrJournalStuck if a sync hangs. Closing twice is harmless.
func (d *driver) Close() error { return d.CloseWith(nil) }

// CloseWith closes the driver and then, in order, everything else that was opened for it. A journal that hangs in a
// sync is left open, because its Close would wait for that sync.
func (d *driver) CloseWith(own []io.Closer) error {
	d.closing.Do(func() {
		err := d.halt()
		own = append(d.own, own...)
		if errors.Is(err, host.ErrJournalStuck) {
			own = slices.DeleteFunc(own, func(c io.Closer) bool { _, journal := c.(coterie.Journal); return journal })
		}
		if d.closeErr = err; len(own) > 0 {
			d.closeErr = errors.Join(err, closeAll(own))
		}
	})
	return d.closeErr
}

func (d *driver) halt() error {
	d.refuse(errStopped)
	d.unwatch()
	if d.forward != nil {
		_ = d.forward.close() // forwarded calls in flight get no answer
	}
	return d.run.Close()
}

// refuse makes the driver accept nothing more.
func (d *driver) refuse(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.refusal == nil {
		d.refusal = err
	}
}

// NewSession opens a session, by which proposals are tried again without being applied twice. It reaches the leader from any
// node if there is a Config.Forward; without one it waits until this node leads.
func (d *driver) NewSession(ctx context.Context) (*Session, error) { return NewSession(ctx, d) }
