// Package kvtest is the conformance suite of the stores behind a [kv.Client].
//
// Use it in the tests of a [kv.Backend], of a wrapper around a replica, or of a kv.Store on a protocol of your own.
//
//	func TestConformance(t *testing.T) {
//		kvtest.Run(t, kvtest.Config{New: newStore, Unsupported: []string{"Rollback"}})
//	}
//
// Each guarantee in the comment of package kv has its checks:
//   - transactions and reads: Serializable, Linearizable and Validate;
//   - writes across a failover: AtMostOnce and ExactlyOnce;
//   - a watch yields every change once: Watch, WatchFailover, WatchCompacted and WatchIdle;
//   - a watch yields whole revisions: Watch;
//   - a watch stays in one history: WatchAfter and WatchReplaced;
//   - leases: LeaseExpiry, LeaseRenewal, LeaseRevoke, LeaseFailover and ShortLease;
//   - ids of leases after a restore: Restore;
//   - a rejected command changes nothing: Refused, Full and Validate.
//
// The other checks follow the comments of the operations. Some checks wait for the end of a lease. That takes about 10 s
// in all, and no real time with Config.Synctest.
//
// AtMostOnce and ExactlyOnce find a client that retries without a session. They need Store.StopLeader. They hold a committed
// write in kv.Config.Validate while the leader stops, so that its response is lost. That works if the store obeys Validate, and
// if the Client reaches the leader through another node. A leader that closes still responds to the callers in its own process.
// In such cases the checks rely on a race of 64 writers with the stop. They run it 40 times with Config.Synctest, and otherwise once.
// They may then miss the mistake, and they usually do if StopLeader hands the leadership over or only cuts the links.
// Both wait up to 10 s for writes that the stop has left without a response.
//
// The suite cannot see these mistakes:
//   - a retry that comes more than 10 s after the store works again, or that repeats only other commands than a Put;
//   - a stale read at a deposed leader, because the suite causes no partitions;
//   - a write that is acknowledged before it is durable, because the suite restarts no replica;
//   - a lease that depends on synchronized clocks, because the suite does not set clocks wrong;
//   - a revision that only a broken connection splits, because the suite ends a watch only by its context.
package kvtest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// Config describes the store under test.
type Config struct {
	// New returns a store without keys, and closes it by t.Cleanup. The store may begin at any revision, but has no other
	// writers. New returns errors.ErrUnsupported if the store cannot obey a field that is set in cfg. Required.
	New func(t *testing.T, cfg kv.Config) (Store, error)
	// Unsupported names the checks whose feature the store lacks: see [Checks]. Each must meet errors.ErrUnsupported.
	// For ExactlyOnce, [kv.Client.ExactlyOnce] must report false.
	Unsupported []string
	// Synctest runs each check in a bubble of testing/synctest. The store must then use no sockets.
	Synctest bool
}

// Store is one running store. The suite calls its functions on the goroutine of the test. It skips a check whose function is nil.
type Store struct {
	Client *kv.Client
	// StopLeader stops the leader without a hand-over. The other replicas must be a majority. A check calls it at most once.
	StopLeader func()
	// Replace stops the store, and lets the Client reach a new store without data.
	Replace func()
}

var checks = map[string]func(*suite){
	"Compare": compare, "History": history, "LargeTxn": largeTxn, "Pages": pages, "Range": readRange, "RepeatedKey": repeatedKey,
	"Rollback": rollback, "Sequential": sequential, "Txn": transaction,

	"AtMostOnce": atMostOnce, "ExactlyOnce": exactlyOnce, "Full": full, "Linearizable": linearizable, "Refused": rejected,
	"Serializable": serializable, "Validate": validate,

	"Await": await, "Watch": watch, "WatchAfter": watchAfter, "WatchCompacted": watchCompacted, "WatchFailover": watchFailover,
	"WatchIdle": watchIdle, "WatchReplaced": watchReplaced,

	"LeaseExpiry": leaseExpiry, "LeaseFailover": leaseFailover, "LeaseRenewal": leaseRenewal, "LeaseRevoke": leaseRevoke,
	"Restore": restore, "ShortLease": shortLease,
}

// Checks returns the names of all checks, sorted.
func Checks() []string { return slices.Sorted(maps.Keys(checks)) }

// Run runs each check as a subtest, one after the other.
func Run(t *testing.T, cfg Config) {
	require.NotNil(t, cfg.New, "kvtest: Config.New is required")
	require.Subset(t, Checks(), cfg.Unsupported, "kvtest: Config.Unsupported names an unknown check")
	for _, name := range Checks() {
		t.Run(name, func(t *testing.T) {
			if !cfg.Synctest {
				run(t, cfg, name, 0)
				return
			}
			for round := range rounds(name) {
				synctest.Test(t, func(t *testing.T) { run(t, cfg, name, round) })
			}
		})
	}
}

// rounds returns how often a check runs in virtual time, where a failover costs milliseconds. The checks of retries depend
// on a race if they cannot hold a response back.
func rounds(name string) int {
	if name == "AtMostOnce" || name == "ExactlyOnce" {
		return testsize.N(40, 400)
	}
	return 1
}

// timeout is the time limit of one check.
const timeout = time.Minute

// run runs one check.
func run(t *testing.T, cfg Config, name string, round int) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	s := &suite{Assertions: require.New(t), t: t, ctx: ctx, cfg: cfg, round: round, lacks: slices.Contains(cfg.Unsupported, name)}
	defer s.running.Wait()
	defer cancel()
	s.open(kv.Config{})
	checks[name](s)
	s.False(s.lacks, "the check passes: remove it from Config.Unsupported")
}

// suite is the context of one check.
type suite struct {
	*require.Assertions
	*kv.Client
	store   Store
	t       *testing.T
	ctx     context.Context
	cfg     Config
	round   int  // from 0; see rounds
	lacks   bool // errors.ErrUnsupported skips the check
	running sync.WaitGroup
}

// open lets the check go on with a new store.
func (s *suite) open(cfg kv.Config) {
	store, err := s.cfg.New(s.t, cfg)
	s.is(err, nil)
	s.store, s.Client = store, store.Client
}

// is requires an error, or no error if want is nil.
func (s *suite) is(err, want error) {
	s.t.Helper()
	if s.lacks && errors.Is(err, errors.ErrUnsupported) {
		s.t.Skip(err)
	}
	s.ErrorIs(err, want)
}

// needs skips the check if the store lacks a function.
func (s *suite) needs(f func(), name string) {
	if f == nil {
		s.t.Skipf("Store.%s is nil", name)
	}
}

func (s *suite) revision() uint64 {
	status, err := s.Status(s.ctx)
	s.is(err, nil)
	return status.Revision
}

// txn requires the error. A transaction that fails or is unsupported must make no revision.
func (s *suite) txn(t kv.Txn, want error) kv.TxnResult {
	s.t.Helper()
	before := s.revision()
	res, err := s.Txn(s.ctx, t)
	if err != nil {
		s.Equal(before, s.revision(), "the transaction has changed the store, but returned: %v", err)
	}
	s.is(err, want)
	return res
}

func (s *suite) do(ops ...kv.Op) kv.TxnResult {
	s.t.Helper()
	return s.txn(kv.Txn{Then: ops}, nil)
}

func put(key, value string) kv.Put { return kv.Put{Key: key, Value: []byte(value)} }

func (s *suite) put(key, value string) (revision uint64) {
	revision, err := s.Put(s.ctx, key, []byte(value))
	s.is(err, nil)
	return revision
}

func (s *suite) get(key string) kv.KV {
	k, err := s.Get(s.ctx, key)
	s.is(err, nil)
	return k
}

func (s *suite) read(g kv.Get) kv.Result {
	res, _, err := s.Range(s.ctx, g)
	s.is(err, nil)
	return res
}

// holds requires all keys of the store, each as "key=value".
func (s *suite) holds(want ...string) {
	s.t.Helper()
	s.Equal(want, pairs(s.read(kv.Get{}).KVs))
}

func pairs(kvs []kv.KV) (texts []string) {
	for _, k := range kvs {
		texts = append(texts, k.Key+"="+string(k.Value))
	}
	return texts
}

// start runs f on a goroutine. The function wait requires that f has not failed.
func (s *suite) start(f func() error) (wait func()) {
	result := make(chan error, 1)
	s.running.Go(func() { result <- f() })
	return func() { s.is(<-result, nil) }
}

// together runs f on several goroutines, and requires that none of them fails.
func (s *suite) together(count int, f func(i int) error) {
	var waits []func()
	for i := range count {
		waits = append(waits, s.start(func() error { return f(i) }))
	}
	for _, wait := range waits {
		wait()
	}
}
