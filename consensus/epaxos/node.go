package epaxos

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/fragment"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/seed"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/tcp"
)

// Node is a running replica. Every method is safe for concurrent use.
type Node struct {
	cfg     Config
	host    *host.Host[*Core]
	applier *applier
	opened  []io.Closer // the resources that Start has opened
	replies sync.Pool   // holds values of type chan outcome
	spare   []Command   // the previous queue; only the host's goroutine uses it

	mu           sync.Mutex // guards the fields below
	lastID       uint64
	queue        []Command // not handed to the Core yet
	calls        map[uint64]call
	pendingBytes int
	rejection    error // not nil once the node has stopped

	closeOnce func() error
}

type call struct {
	reply chan outcome // has room for one outcome, so that a response never blocks
	size  int
	read  bool
}

type outcome struct {
	result []byte
	err    error
}

var errStopped = fmt.Errorf("epaxos: %w", coterie.ErrClosed)

// Start starts a replica, or restarts it from its disk. It does not wait for the peers. Close the Node. A damaged directory
// gives consensus.ErrCorruptSnapshot or consensus.ErrLogMissing.
func Start(cfg Config) (*Node, error) {
	cfg = cfg.withDefaults()
	cfg.Seed = cmp.Or(cfg.Seed, seed.Random())
	cfg.salt = seed.Random()
	core, err := NewCore(cfg)
	if err := errors.Join(err, cfg.validateNode()); err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, calls: map[uint64]call{}}
	n.replies.New = func() any { return make(chan outcome, 1) }
	n.closeOnce = sync.OnceValue(n.shutDown)
	if err := n.start(core); err != nil {
		return nil, n.closeOpened(err)
	}
	n.applier.Run()
	cfg.Log.Info("epaxos: started", "node", cfg.ID, "dir", cfg.Dir, "members", core.roster.IDs)
	return n, nil
}

func (n *Node) start(core *Core) error {
	cfg := &n.cfg
	if err := n.openDisk(); err != nil {
		return err
	}
	if err := n.openNetwork(); err != nil {
		return err
	}
	var err error
	if n.applier, err = newApplier(*cfg, n, nil); err != nil {
		return err
	}
	n.host, err = replica.Host(n.applier.Applier, core, host.Config{
		Transport: fragment.New(cfg.Transport), Journal: cfg.Journal, Log: cfg.Log, Handle: n.applier.route, TooLarge: core.TooLarge,
	})
	if err != nil {
		return err
	}
	return replica.Restore[consensus.Installed](n.applier.Applier)
}

func (n *Node) openDisk() (err error) {
	cfg := &n.cfg
	if cfg.Journal == nil {
		if cfg.Journal, err = wal.Open(wal.Config{Dir: filepath.Join(cfg.Dir, "log"), Owner: cfg.ID, Log: cfg.Log}); err != nil {
			return err
		}
		n.opened = append(n.opened, cfg.Journal)
	}
	if cfg.Snapshots == nil {
		cfg.Snapshots, err = wal.OpenSnapshots(filepath.Join(cfg.Dir, "snapshots"))
	}
	return err
}

func (n *Node) openNetwork() (err error) {
	cfg := &n.cfg
	switch {
	case cfg.Transport != nil:
		return nil
	case cfg.Listen == "": // a cluster of one needs no port
		cfg.Transport = transport.NewNetwork(transport.NetworkConfig{}).Join(cfg.ID)
	default:
		others := maps.Clone(cfg.Peers)
		delete(others, cfg.ID)
		cfg.Transport, err = tcp.Start(tcp.Config{
			ID: cfg.ID, Listen: cfg.Listen, Peers: others, TLS: cfg.TLS, Insecure: cfg.Insecure, Log: cfg.Log,
			MaxPayload: 2 * maxFlightBytes, QueueBytes: 4 * maxFetchBytes,
		})
	}
	if err == nil {
		n.opened = append(n.opened, cfg.Transport)
	}
	return err
}

func (n *Node) post(f func(now time.Time, core *Core)) {
	_ = n.host.Post(f) // if the host has stopped, stop answers every call
}

func (n *Node) answer(id uint64, result []byte, err error) {
	n.mu.Lock()
	c, ok := n.calls[id]
	delete(n.calls, id)
	n.pendingBytes -= c.size
	n.mu.Unlock()
	if ok {
		c.reply <- outcome{result, err}
	}
}

// leader proposes no ticks, because commands have no time. It proposes after a replica.Consent or a replica.Agreed.
func (n *Node) leader() *replica.Leader {
	return &replica.Leader{
		State: func() (clock time.Time, leads, upgraded bool) { return time.Now(), false, false },
		Propose: func(command []byte) error {
			n.applier.Go(func() {
				_, _ = n.do(context.Background(), Command{Data: command, barrier: true}) // after an error the runtime proposes again
				n.applier.Answered()
			})
			return nil
		},
	}
}

// Propose replicates a command, and returns the result of this replica's state machine. The caller may change the command
// after the return. Without a majority Propose waits until ctx is done.
//
// If the error is coterie.ErrUnknownOutcome, the command may have been applied, or may be applied later. This happens if ctx
// is done, if the node stops, or if the node catches up by a snapshot. After every other error the command is not applied:
// coterie.ErrTooLarge, coterie.ErrOverloaded, coterie.ErrClosed, or the error of a consensus.Checker.
func (n *Node) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return n.do(ctx, Command{Data: command})
}

// Read answers a query linearizably: it sees every command that had returned, on any replica, when Read was called.
func (n *Node) Read(ctx context.Context, query []byte) ([]byte, error) {
	return n.do(ctx, Command{Data: query, Read: true})
}

func (n *Node) do(ctx context.Context, command Command) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if !command.Read && !command.barrier {
		if err := n.applier.machine.Check(command.Data); err != nil {
			return nil, fmt.Errorf("epaxos: %w", err)
		}
	}
	reply := n.replies.Get().(chan outcome)
	if err := n.enqueue(command, reply); err != nil {
		return nil, err
	}
	var o outcome
	if ctx.Done() == nil { // a plain receive is much cheaper than a select
		o = <-reply
	} else {
		select {
		case o = <-reply:
		case <-ctx.Done():
			return nil, interrupted(command.Read, ctx.Err()) // the channel stays with the call
		}
	}
	n.replies.Put(reply)
	return o.result, o.err
}

func interrupted(read bool, cause error) error {
	if read {
		return cause
	}
	return errkind.Unknown(cause)
}

func (n *Node) enqueue(command Command, reply chan outcome) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.rejection != nil {
		return n.rejection
	}
	if err := checkSize(&n.cfg, command, n.pendingBytes); err != nil {
		return err
	}
	n.lastID++
	command.ID, command.Data = n.lastID, bytes.Clone(command.Data)
	c := call{reply: reply, size: len(command.Data) + callOverhead, read: command.Read}
	n.calls[command.ID] = c
	n.pendingBytes += c.size
	if n.queue = append(n.queue, command); len(n.queue) == 1 {
		n.post(n.drain)
	}
	return nil
}

func (n *Node) drain(now time.Time, core *Core) {
	runtime.Gosched() // callers that are about to propose join this instance
	n.mu.Lock()
	n.queue, n.spare = n.spare[:0], n.queue
	n.mu.Unlock()
	core.advance(now)
	for _, command := range n.spare {
		core.submit(command)
	}
	clear(n.spare)
}

// CompareStates makes all replicas compare a digest of their state with the digest of this replica, after the same set of
// commands. It finds a state machine that is not deterministic, a replica with another build, and a conflict that
// StateMachine.Conflicts misses. Equal states must give snapshots of equal bytes, regardless of the order of commands that
// commute. Each replica pays for one Snapshot of the state machine, whose write function may run beside the function of
// another snapshot.
//
// Call it on any one replica: a later comparison ends an earlier one. A nil error only says that the comparison has begun. The
// result comes later, in each replica's log and in Metrics.Diverged. A replica logs nothing if a snapshot brings it past
// the comparison.
func (n *Node) CompareStates(ctx context.Context) error {
	if _, err := n.do(ctx, Command{Data: []byte(replica.DigestRequest), Read: true, barrier: true}); err != nil {
		return err
	}
	digest, err := n.applier.Digest(ctx)
	if err == nil {
		_, err = n.do(ctx, Command{Data: digest, Read: true, barrier: true})
	}
	return err
}

// Metrics returns the counters of this replica. The error is the error of ctx, or coterie.ErrClosed.
func (n *Node) Metrics(ctx context.Context) (m Metrics, err error) {
	err = n.host.Do(ctx, func(_ time.Time, core *Core) { m = core.Metrics() })
	return m, err
}

// Done is closed when the node has stopped, by Close or by itself.
func (n *Node) Done() <-chan struct{} { return n.applier.Done() }

// Err tells why the node stopped by itself: a failed journal, a corrupt snapshot, a command of a newer format, or
// [ErrDiskLost]. Otherwise it is nil.
func (n *Node) Err() error { return n.applier.Err() }

// stop ends all calls, and rejects later ones.
func (n *Node) stop(cause error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.rejection != nil {
		return
	}
	n.rejection = cause
	for _, c := range n.calls {
		c.reply <- outcome{err: interrupted(c.read, n.rejection)}
	}
	clear(n.calls)
}

// Close stops the node, waits for its goroutines, and closes the files and connections that Start opened. Its error includes
// Err. Closing twice is harmless.
func (n *Node) Close() error { return n.closeOnce() }

func (n *Node) shutDown() error {
	n.stop(errStopped)
	return n.closeOpened(n.applier.Close())
}

// closeOpened closes the files and connections that Start opened, and adds their errors to err.
func (n *Node) closeOpened(err error) error {
	stuck := errors.Is(err, host.ErrJournalStuck)
	for _, c := range slices.Backward(n.opened) {
		if _, journal := c.(coterie.Journal); !journal || !stuck { // the Close of a stuck journal would wait for its sync
			err = errors.Join(err, c.Close())
		}
	}
	return err
}
