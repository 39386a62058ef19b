package embed

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/catalog"
	"github.com/coterie-go/coterie/consensus/kv/config"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/leased"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

func TestConfigIsChecked(t *testing.T) {
	two := func(a, b string) map[id]string { return map[id]string{"a": a, "b": b} }
	for want, cfg := range map[string]Config{
		"Dir is required":              {},
		`whose ID is "c"`:              {ID: "c", Dir: "d", Peers: two("a:1", "b:1")},
		`node "b": address b: want`:    {ID: "a", Dir: "d", Peers: two("a:1", "b")},
		"address 0.0.0.0:1: want":      {ID: "a", Dir: "d", Peers: two("0.0.0.0:1", "b:1")},
		`gives "a:1" to both`:          {ID: "a", Dir: "d", Peers: two("a:1", "a:1")},
		"Join needs Config.Peers":      {ID: "a", Dir: "d", Found: true, Join: true},
		"must be given together":       {Dir: "d", CertFile: "a.pem"},
		"kv: Config.MaxBytes -1":       {Dir: "d", KV: kv.Config{MaxBytes: -1}},
		"ElectionTimeout 2ns is below": {Dir: "d", ElectionTimeout: 2},
	} {
		_, err := Start(cfg)
		require.ErrorContains(t, err, want)
	}
	require.NoDirExists(t, "d")
}

func TestSingleNodeKeepsItsData(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for i, key := range []string{"1", "2"} {
			begun := time.Now()
			n := must(Start(Config{Dir: dir}))
			require.NoError(t, n.Queues().Declare(soon(t), orders))
			place(t, &n.stores, key)
			requireOrders(t, &n.stores, i+1)
			require.ErrorContains(t, n.Add(soon(t), "b", "b:7000"), "no port")
			require.NoError(t, n.Shutdown(t.Context()))
			require.Less(t, time.Since(begun), 200*time.Millisecond, "it waits for no election")
		}
	})
}

func TestMemberDoesNotStartAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("ab", "ab").ready("ab")
		c.stop("a")
		_, err := Start(Config{ID: "a", Dir: c.dirs["a"]})
		require.ErrorContains(t, err, "belongs to the cluster of a b")
		c.start("a", "ab").ready("ab")
	})
}

func TestWaitingCallsWakeAtOnceOnAFollower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		leader, follower := newCluster(t).start("abc", "abc").ready("abc").leader()
		require.NoError(t, follower.Queues().Declare(soon(t), orders))
		woken := make(chan time.Time, 2)
		go func() {
			for range follower.KV().Watch(soon(t), kv.Key("7"), 0) {
				break
			}
			woken <- time.Now()
		}()
		go func() {
			_, _ = follower.Queues().Take(soon(t), mq.Take{Queue: "orders", Wait: time.Hour})
			woken <- time.Now()
		}()
		time.Sleep(5 * time.Second)
		synctest.Wait()
		reads := follower.raft.Metrics().Reads
		time.Sleep(3 * time.Second)
		require.Equal(t, reads, follower.raft.Metrics().Reads, "the calls do not poll")
		placed := time.Now()
		place(t, &leader.stores, "7")
		require.Less(t, (<-woken).Sub(placed), 200*time.Millisecond)
		require.Less(t, (<-woken).Sub(placed), 200*time.Millisecond)
	})
}

func TestDeadlinesOfBothStoresEndOnAnIdleLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start("a", "a").nodes["a"]
		require.NoError(t, n.Queues().Declare(soon(t), orders))
		must(n.Commit(soon(t), kv.Txn{Then: []kv.Op{kv.Put{Key: "k", Lease: must(n.KV().Grant(soon(t), 2*time.Second))}}},
			mq.Batch{Publish: []mq.Message{{Topic: "order.late", TTL: 4 * time.Second}}}))
		time.Sleep(3 * time.Second)
		require.Zero(t, n.Overview(t.Context()).Keys)
		require.Equal(t, 1, n.Overview(t.Context()).Depths["orders"])
		time.Sleep(2 * time.Second)
		requireOrders(t, &n.stores, 0)
	})
}

func TestLimitsOfTheLeaderCountEverywhere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.change = func(cfg *Config) { cfg.KV.MaxBytes, cfg.Queues.MaxBytes = int64(cfg.ID[0])<<20, int64(cfg.ID[0])<<21 }
		leader, follower := c.start("abc", "abc").ready("abc").leader()
		require.NoError(t, leader.HandOver(soon(t), follower.cfg.ID))
		time.Sleep(time.Second)
		o := leader.Overview(t.Context())
		require.Equal(t, []int64{follower.cfg.KV.MaxBytes, follower.cfg.Queues.MaxBytes}, []int64{o.KV.MaxBytes, o.Queues.MaxBytes})
	})
}

// awaitReady is the loop of the package comment.
func awaitReady(ctx context.Context, node *Node) error {
	for err := node.Ready(ctx); err != nil; err = node.Ready(ctx) {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return err
		case <-node.Done():
			return err
		}
	}
	return nil
}

func TestPackageCommentWaitsUntilTheNodeIsReady(t *testing.T) {
	comment := strings.ReplaceAll(string(must(os.ReadFile("doc.go"))), "\n//", "\n")
	_, loop, _ := strings.Cut(string(must(os.ReadFile("node_test.go"))), "node *Node) error {\n")
	loop, _, _ = strings.Cut(loop, "\treturn nil\n")
	before, _, _ := strings.Cut(comment, "config.Open(")
	require.Contains(t, before, loop)
}

func TestPackagesOnTopStartBeforeThePeers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("a", "abc")
		n, peers := c.nodes["a"], make(chan struct{})
		time.AfterFunc(20*time.Second, func() {
			defer close(peers)
			c.start("bc", "abc")
		})
		defer func() { <-peers }()
		require.NoError(t, awaitReady(soon(t), n))
		locks := must(leased.New(leased.Config{Replica: n.Replica()}))
		live := must(config.Open(soon(t), config.Config[int]{Client: n.KV(), Name: "limit", Default: 3}))
		services := must(catalog.New(catalog.Config{Client: n.KV()}))
		require.NoError(t, locks.Do(soon(t), "report", func(context.Context, uint64) error { return nil }))
		require.NoError(t, errors.Join(locks.Close(), live.Close(), services.Close(soon(t))))
	})
}

func TestShutdownWaitsForAHandlerUntilItsDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start("a", "a").ready("a").nodes["a"]
		entered, release := make(chan struct{}), make(chan struct{})
		rpc.Handle(n.Server(), "hang", func(context.Context, int) (int, error) {
			close(entered)
			<-release
			return 0, nil
		})
		link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		defer link.Close()
		endpoint := rpc.NewEndpoint(link, n.Server())
		client := must(rpc.NewClient(rpc.ClientConfig{Endpoint: endpoint, Peer: "a"}))
		defer client.Close()
		go func() { _, _ = rpc.Call[int, int](soon(t), client, "hang", 0) }()
		<-entered
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		began := time.Now()
		require.ErrorIs(t, n.Shutdown(ctx), context.DeadlineExceeded)
		require.Equal(t, 20*time.Second, time.Since(began))
		close(release)
		require.NoError(t, n.Shutdown(t.Context()))
	})
}

func TestShutdownPassesTheLeadershipAndTheLocksOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		leader, follower := c.leader()
		var log testkit.Log
		defer func() { require.NotContains(t, log.String(), "WARN", "a clean stop") }()
		holder := must(leased.New(leased.Config{Replica: leader.Replica(), Log: log.Logger()}))
		waiter := must(leased.New(leased.Config{Replica: follower.Replica()}))
		led, ended := make(chan struct{}), make(chan error, 2)
		go func() {
			ended <- holder.Lead(t.Context(), "boss", nil, func(ctx context.Context, _ uint64) error {
				close(led)
				<-ctx.Done()
				ended <- context.Cause(ctx)
				return nil
			})
		}()
		<-led
		begun := time.Now()
		c.stop(leader.cfg.ID)
		must(waiter.Campaign(soon(t), "boss", nil))
		require.Less(t, time.Since(begun), 500*time.Millisecond)
		require.ErrorIs(t, <-ended, lock.ErrLost)
		require.ErrorIs(t, <-ended, coterie.ErrClosed)
		require.ErrorIs(t, leader.Ready(t.Context()), coterie.ErrClosed)
		require.NoError(t, waiter.Close())
		_ = holder.Close() // its node is gone
	})
}

func TestLastNodeStopsWithinTwoSeconds(t *testing.T) {
	for _, leads := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t).start("abc", "abc").ready("abc")
			last, follower := c.leader()
			if !leads {
				last = follower
			}
			require.NoError(t, last.Queues().Declare(soon(t), orders))
			place(t, &last.stores, "7")
			lease := must(last.KV().KeepAlive(soon(t), kv.LeaseConfig{}))
			waits := make(chan error, 2)
			go func() {
				_, err := last.Queues().Take(context.Background(), mq.Take{Queue: "orders.dead", Wait: time.Hour})
				waits <- err
			}()
			go func() {
				for _, err := range last.KV().Watch(context.Background(), kv.Span{}, 0) {
					waits <- err
				}
			}()
			synctest.Wait()
			c.stop(last.others()...)
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			begun := time.Now()
			require.NoError(t, last.Shutdown(ended))
			require.ErrorIs(t, <-waits, coterie.ErrClosed)
			require.ErrorIs(t, <-waits, coterie.ErrClosed)
			require.Less(t, time.Since(begun), 2*time.Second)
			require.ErrorIs(t, lease.Err(), kv.ErrNoLease)
		})
	}
}

func TestShutdownKeepsItsDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("ab", "ab").ready("ab")
		must(c.nodes["a"].KV().KeepAlive(soon(t), kv.LeaseConfig{}))
		c.stop("b")
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, c.nodes["a"].Shutdown(ctx), context.DeadlineExceeded)
		<-c.nodes["a"].Done()
	})
}

func TestOwnStateMachineAndChannel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		_, err := c.nodes["a"].StateMachine().Propose(soon(t), []byte("x"))
		require.ErrorContains(t, err, "Config.StateMachine")
		c.change = func(cfg *Config) { cfg.StateMachine = new(counter) }
		for _, name := range names("abc") {
			require.NoError(t, c.nodes[name].raft.Snapshot(soon(t)))
			c.stop(name)
			c.start(string(name), "abc").ready("abc")
		}
		for _, n := range c.nodes {
			must(n.StateMachine().Propose(soon(t), []byte("xy")))
		}
		require.Equal(t, "6", string(must(c.nodes["b"].StateMachine().Read(soon(t), nil))))

		heard := make(chan string, 1)
		c.nodes["b"].Channel("other").Receive(func(id, []byte) { heard <- "the wrong channel" })
		c.nodes["b"].Channel("cache").Receive(func(from id, payload []byte) { heard <- string(from) + string(payload) })
		require.NoError(t, c.nodes["a"].Channel("cache").Send("b", []byte(" says hello")))
		require.Equal(t, "a says hello", <-heard)
	})
}

// biased is a counter that is wrong on one node.
type biased struct {
	counter
	bias uint64
}

func (b *biased) Apply(e coterie.Entry) []byte { b.sum += b.bias; return b.counter.Apply(e) }

func TestCompareGivesTrueVerdicts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.change = func(cfg *Config) { cfg.StateMachine = &biased{bias: uint64(cfg.ID[0] / 'c')} }
		b := c.start("abc", "abc").ready("abc").nodes["b"]
		require.NoError(t, b.HandOver(soon(t), "a"))
		require.NoError(t, b.Compare(soon(t)))
		must(b.StateMachine().Propose(soon(t), []byte("x")))
		require.EqualError(t, b.Compare(soon(t)), "embed: the states of the members differ: [c] differ from the leader")
		c.stop("c")
		require.ErrorContains(t, b.Compare(soon(t)), "[c] gave no verdict")
		require.Equal(t, Member{ID: "c", Role: "voter", Problem: "no answer"}, b.Overview(t.Context()).Members[2])
	})
}

func TestBackupHasKeysAndQueuesOfOneMoment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		set := must(backup.Open(filepath.Join(t.TempDir(), "backups")))
		c := newCluster(t).start("abc", "abc").ready("abc")
		leader, follower := c.leader()
		require.NoError(t, leader.Queues().Declare(soon(t), orders))
		place(t, &leader.stores, "first")
		placed := make(chan error, 20)
		for i := range cap(placed) {
			go func() {
				txn, batch := order(string(rune('a' + i)))
				_, err := leader.Commit(soon(t), txn, batch)
				placed <- err
			}()
		}
		taken := must(set.Take(soon(t), map[string]backup.Source{"shop": follower}))
		for range cap(placed) {
			require.NoError(t, <-placed)
		}
		require.ErrorIs(t, set.Restore(soon(t), taken, backup.Into{"shop": follower}), backup.ErrNotEmpty)

		c.wipe("a", "b", "c")
		leader, follower = c.start("abc", "abc").ready("abc").leader()
		require.NoError(t, set.Restore(soon(t), taken, backup.Into{"shop": follower}))
		status := must(leader.KV().Status(soon(t)))
		require.Positive(t, status.Keys)
		require.Greater(t, status.Revision, uint64(backup.DefaultGap))
		requireOrders(t, &leader.stores, status.Keys)
		require.NoError(t, leader.Compare(soon(t)))
	})
}

func TestOnlyMembersChangeTheCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.change = func(cfg *Config) { cfg.Join = cfg.ID != "x" }
		stranger := c.start("ab", "ab").ready("ab").start("x", "abx").nodes["x"]
		for _, wish := range []change{{Op: opRemove, ID: "b"}, {Op: opAdd, ID: "y"}} {
			_, err := ask[string](soon(t), stranger, "a", methodChange, wish)
			require.ErrorIs(t, err, raft.ErrInvalidChange)
			require.ErrorContains(t, err, "x is no member")
		}
	})
}
