package twophase_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
)

func noWork(context.Context, txn.ID) error { return nil }

// willing votes Yes, once its channel is closed or nil.
type willing gate

func (w willing) Prepare(ctx context.Context, _ txn.ID) (txn.Vote, error) {
	if w.open != nil {
		select {
		case <-w.open:
		case <-ctx.Done():
		}
	}
	return txn.Yes, ctx.Err()
}

func (willing) Commit(context.Context, txn.ID) error { return nil }

// burst runs MaxOpen transactions of a and another node at once, and requires that all commit.
func (c *cluster) burst(partner coterie.NodeID) {
	errs := make(chan error, c.maxOpen)
	for range c.maxOpen {
		go func() { errs <- c.nodes["a"].Run(context.Background(), []coterie.NodeID{"a", partner}, noWork) }()
	}
	for range c.maxOpen {
		require.NoError(c.t, <-errs)
	}
}

func newBoundedCluster(t *testing.T, open chan struct{}) *cluster {
	c := newCluster(t, 3, func(id coterie.NodeID, b *bank) txn.Participant {
		if id == "c" {
			return willing{b, open}
		}
		return willing{b, nil}
	})
	c.maxOpen = 4
	for _, id := range c.ids {
		c.crash(id)
		c.start(id)
	}
	time.Sleep(time.Second)
	return c
}

// The clients of c take each free place of its partner a.
func TestSilentParticipantLeavesThePlacesOfItsPartners(t *testing.T) {
	hang := func(ctx context.Context, _ txn.ID) error { <-ctx.Done(); return nil }
	for name, tc := range map[string]struct {
		dead    bool
		work    func(context.Context, txn.ID) error
		timeout time.Duration
	}{
		"dead":                {true, noWork, time.Minute},
		"dead, no work":       {true, nil, time.Minute},
		"dead, work hangs":    {true, hang, 12 * time.Second},
		"dead, callers leave": {true, noWork, 400 * time.Millisecond},
		"disk hangs":          {false, noWork, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newBoundedCluster(t, nil)
				defer c.close()
				if tc.dead {
					c.crash("c")
				}
				stall := &c.journals["c"].stall
				stall.Store(!tc.dead)
				defer stall.Store(false)
				var wg sync.WaitGroup
				load, stop := context.WithCancel(t.Context())
				defer wg.Wait()
				defer stop()
				for range 2 * c.maxOpen {
					wg.Go(func() {
						for load.Err() == nil {
							ctx, cancel := context.WithTimeout(load, tc.timeout)
							_ = c.nodes["a"].Run(ctx, []coterie.NodeID{"a", "c"}, tc.work)
							cancel()
							time.Sleep(50 * time.Millisecond)
						}
					})
				}
				time.Sleep(13 * time.Second)
				for range 10 {
					require.NoError(t, c.nodes["a"].Run(t.Context(), []coterie.NodeID{"a", "b"}, noWork))
					time.Sleep(700 * time.Millisecond)
				}
				stop()
				wg.Wait()

				if stall.Store(false); tc.dead {
					c.start("c")
				}
				time.Sleep(time.Second)
				require.NoError(t, c.nodes["a"].Run(t.Context(), []coterie.NodeID{"a", "c"}, noWork))
				time.Sleep(time.Second)
				c.burst("c")
			})
		})
	}
}

func TestCancelledCallMakesNoParticipantSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		open := make(chan struct{})
		c := newBoundedCluster(t, open)
		defer c.close()
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, c.nodes["a"].Run(short, []coterie.NodeID{"a", "c"}, noWork), txn.ErrAborted)
		time.Sleep(time.Second)
		close(open)
		time.Sleep(6 * time.Second) // over PrepareTimeout
		c.burst("c")
	})
}
