package embed

import (
	"context"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/transport/rpc"
)

// remoteKey marks the read of a Go client on the node's port.
type remoteKey struct{}

// readForRemote makes a large read of the keys wait for room, as a read over HTTP does. The replica must be a kv.Watchable.
func (r *responseRoom) readForRemote(ctx context.Context, keys coterie.Replica, query []byte) ([]byte, error) {
	hasTurn := false
	admit := func() error {
		defer rpc.Waiting(ctx)()
		err := r.enter(ctx)
		hasTurn = err == nil
		return err
	}
	response, err := keys.Read(callopt.Lend(ctx, &callopt.Loan{Admit: admit}), query)
	if hasTurn {
		r.holdUntilSent(ctx, len(response))
		r.turns.Release(1)
	}
	return response, err
}

// holdUntilSent counts a response in the room. The response of a slow client leaves the count, so that it blocks no other client.
// Package rpc bounds the bytes that wait at one connection.
func (r *responseRoom) holdUntilSent(ctx context.Context, bytes int) {
	const copies = 3 // in the store's response, the codec and the connection
	r.reserve(copies * bytes)
	release := sync.OnceFunc(func() { r.reserve(-copies * bytes) })
	stalled := time.AfterFunc(stalledAfter, release)
	if call, ok := ctx.Value(callopt.ResponderKey{}).(callopt.Responder); ok {
		call.AfterSent(func() {
			stalled.Stop()
			release()
		})
	}
}
