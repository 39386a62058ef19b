package broadcast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/fragment"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/seed"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport/host"
)

// Node is a running Core. It owns the goroutine of its host, which has ended when Close returns. Its methods are safe
// for concurrent use.
type Node struct {
	host *host.Host[*Core]
}

// Start runs a node until Close. Errors: an error that names the wrong field of Config, an error of the journal, or an
// error for a record of another group. For a record of a newer version it is a *coterie.FormatError.
func Start(cfg Config) (*Node, error) {
	cfg.Seed = cmp.Or(cfg.Seed, seed.Random())
	cfg.salt = seed.Random()
	core, err := NewCore(cfg)
	v := valid.New("broadcast: Config.", err)
	if v.Require(cfg.Transport != nil, "Transport is required") {
		v.Require(cfg.Transport.LocalID() == cfg.ID, "Transport is of %q, Config.ID is %q", cfg.Transport.LocalID(), cfg.ID)
	}
	v.Require(cfg.Journal != nil, "Journal is required: a node that forgets its numbers breaks the order")
	if err := v.Err(); err != nil {
		return nil, err
	}
	cfg.Log = notice.Log(cfg.Log)
	core.inNode = true
	handle := cfg.Handle
	if handle == nil {
		handle = func(any) {}
	}
	var reporter greeting.Reporter
	h, err := host.Start(core, host.Config{
		Transport: fragment.New(cfg.Transport), Journal: cfg.Journal, Log: cfg.Log,
		Handle: func(_ time.Time, event any) {
			if r, ok := event.(greeting.Report); ok {
				reporter.Log(cfg.Log, r)
				return
			}
			handle(event)
		},
	})
	if err != nil {
		return nil, fmt.Errorf("broadcast: %w", err)
	}
	return &Node{host: h}, nil
}

// Broadcast sends a message to all nodes, as Core.Broadcast does, and returns its number. Errors: the errors of
// [Core.Broadcast]; or, if the message was not sent, the error of ctx or coterie.ErrClosed.
// The error is coterie.ErrLostDisk once the node has learned that its disk is empty or an older copy: see Config.FormerPeers.
func (n *Node) Broadcast(ctx context.Context, payload []byte) (number uint64, err error) {
	failed := n.host.Do(ctx, func(now time.Time, core *Core) { number, err = core.Broadcast(now, payload) })
	return number, errors.Join(failed, err)
}

// Confirm records that deliveries have reached a place where they survive a crash, as [Core.Confirm] does. It does not wait
// for the disk, so after a crash the messages may be delivered again. It may be called from Config.Handle, for messages
// that were delivered before. The error is coterie.ErrClosed.
func (n *Node) Confirm(from coterie.NodeID, number uint64) error {
	return n.host.Post(func(now time.Time, core *Core) { _ = core.Confirm(now, from, number) })
}

// Metrics returns the counters. Errors: the error of ctx, and coterie.ErrClosed.
func (n *Node) Metrics(ctx context.Context) (m Metrics, err error) {
	err = n.host.Do(ctx, func(_ time.Time, core *Core) { m = core.Metrics() })
	return m, err
}

// Done is closed when the node has stopped, by Close or because its journal failed; Err tells why.
func (n *Node) Done() <-chan struct{} { return n.host.Done() }

// Err returns why the node stopped by itself, nil if it did not.
func (n *Node) Err() error { return n.host.Err() }

// Close stops the node and waits for its goroutines. Closing twice is harmless.
func (n *Node) Close() error { return n.host.Close() }
