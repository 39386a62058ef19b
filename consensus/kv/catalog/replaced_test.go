package catalog

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/internal/storetest"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/membership/registry"
)

func emptyStore(t *testing.T) *storetest.Store {
	s := storetest.Start()
	t.Cleanup(s.Close)
	return s
}

func otherWrites(t *testing.T, s *storetest.Store, count int) {
	for range count {
		_, err := s.Client.Put(t.Context(), "other", nil)
		require.NoError(t, err)
	}
}

// reach ends the cut of a process, and leads it to a store.
func (p process) reach(s *storetest.Store) {
	p.Target.Store(s)
	p.Cut.Store(false)
	settle()
}

func TestAWatchReadsAReplacedStoreThatIsAheadOfTheOldStore(t *testing.T) {
	withStore(t, func(t *testing.T, s *storetest.Store, a, b process) {
		otherWrites(t, s, 5)
		a.register("s", "x", 1)
		next, young := b.watch("s"), emptyStore(t)
		require.Equal(t, "x:1", next())
		newProcess(t, young, nil).register("s", "y", 1)
		otherWrites(t, young, 30)
		b.Target.Store(young)
		require.Equal(t, "y:1", next())
	})
}

func TestAWatchDropsTheAliasOfALostStore(t *testing.T) {
	withStore(t, func(t *testing.T, _ *storetest.Store, a, b process) {
		require.NoError(t, a.Alias(t.Context(), "s", "unused"))
		next, young := b.watch("s"), emptyStore(t)
		require.Empty(t, next())
		otherWrites(t, young, 5)
		newProcess(t, young, nil).register("s", "x", 1)
		b.Target.Store(young)
		require.Equal(t, "x:1", next())
	})
}

func TestAReplacedStoreIsLoggedOnce(t *testing.T) {
	withStore(t, func(t *testing.T, s *storetest.Store, _, _ process) {
		client, faults := s.Connect()
		var log storetest.Log
		c, err := New(Config{Client: client, Options: registry.Options{Log: log.Logger()}})
		require.NoError(t, err)
		defer c.Close(context.Background())
		p := process{c, faults, t}
		p.register("s", "x", 1)
		p.watch("s")()
		p.reach(emptyStore(t))
		settle()
		require.Equal(t, 1, log.Count(`msg="kv: the store was replaced`))
		require.Equal(t, 1, log.Count(`msg="catalog: the store was replaced`))
	})
}

// The earlier registration has the larger revision in one case, and reaches the last store first in another case.
func TestTheLaterRegistrationWinsInAReplacedStore(t *testing.T) {
	for _, began := range []string{"lost store", "store between", "last store"} {
		for _, oldFirst := range []bool{false, true} {
			t.Run(fmt.Sprint(began, "/", oldFirst), func(t *testing.T) {
				withStore(t, func(t *testing.T, s *storetest.Store, a, b process) {
					last := emptyStore(t)
					otherWrites(t, s, 30)
					old := a.register("s", "x", 1)
					a.Cut.Store(true)
					settle()
					b.reach(map[string]*storetest.Store{"lost store": s, "store between": emptyStore(t), "last store": last}[began])
					young := b.register("s", "x", 2)
					b.Cut.Store(true)
					settle()
					if oldFirst {
						a.reach(last)
						require.Equal(t, "x:1", a.sees("s"))
					}
					b.reach(last)
					a.reach(last)
					require.Equal(t, "x:2", a.sees("s"))
					require.ErrorIs(t, old.Err(), registry.ErrRemoved)
					require.NoError(t, young.Close(t.Context()))
					require.Equal(t, 1, status(t, last).Keys, "only the identity stays")
				})
			})
		}
	}
}

func TestARemovalInTheNewStoreEndsARegistrationOfTheLostStore(t *testing.T) {
	withStore(t, func(t *testing.T, s *storetest.Store, a, b process) {
		otherWrites(t, s, 30)
		old, young := a.register("s", "x", 1), emptyStore(t)
		b.reach(young)
		require.ErrorIs(t, Remove(t.Context(), b.Catalog, "s", "x"), registry.ErrNotFound)
		require.NoError(t, b.register("s", "x", 2).Close(t.Context()))
		a.reach(young)
		require.ErrorIs(t, old.Err(), registry.ErrRemoved)
	})
}

func TestARegistrationBeatsTheHolderAndTheRemovalInABackup(t *testing.T) {
	for _, withoutIdentity := range []bool{false, true} {
		withStore(t, func(t *testing.T, s *storetest.Store, a, b process) {
			require.ErrorIs(t, Remove(t.Context(), a.Catalog, "s", "x"), registry.ErrNotFound)
			a.register("s", "x", 1)
			a.Cut.Store(true)
			if withoutIdentity {
				_, err := s.Client.Delete(t.Context(), kv.Key("catalog/identity"))
				require.NoError(t, err)
			}
			restore := s.Backup()
			young, next := b.register("s", "x", 2), b.watch("s")
			next()
			restored := restore()
			t.Cleanup(restored.Close)
			b.reach(restored)
			require.NoError(t, young.Err())
			require.Equal(t, "x:2", next())
		})
	}
}

func TestAStoreThatRejectsTheIdentityTakesRegistrations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.StartValidating(func(_, after kv.View, _ []kv.Event) error {
			if after.Len(kv.Key("catalog/identity")) > 0 {
				return errors.New("unknown key")
			}
			return nil
		})
		t.Cleanup(s.Close)
		p := newProcess(t, s, nil)
		require.NoError(t, p.register("s", "x", 1).Update(t.Context(), 2, nil))
		require.Equal(t, "x:1", p.sees("s"))
	})
}

func TestAWorkerEndsWithItsStore(t *testing.T) {
	withStore(t, func(t *testing.T, _ *storetest.Store, a, b process) {
		old, young := a.worker(), emptyStore(t)
		b.reach(young)
		other := b.worker()
		a.reach(young)
		require.ErrorIs(t, old.Err(), kv.ErrNoLease)
		require.NoError(t, old.Close(t.Context()))
		settle()
		require.NoError(t, other.Err())
	})
}

func TestGoldenOrigin(t *testing.T) {
	o := origin{7, newIdentity(time.Unix(0, 5), 6), 8}
	testkit.EqualGolden(t, "origin-1.hex", fmt.Appendf(nil, "%x\n", o.encode()))
}

func FuzzOrigin(f *testing.F) {
	f.Add(origin{7, "store", 8}.encode())
	f.Fuzz(func(t *testing.T, value []byte) {
		o, _ := decodeOrigin(value)
		again, err := decodeOrigin(o.encode())
		require.NoError(t, err)
		require.Equal(t, o, again)
	})
}
