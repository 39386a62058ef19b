package kv

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
)

// keeper is a LeaseKeeper that hands out the function lose.
type keeper struct {
	coterie.Replica
	lose func()
}

func (k *keeper) KeepLease(_ uint64, lose func()) (func(), error) {
	k.lose = lose
	return func() {}, nil
}

// The slow Renewed lasts beyond each of these ends. Both callbacks read the Lease.
func TestLeaseCallbacksReadTheLeaseAndStayInOrder(t *testing.T) {
	ends := map[string]func(context.Context, *Lease, *keeper){
		"Close":  func(ctx context.Context, l *Lease, _ *keeper) { _ = l.Close(ctx) },
		"keeper": func(_ context.Context, _ *Lease, k *keeper) { k.lose() },
		"expiry": func(_ context.Context, l *Lease, _ *keeper) { <-l.Lost(); time.Sleep(time.Minute) },
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node, store := startNodes(t, "a")
				k, calls := &keeper{Replica: node}, make(chan string, 10)
				c, lease := newClient(t, k), make(chan *Lease, 1)
				own := func() *Lease { l := <-lease; lease <- l; return l }
				l, err := c.KeepAlive(t.Context(), LeaseConfig{
					Renewed: func(expires time.Time) {
						assert.NoError(t, own().Err())
						assert.Equal(t, expires, own().Expires())
						calls <- "begin"
						time.Sleep(9 * time.Second) // the owner loses the lease after 8 s, and the store after 10 s
						assert.ErrorIs(t, own().Err(), ErrNoLease)
						calls <- "renewed"
					},
					Ended: func() {
						assert.ErrorIs(t, own().Err(), ErrNoLease)
						_, there := store.View().Get("leader")
						assert.True(t, there, "the key has gone before its owner knew")
						calls <- "ended"
					},
				})
				require.NoError(t, err)
				lease <- l
				_, err = c.Txn(t.Context(), Txn{Then: []Op{Put{Key: "leader", Lease: l.ID()}}})
				require.NoError(t, err)
				require.Equal(t, "begin", <-calls)
				end(t.Context(), l, k)
				require.Len(t, calls, 2)
				require.Equal(t, "renewed ended", strings.Join([]string{<-calls, <-calls}, " "))
				_ = l.Close(t.Context())
				require.Empty(t, calls)
			})
		})
	}
}

func TestHungRenewedDoesNotDelayLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, _ := startNodes(t, "a")
		freed := make(chan struct{})
		l, err := newClient(t, node).KeepAlive(t.Context(), LeaseConfig{Renewed: func(time.Time) { <-freed }})
		require.NoError(t, err)
		<-l.Lost()
		require.Equal(t, l.Expires(), time.Now())
		close(freed)
		_ = l.Close(t.Context())
	})
}

func TestCloseAfterAPanicOfEndedRevokesTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, _ := startNodes(t, "a")
		c := newClient(t, node)
		l, err := c.KeepAlive(t.Context(), LeaseConfig{Ended: func() { panic(habittest.ErrPanic) }})
		require.NoError(t, err)
		require.True(t, habittest.Survive(func() { _ = l.Close(t.Context()) }))
		<-l.done
		require.ErrorIs(t, l.Err(), ErrNoLease)
		require.NoError(t, l.Close(t.Context()))
		require.ErrorIs(t, c.Renew(t.Context(), l.ID()), ErrNoLease)
	})
}
