package peer

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/transport"
)

// granting is a core that enters when the test says so.
type granting struct {
	out   coterie.Outbox
	state map[string]string // "wanted", "held"
	token uint64
}

func (g *granting) Replay([]byte) error                          { return nil }
func (g *granting) Step(time.Time, coterie.NodeID, []byte) error { return nil }
func (g *granting) Tick(time.Time)                               {}
func (g *granting) Ready() coterie.Ready                         { return g.out.Take() }
func (g *granting) Release(_ time.Time, name string)             { delete(g.state, name) }

func (g *granting) Request(_ time.Time, name string) {
	if g.state[name] == "" {
		g.state[name] = "wanted"
	}
}

// enter gives the name if it is wanted.
func (g *granting) enter(name string) {
	if g.state[name] == "wanted" {
		g.state[name] = "held"
		g.token++
		g.out.Emit(lock.Entered{Name: name, Token: g.token})
	}
}

// The name comes when the one who waited for it has just given up, and another begins to wait before the node has taken
// its request back: it is the other's. Nor is the other forgotten if the core loses the name in between.
func TestNameThatComesBetweenTwoWaiters(t *testing.T) {
	for _, forfeited := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			core := &granting{state: map[string]string{}}
			n, err := start(core, Config{Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a")}, nil)
			require.NoError(t, err)
			acquire := func() (context.CancelFunc, chan *lock.Lease) {
				ctx, cancel := context.WithCancel(t.Context())
				got := make(chan *lock.Lease, 1)
				go func() {
					if lease, err := n.Acquire(ctx, "x", lock.Options{}); err == nil {
						got <- lease
					}
				}()
				synctest.Wait()
				return cancel, got
			}
			giveUp, _ := acquire()
			require.Equal(t, "wanted", core.state["x"])
			busy := make(chan struct{})
			go func() { // a round of the host, at whose end the name comes
				_ = n.host.Do(t.Context(), func(_ time.Time, _ *granting) {
					<-busy
				})
			}()
			synctest.Wait()
			giveUp()
			synctest.Wait()
			core.state["x"] = "held"
			n.handle(lock.Entered{Name: "x", Token: 1})
			if forfeited {
				delete(core.state, "x")
				n.handle(lock.Forfeited{Name: "x"})
			}
			cancel, got := acquire()
			defer cancel()
			require.Empty(t, got)
			close(busy)
			synctest.Wait()
			if forfeited {
				require.NoError(t, n.Post(func(_ time.Time, core *granting) { core.enter("x") }))
				synctest.Wait()
			}
			require.Len(t, got, 1, "forfeited: %v", forfeited)
			lease := <-got
			require.EqualValues(t, 1, lease.Token())
			require.NoError(t, lease.Release(t.Context()))
			require.Empty(t, core.state)
			require.NoError(t, n.Close())
			synctest.Wait()
		})
	}
}

// A core that will not enter a name says so: all who wait for it are told, and the name can be asked for again.
func TestRefused(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		for range 2 {
			first, second := r.acquire(t.Context(), "x"), r.acquire(t.Context(), "x")
			r.do(func(core *fake) {
				delete(core.state, "x")
				core.out.Emit(lock.Refused{Name: "x", Err: coterie.ErrOverloaded})
			})
			require.ErrorIs(t, (<-first).err, coterie.ErrOverloaded)
			require.ErrorIs(t, (<-second).err, coterie.ErrOverloaded)
			require.Equal(t, "request x", r.called())
			require.True(t, r.idle())
		}
		r.held()
	})
}
