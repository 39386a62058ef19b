package primarybackup

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/fragment"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/waiting"
	"github.com/coterie-go/coterie/transport/host"
)

// Node is a running copy: a primary or a backup, as the view says. It owns the goroutine of its host, a goroutine that
// applies entries, and a goroutine that reads and writes chunks of snapshots. Another goroutine runs while it writes a
// snapshot, and with a Master there is another that asks it. All have ended when Close returns nil. Its methods are safe
// for concurrent use.
type Node struct {
	cfg    Config
	host   *host.Host[*Core]
	ctx    context.Context // the context for calls of the Master
	cancel context.CancelFunc
	run    *replica.Applier
	post   func(func(time.Time, *Core)) // runs a function with the core soon, unless the node has stopped

	clock    *replica.SharedClock // the log's clock
	reporter greeting.Reporter    // belongs to the applying goroutine
	oldPeers waiting.OldPeers

	waiters sync.Pool                       // holds *waiter
	drain   func(now time.Time, core *Core) // hands the core what was asked
	tell    func(now time.Time, core *Core) // tells it what was applied

	mu        sync.Mutex // guards what follows
	rejection error      // why nothing is accepted any more
	lastID    uint64
	asked     []asked              // since the last drain
	spare     []asked              // the batch before, whose slice is used again; of the host's goroutine
	reads     []*waiter            // likewise
	buf       []byte               // their commands and queries
	waiting   map[uint64]*waiter   // proposals without a response
	reading   map[uint64][]*waiter // by the core's read that serves them
	count     int                  // the number of calls that wait
	bytes     int
	seals     map[uint64][]chan Position
	view      View
	moved     chan struct{} // closed when the view has changed
	metrics   Metrics

	committed   atomic.Uint64
	applied     atomic.Uint64
	group       atomic.Uint64 // the identity of the group, once a SessionStore has found it
	groupMisses atomic.Uint64
	telling     atomic.Bool // a call that tells the core of applied is in progress

	stranded atomic.Pointer[chan struct{}] // not nil while this primary waits for dead backups; closed afterwards

	wanted chan Change

	// Of the applying goroutine alone.
	machine   machine
	responses []answered // used again and again
	captured  Term       // the last term in the snapshot that is being written

	closing  sync.Once
	closeErr error
}

var _ coterie.Replica = (*Node)(nil)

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
	core, err := NewCore(cfg.withinTransport())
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
	core.identity.upgrade.On, core.silence.watched = true, core.cfg.Detector != nil
	core.identity.limits = replica.FirstLimitsOf(core.cfg.StateMachine)
	n = &Node{
		cfg: core.cfg, waiting: map[uint64]*waiter{}, reading: map[uint64][]*waiter{}, seals: map[uint64][]chan Position{},
		moved: make(chan struct{}), wanted: make(chan Change, 1),
		machine: machine{Machine: replica.NewMachine("primarybackup", core.cfg.StateMachine, core.cfg.spacing())},
	}
	core.identity.settings = sharedSettings(core.cfg)
	n.waiters.New = func() any { return &waiter{response: make(chan outcome, 1)} }
	n.drain, n.tell = n.drainAsked, n.tellApplied
	n.clock = replica.NewSharedClock(n.cfg.Clock, simulator)
	if n.run, err = n.newApplier(simulator); err == nil {
		n.machine.compare = n.run.Compare
	}
	return n, err
}

// Install sets the view by decision of an operator, in place of a Master. The view's epoch must never have been used.
// Call Install on every node, the new primary first. It returns when the view is durable on this node. If this node
// stays primary, it also waits until the new backups have everything that was acknowledged. Another Install replaces an
// Install that waits. Before you make another node primary, have nodes [Node.Seal] the new epoch, and take the node
// with the most entries. In SemiSync seal all nodes of the view except Acks of them. In Sync and Async the new
// primary alone is enough.
//
// A restarted primary may have logged that it waits for a dead backup. A newer view that keeps it primary ends that wait.
// A backup that the detector no longer calls dead has three times Config.FailoverWait to answer first. If none answers, and
// the node runs on an older copy of its disk, the writes since that copy are lost.
//
// With a Master, call Install on the primary only. It is for changes that the group does not make by itself: another
// mode, or other members of the view. The Master is asked when the change is safe. A view that it rejects is not taken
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
			return errkind.Unknown(n.closed())
		}
	}
}

// Seal makes this node promise, durably, to obey no epoch before this one, and returns the end of its log. A primary
// steps down. It is for an operator who is about to Install another primary. A node that is [Outdated] returns an error.
func (n *Node) Seal(ctx context.Context, epoch uint64) (Position, error) {
	response := make(chan Position, 1)
	n.mu.Lock()
	n.seals[epoch] = append(n.seals[epoch], response)
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		others := slices.DeleteFunc(n.seals[epoch], func(a chan Position) bool { return a == response })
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
	case p := <-response:
		return p, nil
	case <-ctx.Done():
		return Position{}, fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, ctx.Err())
	case <-n.run.Done():
		return Position{}, errkind.Unknown(n.closed())
	}
}

// Liveness reports a failure detector's opinion of another node, beside Config.Detector.
func (n *Node) Liveness(ctx context.Context, id coterie.NodeID, l coterie.Liveness) error {
	return n.host.Do(ctx, func(now time.Time, core *Core) { core.Liveness(now, id, l) })
}

// Snapshot writes a snapshot of the applied state, and truncates the log up to it. The node does so by itself as
// Config.SnapshotBytes says. It returns coterie.ErrOverloaded if a snapshot is being written.
func (n *Node) Snapshot(ctx context.Context) error { return n.run.Snapshot(ctx) }

// View returns the view that this node knows; Epoch 0 means that there is none yet. A stopped node keeps its last view, so ask
// [Node.Status] whether it is the primary.
func (n *Node) View() View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view.sorted()
}

// Status returns the node's current state. Leader is the primary, Term the epoch. A stopped primary names no Leader.
func (n *Node) Status() coterie.Status {
	v := n.View()
	leader := n.run.UnlessStopped(v.Primary)
	return coterie.Status{ID: n.cfg.ID, Leader: leader, Term: v.Epoch, Committed: n.committed.Load(), Applied: n.applied.Load()}
}

// CompareStates makes all nodes compare a digest of their state with the digest of the primary, at one entry. It finds a state machine
// that is not deterministic, and a node with another build. Equal states must give snapshots of equal bytes. Each node pays for one
// Snapshot of the state machine, whose write function may run beside the function of another snapshot.
//
// Call it on the primary; other nodes return a *coterie.NotLeaderError. A nil error only says that the comparison has begun. The
// result comes later, in each node's log and in Metrics.Diverged.
func (n *Node) CompareStates(ctx context.Context) (rejected error) {
	if err := n.awaitBackups(ctx, 0); err != nil {
		return err
	}
	err := n.host.Do(ctx, func(_ time.Time, core *Core) {
		if rejected = core.note([]byte(replica.DigestRequest)); rejected == nil {
			n.run.OnDigest(func(digest []byte) {
				n.post(func(_ time.Time, core *Core) { _ = core.note(digest) }) // without it the nodes log no result
			})
		}
	})
	return cmp.Or(err, rejected)
}

// Metrics counts what a Node has done since it started.
type Metrics struct {
	Views      uint64 `help:"Views that this node has adopted."`
	Installs   uint64 `help:"Snapshots that were restored."`
	Snapshots  uint64 `help:"Snapshots that were written."`
	LagRecords int    `help:"Acknowledged writes that are not on every backup, as far as the primary knows."`
	LagBytes   int    `help:"Bytes of the acknowledged writes that are not on every backup."`
	Host       host.Metrics
	Diverged   uint64 `help:"Calls of CompareStates at a primary whose state differed from the state of this node."`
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
		n.rejectAll(errStopped)
		n.cancel()
		n.closeErr = n.run.Close()
	})
	return n.closeErr
}

var errStopped = fmt.Errorf("primarybackup: %w", coterie.ErrClosed)

func (n *Node) rejectAll(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.rejection == nil {
		n.rejection = err
	}
}

func (n *Node) closed() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.rejection
}
