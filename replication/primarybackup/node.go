package primarybackup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/internal/fragment"
	"github.com/coterie-go/coterie/transport/host"
)

// Node is a running copy: a primary or a backup, as the view says. It owns the goroutine of its host, a goroutine that
// applies entries, and a goroutine that reads and writes chunks of snapshots. Another goroutine runs while it writes a
// snapshot, and with a Master there is another that asks it. All have ended when Close returns nil. Its methods are safe
// for concurrent use.
type Node struct {
	cfg    Config
	host   *host.Host[*Core]
	ctx    context.Context // of calls of the Master
	cancel context.CancelFunc
	run    *replica.Applier
	post   func(func(time.Time, *Core)) // runs a function with the core soon, unless the node has stopped

	clock *replica.SharedClock // the log's clock

	waiters sync.Pool                       // of *waiter
	drain   func(now time.Time, core *Core) // hands the core what was asked
	tell    func(now time.Time, core *Core) // tells it what was applied

	mu      sync.Mutex // guards what follows
	refusal error      // why nothing is accepted any more
	lastID  uint64
	asked   []asked              // since the last drain
	spare   []asked              // the batch before, whose slice is used again; of the host's goroutine
	reads   []*waiter            // likewise
	buf     []byte               // their commands and queries
	waiting map[uint64]*waiter   // proposals without an answer
	reading map[uint64][]*waiter // by the core's read that serves them
	count   int                  // of those that wait
	bytes   int
	seals   map[uint64][]chan Position
	view    View
	moved   chan struct{} // closed when the view has changed
	metrics Metrics

	committed   atomic.Uint64
	applied     atomic.Uint64
	group       atomic.Uint64 // the identity of the group, once a SessionStore has found it
	groupMisses atomic.Uint64
	telling     atomic.Bool // a call that tells the core of applied is in progress

	wanted chan Change

	// Of the applying goroutine alone.
	machine  machine
	answers  []answered // used again and again
	captured Term       // the last term in the snapshot that is being written

	closing  sync.Once
	closeErr error
}

var _ coterie.Replica = (*Node)(nil)

// asked is a proposal on its way to the core.
type asked struct {
	id         uint64
	begin, end int // in buf
}

// waiter is a caller that waits for an answer. Waiters are used again and again.
type waiter struct {
	answer     chan outcome  // holds one
	done       func(outcome) // takes the answer in place of the channel, if no goroutine waits
	begin, end int           // the query, in the buffer it came with
	query      []byte
	size       int
	handed     bool   // to the core
	read       uint64 // the core's that serves it
}

func (w *waiter) reply(o outcome) {
	if w.done != nil {
		w.done(o)
		return
	}
	w.answer <- o
}

type outcome struct {
	result []byte
	err    error
	at     logPoint // of the state machine, if it was called
}

// Start runs a node until Close. It returns an error that names the wrong field of Config, an error of the journal,
// [ErrLogMissing] or [ErrCorruptSnapshot].
func Start(cfg Config) (*Node, error) {
	if cfg.Master == nil {
		cfg.Manual = true
	}
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	if cfg.Seed == 0 {
		cfg.Seed = rand.Uint64()
	}
	core, err := NewCore(cfg)
	v := valid.New("primarybackup: Config.", err)
	if v.Require(cfg.Transport != nil, "Transport is required") {
		id := cfg.Transport.LocalID()
		v.Require(id == cfg.ID, "Transport is of %q, Config.ID is %q", id, cfg.ID)
	}
	v.Require(cfg.Journal != nil, "Journal is required")
	v.Require(cfg.Snapshots != nil, "Snapshots is required")
	v.Require(cfg.StateMachine != nil, "StateMachine is required")
	if err := v.Err(); err != nil {
		return nil, err
	}
	n, err := newNode(core, nil)
	if err != nil {
		return nil, err
	}
	n.post = func(f func(time.Time, *Core)) { _ = n.host.Post(f) } // if the host has ended, all waiting callers are told
	n.host, err = replica.Host(n.run, core, host.Config{
		Transport: fragment.New(cfg.Transport), Journal: cfg.Journal, Handle: n.handle, Log: cfg.Log, CloseTimeout: cfg.CloseTimeout,
	})
	if err != nil {
		return nil, fmt.Errorf("primarybackup: %w", err)
	}
	if err := replica.Restore[Installed](n.run); err != nil {
		return nil, err
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.run.Run()
	if cfg.Master != nil {
		n.run.Go(n.askMaster)
	}
	if cfg.Detector != nil {
		n.run.Go(n.watch)
	}
	return n, nil
}

// newNode returns a Node without a host, for a Core that has not begun. The caller sets post, and passes the events of the
// Core to handle.
func newNode(core *Core, simulator *replica.Simulator) (n *Node, err error) {
	core.identity.upgrade.On = true
	n = &Node{
		cfg: core.cfg, waiting: map[uint64]*waiter{}, reading: map[uint64][]*waiter{}, seals: map[uint64][]chan Position{},
		moved: make(chan struct{}), wanted: make(chan Change, 1),
		machine: machine{Machine: replica.NewMachine("primarybackup", core.cfg.StateMachine, core.cfg.spacing())},
	}
	n.waiters.New = func() any { return &waiter{answer: make(chan outcome, 1)} }
	n.drain, n.tell = n.drainAsked, n.tellApplied
	n.clock = replica.NewSharedClock(n.cfg.Clock, simulator)
	n.run, err = n.newApplier(simulator)
	return n, err
}

// Propose replicates a command and returns the result of the state machine. It works on the primary only. If ctx ends
// first the error is ctx.Err(), and coterie.ErrUnknownOutcome too unless the command has not left this node. A
// consensus.Checker may refuse the command. The command may be changed after the return.
func (n *Node) Propose(ctx context.Context, command []byte) ([]byte, error) {
	o := n.proposeAndWait(ctx, command)
	return o.result, o.err
}

func (n *Node) proposeAndWait(ctx context.Context, command []byte) outcome {
	if err := ctx.Err(); err != nil {
		return outcome{err: err}
	}
	if err := n.check(command); err != nil {
		return outcome{err: err}
	}
	w := n.waiters.Get().(*waiter)
	id, err := n.propose(command, w)
	if err != nil {
		n.waiters.Put(w)
		return outcome{err: err}
	}
	select {
	case o := <-w.answer:
		n.waiters.Put(w)
		return o
	case <-ctx.Done():
	}
	n.mu.Lock()
	_, waits := n.waiting[id]
	handed := w.handed
	if waits {
		n.forget(id, w)
	}
	n.mu.Unlock()
	if !waits { // the answer is on its way
		o := <-w.answer
		n.waiters.Put(w)
		return o
	}
	n.waiters.Put(w)
	if handed {
		return outcome{err: fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, ctx.Err())}
	}
	return outcome{err: ctx.Err()}
}

// check asks the state machine about a command. Only the primary may refuse it, because it may run a newer version than
// this node.
func (n *Node) check(command []byte) error {
	err := n.machine.CheckUnlessTick(command)
	if err == nil {
		return nil
	}
	if primary := n.primary(); primary != n.cfg.ID {
		return &coterie.NotLeaderError{Leader: primary}
	}
	return fmt.Errorf("primarybackup: %w", err)
}

func (n *Node) primary() coterie.NodeID {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view.Primary
}

// propose queues a proposal. The first of a batch makes the host take it.
func (n *Node) propose(command []byte, w *waiter) (id uint64, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.room(len(command)); err != nil {
		return 0, err
	}
	n.lastID++
	id = n.lastID
	begin := len(n.buf)
	n.buf = append(n.buf, command...)
	w.size, w.handed = len(command), false
	n.count++
	n.bytes += w.size
	n.waiting[id] = w
	first := len(n.asked)+len(n.reads) == 0
	n.asked = append(n.asked, asked{id, begin, len(n.buf)})
	if first {
		n.post(n.drain)
	}
	return id, nil
}

// forget takes a proposal's waiter out. The caller holds mu.
func (n *Node) forget(id uint64, w *waiter) {
	delete(n.waiting, id)
	n.count--
	n.bytes -= w.size
}

// room reports whether one more may wait; one alone always may. The caller holds mu.
func (n *Node) room(size int) error {
	if n.refusal != nil {
		return n.refusal
	}
	if n.count > 0 && (n.count >= n.cfg.MaxPending || n.bytes+size > n.cfg.MaxPendingBytes) {
		return fmt.Errorf("%w: %d proposals and reads of %d bytes wait", coterie.ErrOverloaded, n.count, n.bytes)
	}
	return nil
}

// Read answers a query linearizably, on the primary only: enough backups confirm that no other node has been promoted.
// All reads that wait for one such round share it. If ctx ends first the error is ctx.Err(), as on a primary that is
// cut off. The query may be changed after the return.
func (n *Node) Read(ctx context.Context, query []byte) ([]byte, error) {
	o := n.readAndWait(ctx, query)
	return o.result, o.err
}

func (n *Node) readAndWait(ctx context.Context, query []byte) outcome {
	if err := ctx.Err(); err != nil {
		return outcome{err: err}
	}
	w := n.waiters.Get().(*waiter)
	if err := n.read(query, w); err != nil {
		n.waiters.Put(w)
		return outcome{err: err}
	}
	select {
	case o := <-w.answer:
		n.waiters.Put(w)
		return o
	case <-ctx.Done():
		n.withdraw(w)
		return outcome{err: ctx.Err()} // the waiter is not used again: its answer may be on its way
	}
}

// read queues a read. The first of a batch makes the host take it.
func (n *Node) read(query []byte, w *waiter) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.room(len(query)); err != nil {
		return err
	}
	w.begin, w.size, w.read = len(n.buf), len(query), 0
	n.buf = append(n.buf, query...)
	w.end = len(n.buf)
	n.count++
	n.bytes += w.size
	first := len(n.asked)+len(n.reads) == 0
	n.reads = append(n.reads, w)
	if first {
		n.post(n.drain)
	}
	return nil
}

// withdraw takes out a read that nobody waits for any more: a primary that is cut off has no answer to it.
func (n *Node) withdraw(w *waiter) {
	n.mu.Lock()
	defer n.mu.Unlock()
	queue := n.reads
	if w.read != 0 {
		queue = n.reading[w.read]
	}
	i := slices.Index(queue, w)
	if i < 0 {
		return
	}
	n.count--
	n.bytes -= w.size
	queue = slices.Delete(queue, i, i+1)
	switch id := w.read; {
	case id == 0:
		n.reads = queue
	case len(queue) > 0:
		n.reading[id] = queue
	default:
		delete(n.reading, id)
		n.post(func(_ time.Time, core *Core) { core.forgetRead(id) })
	}
}

// drainAsked gives the core the calls since the last time.
func (n *Node) drainAsked(now time.Time, core *Core) {
	// One sync serves a whole batch. The callers of the batch before were just answered and may be about to ask again,
	// so they go first. A batch of one would make all others wait for another sync.
	runtime.Gosched()
	n.mu.Lock()
	batch, reads, buf := n.asked, n.reads, n.buf
	// A buffer of the last one's size saves its growth, unless that was a burst.
	n.asked, n.reads, n.buf = n.spare[:0], nil, make([]byte, 0, min(len(buf), 64<<10))
	kept := batch[:0]
	for _, a := range batch {
		if w := n.waiting[a.id]; w != nil { // else withdrawn
			w.handed = true
			kept = append(kept, a)
		}
	}
	readID := uint64(0)
	if len(reads) > 0 {
		n.lastID++
		readID = n.lastID
		for _, w := range reads {
			w.query, w.read = buf[w.begin:w.end:w.end], readID
		}
		n.reading[readID] = reads
	}
	n.mu.Unlock()
	if len(kept) > 0 {
		stamp := n.clock.Stamp().UnixNano()
		for _, a := range kept {
			core.Propose(now, a.id, stamp, buf[a.begin:a.end:a.end])
		}
	}
	n.spare = batch
	if readID != 0 {
		core.Read(now, readID)
	}
}

// ReadLocal answers a query from this node's own state, on any node, without a message. The answer may be older than
// writes that others have acknowledged. In Async it may include writes that will be lost. It also returns the index of
// the newest entry applied.
func (n *Node) ReadLocal(ctx context.Context, query []byte) (result []byte, index uint64, err error) {
	a := n.readLocal(ctx, localRead{query: append([]byte(nil), query...)})
	return a.result, a.index, a.err
}

func (n *Node) readLocal(ctx context.Context, l localRead) localAnswer {
	l.answer = make(chan localAnswer, 1)
	n.run.Put(l)
	select {
	case a := <-l.answer:
		return a
	case <-ctx.Done():
		return localAnswer{err: ctx.Err()}
	case <-n.run.Done():
		return localAnswer{err: n.closed()}
	}
}

// Install sets the view by decision of an operator, in place of a Master. The view's epoch must never have been used.
// Call Install on every node, the new primary first. It returns when the view is durable on this node. If this node
// stays primary, it also waits until the new backups have everything that was acknowledged. Another Install replaces an
// Install that waits. Before you make another node primary, have nodes [Node.Seal] the new epoch, and take the node
// with the most entries. In SemiSync seal all nodes of the view except Acks of them. In Sync and Async the new
// primary alone is enough.
//
// With a Master, call Install on the primary only. It is for changes that the group does not make by itself: another
// mode, or other members of the view. The Master is asked when the change is safe. A view that it refuses is not taken
// up.
//
// Errors: ErrOldView, coterie.ErrOverloaded if another change is in progress, coterie.ErrNotLeader with a Master, or
// coterie.ErrUnknownOutcome with ctx.Err() if the view may yet be taken up.
func (n *Node) Install(ctx context.Context, v View) error {
	v = v.sorted()
	var err error
	if e := n.host.Do(ctx, func(now time.Time, core *Core) { err = core.Install(now, v) }); e != nil {
		return e
	}
	if err != nil {
		return err
	}
	for {
		n.mu.Lock()
		have, moved := n.view, n.moved
		n.mu.Unlock()
		switch {
		case have.equal(&v):
			return nil
		case have.Epoch >= v.Epoch:
			return fmt.Errorf("%w: epoch %d, have %v", ErrOldView, v.Epoch, have)
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, ctx.Err())
		case <-n.run.Done():
			return fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, n.closed())
		}
	}
}

// Seal makes this node promise, durably, to obey no epoch before this one, and returns the end of its log. A primary
// steps down. It is for an operator who is about to Install another primary.
func (n *Node) Seal(ctx context.Context, epoch uint64) (Position, error) {
	answer := make(chan Position, 1)
	n.mu.Lock()
	n.seals[epoch] = append(n.seals[epoch], answer)
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		others := slices.DeleteFunc(n.seals[epoch], func(a chan Position) bool { return a == answer })
		if n.seals[epoch] = others; len(others) == 0 {
			delete(n.seals, epoch)
		}
	}()
	var err error
	if e := n.host.Do(ctx, func(now time.Time, core *Core) { err = core.Seal(now, epoch) }); e != nil {
		return Position{}, e
	}
	if err != nil {
		return Position{}, err
	}
	select {
	case p := <-answer:
		return p, nil
	case <-ctx.Done():
		return Position{}, fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, ctx.Err())
	case <-n.run.Done():
		return Position{}, fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, n.closed())
	}
}

// Liveness reports a failure detector's opinion of another node, beside Config.Detector.
func (n *Node) Liveness(ctx context.Context, id coterie.NodeID, l coterie.Liveness) error {
	return n.host.Do(ctx, func(now time.Time, core *Core) { core.Liveness(now, id, l) })
}

// Snapshot writes a snapshot of the applied state, and truncates the log up to it. The node does so by itself as
// Config.SnapshotBytes says. It returns coterie.ErrOverloaded if a snapshot is being written.
func (n *Node) Snapshot(ctx context.Context) error { return n.run.Snapshot(ctx) }

// View returns the view that this node knows; Epoch 0 means that there is none yet.
func (n *Node) View() View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view.sorted()
}

// Status returns the node's present state. Leader is the primary, Term the epoch.
func (n *Node) Status() coterie.Status {
	v := n.View()
	return coterie.Status{ID: n.cfg.ID, Leader: v.Primary, Term: v.Epoch, Committed: n.committed.Load(), Applied: n.applied.Load()}
}

// Metrics counts what a Node has done since it started.
type Metrics struct {
	Views      uint64 // taken up
	Installs   uint64 // snapshots restored
	Snapshots  uint64 // written
	LagRecords int    // acknowledged writes that, as far as a primary knows, are not on every backup
	LagBytes   int    // of their commands
	Host       host.Metrics
}

// Metrics returns the counters. If its disk blocks the node for a second, the lag is an earlier value.
func (n *Node) Metrics() Metrics {
	ctx, cancel := context.WithTimeout(n.ctx, time.Second)
	defer cancel()
	var records, bytes int
	err := n.host.Do(ctx, func(_ time.Time, core *Core) { records, bytes = core.Lag() })
	n.mu.Lock()
	defer n.mu.Unlock()
	if err == nil {
		n.metrics.LagRecords, n.metrics.LagBytes = records, bytes
	}
	m := n.metrics
	m.Host = n.host.Metrics()
	return m
}

// Done is closed when the node has stopped, by Close or by itself; Err then tells why.
func (n *Node) Done() <-chan struct{} { return n.run.Done() }

// Err tells why the node stopped by itself: its journal failed, a snapshot is broken, or a command has a newer format. It is
// nil while the node runs and after a Close.
func (n *Node) Err() error { return n.run.Err() }

// Close stops the node and waits for its goroutines. It does not take the node out of the view. A waiting proposal gets
// coterie.ErrClosed, and coterie.ErrUnknownOutcome too if it had reached the core. Closing twice is harmless.
func (n *Node) Close() error {
	n.closing.Do(func() {
		n.refuse(errStopped)
		n.cancel()
		n.closeErr = n.run.Close()
	})
	return n.closeErr
}

var errStopped = fmt.Errorf("primarybackup: %w", coterie.ErrClosed)

func (n *Node) refuse(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.refusal == nil {
		n.refusal = err
	}
}

func (n *Node) closed() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.refusal
}
