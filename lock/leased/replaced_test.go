package leased

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/transport/host"
)

// loseDisks replaces the cluster by an empty one at the same addresses.
func (c *cluster) loseDisks() {
	for _, id := range c.ids {
		c.stop(id)
	}
	for _, id := range c.ids {
		c.journals[id], c.directories[id] = &host.MemoryJournal{}, &host.MemorySnapshots{}
		c.start(id)
	}
	c.leader()
}

func TestAHolderOfALostStoreReleasesNoOtherHolder(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *cluster) {
		a, _ := c.client(Config{})
		defer a.Close()
		old, err := a.Acquire(t.Context(), "x", lock.Options{})
		require.NoError(t, err)
		c.loseDisks()
		<-old.Lost()

		b, _ := c.client(Config{})
		defer b.Close()
		young, err := b.Acquire(t.Context(), "x", lock.Options{})
		require.NoError(t, err)
		require.Equal(t, old.Token(), young.Token(), "both have the same key")
		require.ErrorIs(t, old.Release(t.Context()), lock.ErrLost)
		_, err = a.TryAcquire(t.Context(), "x", lock.Options{})
		require.ErrorIs(t, err, lock.ErrBusy)
	})
}

func TestObserveFindsTheLeaderOfAReplacedStore(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *cluster) {
		a, _ := c.client(Config{})
		defer a.Close()
		b, _ := c.client(Config{})
		defer b.Close()
		_, err := a.Campaign(t.Context(), "e", []byte("old"))
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var seen []Leader
		for leader, err := range a.Observe(ctx, "e") {
			require.NoError(t, err)
			if seen = append(seen, leader); len(seen) == 2 {
				break
			}
			c.loseDisks()
			_, err = b.Campaign(t.Context(), "e", []byte("young"))
			require.NoError(t, err)
			synctest.Wait()
		}
		require.Equal(t, []Leader{{[]byte("old"), 1}, {[]byte("young"), 1}}, seen)
	})
}
