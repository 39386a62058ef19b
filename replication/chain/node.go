package chain

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/fragment"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/waiting"
	"github.com/coterie-go/coterie/transport/host"
)

var _ coterie.Replica = (*Node)(nil)

// Node is a running Core and a coterie.Replica of its state machine. It owns the goroutine of its host, a goroutine
// that applies entries, and a goroutine that reads and writes snapshots. With a Master, another goroutine attends to
// it. All have ended when Close returns. Its methods are safe for concurrent use.
type Node struct {
	cfg  Config
	host *host.Host[*Core]
	run  *replica.Applier
	post func(func(time.Time, *Core)) // runs a function with the core soon, unless the node has stopped
	hand func(time.Time, *Core)       // take

	clock    *replica.SharedClock // the log's clock
	reporter greeting.Reporter    // belongs to the applying goroutine
	oldPeers waiting.OldPeers

	ctx    context.Context // ends with the node
	cancel context.CancelFunc

	kick     chan struct{} // for the goroutine that attends to the master: look at once
	warnings notice.Limiter

	state   sync.Mutex // guards the machine; taken before mu
	machine *machine

	mu       sync.Mutex // guards what follows
	dirty    dirty
	serving  time.Time
	calls    map[uint64]*call // that the core has, by its id of them
	lastRead uint64           // the newest id of a read
	asked    []*call          // not yet handed to the core
	bytes    int              // the size of asked
	arena    []byte           // the commands of the next calls
	known    uint64           // the newest that is known to be committed
	applied  uint64
	view     View
	metrics  Metrics
	attendant
	closed error // why no call is taken any more

	idle sync.Pool // holds values of *call that have been answered

	// Of the applying goroutine alone.
	boot      uint64 // the incarnation of the node
	responses []told // used again and again
}

// firstRead is where the ids of reads begin. The core counts the ids of proposals from 1, so that no two ids are equal.
const firstRead = 1 << 63

// call is a proposal or a read that someone waits for.
type call struct {
	command  []byte
	query    []byte // not nil: it is a read
	size     int
	handed   bool   // the core has it; guarded by mu
	gone     bool   // nobody waits; guarded by mu
	id       uint64 // the call's id in the core, once handed
	response chan response
	done     func(response) // takes the response in place of the channel, if no goroutine waits
}

func (c *call) reply(a response) {
	if c.done != nil {
		c.done(a)
		return
	}
	c.response <- a
}

type response struct {
	result []byte
	err    error
}

// Start runs a node until Close. It returns before the node can serve. Errors: an error that names the wrong field of
// Config, an error of the journal, [ErrLogMissing], or an error for a record of another package.
func Start(cfg Config) (*Node, error) {
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	if cfg.Seed == 0 {
		cfg.Seed = rand.Uint64()
	}
	if cfg.Transport != nil {
		cfg.MaxCommandBytes = fragment.Longest(cfg.Transport, cfg.MaxCommandBytes)
	}
	core, err := NewCore(cfg)
	if err := errors.Join(err, cfg.validateNode()); err != nil {
		return nil, err
	}
	n, err := newNode(core, nil)
	if err != nil {
		return nil, err
	}
	n.post = func(f func(time.Time, *Core)) { _ = n.host.Post(f) } // if the host has ended, waiting calls see it
	if n.host, err = replica.Host(n.run, core, host.Config{
		Transport: fragment.New(cfg.Transport), Journal: cfg.Journal, Handle: n.handle, Log: n.cfg.Log,
	}); err != nil {
		return nil, fmt.Errorf("chain: %w", err)
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.run.Run()
	if cfg.Master != nil {
		n.run.Go(n.attend)
	}
	return n, nil
}

// newNode returns a Node without a host, for a Core that has not begun. The caller sets post, and passes the events of the
// Core to handle.
func newNode(core *Core, simulator *replica.Simulator) (n *Node, err error) {
	cfg := core.cfg
	core.identity.upgrade.On, core.identity.guided = true, cfg.Master != nil
	n = &Node{
		cfg: cfg, machine: newMachine(cfg.StateMachine, core.snapshots.spacing), dirty: newDirty(cfg.CommandKey), view: core.view,
		calls: map[uint64]*call{}, lastRead: firstRead, attendant: newAttendant(cfg.ID, cfg.Join), kick: make(chan struct{}, 1),
	}
	core.identity.settings = append(core.identity.settings, replica.Shared(cfg.StateMachine)...)
	core.identity.rules = replica.RulesOf(cfg.StateMachine)
	core.identity.limits = replica.FirstLimitsOf(cfg.StateMachine)
	core.identity.replayed = func(v View) { n.view = v }
	n.hand, n.detects = n.take, cfg.Detector != nil
	n.restartWait = cfg.RestartWait
	n.clock = replica.NewSharedClock(cfg.Clock, simulator)
	core.cfg.Clock = n.clock.Stamp
	if n.run, err = n.newApplier(simulator); err == nil {
		n.machine.compare = n.run.Compare
	}
	return n, err
}

// Propose appends a command at the head, from any node of the view. It returns the result of Apply when the command is
// on the disk of every node of the chain. The command is applied once, however often it had to be sent and whichever
// nodes failed, as long as this node runs. The command may be changed after the return. If nothing was done, the error
// is [ErrNotMember], [ErrTooLarge], coterie.ErrOverloaded, the error of a consensus.Checker, or the error of ctx. If the
// command may have been applied, or may yet be, it is coterie.ErrUnknownOutcome with the error of ctx. A closed node returns
// coterie.ErrClosed.
func (n *Node) Propose(ctx context.Context, command []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := n.machine.CheckUnlessTick(command); err != nil {
		return nil, fmt.Errorf("chain: %w", err)
	}
	c := n.call()
	c.command, c.size = command, len(command)+entryOverhead
	if err := n.ask(c); err != nil {
		return nil, err
	}
	return n.await(ctx, c)
}

// call returns a call that no other goroutine uses.
func (n *Node) call() *call {
	if c, ok := n.idle.Get().(*call); ok {
		*c = call{response: c.response}
		return c
	}
	return &call{response: make(chan response, 1)}
}

// ask gives a call to the core, together with all calls that are made until the core takes them.
func (n *Node) ask(c *call) error {
	n.mu.Lock()
	switch {
	case n.closed != nil:
		defer n.mu.Unlock()
		return n.closed
	case n.bytes+c.size > n.cfg.MaxPendingBytes && n.bytes > 0:
		n.mu.Unlock()
		return coterie.ErrOverloaded
	}
	n.bytes += c.size
	if c.query == nil {
		c.command = n.own(c.command)
	}
	n.asked = append(n.asked, c)
	first := len(n.asked) == 1
	n.mu.Unlock()
	if first {
		n.post(n.hand)
	}
	return nil
}

// arenaBytes is how much of commands stands in one array.
const arenaBytes = 4 << 10

// own copies a command, which stays in the history when its call has returned. Small ones share an array.
func (n *Node) own(command []byte) []byte {
	if len(command) > arenaBytes/4 {
		return bytes.Clone(command)
	}
	if cap(n.arena)-len(n.arena) < len(command) {
		n.arena = make([]byte, 0, arenaBytes)
	}
	begin := len(n.arena)
	n.arena = append(n.arena, command...)
	return n.arena[begin:len(n.arena):len(n.arena)]
}

// take gives the core the new calls, on the host's goroutine.
func (n *Node) take(now time.Time, core *Core) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.asked {
		switch {
		case c.gone:
			n.bytes -= c.size
			continue
		case c.query != nil:
			n.lastRead++
			c.id = n.lastRead
			n.metrics.DirtyReads++
			core.Read(now, c.id)
		default:
			c.id = core.Propose(now, c.command)
		}
		n.calls[c.id] = c
		c.handed = true
		n.bytes -= c.size // the core counts it now
	}
	clear(n.asked)
	n.asked = n.asked[:0]
}

// await waits for a response. If its caller stops waiting, it withdraws the call from the core.
func (n *Node) await(ctx context.Context, c *call) ([]byte, error) {
	select {
	case a := <-c.response:
		n.idle.Put(c) // the answering goroutine has released it before
		return a.result, a.err
	case <-ctx.Done():
	case <-n.run.Done():
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	select {
	case a := <-c.response:
		return a.result, a.err
	default:
	}
	cause := n.oldPeers.Explain(ctx.Err())
	if cause == nil {
		cause = n.closed
	}
	return nil, n.withdraw(c, cause)
}

// withdraw takes back a call that nobody waits for any more, and returns its error. The caller holds mu.
func (n *Node) withdraw(c *call, cause error) error {
	c.gone = true
	if !c.handed {
		return cause
	}
	delete(n.calls, c.id)
	if c.query != nil {
		n.post(func(_ time.Time, core *Core) { core.ForgetRead(c.id) })
		return cause
	}
	n.post(func(_ time.Time, core *Core) { core.Forget(c.id) })
	return errkind.Unknown(cause)
}

// Read answers a query linearizably, at any node of the chain. It answers at once if the node holds a lease and no
// object of the query is dirty. Else it asks the tail for the last committed entry, and answers when this node has
// applied that entry. Without a lease it waits for one. The query may be changed after the return. Errors:
// [ErrNotMember], coterie.ErrClosed, and the error of ctx.
func (n *Node) Read(ctx context.Context, query []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var key []byte
	if n.cfg.QueryKey != nil {
		key = n.cfg.QueryKey(query)
	}
	if result, err, ok := n.readHere(time.Now, query, key); ok {
		return result, err
	}
	c := n.call()
	c.query = append([]byte{}, query...) // it may be asked when nobody waits any more
	if err := n.ask(c); err != nil {
		return nil, err
	}
	return n.await(ctx, c)
}

// readHere answers a query by this node alone, if it may.
func (n *Node) readHere(now func() time.Time, query, key []byte) (result []byte, err error, ok bool) { //nolint:revive // ok is of the pair before it
	n.state.Lock()
	defer n.state.Unlock()
	n.mu.Lock()
	if ok = n.closed == nil && now().Before(n.serving) && n.dirty.clean(key, n.machine.Index); ok {
		n.metrics.CleanReads++
	}
	n.mu.Unlock()
	if !ok {
		return nil, nil, false
	}
	result, err = n.machine.Query(query)
	return result, err, true
}

// Configure puts the chain into a view, by decision of an operator: see Core.Configure. With a Master, ask the Master
// instead. It returns when the view is durable on this node. After an error that wraps coterie.ErrUnknownOutcome, repeat the call.
func (n *Node) Configure(ctx context.Context, v View) error {
	var rejected error
	saved := make(waiting.Saved)
	err := n.host.Do(ctx, func(now time.Time, core *Core) {
		rejected = core.Configure(now, v)
		core.out.Emit(saved)
	})
	if err := cmp.Or(err, rejected); err != nil {
		return err
	}
	return saved.Await(ctx, n.host)
}

// View returns the view that this node is in. A stopped node keeps its last view, so ask [Node.Status] whether it is the head.
func (n *Node) View() View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view.clone()
}

// CaughtUp reports whether a learner that this node feeds, as the tail, has all that is committed: it may be promoted.
func (n *Node) CaughtUp(id coterie.NodeID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ready[id] == n.view.Epoch && n.view.Epoch > 0
}

// Status returns the node's current state. Leader is the head, Term the epoch of the view. A stopped head names no Leader.
func (n *Node) Status() coterie.Status {
	n.mu.Lock()
	defer n.mu.Unlock()
	return coterie.Status{ID: n.cfg.ID, Leader: n.run.UnlessStopped(n.view.Head()), Term: n.view.Epoch, Committed: n.known, Applied: n.applied}
}

// CompareStates makes all nodes compare a digest of their state with the digest of the head, at one entry. It finds a state machine
// that is not deterministic, and a node with another build. Equal states must give snapshots of equal bytes. Each node pays for one
// Snapshot of the state machine, whose write function may run beside the function of another snapshot.
//
// Call it on the head; other nodes return a *coterie.NotLeaderError. A nil error only says that the comparison has begun. The
// result comes later, in each node's log and in Metrics.Diverged.
func (n *Node) CompareStates(ctx context.Context) (rejected error) {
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
	CleanReads uint64 `help:"Reads that this node answered at once and alone."`
	DirtyReads uint64 `help:"Reads that waited for the tail's response, for an update to be applied, or for a lease."`
	Host       host.Metrics
	Diverged   uint64 `help:"Calls of CompareStates at a head whose state differed from the state of this node."`
}

// Metrics returns the counters.
func (n *Node) Metrics() Metrics {
	n.mu.Lock()
	defer n.mu.Unlock()
	m := n.metrics
	m.Host = n.host.Metrics()
	return m
}

// Done is closed when the node has stopped, by Close or by itself.
func (n *Node) Done() <-chan struct{} { return n.run.Done() }

// Err tells why the node stopped by itself: its journal failed, its core panicked, a snapshot is corrupt, or a command has a
// newer format. It also stops if it can prove that the chain has lost updates; see "Lost disks" in the package comment.
// It is nil while the node runs and after a Close.
func (n *Node) Err() error { return n.run.Err() }

// Close stops the node and waits for its goroutines, unless its disk hangs in a sync: then it returns
// host.ErrJournalStuck after a while. Calls that wait for a response get coterie.ErrClosed. Close does not take the node
// out of the chain, which stands still without it. Closing twice is harmless.
func (n *Node) Close() error {
	n.cancel()
	return n.run.Close()
}

// handle takes the core's events, on the host's goroutine.
func (n *Node) handle(_ time.Time, event any) {
	switch e := event.(type) {
	case ReadChunk:
		n.run.ReadChunk(e.Name, e.Offset, e.Limit, func(data []byte, _ error) {
			n.post(func(now time.Time, core *Core) { core.ChunkRead(now, e, data) })
		})
		return
	case WriteChunk:
		n.run.WriteChunk(snap.File(e.Snapshot), e.Offset, e.Data, func(err error) {
			n.post(func(now time.Time, core *Core) { core.ChunkWritten(now, e, err) })
		})
		return
	case Installed:
		n.run.Expect(snap.File(e.Snapshot))
	}
	if n.note(event) {
		n.run.Put(event)
	}
}

// note takes the facts of an event that calls need at once, and reports whether the applying goroutine needs the event. An
// object must be marked dirty before this node confirms the update, which happens in a later round.
func (n *Node) note(event any) (passOn bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch e := event.(type) {
	case Appended:
		n.dirty.append(e.First, e.Entries)
		return false
	case Serving:
		n.serving = e.Until
		return false
	case greeting.Report:
		if n.view.Has(e.Peer) {
			n.oldPeers.Note(&e)
		}
	case ViewChanged:
		n.oldPeers.Retain(e.View.Has)
		if e.View.Epoch != n.view.Epoch {
			n.metrics.Views++
		}
		n.view = e.View
		signal(n.kick)
	case Settled:
		n.settled = e.Epoch
		signal(n.kick)
	case CaughtUp:
		if n.ready[e.ID] != e.Epoch {
			n.ready[e.ID] = e.Epoch
			signal(n.kick)
		}
	case Outdated:
		n.outdated = e.Epoch
		signal(n.kick)
	case Committed:
		n.known = e.First + uint64(len(e.Entries)) - 1
	case Installed:
		n.known = e.Seq
		n.dirty.installed(e.Seq)
	}
	return true
}

// signal wakes the goroutine that waits for the channel, which holds one signal.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// ReadDecision asks a master for its last decision.
func ReadDecision(ctx context.Context, master coterie.Replica) (Decision, error) {
	result, err := master.Read(ctx, nil)
	if err != nil {
		return Decision{}, err
	}
	return decodeResult(result)
}

// Remove has a master leave a node out of the chain, or of the learners. The error wraps ErrView if the master rejects the change:
// the view does not have the node, or the others lack entries that it has.
func Remove(ctx context.Context, master coterie.Replica, id coterie.NodeID) (Decision, error) {
	return command(ctx, master, decree{kind: decreeRemove, id: id})
}

// Join has a master make a node a learner, which the tail then feeds. When it has caught up, the tail has it promoted:
// it is the new tail. The error wraps ErrView if the master rejects the change.
func Join(ctx context.Context, master coterie.Replica, id coterie.NodeID) (Decision, error) {
	return command(ctx, master, decree{kind: decreeJoin, id: id})
}

func command(ctx context.Context, master coterie.Replica, d decree) (Decision, error) {
	result, err := master.Propose(callopt.Forward(ctx), d.encode())
	if err != nil {
		return Decision{}, err
	}
	return decodeResult(result)
}
