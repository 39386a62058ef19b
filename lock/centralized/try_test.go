package centralized

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// appointed is an election that names one node forever.
type appointed coterie.NodeID

func (a appointed) Watch(f func(election.Elected)) (cancel func()) {
	f(election.Elected{Leader: coterie.NodeID(a)})
	return func() {}
}

// distant is a transport that delays each message.
type distant struct {
	coterie.Transport
	delay time.Duration
}

func (d distant) Send(to coterie.NodeID, payload []byte) error {
	time.AfterFunc(d.delay, func() { _ = d.Transport.Send(to, payload) })
	return nil
}

// startDistant runs a, b and the coordinator c. A sync takes as long as a message.
func startDistant(t *testing.T, link distant) (*transport.Network, []*Node) {
	t.Helper()
	network, ids := transport.NewNetwork(transport.NetworkConfig{}), []coterie.NodeID{"a", "b", "c"}
	var nodes []*Node
	for _, id := range ids {
		link.Transport = network.Join(id)
		n, err := Start(Config{ID: id, Peers: ids, Transport: link, Journal: &fakes.SlowJournal{Sync: link.delay}, Election: appointed("c")})
		require.NoError(t, err)
		t.Cleanup(func() { _ = n.Close() })
		nodes = append(nodes, n)
	}
	return network, nodes
}

func TestTryAcquireIsBusyOnlyForAHeldName(t *testing.T) {
	for name, c := range map[string]struct {
		link distant
		busy time.Duration // the longest time until ErrBusy
	}{
		"fast links": {distant{delay: time.Millisecond}, 100 * time.Millisecond},
		"slow links": {distant{delay: 150 * time.Millisecond}, 500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, nodes := startDistant(t, c.link)
				for i, holder := range nodes { // the first call also waits for the first epoch
					lease, err := holder.TryAcquire(t.Context(), "x", lock.Options{})
					require.NoError(t, err)
					time.Sleep(time.Second) // the syncs of the start end: each would delay a message by its whole time
					begun := time.Now()
					_, err = nodes[(i+1)%3].TryAcquire(t.Context(), "x", lock.Options{})
					require.ErrorIs(t, err, lock.ErrBusy)
					require.LessOrEqual(t, time.Since(begun), c.busy)
					require.NoError(t, lease.Release(t.Context()))
					time.Sleep(time.Second) // the release travels
				}
			})
		})
	}
}

func TestTryAcquireWaitsForTheCoordinatorUntilItsContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, nodes := startDistant(t, distant{})
		time.Sleep(time.Second)
		network.Cut("a", "c")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := nodes[0].TryAcquire(ctx, "x", lock.Options{})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		time.AfterFunc(time.Second, func() { _ = nodes[0].Close() })
		_, err = nodes[0].TryAcquire(t.Context(), "y", lock.Options{})
		require.ErrorIs(t, err, coterie.ErrClosed)
	})
}

func TestTryWaitBoundsTheWaitForASilentCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, err := Start(Config{
			ID: "a", Peers: []coterie.NodeID{"a", "b"}, Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a"),
			Journal: &host.MemoryJournal{}, Election: appointed("b"), TryWait: time.Second,
		})
		require.NoError(t, err)
		defer n.Close()
		begun := time.Now()
		_, err = n.TryAcquire(t.Context(), "x", lock.Options{})
		require.ErrorIs(t, err, lock.ErrBusy)
		require.Equal(t, time.Second, time.Since(begun))
	})
}
