package embed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/cleanup"
)

const (
	handOver = 500 * time.Millisecond // the longest wait for a successor
	farewell = time.Second            // the longest wait for calls in progress, revocations and the end of sessions
)

var errStopping = fmt.Errorf("embed: the node shuts down; ask another node: %w", coterie.ErrClosed)

// Shutdown stops the node, and leaves it a member of its cluster:
//  1. It rejects new requests over HTTP, and ends the waiting calls.
//  2. A leader hands over to another voter.
//  3. It revokes the leases that this process keeps alive, so their locks pass on at once. Stop their holders first.
//  4. It cancels the handlers of [Node.Server], and waits for them. Then it closes the port and the directory.
//
// The steps that need other nodes take at most 1.5 s together. If ctx is done during the call, Shutdown returns its error, and the
// remaining steps go on in the background. A context that has ended before, as by a signal, sets no limit. The error is also the
// fault that has stopped the node by itself. A second call is harmless.
func (n *Node) Shutdown(ctx context.Context) error {
	return cleanup.Await(ctx, "embed: Shutdown", n.stopped)
}

func (n *Node) shutdown() error {
	n.mu.Lock()
	n.stop()
	n.mu.Unlock()
	if n.raft.Status().Leader == n.cfg.ID && len(n.raft.Metrics().Members.Voters()) > 1 {
		ctx, cancel := context.WithTimeout(context.Background(), handOver)
		_ = n.raft.TransferLeadership(ctx, "") // else the others elect a leader when they miss this one
		cancel()
	}
	ctx, cancel := cleanup.Detach(context.Background(), farewell)
	defer cancel()
	var steps sync.WaitGroup // their errors do not matter: the remaining calls end with the node, and the remaining leases expire
	steps.Go(func() { _ = n.server.Shutdown(ctx) })
	for id, lose := range n.keeper.close() {
		lose()
		steps.Go(func() { _ = n.keys.Revoke(ctx, id) })
	}
	within(ctx, n.requests.Wait)
	within(ctx, steps.Wait)
	n.endSessions(ctx)
	defer n.loops.Wait()
	return n.closeOwn()
}

// within runs f, and returns when f returns or ctx is done.
func within(ctx context.Context, f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

func (n *Node) closeOwn() (err error) {
	for _, c := range slices.Backward(n.own) {
		err = errors.Join(err, c.Close())
	}
	return err
}

// enter counts a request, unless the node shuts down. Call n.requests.Done afterwards.
func (n *Node) enter() error {
	n.mu.RLock()
	defer n.mu.RUnlock()
	err := n.stopping()
	if err == nil {
		n.requests.Add(1)
	}
	return err
}

func (n *Node) stopping() error {
	if n.running.Err() != nil {
		return errStopping
	}
	return nil
}

// keeper knows the leases that this process keeps alive. The zero value is ready to use.
type keeper struct {
	mu     sync.Mutex
	leases map[uint64]func() // the function that tells the owner of the loss, by the id
	closed bool
}

func (k *keeper) keep(id uint64, lose func()) (forget func(), err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		return nil, errStopping
	}
	if k.leases == nil {
		k.leases = map[uint64]func(){}
	}
	k.leases[id] = lose
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.leases, id)
	}, nil
}

func (k *keeper) close() (leases map[uint64]func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	leases, k.leases, k.closed = k.leases, nil, true
	return leases
}
