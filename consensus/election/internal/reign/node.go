package reign

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/internal/gated"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/waiting"
	"github.com/coterie-go/coterie/transport/host"
)

// Elector is a Core that elects.
type Elector interface {
	coterie.Core
	Elect(now time.Time)
	Leader() (coterie.NodeID, uint64)
	gateConfig([]greeting.Setting) gated.Config
}

// Config holds the settings of a Node apart from its core.
type Config struct {
	ID        coterie.NodeID
	Transport coterie.Transport
	Journal   coterie.Journal
	Log       *slog.Logger
	Settings  []greeting.Setting // the algorithm's settings, which must be the same on all nodes
}

// Node is a running core. It owns its host's goroutine, and a goroutine that waits for the host. Both have ended when Close
// returns. Its methods are safe for concurrent use.
type Node[C Elector] struct {
	id   coterie.NodeID
	host *gated.Host[C]

	beginClose func()
	closing    chan struct{}
	resigning  sync.WaitGroup

	mu      sync.Mutex // guards current; a writer also holds watching
	current election.Elected

	watching sync.Mutex // guards what follows, and is held while watchers are called
	watchers map[int]*watcher
	next     int
	resigned bool
}

// watcher is a callback of Watch.
type watcher struct {
	f    func(election.Elected)
	last sync.Once // makes the call of resign, unless cancel comes first
}

// Start runs a core. It joins the earlier errors, such as the error of NewCore, with its own.
func Start[C Elector](pkg string, core C, cfg Config, earlier ...error) (*Node[C], error) {
	v := valid.New(pkg+": Config.", earlier...)
	if v.Require(cfg.Transport != nil, "Transport is required") {
		v.Require(cfg.Transport.LocalID() == cfg.ID, "ID is %q, but Config.Transport belongs to %q", cfg.ID, cfg.Transport.LocalID())
	}
	v.Require(cfg.Journal != nil, "Journal is required")
	if err := v.Err(); err != nil {
		return nil, err
	}
	n := &Node[C]{id: cfg.ID, closing: make(chan struct{}), watchers: make(map[int]*watcher)}
	n.beginClose = sync.OnceFunc(func() { close(n.closing) })
	var err error
	n.host, err = gated.Start(core, host.Config{
		Transport: cfg.Transport, Journal: cfg.Journal, Log: cfg.Log,
		Handle: func(_ time.Time, event any) {
			if e, ok := event.(election.Elected); ok {
				n.publish(e)
			}
		},
	}, core.gateConfig(cfg.Settings))
	if err != nil {
		return nil, err
	}
	n.resigning.Go(func() {
		select {
		case <-n.host.Done():
		case <-n.closing: // the host may hang in a sync
		}
		waiting.LastCallback(cfg.Log, func() { n.resign(cfg.Log) }) // the first call of a watcher may be the caller of Close
	})
	return n, nil
}

// staleClaim reports whether a result names this node, although the node has stopped or is closing.
// Suppose that its disk is full, and the peers elect another leader. A job behind Leader == ID would run on both nodes.
func (n *Node[C]) staleClaim(e election.Elected) bool {
	select {
	case <-n.closing:
		return e.Leader == n.id
	default:
		return e.Leader == n.id && n.host.Err() != nil
	}
}

// resign tells the watchers of a leader that it has stopped. They get no later result.
func (n *Node[C]) resign(log *slog.Logger) {
	var watchers []*watcher
	n.watching.Lock()
	n.resigned = true
	last := election.Elected{Epoch: n.current.Epoch}
	if n.current.Leader == n.id {
		watchers = n.change(last)
	}
	n.watching.Unlock() // a watcher that blocks must not hold up the cancel of another
	for _, w := range watchers {
		w.last.Do(func() { waiting.LastCallback(log, func() { w.f(last) }) })
	}
}

func (n *Node[C]) publish(e election.Elected) {
	n.watching.Lock()
	defer n.watching.Unlock()
	if n.resigned {
		return
	}
	for _, w := range n.change(e) {
		w.f(e)
	}
}

// change sets the current result, and returns the watchers in the order in which they came. The caller holds watching.
func (n *Node[C]) change(e election.Elected) (watchers []*watcher) {
	n.mu.Lock()
	n.current = e
	n.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(n.watchers)) {
		watchers = append(watchers, n.watchers[id])
	}
	return watchers
}

// Leader returns the leader that this node follows, possibly itself, and the epoch. The id is empty if the node knows
// of no leader, or if it led and has stopped. The result may be out of date when it returns. Only the epoch, checked
// where the effects are, guards against that.
func (n *Node[C]) Leader() (coterie.NodeID, uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.staleClaim(n.current) {
		return "", n.current.Epoch
	}
	return n.current.Leader, n.current.Epoch
}

// Watch calls f with the current leader if one is known, then with every change. It makes one call at a time. f must
// not block, and must not call Watch, cancel or Elect. When cancel returns, f is not running and is not called again.
//
// When a leader fails or is closed, f gets a last result without a Leader. Close and cancel wait at most a second
// for that call, so an f that blocks can outlast both. If you hold a lock that f needs, call cancel before Close.
func (n *Node[C]) Watch(f func(election.Elected)) (cancel func()) {
	n.watching.Lock()
	defer n.watching.Unlock()
	if leader, epoch := n.Leader(); leader != "" {
		f(election.Elected{Leader: leader, Epoch: epoch})
	}
	id := n.next
	n.next++
	w := &watcher{f: f}
	n.watchers[id] = w
	return func() {
		w.last.Do(func() {})
		n.watching.Lock()
		defer n.watching.Unlock()
		delete(n.watchers, id)
	}
}

// Elect begins an election now, for a caller that knows before the timeout that the leader is gone.
func (n *Node[C]) Elect(ctx context.Context) error {
	return n.host.Host.Do(ctx, func(now time.Time, g *gated.Core) {
		g.At(now)
		if g.Running() { // else the first Tick begins an election
			g.Inner.(C).Elect(now)
		}
	})
}

// Err tells why the node stopped by itself; nil while it runs and after a Close.
func (n *Node[C]) Err() error { return n.host.Err() }

// Close stops the node; a leader that stops is missed after the Timeout of the others. Closing twice is harmless.
func (n *Node[C]) Close() error {
	n.beginClose()
	defer n.resigning.Wait()
	return n.host.Close()
}
