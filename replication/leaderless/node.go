package leaderless

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/fragment"
	"github.com/coterie-go/coterie/internal/gated"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/waiting"
	"github.com/coterie-go/coterie/transport/host"
)

// Value is the result of a read of one key.
type Value struct {
	// Siblings are the values that were written concurrently, in no particular order. There are none for a key that was
	// never written or was deleted. Usually there is one, and with Config.Merge there is at most one. The caller owns
	// them.
	Siblings [][]byte
	// Context belongs to the write that replaces just these siblings, or to the delete that removes them.
	Context []byte
}

// Client makes requests at a Node with one Quorum. Its methods are safe for concurrent use.
type Client struct {
	node *Node
	q    Quorum
}

// Node is a running [Core]: a replica, and the coordinator of its clients' requests. It owns the goroutine of its host,
// which has ended when Close returns. Its methods are safe for concurrent use. The methods of the embedded [Client] use
// R and W of the Config.
type Node struct {
	Client
	cfg    Config // with defaults
	host   *gated.Host[*ahead]
	slots  chan struct{} // one for each operation in progress
	handle func(any)
	calls  waiting.Calls[uint64, response] // by id

	mu    sync.Mutex // guards the fields below
	next  uint64     // id of the next operation
	asked []request  // the requests that the core has not got yet; the host runs drain if there are any
	spare []request  // the memory for the next asked
}

// request is an operation as a client asks for it.
type request struct {
	kind           opKind
	id             uint64
	key            string
	value, context []byte
	q              Quorum
	traced         bool
}

// begin gives the operation to the core.
func (r *request) begin(now time.Time, core *Core) error {
	switch r.kind {
	case opGet:
		return core.Get(now, r.id, r.key, r.q)
	case opPut:
		return core.Put(now, r.id, r.key, r.value, r.context, r.q)
	default:
		return core.Delete(now, r.id, r.key, r.context, r.q)
	}
}

type response struct {
	value Value
	err   error
	trace *traced
}

// Start runs a node. It returns an error that names the wrong field of Config, or the error of a record that cannot be
// replayed.
func Start(cfg Config) (*Node, error) {
	if cfg.Seed == 0 {
		cfg.Seed = rand.Uint64() | 1
	}
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	core, err := NewCore(cfg)
	v := valid.New("leaderless: Config.", err)
	if v.Require(cfg.Transport != nil, "Transport is required") {
		id := cfg.Transport.LocalID()
		v.Require(id == cfg.ID, "ID is %q, but Config.Transport belongs to %q", cfg.ID, id)
	}
	v.Require(cfg.Journal != nil, "Journal is required: a replica that forgets is none")
	if err := v.Err(); err != nil {
		return nil, err
	}
	n := &Node{cfg: core.cfg, slots: make(chan struct{}, core.cfg.MaxPending), handle: cfg.Handle}
	n.node = n
	n.host, err = gated.Start(&ahead{Core: core}, host.Config{
		Transport: fragment.New(cfg.Transport), Journal: cfg.Journal, Handle: n.event, Log: cfg.Log, TooLarge: core.tooLarge,
	}, gated.Config{
		Members: core.appendMembers, Settings: []greeting.Setting{greeting.Equal("Config.N", core.cfg.N)},
		Accept: cfg.AcceptJournal, Remedy: "replace it in the ring by a node with a new name",
	})
	if err != nil {
		return nil, err
	}
	_ = n.host.Post(func(_ time.Time, core *ahead) { core.logPlacement(notice.Log(cfg.Log)) }) // a stopped node uses no placement
	return n, nil
}

func (c *Core) appendMembers(ids []coterie.NodeID) []coterie.NodeID {
	for _, p := range c.members {
		ids = append(ids, p.id)
	}
	return ids
}

// With returns a Client whose requests take a Quorum of their own.
func (n *Node) With(q Quorum) Client { return Client{n, q} }

// Get returns the values of a key and their context, from R replicas at least. Errors: [*NoQuorumError], [ErrTooLarge],
// [ErrQuorum], the error of ctx, and coterie.ErrClosed.
func (c Client) Get(ctx context.Context, key string) (Value, error) {
	a := c.node.do(ctx, request{kind: opGet, key: key, q: c.q})
	if a.err != nil {
		return Value{}, fmt.Errorf("leaderless: get %q: %w", key, a.err)
	}
	return a.value, nil
}

// Put writes a value. It replaces the values that were seen by the read that returned the context, and becomes a
// sibling of all other values. With an empty context it replaces nothing. When Put returns nil, W replicas have the
// value on disk. The value must not be changed afterwards. Errors: the errors of [Client.Get], [ErrContext] and
// [ErrSiblings]. If ctx or the node ends during the write, the error is coterie.ErrUnknownOutcome too; a
// [*NoQuorumError] may be. Some replica may then have the value, and others will get it.
func (c Client) Put(ctx context.Context, key string, value, context []byte) error {
	a := c.node.do(ctx, request{kind: opPut, key: key, value: value, context: context, q: c.q})
	return written("put", key, a.err)
}

// Delete removes the values that were seen by the read that returned the context, and leaves the values that were
// written since. With an empty context it reads first, and deletes the values that it finds. A deleted key leaves a
// tombstone for the time of [Config].Grace or longer. Errors: the errors of [Client.Put].
func (c Client) Delete(ctx context.Context, key string, context []byte) error {
	if len(context) == 0 {
		seen, err := c.Get(ctx, key)
		if err != nil {
			return fmt.Errorf("leaderless: delete: %w", err)
		}
		context = seen.Context
	}
	a := c.node.do(ctx, request{kind: opDelete, key: key, context: context, q: c.q})
	return written("delete", key, a.err)
}

func written(what, key string, err error) error {
	if err == nil {
		return nil
	}
	if _, interrupted := errors.AsType[*interruptedError](err); interrupted {
		err = errkind.Unknown(err)
	}
	return fmt.Errorf("leaderless: %s %q: %w", what, key, err)
}

// interruptedError is the end of the wait for an operation that was begun.
type interruptedError struct{ err error }

func (e *interruptedError) Error() string { return e.err.Error() }
func (e *interruptedError) Unwrap() error { return e.err }

// do begins an operation on the core and waits for its end.
func (n *Node) do(ctx context.Context, r request) response {
	select {
	case n.slots <- struct{}{}: // as a rule there is room
	default:
		select {
		case n.slots <- struct{}{}:
		case <-ctx.Done():
			return response{err: ctx.Err()}
		case <-n.host.Done():
			return response{err: coterie.ErrClosed}
		}
	}
	defer func() { <-n.slots }()
	if err := cmp.Or(n.host.Admit(ctx), ctx.Err()); err != nil {
		return response{err: err}
	}
	id, done, err := n.submit(r)
	if err != nil {
		return response{err: err}
	}
	a, err := waiting.Await(ctx, n.host.Done(), done)
	if err == nil {
		return a
	}
	n.calls.Forget(id)
	_ = n.host.Post(func(_ time.Time, core *ahead) { core.Cancel(id) }) // if the host has ended so has the operation
	return response{err: &interruptedError{err}}
}

// submit hands an operation to the host's goroutine, together with all operations that are submitted before that
// goroutine takes them.
func (n *Node) submit(r request) (id uint64, done <-chan response, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.asked) == 0 {
		if err := n.host.Post(n.drain); err != nil {
			return 0, nil, err
		}
	}
	n.next++
	r.id = n.next
	done = n.calls.Add(r.id)
	n.asked = append(n.asked, r)
	return r.id, done, nil
}

// drain begins the submitted operations, on the host's goroutine.
func (n *Node) drain(now time.Time, core *ahead) {
	n.mu.Lock()
	batch := n.asked
	n.asked, n.spare = n.spare[:0], nil
	n.mu.Unlock()
	for i := range batch {
		if err := batch[i].begin(now, core.Core); err != nil {
			n.calls.Answer(batch[i].id, response{err: err})
		} else if batch[i].traced {
			core.ops.byID[batch[i].id].traced = true // it is still open: even the reply of this node is a message
		}
	}
	clear(batch)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.spare = batch
}

// event takes the core's events, on the host's goroutine.
func (n *Node) event(_ time.Time, event any) {
	switch e := event.(type) {
	case Got:
		n.calls.Answer(e.ID, response{value: Value{e.Values, e.Context}, err: e.Err})
	case *traced:
		n.calls.Answer(e.id, response{trace: e})
	case Done:
		n.calls.Answer(e.ID, response{err: e.Err})
	default:
		if n.handle != nil {
			n.handle(event)
		}
	}
}

// call runs f with the core.
func (n *Node) call(ctx context.Context, f func(now time.Time, core *Core) error) error {
	var err error
	if e := n.host.Do(ctx, func(now time.Time, core *ahead) { err = f(now, core.Core) }); e != nil {
		return fmt.Errorf("leaderless: %w", e)
	}
	return err
}

// save is call, and then waits until the records of f are durable.
func (n *Node) save(ctx context.Context, f func(now time.Time, core *Core) error) error {
	saved := make(waiting.Saved)
	err := n.call(ctx, func(now time.Time, core *Core) error {
		core.out.Emit(saved) // before the events of f, because Config.Handle may need a lock that the caller holds
		return f(now, core)
	})
	if err != nil {
		return err
	}
	if err := saved.Await(ctx, n.host); err != nil {
		return fmt.Errorf("leaderless: %w", err)
	}
	return nil
}

// SetPlacement changes where keys are: see [Placement].
//
// SetPlacement, Rebuild and Accept return when the change is durable. If ctx is done or the node stops during that wait,
// the error also wraps coterie.ErrUnknownOutcome. A repeated SetPlacement is harmless.
func (n *Node) SetPlacement(ctx context.Context, p Placement) error {
	return n.save(ctx, func(now time.Time, core *Core) error { return core.SetPlacement(now, p) })
}

// Sync begins rounds of anti-entropy with all peers now; a Synced event tells of the end of each.
func (n *Node) Sync(ctx context.Context) error {
	return n.call(ctx, func(now time.Time, core *Core) error { core.Sync(now); return nil })
}

// Rebuild empties the node and fills it again from its peers: see Core.Rebuild.
func (n *Node) Rebuild(ctx context.Context) error {
	return n.save(ctx, func(now time.Time, core *Core) error { return core.Rebuild(now) })
}

// Accept takes back a peer that is rejected, or this node itself: see Core.Accept.
func (n *Node) Accept(ctx context.Context, id coterie.NodeID) error {
	return n.save(ctx, func(now time.Time, core *Core) error { return core.Accept(now, id) })
}

// Status returns the node's state. It takes time in proportion to the keys that the node holds.
func (n *Node) Status(ctx context.Context) (s Status, err error) {
	err = n.call(ctx, func(_ time.Time, core *Core) error { s = core.Status(); return nil })
	return s, err
}

// Metrics returns the counters.
func (n *Node) Metrics(ctx context.Context) (m Metrics, err error) {
	err = n.call(ctx, func(_ time.Time, core *Core) error { m = core.Metrics(); return nil })
	return m, err
}

// Done is closed when the node has stopped, by Close or by itself; Err tells why.
func (n *Node) Done() <-chan struct{} { return n.host.Done() }

// Err returns why the node stopped by itself: coterie.ErrLostDisk, or the error of the journal. It is nil otherwise.
func (n *Node) Err() error { return n.host.Err() }

// Close stops the node and waits for its goroutine. Operations in progress end with coterie.ErrClosed, writes with
// coterie.ErrUnknownOutcome besides. Closing twice is harmless.
func (n *Node) Close() error { return n.host.Close() }
