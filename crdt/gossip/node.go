package gossip

import (
	"context"
	"encoding"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/gated"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/waiting"
	"github.com/coterie-go/coterie/transport/host"
)

// Node is a running Core. It keeps the State of its Config equal to the states of its peers. It owns the goroutine of
// its host, which has ended when Close returns. Its methods are safe for concurrent use.
type Node struct {
	host     *gated.Host[*Core]
	writer   coterie.NodeID
	outdated atomic.Bool    // see ErrOutdated
	closing  sync.WaitGroup // the goroutine that closes the host after ErrOutdated
}

// Start runs a node until Close. From then on the State belongs to the node: change it only through Update, and read it
// only through View. If the Journal has records, they are merged into the State first. The error names the invalid
// Config field, or comes from the journal.
func Start(cfg Config) (*Node, error) {
	if cfg.Dynamic {
		cfg.Seed = 0 // a repeated seed would repeat the writer, and lose its changes
		if cfg.Journal == nil {
			cfg.Journal = noJournal{}
		}
	}
	for cfg.Seed == 0 {
		cfg.Seed = rand.Uint64()
	}
	core, err := NewCore(cfg)
	v := valid.New("gossip: Config.", err)
	if v.Require(cfg.Transport != nil, "Transport is required") {
		id := cfg.Transport.LocalID()
		v.Require(id == cfg.ID, "Transport belongs to %q, but Config.ID is %q", id, cfg.ID)
	}
	v.Require(cfg.Journal != nil, "Journal is required: a node that loses its state must use a new ID, or set Config.Dynamic")
	if err := v.Err(); err != nil {
		return nil, err
	}
	handle := cfg.Handle
	if handle == nil {
		handle = func(any) {}
	}
	log := notice.Log(cfg.Log)
	n, ready := &Node{writer: cfg.ID}, make(chan struct{})
	members := core.appendPeers
	if cfg.Dynamic {
		n.writer += coterie.NodeID("~" + strconv.FormatUint(cfg.Seed, 36))
		members = gated.Fixed(nil) // a lost journal is harmless, so the gate only responds to the handshakes of other nodes
	}
	n.host, err = gated.Start(core, host.Config{
		Transport: cfg.Transport, Journal: cfg.Journal, Log: cfg.Log, TooLarge: core.tooLarge,
		Handle: func(_ time.Time, event any) {
			switch e := event.(type) {
			case Outdated:
				log.Error("gossip: stopped: peers have changes from this node that its journal lacks; restart under a new id",
					"node", cfg.ID, "by", e.By, "known", e.Known, "own", e.Own)
				n.outdated.Store(true)
				n.closing.Go(func() {
					<-ready
					_ = n.host.Close() // its error is the journal's, which Close returns too
				})
			case Evicted:
				log.Warn("gossip: evicted; restart under a new id", "node", cfg.ID, "by", e.By)
			}
			handle(event)
		},
	}, gated.Config{Members: members, Recoverer: recoverer{core}})
	close(ready)
	if err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	if err := core.journalError(); err != nil { // Replay has ended, so this is no race
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// Writer returns the replica id for changes of the State, as in counter.Inc(node.Writer(), 1). It is Config.ID. With
// Config.Dynamic it also has a random suffix, which is new at each start. The function of Update may call it.
func (n *Node) Writer() coterie.NodeID { return n.writer }

// Update calls change, which modifies the State and returns the delta. Then it sends the delta to the peers:
//
//	err := node.Update(ctx, func() (encoding.BinaryMarshaler, error) { return set.Add("a", "milk"), nil })
//
// It returns when the change is durable, and does not wait for other nodes to get it. Right after Start, however, it
// waits up to 1 s for the peers to recognise the journal. If change makes several changes, it must return the merged
// deltas. A nil delta means no change. The function must not block, and must not call the Node.
//
// If change returns an error, or a delta with an element that cannot be encoded, Update undoes the change. To do so, it
// loads the State again from the saved records. For a text, text.Text.Rewind describes the effect on watchers and Histories.
// That reload is slow for a large State, even if nothing was changed. To decline a change cheaply, return no delta and no error:
//
//	var full bool
//	err := node.Update(ctx, func() (encoding.BinaryMarshaler, error) {
//		full = set.Len() >= 100
//		if full {
//			return nil, nil
//		}
//		return set.Add(node.Writer(), "milk"), nil
//	})
//
// If change panics, Update undoes the change too, and returns an error with the stack. A State without UnmarshalBinary
// cannot be loaded again, so there the panic stops the node.
//
// It returns the error of change or of the element, ErrEvicted or ErrOutdated. If ctx is done or the node is closed before
// change runs, it returns the error of ctx or coterie.ErrClosed. If that happens later, or the journal fails, the error
// also wraps coterie.ErrUnknownOutcome. It returns coterie.ErrNoQuorum while the node has reached only peers of another
// group.
//
// With Config.Dynamic, Update undoes and rejects a change that advances the version of any replica id but [Node.Writer].
// So load a saved state before Start. Without a Journal, a change survives a crash only if a peer has received it;
// see [Node.Drain].
func (n *Node) Update(ctx context.Context, change func() (delta encoding.BinaryMarshaler, err error)) error {
	if err := n.host.Admit(ctx); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	return n.save(ctx, func(now time.Time, core *Core) error { return core.change(now, n.writer, change) })
}

// save runs f with the core. Unless f fails, it waits until the records of f are durable.
func (n *Node) save(ctx context.Context, f func(now time.Time, core *Core) error) error {
	var failed error
	saved := make(waiting.Saved)
	err := n.host.Do(ctx, func(now time.Time, core *Core) {
		failed = f(now, core)
		core.Emit(saved)
	})
	if err != nil || failed != nil {
		return errors.Join(err, failed)
	}
	if err := saved.Await(ctx, n.host); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	return nil
}

func (c *Core) change(now time.Time, writer coterie.NodeID, change func() (encoding.BinaryMarshaler, error)) error {
	if c.failed != nil {
		return c.failed
	}
	if c.draining != nil {
		return errDraining
	}
	_, compared := c.cfg.State.(comparer)
	if !compared {
		c.before.CopyFrom(lentVersion(c.cfg.State))
	}
	c.summaries.changed()
	delta, err := c.try(writer, change)
	if _, panicked := catch.Panicked(err); panicked { // the version may not show half a change
		return errors.Join(fmt.Errorf("gossip: Update: %w", err), c.takeBack())
	}
	var b []byte
	switch {
	case err == nil && delta == nil:
		return nil
	case err == nil:
		if b, err = delta.MarshalBinary(); err == nil {
			return c.Update(now, b)
		}
		err = fmt.Errorf("gossip: encode a delta: %w", err)
	}
	if !compared && c.before.Covers(c.cfg.State.Version()) {
		return err // nothing was changed
	}
	return errors.Join(err, c.takeBack())
}

// try is asWriter, but returns a panic as an error if takeBack can undo the change. Otherwise the panic must stop the node,
// or the peers would get half a change.
func (c *Core) try(writer coterie.NodeID, change func() (encoding.BinaryMarshaler, error)) (delta encoding.BinaryMarshaler, err error) {
	if _, undoable := c.cfg.State.(encoding.BinaryUnmarshaler); !undoable {
		return c.asWriter(writer, change)
	}
	err = catch.Call(func() (err error) {
		delta, err = c.asWriter(writer, change)
		return err
	})
	return delta, err
}

// asWriter runs a change. A dynamic node rejects it if it uses another replica id. Suppose that a previous incarnation or
// another pod has counted to 50 under that id. The next 50 increments would be lost.
func (c *Core) asWriter(writer coterie.NodeID, change func() (encoding.BinaryMarshaler, error)) (encoding.BinaryMarshaler, error) {
	if !c.cfg.Dynamic {
		return change()
	}
	before := changesExcept(c.cfg.State, writer)
	delta, err := change()
	if err == nil && changesExcept(c.cfg.State, writer) != before {
		err = fmt.Errorf("gossip: with Config.Dynamic a change must use the replica id from Node.Writer, %q", writer)
	}
	return delta, err
}

// View runs f while no goroutine changes the State. The function f may read the State but must not change it. It must
// not block, and must not call the Node. If View returns the error of ctx or coterie.ErrClosed, f has not run.
// A panic of f becomes an error with the stack.
func (n *Node) View(ctx context.Context, f func()) error {
	var panicked error
	err := n.host.Do(ctx, func(time.Time, *Core) {
		panicked = catch.Call(func() error { f(); return nil })
	})
	if panicked != nil {
		return fmt.Errorf("gossip: View: %w", panicked)
	}
	return err
}

// Join adds a node while the group runs, as Core.Join does, and returns when that is durable. After an error that wraps
// coterie.ErrUnknownOutcome, repeat the call.
func (n *Node) Join(ctx context.Context, id coterie.NodeID) error {
	return n.save(ctx, func(now time.Time, core *Core) error { return core.Join(now, id) })
}

// SetPeers replaces the peers until the node stops, as [Core.SetPeers] does. Pass it to membership.Follow. It returns
// coterie.ErrClosed after Close.
func (n *Node) SetPeers(ids ...coterie.NodeID) error {
	var failed error
	err := n.host.Do(context.Background(), func(now time.Time, core *Core) { failed = core.SetPeers(now, ids...) })
	return errors.Join(err, failed)
}

// Evict removes a node forever, as Core.Evict does, and returns when that is durable. After an error that wraps
// coterie.ErrUnknownOutcome, repeat the call.
func (n *Node) Evict(ctx context.Context, id coterie.NodeID) error {
	return n.save(ctx, func(now time.Time, core *Core) error {
		core.Evict(now, id)
		return nil
	})
}

// CatchUp waits until this node has merged the state of each current peer, because some peers may be new too. After it has
// returned nil, all calls do, so a readiness probe can call it. These cases differ:
//   - After 10 times Config.AntiEntropy, the state of one peer is enough, if that peer has caught up itself.
//   - A node that never had a peer is the first, and does not wait. A dynamic node waits for its first SetPeers. Make that
//     call after the node has joined its membership group.
//   - If all peers are removed before any has responded, CatchUp waits for a new one.
//
// So a ready node may lack the changes that only unreachable or removed peers have. It gets them when the partition ends.
//
// It returns the error of ctx with the missing peers, ErrEvicted, ErrOutdated or coterie.ErrClosed.
func (n *Node) CatchUp(ctx context.Context) error {
	return n.await(ctx, (*Core).catchUp, func(c *Core) string {
		if !c.hadPeers {
			return "SetPeers was not called"
		}
		if len(c.peers) == 0 {
			return "all peers were removed before this node caught up"
		}
		return fmt.Sprintf("this node has not caught up with the peers %q; each peer must run this value, and have this node as a peer", c.missingPeers())
	})
}

// Drain prepares the node to stop. It waits until a peer has this node's whole state, including the merged changes of
// other nodes. A peer that is draining or catching up cannot confirm that, so many nodes may stop at once.
// Call Drain before the node leaves its membership group, and call Close afterwards.
//
// From the first call on, Update returns coterie.ErrClosed. View and replication go on, and Drain can be retried.
// A call whose ctx is already done may have no effect.
//
// It returns the error of ctx, ErrEvicted, ErrOutdated or coterie.ErrClosed. Then this node may have the only copy of some
// changes. The last node of a group always waits until ctx is done: save its state if you need it.
func (n *Node) Drain(ctx context.Context) error {
	return n.await(ctx, (*Core).drain, func(c *Core) string {
		return fmt.Sprintf("none of the %d peers has confirmed the state of this node", len(c.peers))
	})
}

// explainTimeout bounds the time to find out why a wait has failed.
const explainTimeout = 100 * time.Millisecond

// await waits for the goal that begin returns.
func (n *Node) await(ctx context.Context, begin func(*Core) *goal, explain func(*Core) string) error {
	var g *goal
	err := n.host.Do(ctx, func(now time.Time, core *Core) {
		core.now = now
		g = begin(core)
	})
	if err != nil {
		return err
	}
	if _, err = waiting.Await(ctx, n.host.Done(), g.done); err == nil {
		return g.err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), explainTimeout)
	defer cancel()
	reason := "wait for the peers"
	_ = n.host.Do(ctx, func(_ time.Time, core *Core) { reason = explain(core) }) // a stopped node keeps the general reason
	return fmt.Errorf("gossip: %s: %w", reason, errors.Join(err, n.Err()))
}

// Metrics returns the counters. It returns the error of ctx or coterie.ErrClosed.
func (n *Node) Metrics(ctx context.Context) (m Metrics, err error) {
	err = n.host.Do(ctx, func(_ time.Time, core *Core) { m = core.Metrics() })
	return m, err
}

// Done returns a channel that is closed when the node has stopped, by Close or because of an error. Err returns the
// reason.
func (n *Node) Done() <-chan struct{} { return n.host.Done() }

// Err returns the reason why the node stopped by itself: ErrOutdated, the error of the journal, or a [*host.PanicError].
// It returns nil if the node did not stop by itself.
func (n *Node) Err() error {
	if n.outdated.Load() {
		return ErrOutdated
	}
	return n.host.Err()
}

// Close stops the node and waits for its goroutine. Closing twice is harmless.
func (n *Node) Close() error {
	err := n.host.Close()
	n.closing.Wait()
	return err
}
