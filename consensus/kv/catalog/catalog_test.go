package catalog

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/internal/storetest"
	"github.com/coterie-go/coterie/membership/registry"
)

// process is a Catalog with a connection of its own.
type process struct {
	*Catalog
	*storetest.Faults
	t *testing.T
}

func newProcess(t *testing.T, s *storetest.Store, clusters map[string]*Catalog) process {
	client, faults := s.Connect()
	c, err := New(Config{Client: client, Clusters: clusters})
	require.NoError(t, err)
	t.Cleanup(func() { c.Close(context.Background()) })
	return process{c, faults, t}
}

func withStore(t *testing.T, test func(t *testing.T, s *storetest.Store, a, b process)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))) // into the range of ids
		s := storetest.Start()
		t.Cleanup(s.Close)
		test(t, s, newProcess(t, s, nil), newProcess(t, s, nil))
	})
}

// settle lets enough virtual time pass for a lease to end, or for a process to recover.
func settle() { time.Sleep(15 * time.Second) }

func (p process) register(service, id string, port int) *registry.Registration {
	reg, err := p.Register(p.t.Context(), registry.Instance{Service: service, ID: id, Addr: fmt.Sprint(id, ":", port)})
	require.NoError(p.t, err)
	return reg
}

func addresses(instances []registry.Instance) string {
	var all []string
	for _, in := range instances {
		all = append(all, in.Addr)
	}
	return strings.Join(all, " ")
}

func (p process) sees(service string) string {
	found, err := p.Find(p.t.Context(), registry.Query{Service: service})
	require.NoError(p.t, err)
	return addresses(found)
}

// watch returns a function that settles, and then sums up the responses since its last call.
func (p process) watch(service string) func() string {
	var mu sync.Mutex
	var latest, left, failed string
	go func() {
		for list, err := range p.Watch(p.t.Context(), registry.Query{Service: service}) {
			mu.Lock()
			if err != nil {
				failed = " error"
			} else {
				latest = addresses(list.Instances)
			}
			for _, id := range list.Left {
				left += " -" + id
			}
			mu.Unlock()
		}
	}()
	return func() (summary string) {
		settle()
		mu.Lock()
		defer mu.Unlock()
		summary, left, failed = latest+left+failed, "", ""
		return summary
	}
}

func status(t *testing.T, s *storetest.Store) kv.Status {
	status, err := s.Client.Status(t.Context())
	require.NoError(t, err)
	return status
}

// kitex-contrib/registry-etcd#11, etcd-io/etcd#10821, hashicorp/consul#1790.
func TestInstancesGoWithTheirOneLeaseAndRegisterAgain(t *testing.T) {
	withStore(t, func(t *testing.T, s *storetest.Store, a, b process) {
		x := a.register("s", "x", 1)
		a.register("s", "y", 1)
		a.register("s/below", "z", 1)
		next := b.watch("s")
		require.Equal(t, "x:1 y:1", next())
		a.Cut.Store(true)
		time.Sleep(time.Minute)
		require.Empty(t, next(), "lost, without a goodbye")
		a.Cut.Store(false)
		require.Equal(t, "x:1 y:1", next())
		lease, err := a.sharedLease(t.Context())
		require.NoError(t, err)
		require.NoError(t, s.Client.Revoke(t.Context(), lease.ID()))
		require.Equal(t, "x:1 y:1", next())
		require.Equal(t, 1, status(t, s).Leases)

		require.NoError(t, x.Close(t.Context()))
		require.Equal(t, "y:1 -x", next())
		require.NoError(t, a.Close(t.Context()))
		require.Equal(t, " -y", next())
		require.Zero(t, status(t, s).Leases)
		require.Equal(t, 1, status(t, s).Keys, "only the identity of the store stays")
	})
}

// apache/dubbo#5135.
func TestAnOldEntryNeitherBlocksNorRemovesTheNewEntry(t *testing.T) {
	for _, end := range []string{"lease", "goodbye", "returns first"} {
		withStore(t, func(t *testing.T, _ *storetest.Store, a, b process) {
			old := a.register("s", "x", 1)
			a.Cut.Store(true)
			b.register("s", "x", 2)
			require.Equal(t, "x:2", b.sees("s"))
			if end == "goodbye" {
				a.Cut.Store(false)
				require.NoError(t, old.Close(t.Context()))
			}
			b.Cut.Store(end == "returns first")
			for _, p := range []process{a, b} {
				settle()
				p.Cut.Store(false)
			}
			settle()
			require.Equal(t, "x:2", a.sees("s"))
			require.Error(t, old.Err())
			require.Equal(t, end == "returns first", b.Metrics().Rewrites > 0)
		})
	}
}

// etcd-io/etcd#14303: the revisions of the store begin again below the revisions that its clients know.
func TestInstancesReturnToAStoreThatLostItsDisks(t *testing.T) {
	withStore(t, func(t *testing.T, s *storetest.Store, a, b process) {
		a.register("s", "y", 1)
		for range 20 {
			_, err := s.Client.Put(t.Context(), "other", nil)
			require.NoError(t, err)
		}
		old, next := a.register("s", "x", 1), b.watch("s")
		require.Equal(t, "x:1 y:1", next())
		empty := storetest.Start()
		defer empty.Close()
		a.Target.Store(empty)
		b.Target.Store(empty)
		b.register("s", "z", 1)
		settle()
		require.Equal(t, "x:1 y:1 z:1", next())
		b.register("s", "x", 2)
		require.Equal(t, "x:2 y:1 z:1", next())
		require.ErrorIs(t, old.Err(), registry.ErrRemoved)
	})
}

// hashicorp/consul#1188.
func TestARemovedInstanceStaysRemovedUntilItRegistersAgain(t *testing.T) {
	for _, cutOff := range []bool{false, true} {
		withStore(t, func(t *testing.T, _ *storetest.Store, a, b process) {
			mine, next := a.register("s", "x", 1), b.watch("s")
			next()
			a.Cut.Store(cutOff)
			require.NoError(t, Remove(t.Context(), b.Catalog, "s", "x"))
			require.ErrorIs(t, Remove(t.Context(), b.Catalog, "s", "x"), registry.ErrNotFound)
			require.Equal(t, " -x", next())
			a.Cut.Store(false)
			require.Empty(t, next())
			require.ErrorIs(t, mine.Err(), registry.ErrRemoved)
			a.register("s", "x", 2)
			require.Equal(t, "x:2", next())
		})
	}
}

func TestARemovalOutlivesTheLeaseTheRemoverAndLaterHolders(t *testing.T) {
	for wait, want := range map[time.Duration]error{0: nil, time.Minute: registry.ErrNotFound} {
		withStore(t, func(t *testing.T, s *storetest.Store, a, b process) {
			mine, remover := a.register("s", "x", 1), newProcess(t, s, nil)
			a.Cut.Store(true)
			time.Sleep(wait)
			require.ErrorIs(t, Remove(t.Context(), remover.Catalog, "s", "x"), want)
			require.NoError(t, remover.Close(t.Context()))
			later := b.register("s", "x", 2)
			require.NoError(t, later.Update(t.Context(), 2, nil), "the removal does not touch a later registration")
			require.NoError(t, later.Close(t.Context()))
			a.Cut.Store(false)
			settle()
			require.Empty(t, b.sees("s"))
			require.ErrorIs(t, mine.Err(), registry.ErrRemoved)
		})
	}
}

func TestAWatchHidesACompactionAndReportsAnOutage(t *testing.T) {
	withStore(t, func(t *testing.T, _ *storetest.Store, a, b process) {
		next := b.watch("s")
		next()
		b.Cut.Store(true)
		for port := range 20 {
			a.register("s", "x", port+1)
		}
		synctest.Wait()
		b.Cut.Store(false)
		require.Equal(t, "x:20", next())
		b.Cut.Store(true)
		a.register("s", "y", 1)
		require.Equal(t, "x:20 error", next())
		b.Cut.Store(false)
		require.Contains(t, next(), "x:20 y:1")
	})
}

func TestAFailedRegisterAndAFailedCloseLeaveNoInstance(t *testing.T) {
	withStore(t, func(t *testing.T, _ *storetest.Store, a, b process) {
		a.register("s", "stays", 1)
		mine := a.register("s", "x", 1)
		a.Deaf.Store(true)
		_, err := a.Register(t.Context(), registry.Instance{Service: "s", Addr: "y:1"})
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, mine.Close(ctx), context.DeadlineExceeded)
		a.Deaf.Store(false)
		settle()
		require.Equal(t, "stays:1", b.sees("s"))
	})
}

func TestFindSeesItsOwnWritesAndForgetsUnusedNames(t *testing.T) {
	withStore(t, func(t *testing.T, _ *storetest.Store, a, _ process) {
		for port := 1; port < 10; port++ {
			a.register("s", "x", port)
			require.Equal(t, fmt.Sprint("x:", port), a.sees("s"))
		}
		time.Sleep(2*viewIdle + time.Second)
		a.wg.Wait()
		require.Empty(t, a.views)
	})
}

func TestAServiceMayExceedOneAnswerButAnInstanceHasALimit(t *testing.T) {
	withStore(t, func(t *testing.T, _ *storetest.Store, a, b process) {
		in := registry.Instance{Service: "s", Attributes: map[string]string{"": strings.Repeat("v", 16<<10)}}
		for port := range 70 {
			in.Addr = fmt.Sprint("x:", port+1)
			_, err := a.Register(t.Context(), in)
			require.NoError(t, err)
		}
		require.Len(t, strings.Fields(b.sees("s")), 70)
		in.Attributes["k"] = ""
		_, err := a.Register(t.Context(), in)
		require.ErrorIs(t, err, coterie.ErrTooLarge)
	})
}

func TestMalformedInstancesAreCountedAndHideNoGoodInstance(t *testing.T) {
	withStore(t, func(t *testing.T, s *storetest.Store, a, b process) {
		a.register("s", "x", 1)
		misplaced, _ := registry.Instance{Service: "s", ID: "x", Addr: "x:9"}.MarshalBinary()
		for i, value := range [][]byte{nil, []byte("{}"), record{instance: []byte{1}}.encode(), record{instance: misplaced}.encode()} {
			_, err := s.Client.Put(t.Context(), fmt.Sprint("catalog/instances/s\x00z", i), value)
			require.NoError(t, err)
		}
		require.Equal(t, "x:1", b.sees("s"))
		require.EqualValues(t, 4, b.Metrics().Malformed)
	})
}

func TestAWatchFollowsAliasesAndLoopsAndLongChainsAreRejected(t *testing.T) {
	withStore(t, func(t *testing.T, _ *storetest.Store, a, b process) {
		ctx := t.Context()
		a.register("n0", "blue", 1)
		a.register("n8", "green", 1)
		next := b.watch("n0")
		require.Equal(t, "blue:1", next())
		for i := range 8 {
			require.NoError(t, a.Alias(ctx, fmt.Sprint("n", i), fmt.Sprint("n", i+1)))
		}
		require.Equal(t, "green:1 -blue", next())
		for name, target := range map[string]string{"n8": "n9", "start": "n0", "n2": "n1", "self": "self"} {
			require.ErrorIs(t, a.Alias(ctx, name, target), ErrChain)
		}
		require.ErrorIs(t, a.Alias(ctx, "a", "b//c"), registry.ErrInvalid)
		require.NoError(t, a.Alias(ctx, "n0", ""))
		require.Equal(t, "blue:1 -green", next())

		results := make(chan error)
		go func() { results <- a.Alias(ctx, "p", "q") }()
		go func() { results <- b.Alias(ctx, "q", "p") }()
		require.NotEqual(t, <-results == nil, <-results == nil, "exactly one half of a loop is accepted")
	})
}

func TestASubtreeIsDelegatedToAnotherCluster(t *testing.T) {
	withStore(t, func(t *testing.T, s *storetest.Store, plain, _ process) {
		ctx, other := t.Context(), storetest.Start()
		t.Cleanup(other.Close)
		eu := newProcess(t, other, map[string]*Catalog{"home": plain.Catalog})
		home := newProcess(t, s, map[string]*Catalog{"eu": eu.Catalog})
		require.NoError(t, home.Delegate(ctx, "shop/eu", "eu"))
		home.register("shop/eu/orders", "x", 1)
		home.register("shop/europe", "y", 1)
		require.Equal(t, "x:1", eu.sees("shop/eu/orders"))
		require.Equal(t, "x:1", home.sees("shop/eu/orders"))
		require.Equal(t, "y:1", plain.sees("shop/europe"))
		_, err := plain.Find(ctx, registry.Query{Service: "shop/eu"})
		require.ErrorIs(t, err, ErrUnknownCluster)
		require.NoError(t, eu.Delegate(ctx, "shop/eu/loop", "home"))
		_, err = home.Find(ctx, registry.Query{Service: "shop/eu/loop"})
		require.ErrorIs(t, err, ErrChain)
	})
}

func (p process) worker() *Worker {
	w, err := p.Worker(p.t.Context())
	require.NoError(p.t, err)
	p.t.Cleanup(func() { w.Close(p.t.Context()) })
	return w
}

func TestWorkerNumbersAreUniqueAndLimited(t *testing.T) {
	withStore(t, func(t *testing.T, s *storetest.Store, a, _ process) {
		numbers, seen := make(chan int), map[int]bool{}
		for range 20 {
			go func() { numbers <- a.worker().Number() }()
		}
		for range 20 {
			seen[<-numbers] = true
		}
		require.Len(t, seen, 20)
		var takeAll kv.Txn
		for number := range clock.MaxWorker + 1 {
			takeAll.Then = append(takeAll.Then, kv.Put{Key: fmt.Sprint("catalog/workers/", number)})
		}
		_, err := s.Client.Txn(t.Context(), takeAll)
		require.NoError(t, err)
		_, err = a.Worker(t.Context())
		require.ErrorIs(t, err, ErrNoWorker)
	})
}

func TestIDsStopBeforeTheLeaseEnds(t *testing.T) {
	withStore(t, func(t *testing.T, _ *storetest.Store, a, b process) {
		w := a.worker()
		a.Cut.Store(true)
		<-w.Done()
		_, err := w.IDs().Next()
		require.ErrorIs(t, err, kv.ErrNoLease)
		require.Equal(t, 1, b.worker().Number(), "the store still holds the number 0")
		settle()
		require.Equal(t, 0, b.worker().Number())
	})
}

// bwmarrin/snowflake#20.
func TestTheNextHolderOfANumberBeginsAboveAllEarlierIDs(t *testing.T) {
	withStore(t, func(t *testing.T, s *storetest.Store, a, b process) {
		first, ahead := a.worker(), time.Now().Add(time.Hour)
		a.Deaf.Store(true)
		require.Error(t, first.persist(clock.Timestamp{Time: uint64(ahead.Add(-time.Minute).UnixNano())}))
		a.Deaf.Store(false)
		for _, bound := range []time.Time{ahead, time.Now()} { // a fast clock, which then goes back
			require.NoError(t, first.persist(clock.Timestamp{Time: uint64(bound.UnixNano())}))
		}
		require.NoError(t, s.Client.Revoke(t.Context(), first.lease.ID()))
		id, err := b.worker().IDs().Next()
		require.NoError(t, err)
		require.Equal(t, first.Number(), id.Worker())
		require.True(t, id.Time().After(ahead))
		require.ErrorIs(t, first.persist(clock.Timestamp{Time: uint64(ahead.Add(time.Hour).UnixNano())}), kv.ErrNoLease)
	})
}

func TestAClockBeyondTheRangeOfIDsDoesNotSpoilItsNumber(t *testing.T) {
	withStore(t, func(t *testing.T, _ *storetest.Store, a, b process) {
		first := a.worker()
		rejection := first.persist(clock.Timestamp{Time: uint64(time.Now().AddDate(70, 0, 0).UnixNano())})
		require.NoError(t, first.Close(t.Context()))
		id, err := b.worker().IDs().Next()
		require.NoError(t, err)
		require.Equal(t, first.Number(), id.Worker())
		require.ErrorIs(t, rejection, clock.ErrIDRange)
	})
}

func TestConfigNamesTheWrongFields(t *testing.T) {
	_, err := New(Config{TTL: 10, Prefix: strings.Repeat("p", 2000), Options: registry.Options{MaxAttributeBytes: -1}})
	for _, field := range []string{"Client", "TTL", "Prefix", "MaxAttributeBytes"} {
		require.ErrorContains(t, err, field)
	}
}

func TestGoldenFormat(t *testing.T) {
	golden, err := os.ReadFile("testdata/values.hex")
	require.NoError(t, err)
	r := record{7, 8, []byte("i")}
	require.Equal(t, string(golden), fmt.Sprintf("%x\n%x\n%x\n", r.encode(), r.tombstone().encode(), encodeLink("a/b")))
	_, err = decodeRecord(kv.KV{Value: []byte{2}})
	require.ErrorAs(t, err, new(*coterie.FormatError))
}

func FuzzRecord(f *testing.F) {
	f.Add(record{7, 8, []byte("i")}.encode())
	f.Fuzz(func(t *testing.T, value []byte) {
		r, _ := decodeRecord(kv.KV{Value: value, Mod: 100})
		again, err := decodeRecord(kv.KV{Value: r.encode(), Mod: r.rank})
		require.NoError(t, err)
		require.Equal(t, r, again)
	})
}

func TestCloseKeepsItsDeadlineAndRevokesTheLeases(t *testing.T) {
	withStore(t, func(t *testing.T, s *storetest.Store, a, b process) {
		a.register("s", "x", 1)
		b.register("s", "y", 1)
		w, err := b.Worker(t.Context())
		require.NoError(t, err)
		a.Cut.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		require.ErrorIs(t, a.Close(ctx), context.DeadlineExceeded)
		require.ErrorIs(t, b.Close(ctx), context.DeadlineExceeded)
		require.ErrorIs(t, w.Close(ctx), context.DeadlineExceeded)
		require.Equal(t, time.Second, time.Since(began))
		time.Sleep(time.Second) // far less than the TTL
		require.EqualValues(t, 1, status(t, s).Leases, "only the lease behind the cut remains")
	})
}
