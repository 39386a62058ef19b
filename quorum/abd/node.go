package abd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/fragment"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/seed"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/waiting"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/transport/host"
)

// Node is a running Core: a server of registers and a client of all servers. It owns the goroutine of its host, which
// has ended when Close returns. Its methods are safe for concurrent use.
type Node struct {
	host  *host.Host[*Core]
	log   *slog.Logger
	slots chan struct{} // one for each operation in progress

	servers  quorum.ReadWrite
	reporter greeting.Reporter // belongs to the goroutine of the host
	oldPeers waiting.OldPeers

	last  atomic.Uint64 // id of the newest operation
	calls waiting.Calls[uint64, response]

	reads, quick, writes, concurrent atomic.Uint64
}

type response struct {
	value []byte
	err   error
}

// Start runs a node. An error names the wrong field of Config or the record that cannot be replayed.
func Start(cfg Config) (*Node, error) {
	cfg.Seed = seed.Random()
	core, err := NewCore(cfg)
	v := valid.New("abd: Config.", err)
	if v.Require(cfg.Transport != nil, "Transport is required") {
		v.Require(cfg.Transport.LocalID() == cfg.ID, "ID is %q, but Config.Transport belongs to %q", cfg.ID, cfg.Transport.LocalID())
	}
	v.Require(cfg.Journal != nil, "Journal is required: a server that forgets what it stored is not a server")
	if err := v.Err(); err != nil {
		return nil, err
	}
	cfg.Log = notice.Log(cfg.Log)
	n := &Node{log: cfg.Log, servers: cfg.System, slots: make(chan struct{}, core.cfg.MaxPending)}
	n.host, err = host.Start(core, host.Config{Transport: fragment.New(cfg.Transport), Journal: cfg.Journal, Log: cfg.Log, Handle: n.handle})
	if err != nil {
		return nil, err
	}
	return n, nil
}

// Read returns the value of the register. The value is nil if the register was never written, which differs from an
// empty value. The value is shared; nobody may change it. It returns one of these errors: ErrConcurrent (Safe registers
// only), ErrTooLarge, the error of ctx, or coterie.ErrClosed.
func (n *Node) Read(ctx context.Context, key string) ([]byte, error) {
	value, err := n.do(ctx, func(now time.Time, core *Core, id uint64) error { return core.Read(now, id, key) })
	if err != nil {
		return nil, fmt.Errorf("abd: read %q: %w", key, err)
	}
	return value, nil
}

// Write sets the register. Nobody may change the value afterwards. When Write returns nil every later read returns this
// value or a later one. It returns ErrTooLarge for a key or value over its limit. If ctx or the node ends during the
// write, the error wraps coterie.ErrUnknownOutcome and the cause. Then the write may have taken effect, or may still
// take effect later.
func (n *Node) Write(ctx context.Context, key string, value []byte) error {
	_, err := n.do(ctx, func(now time.Time, core *Core, id uint64) error { return core.Write(now, id, key, value) })
	if err == nil {
		return nil
	}
	if _, interrupted := errors.AsType[*interruptedError](err); interrupted {
		err = errkind.Unknown(err)
	}
	return fmt.Errorf("abd: write %q: %w", key, err)
}

// interruptedError means that the wait for a started operation has ended early.
type interruptedError struct{ err error }

func (e *interruptedError) Error() string { return e.err.Error() }
func (e *interruptedError) Unwrap() error { return e.err }

// do starts an operation on the core and waits for its end.
func (n *Node) do(ctx context.Context, begin func(now time.Time, core *Core, id uint64) error) ([]byte, error) {
	select {
	case n.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-n.host.Done():
		return nil, coterie.ErrClosed
	}
	defer func() { <-n.slots }()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	id := n.last.Add(1)
	done := n.calls.Add(id)
	err := n.host.Post(func(now time.Time, core *Core) {
		if err := begin(now, core, id); err != nil {
			n.calls.Answer(id, response{err: err})
		}
	})
	if err != nil {
		n.calls.Forget(id)
		return nil, err
	}
	a, err := waiting.Await(ctx, n.host.Done(), done)
	if err != nil {
		n.calls.Forget(id)
		_ = n.host.Post(func(_ time.Time, core *Core) { core.Cancel(id) }) // if the host has ended so has the operation
		return nil, &interruptedError{n.oldPeers.Explain(err)}
	}
	return a.value, a.err
}

// handle handles the core's events, on the host's goroutine.
func (n *Node) handle(_ time.Time, event any) {
	switch e := event.(type) {
	case greeting.Report:
		n.reporter.Log(n.log, e)
		if n.servers.Set(e.Peer) != 0 {
			n.oldPeers.Note(&e)
		}
	case ReadDone:
		n.reads.Add(1)
		if e.Err != nil {
			n.concurrent.Add(1)
		} else if e.Rounds == 1 {
			n.quick.Add(1)
		}
		n.calls.Answer(e.ID, response{e.Value, e.Err})
	case WriteDone:
		n.writes.Add(1)
		n.calls.Answer(e.ID, response{})
	}
}

// Metrics counts the operations of a node's clients.
type Metrics struct {
	Reads      uint64 `help:"Reads that have ended."`
	QuickReads uint64 `help:"Reads that took one round trip."`
	Writes     uint64 `help:"Writes that have ended."`
	Concurrent uint64 `help:"Reads that ended with ErrConcurrent."`
}

// Metrics returns the counters.
func (n *Node) Metrics() Metrics {
	return Metrics{n.reads.Load(), n.quick.Load(), n.writes.Load(), n.concurrent.Load()}
}

// Done returns a channel that is closed when the node has stopped, by Close or because its journal failed. Err returns
// the reason.
func (n *Node) Done() <-chan struct{} { return n.host.Done() }

// Err returns the reason why the node stopped by itself, or nil if it did not.
func (n *Node) Err() error { return n.host.Err() }

// Close stops the node and waits for its goroutines. Operations in progress end with coterie.ErrClosed. Closing twice
// is harmless.
func (n *Node) Close() error { return n.host.Close() }
