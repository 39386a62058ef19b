package kvtest

import (
	"context"
	"encoding/binary"
	"errors"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// defect breaks a store. Each field is optional.
type defect struct {
	handsOver bool // StopLeader only closes the leader, which first hands the leadership over
	config    func(*kv.Config)
	apply     func(*kv.Store, coterie.Entry) []byte
	replica   func(coterie.Replica) coterie.Replica
}

type machine struct {
	*kv.Store
	apply func(*kv.Store, coterie.Entry) []byte
}

func (m machine) Apply(e coterie.Entry) []byte { return m.apply(m.Store, e) }

// cluster starts three replicas, and returns a follower.
func (d defect) cluster(t *testing.T, cfg kv.Config) (follower consensus.Replica, stopLeader, stop func()) {
	t.Helper()
	if d.config != nil {
		d.config(&cfg)
	}
	network, voters := transport.NewNetwork(transport.NetworkConfig{}), map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
	nodes := map[coterie.NodeID]consensus.Replica{}
	stops := map[coterie.NodeID]func(){}
	var started []*raft.Node
	for id := range voters {
		store, err := kv.New(cfg)
		require.NoError(t, err)
		var m coterie.StateMachine = store
		if d.apply != nil {
			m = machine{store, d.apply}
		}
		link := network.Join(id)
		mux := transport.NewMux(link)
		node, err := raft.Start(raft.Config{
			ID: id, Voters: voters, StateMachine: m, Transport: mux.Channel(0), Driver: consensus.Config{Forward: mux.Channel(1)},
			Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{}, ElectionTimeout: time.Second,
		})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, errors.Join(node.Close(), link.Close())) })
		nodes[id] = kv.Watchable(node, store)
		stops[id] = func() {
			if !d.handsOver {
				require.NoError(t, link.Close())
			}
			require.NoError(t, node.Close())
		}
		started = append(started, node)
	}
	stop = func() {
		for _, node := range nodes {
			require.NoError(t, node.Close())
		}
	}
	// A node that has missed the first election votes only after it has caught up. Until then the leader must not stop.
	cannotVote := func(n *raft.Node) bool { return n.Status().Applied == 0 || n.Metrics().DiskLost }
	for ; ; time.Sleep(10 * time.Millisecond) {
		if slices.ContainsFunc(started, cannotVote) {
			continue
		}
		for id, node := range nodes {
			if leader := node.Status().Leader; leader != "" && leader != id {
				return node, stops[leader], stop
			}
		}
	}
}

// switchable is a replica without sessions whose store can be replaced.
type switchable struct {
	coterie.Replica
	target atomic.Pointer[consensus.Replica]
}

func (s *switchable) Propose(ctx context.Context, b []byte) ([]byte, error) {
	return (*s.target.Load()).Propose(ctx, b)
}

func (s *switchable) Read(ctx context.Context, b []byte) ([]byte, error) {
	return (*s.target.Load()).Read(ctx, b)
}

// withoutSessions is a Config.New.
func (d defect) withoutSessions(t *testing.T, cfg kv.Config) (Store, error) {
	t.Helper()
	follower, stopLeader, stop := d.cluster(t, cfg)
	route := &switchable{Replica: follower}
	route.target.Store(&follower)
	var replica coterie.Replica = route
	if d.replica != nil {
		replica = d.replica(route)
	}
	client, err := kv.NewClient(kv.ClientConfig{Replica: replica})
	return Store{Client: client, StopLeader: stopLeader, Replace: func() {
		stop()
		next, _, _ := d.cluster(t, cfg)
		route.target.Store(&next)
	}}, err
}

func TestStoreWithSessions(t *testing.T) {
	Run(t, Config{Synctest: true, New: func(t *testing.T, cfg kv.Config) (Store, error) {
		follower, stopLeader, _ := defect{}.cluster(t, cfg)
		client, err := kv.NewClient(kv.ClientConfig{Replica: follower})
		return Store{Client: client, StopLeader: stopLeader}, err
	}})
}

func TestStoreWithoutSessions(t *testing.T) {
	Run(t, Config{Synctest: true, New: defect{}.withoutSessions, Unsupported: []string{"ExactlyOnce"}})
}

// failure runs one check, and returns the text of its failure.
func failure(t *testing.T, cfg Config, name string) string {
	t.Helper()
	cfg.Synctest = true
	return testkit.SuiteFailure(t, name, func(t *testing.T) { Run(t, cfg) })
}

// tampered passes each query or command, and the function that answers it, to a hook.
type tampered struct {
	coterie.Replica
	read, propose hook
}

type hook func(b []byte, send func([]byte) ([]byte, error)) ([]byte, error)

func (r tampered) Read(ctx context.Context, b []byte) ([]byte, error) {
	return r.read(b, func(b []byte) ([]byte, error) { return r.Replica.Read(ctx, b) })
}

func (r tampered) Propose(ctx context.Context, b []byte) ([]byte, error) {
	return r.propose(b, func(b []byte) ([]byte, error) { return r.Replica.Propose(ctx, b) })
}

func tamper(read, propose hook) defect {
	return defect{replica: func(r coterie.Replica) coterie.Replica { return tampered{r, read, propose} }}
}

func pass(b []byte, send func([]byte) ([]byte, error)) ([]byte, error) { return send(b) }

// These bytes follow the format byte of a command or a query.
const (
	kindGrant  = 2
	kindRenew  = 3
	kindGet    = 1
	kindFollow = 10
)

// answers gives each request of a kind the same response, without the store.
func answers(kind byte, response []byte, err error) hook {
	return func(b []byte, send func([]byte) ([]byte, error)) ([]byte, error) {
		if b[1] == kind {
			return response, err
		}
		return send(b)
	}
}

// cached answers each query of a kind as it has answered the first query with the same key.
func cached(kind byte, key func(query []byte) string) hook {
	var given sync.Map
	return func(b []byte, send func([]byte) ([]byte, error)) ([]byte, error) {
		a, err := send(b)
		if err != nil || b[1] != kind {
			return a, err
		}
		first, _ := given.LoadOrStore(key(b), a)
		return first.([]byte), nil
	}
}

// withoutDigest clears the digest, which ends the query of a watch. So the store has nothing to compare.
func withoutDigest(b []byte, send func([]byte) ([]byte, error)) ([]byte, error) {
	if b[1] == kindFollow {
		clear(b[len(b)-8:])
	}
	return send(b)
}

// retries repeats a command after each error, although the command may have been applied.
func retries(b []byte, send func([]byte) ([]byte, error)) ([]byte, error) {
	a, err := send(b)
	for i := 0; err != nil && i < 50; i++ {
		time.Sleep(100 * time.Millisecond)
		a, err = send(b)
	}
	return a, err
}

// denies reports each failed command as not applied.
func denies(b []byte, send func([]byte) ([]byte, error)) ([]byte, error) {
	a, err := send(b)
	if err != nil {
		return nil, coterie.ErrNotLeader
	}
	return a, nil
}

// untagged claims to have sessions, but drops the tag by which the replicas would deduplicate.
type untagged struct{ coterie.Replica }

func (untagged) OpenSession(context.Context) (uint64, error) { return 1, nil }
func (untagged) EndSession(context.Context, uint64) error    { return nil }

func (u untagged) ProposeAs(ctx context.Context, _ consensus.Tag, b []byte) ([]byte, error) {
	return u.Propose(callopt.Forward(ctx), b)
}

func TestChecksNoticeABrokenStore(t *testing.T) {
	twice := defect{apply: func(s *kv.Store, e coterie.Entry) []byte {
		s.Apply(e)
		return s.Apply(e)
	}}
	halfDone := defect{apply: func(s *kv.Store, e coterie.Entry) []byte {
		a := s.Apply(e)
		if _, err := kv.ReadTxnResult(a); errors.Is(err, kv.ErrNoLease) {
			e.Command, _ = kv.Txn{Then: []kv.Op{put("b", "2")}}.Command() // an act before the rejected act
			s.Apply(e)
		}
		return a
	}}
	sameIDs := defect{apply: func(s *kv.Store, e coterie.Entry) []byte {
		e.Unique = 1
		return s.Apply(e)
	}}
	stale := tamper(cached(kindGet, func(query []byte) string { return string(query) }), pass)
	repeats := func() defect { return tamper(cached(kindFollow, func([]byte) string { return "" }), pass) }
	noDigests := tamper(withoutDigest, pass)
	noRenewals := tamper(pass, answers(kindRenew, []byte{1, 0, 0}, nil))
	granting := func(ttl time.Duration) defect {
		return tamper(pass, func(b []byte, send func([]byte) ([]byte, error)) ([]byte, error) {
			if b[1] == kindGrant {
				b = binary.AppendVarint([]byte{b[0], kindGrant}, int64(ttl))
			}
			return send(b)
		})
	}
	retriesAfterHandOver := tamper(pass, retries)
	retriesAfterHandOver.handsOver = true
	for _, c := range []struct {
		check, failure string
		defect
	}{
		{"Serializable", "differ from a serial run", twice},
		{"Linearizable", "a read has found revision", stale},
		{"Validate", "refused by validation", defect{config: func(cfg *kv.Config) { cfg.Validate = nil }}},
		{"Full", "store is full", defect{config: func(cfg *kv.Config) { cfg.MaxBytes = 0 }}},
		{"Refused", "has changed the store", halfDone},
		{"AtMostOnce", "applied twice", twice},
		{"AtMostOnce", "without a session, nothing may retry", tamper(pass, retries)},
		{"AtMostOnce", "without a session, nothing may retry", retriesAfterHandOver},
		{"AtMostOnce", "its error is not coterie.ErrUnknownOutcome", tamper(pass, denies)},
		{"ExactlyOnce", "applied twice", defect{replica: func(r coterie.Replica) coterie.Replica { return untagged{r} }}},
		{"Watch", "skipped or repeated a change", repeats()},
		{"WatchFailover", "skipped or repeated a change", repeats()},
		{"WatchAfter", "the store was replaced", noDigests},
		{"WatchReplaced", "the store was replaced", noDigests},
		{"LeaseExpiry", "ended early", granting(ttl / 2)},
		{"LeaseExpiry", "the lease has not ended", granting(time.Hour)},
		{"LeaseRenewal", "ended early", noRenewals},
		{"LeaseFailover", "the lease has not ended", granting(time.Hour)},
		{"Restore", "the id of a lease again", sameIDs},
	} {
		t.Run(c.check, func(t *testing.T) {
			require.Contains(t, failure(t, Config{New: c.withoutSessions}, c.check), c.failure)
		})
	}
}

// A leader that closes responds to its own callers, so a wrong retry of theirs shows only in a race.
func TestChecksOfRetriesRepeatInVirtualTime(t *testing.T) {
	stores := map[string]int{}
	Run(t, Config{Synctest: true, New: func(t *testing.T, cfg kv.Config) (Store, error) {
		stores[path.Base(t.Name())]++
		follower, _, _ := defect{}.cluster(t, cfg)
		client, err := kv.NewClient(kv.ClientConfig{Replica: follower})
		return Store{Client: client}, err
	}})
	require.Greater(t, stores["AtMostOnce"], 1)
	require.Greater(t, stores["ExactlyOnce"], 1)
	require.Equal(t, 1, stores["Serializable"])
}

func TestUnsupportedMustBeTrue(t *testing.T) {
	cfg := Config{New: defect{}.withoutSessions, Unsupported: []string{"Rollback"}}
	for check, want := range map[string]string{"Rollback": "remove it from Config.Unsupported", "ExactlyOnce": "unsupported operation"} {
		t.Run(check, func(t *testing.T) { require.Contains(t, failure(t, cfg, check), want) })
	}
}

// splitting is a Backend that passes on one event at a time, and stops between two events if its context is done.
// It has only the methods that the check Watch needs.
type splitting struct {
	coterie.Replica
	kv.Backend
	client *kv.Client
}

func (b splitting) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	return b.client.Txn(ctx, t)
}

func (b splitting) Range(ctx context.Context, g kv.Get) (kv.Result, uint64, error) {
	return b.client.Range(ctx, g)
}

func (b splitting) Revisions(ctx context.Context) (oldest, newest uint64, err error) {
	status, err := b.client.Status(ctx)
	return status.Oldest, status.Revision, err
}

func (b splitting) Follow(ctx context.Context, s kv.Span, after uint64, yield func(uint64, []kv.Event) bool) error {
	if !yield(after, nil) {
		return nil
	}
	for e, err := range b.client.Watch(ctx, s, after+1) {
		if err = errors.Join(err, ctx.Err()); err != nil || !yield(e.Revision(), []kv.Event{e}) {
			return err
		}
	}
	return nil
}

func TestWatchNoticesASplitRevision(t *testing.T) {
	cfg := Config{New: func(t *testing.T, cfg kv.Config) (Store, error) {
		store, err := defect{}.withoutSessions(t, cfg)
		require.NoError(t, err)
		_, err = store.Client.Txn(t.Context(), kv.Txn{Then: []kv.Op{put("a", ""), kv.DeleteAll{}}}) // revision 1 of a Backend has no keys
		require.NoError(t, err)
		client, err := kv.NewClient(kv.ClientConfig{Replica: splitting{client: store.Client}})
		return Store{Client: client}, err
	}}
	require.Contains(t, failure(t, cfg, "Watch"), "a watch has ended inside a revision")
}
