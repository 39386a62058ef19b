package sharded_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/sharded"
)

// link is a connection to the store that a test can stall.
type link struct {
	coterie.Replica
	stalled atomic.Bool
	writes  atomic.Pointer[services] // if set, their store gets the commands
}

func (l *link) pass(ctx context.Context) error {
	for l.stalled.Load() && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	return ctx.Err()
}

func (l *link) Propose(ctx context.Context, command []byte) ([]byte, error) {
	if err := l.pass(ctx); err != nil {
		return nil, err
	}
	if other := l.writes.Load(); other != nil {
		return other.replica.Propose(ctx, command)
	}
	return l.Replica.Propose(ctx, command)
}

func (l *link) Read(ctx context.Context, query []byte) ([]byte, error) {
	if err := l.pass(ctx); err != nil {
		return nil, err
	}
	return l.Replica.Read(ctx, query)
}

// withServices runs a test in virtual time.
func withServices(t *testing.T, test func(t *testing.T, s *services)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := startServices("east", "west", "north")
		t.Cleanup(s.close)
		test(t, s)
	})
}

func (s *services) open(t *testing.T) (*sharded.Client, *link) {
	t.Helper()
	l := &link{Replica: s.replica}
	store := must(kv.NewClient(kv.ClientConfig{Replica: l}))
	c := must(sharded.Open(t.Context(), sharded.Config{Store: store, Locker: s.locker, Primaries: []string{"east"}}))
	t.Cleanup(func() { c.Close() })
	return c, l
}

func acquire(t *testing.T, c *sharded.Client, name string) *lock.Lease {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	lease, err := c.Acquire(ctx, name, lock.Options{})
	require.NoError(t, err)
	return lease
}

func requireHeldElsewhere(t *testing.T, c *sharded.Client, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	_, err := c.Acquire(ctx, name, lock.Options{})
	require.ErrorIs(t, err, context.DeadlineExceeded)
	_, err = c.TryAcquire(t.Context(), name, lock.Options{})
	require.ErrorIs(t, err, lock.ErrBusy)
}

func TestAHolderOfALostStoreLeavesTheMarkOfAnotherHolder(t *testing.T) {
	withServices(t, func(t *testing.T, s *services) {
		young := startServices("east", "west")
		t.Cleanup(young.close)
		holdMoved := func(s *services) (*lock.Lease, *link) {
			c, l := s.open(t)
			lease := acquire(t, c, "x")
			require.NoError(t, c.SetPrimaries(t.Context(), "west"))
			synctest.Wait()
			return lease, l
		}
		holdMoved(young)
		old, l := holdMoved(s)
		l.writes.Store(young)
		require.NoError(t, old.Release(t.Context()))
		synctest.Wait()
		other, _ := young.open(t)
		requireHeldElsewhere(t, other, "x")
	})
}

func TestNewPrimaryWaitsForTheOldLease(t *testing.T) {
	withServices(t, func(t *testing.T, s *services) {
		a, _ := s.open(t)
		b, _ := s.open(t)
		old := acquire(t, a, "x")
		require.NoError(t, b.SetPrimaries(t.Context(), "west"))
		requireHeldElsewhere(t, b, "x")
		acquire(t, b, "another name")
		require.NoError(t, old.Release(t.Context()))
		require.Greater(t, acquire(t, b, "x").Token(), old.Token())
		_, err := s.lockers["west"].TryAcquire(t.Context(), "x", lock.Options{})
		require.ErrorIs(t, err, lock.ErrBusy)
	})
}

func TestHolderThatMissesTheChangeLosesItsLeaseFirst(t *testing.T) {
	withServices(t, func(t *testing.T, s *services) {
		a, toStore := s.open(t)
		old := acquire(t, a, "x")
		toStore.stalled.Store(true)
		admin, _ := s.open(t)
		require.NoError(t, admin.SetPrimaries(t.Context(), "west"))
		b, _ := s.open(t)
		require.Greater(t, acquire(t, b, "x").Token(), old.Token())
		require.ErrorIs(t, old.Err(), lock.ErrLost)
		toStore.stalled.Store(false)
		acquire(t, a, "y")
	})
}

// The holder skips the list in which the name is at west. Other clients may still use that list, so they need a mark.
func TestSkippedListDoesNotUncoverAHolder(t *testing.T) {
	withServices(t, func(t *testing.T, s *services) {
		a, toStore := s.open(t)
		admin, _ := s.open(t)
		old := acquire(t, a, "x")
		toStore.stalled.Store(true)
		require.NoError(t, admin.SetPrimaries(t.Context(), "west"))
		require.NoError(t, admin.SetPrimaries(t.Context(), "east"))
		toStore.stalled.Store(false)
		requireHeldElsewhere(t, admin, "x")
		marks, _, err := s.store.Range(t.Context(), kv.Get{Span: kv.Prefix("sharded/moved/")})
		require.NoError(t, err)
		require.Equal(t, 1, marks.Count)
		require.NoError(t, old.Err())
	})
}

func TestDeadPrimaryCanBeRemoved(t *testing.T) {
	withServices(t, func(t *testing.T, s *services) {
		a, _ := s.open(t)
		old := acquire(t, a, "x")
		require.NoError(t, s.nodes["east"].Close())
		require.NoError(t, a.SetPrimaries(t.Context(), "west"))
		b, _ := s.open(t)
		require.Greater(t, acquire(t, b, "x").Token(), old.Token())
		require.ErrorIs(t, old.Err(), lock.ErrLost)
	})
}

func TestHoldersExcludeEachOtherWhileNamesMove(t *testing.T) {
	withServices(t, func(t *testing.T, s *services) {
		var mu sync.Mutex
		last := map[string]*lock.Lease{}
		var links []*link
		var workers sync.WaitGroup
		for range 4 {
			c, l := s.open(t)
			links = append(links, l)
			workers.Go(func() {
				for i := range 60 {
					name := fmt.Sprint(i % 3)
					lease := acquire(t, c, name)
					mu.Lock()
					if before := last[name]; before != nil {
						assert.Error(t, before.Err(), "two holders")
						assert.Greater(t, lease.Token(), before.Token())
					}
					last[name] = lease
					mu.Unlock()
					time.Sleep(170 * time.Millisecond)
					assert.NoError(t, lease.Release(t.Context()))
				}
			})
		}
		admin, _ := s.open(t)
		lists := [][]string{{"west"}, {"east", "west"}, {"north"}, {"east", "west", "north"}}
		for r, i := rand.New(rand.NewPCG(1, 1)), 0; i < 30; i++ {
			l := links[r.IntN(len(links))]
			l.stalled.Store(true)
			require.NoError(t, admin.SetPrimaries(t.Context(), lists[r.IntN(len(lists))]...))
			time.Sleep(300 * time.Millisecond)
			l.stalled.Store(false)
			time.Sleep(time.Duration(r.IntN(400)) * time.Millisecond)
		}
		workers.Wait()
	})
}

func TestCloseFreesTheNames(t *testing.T) {
	withServices(t, func(t *testing.T, s *services) {
		a, _ := s.open(t)
		b, _ := s.open(t)
		lease := acquire(t, a, "x")
		require.NoError(t, a.Close())
		require.ErrorIs(t, lease.Err(), lock.ErrLost)
		_, err := b.TryAcquire(t.Context(), "x", lock.Options{})
		require.NoError(t, err)
		_, err = a.Acquire(t.Context(), "y", lock.Options{})
		require.ErrorIs(t, err, coterie.ErrClosed)
	})
}

func TestMistakesAreNamed(t *testing.T) {
	withServices(t, func(t *testing.T, s *services) {
		_, err := sharded.Open(t.Context(), sharded.Config{TTL: 10})
		require.Regexp(t, `(?s)Config.Store.*Config.Locker.*Config.TTL`, err.Error())
		cfg := sharded.Config{Store: s.store, Locker: s.locker}
		_, err = sharded.Open(t.Context(), cfg)
		require.ErrorContains(t, err, "Config.Primaries")

		a, _ := s.open(t)
		require.ErrorContains(t, a.SetPrimaries(t.Context(), "south"), `primary "south"`)
		require.ErrorIs(t, a.SetPrimaries(t.Context(), "west", "west"), hashring.ErrDuplicate)
		require.NoError(t, a.SetPrimaries(t.Context(), "east", "west"))
		require.Equal(t, []string{"east", "west"}, must(a.Primaries(t.Context())))
		cfg.Locator = func(primaries []string) (hashring.Locator[string], error) {
			return hashring.NewJump(hashring.Config[string]{}, primaries...)
		}
		_, err = sharded.Open(t.Context(), cfg)
		require.ErrorIs(t, err, sharded.ErrList)

		must(s.store.Put(t.Context(), "sharded/primaries", []byte{2}))
		_, err = sharded.Open(t.Context(), cfg)
		require.ErrorAs(t, err, new(*coterie.FormatError))
	})
}
