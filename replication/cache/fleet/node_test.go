package fleet

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

type user struct{ Name string }

func join(t *testing.T, network *transport.Network, id coterie.NodeID) coterie.Transport {
	t.Helper()
	link := network.Join(id)
	t.Cleanup(func() { link.Close() })
	return link
}

func startNode[V any](t *testing.T, cfg Config[V]) *Node[V] {
	t.Helper()
	cfg.MaxBytes = 1 << 20
	n, err := Start(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return n
}

// startFleet starts nodes that each have a replica of the master, and waits until all nodes know each other.
func startFleet[V any](t *testing.T, cfg Config[V], ids ...coterie.NodeID) (nodes []*Node[V]) {
	t.Helper()
	masters, caches := transport.NewNetwork(transport.NetworkConfig{}), transport.NewNetwork(transport.NetworkConfig{})
	voters := map[coterie.NodeID]string{}
	for _, id := range ids {
		voters[id] = ""
	}
	for _, id := range ids {
		master, err := raft.Start(raft.Config{
			ID: id, Voters: voters, StateMachine: &Master{},
			Transport: join(t, masters, id), Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
		})
		require.NoError(t, err)
		t.Cleanup(func() { master.Close() })
		cfg.Master, cfg.Transport = master, join(t, caches, id)
		nodes = append(nodes, startNode(t, cfg))
	}
	for _, n := range nodes { // a voter counts only after it has caught up
		require.Eventually(t, func() bool {
			m := n.cfg.Master.(*raft.Node).Metrics()
			return m.CommitIndex > 0 && !m.DiskLost
		}, 5*time.Minute, 100*time.Millisecond)
	}
	awaitList(t, nodes)
	return nodes
}

func awaitList[V any](t *testing.T, nodes []*Node[V]) {
	t.Helper()
	require.Eventually(t, func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node[V]) bool { return len(n.View().Nodes) != len(nodes) || !n.View().Serving })
	}, 5*time.Minute, 100*time.Millisecond)
}

func TestAFleetOnRaftLoadsOnceAndSurvivesItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		var loads atomic.Int64
		var row atomic.Value
		row.Store(user{"Augusta"})
		nodes := startFleet(t, Config[user]{
			Load: func(context.Context, string) (user, error) {
				loads.Add(1)
				return row.Load().(user), nil
			},
			Store: func(_ context.Context, _ string, u user) error {
				row.Store(u)
				return nil
			},
			Tags: func(string, user) []string { return []string{"users"} },
		}, "a", "b", "c")
		expect := func(name string) {
			var readers sync.WaitGroup
			for _, n := range slices.Repeat(nodes, 5) {
				readers.Go(func() {
					u, err := n.Get(ctx, "42")
					assert.NoError(t, err)
					assert.Equal(t, name, u.Name)
				})
			}
			readers.Wait()
		}
		expect("Augusta")
		require.NoError(t, nodes[0].Set(ctx, "42", user{"Ada"}))
		expect("Ada")
		require.EqualValues(t, 1, loads.Load())
		require.Equal(t, user{"Ada"}, row.Swap(user{"Grace"}))
		require.NoError(t, nodes[1].DeleteTag(ctx, "users"))
		expect("Grace")

		leader := slices.IndexFunc(nodes, func(n *Node[user]) bool { return n.cfg.Master.Status().Leader == n.cfg.ID })
		nodes[leader].cfg.Master.Close()
		nodes = slices.Delete(nodes, leader, leader+1)
		awaitList(t, nodes)
		row.Store(user{"Barbara"})
		require.NoError(t, nodes[0].Clear(ctx))
		expect("Barbara")
	})
}

func TestAClosedNodeHandsOverItsKeysAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startFleet(t, Config[string]{Lease: 10 * time.Second}, "a", "b", "c")
		follower := slices.IndexFunc(nodes, func(n *Node[string]) bool { return n.cfg.Master.Status().Leader != n.cfg.ID })
		began := time.Now()
		require.NoError(t, nodes[follower].Close())
		require.ErrorIs(t, nodes[follower].Delete(t.Context(), "k"), coterie.ErrClosed)
		for key := range 20 {
			require.ErrorIs(t, nodes[(follower+1)%3].Prefetch(t.Context(), strconv.Itoa(key)), cache.ErrNotFound)
		}
		require.Less(t, time.Since(began), 10*time.Second)
	})
}

func TestFailuresReachTheCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		huge, ctx := make([]byte, maxValueBytes+1), t.Context()
		n := startFleet(t, Config[[]byte]{
			Coherence: Timed, TTL: time.Hour, Timeout: time.Second, Nodes: func() []coterie.NodeID { return nil },
			Store: func(context.Context, string, []byte) error { return assert.AnError },
			Load: func(ctx context.Context, key string) ([]byte, error) {
				switch key {
				case "panic":
					panic("boom")
				case "huge":
					return huge, nil
				}
				<-ctx.Done()
				return nil, ctx.Err()
			},
		}, "a")[0]
		require.ErrorContains(t, n.Prefetch(ctx, "panic"), "at a: panic: boom")
		require.ErrorAs(t, n.Prefetch(ctx, "hang"), new(*RemoteError))
		require.ErrorIs(t, n.Prefetch(ctx, "huge"), coterie.ErrTooLarge)
		require.ErrorIs(t, n.Set(ctx, "k", huge), coterie.ErrTooLarge)
		require.ErrorIs(t, n.Delete(ctx, strings.Repeat("k", maxKeyBytes+1)), coterie.ErrTooLarge)
		require.ErrorIs(t, n.Set(ctx, "k", nil), coterie.ErrUnknownOutcome)
		time.AfterFunc(time.Millisecond, func() { n.Close() })
		require.ErrorIs(t, n.Prefetch(ctx, "hang"), coterie.ErrClosed)
	})
}

func TestTheMasterAdmitsNoOtherSettingsAndNoTwin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := startFleet(t, Config[string]{}, "a")[0]
		network := transport.NewNetwork(transport.NetworkConfig{})
		other := startNode(t, Config[string]{Master: first.cfg.Master, Transport: join(t, network, "b"), Lease: time.Second})
		err := other.Delete(t.Context(), "k")
		require.ErrorIs(t, err, ErrRefused)
		require.ErrorContains(t, err, "are 1s and invalidate, but the fleet has 2s")
		other.Close()

		twin := startNode(t, Config[string]{Master: first.cfg.Master, Transport: join(t, network, "a")})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		require.ErrorContains(t, twin.Delete(ctx, "k"), "another process holds")
		first.Close()
		require.NoError(t, twin.Set(t.Context(), "k", "v"))
		value, _ := twin.Get(t.Context(), "k")
		require.Equal(t, "v", value)
	})
}

func TestStartNamesTheWrongField(t *testing.T) {
	for text, cfg := range map[string]Config[int]{
		"MaxBytes": {}, "Transport": {}, "Master": {}, "Nodes": {Coherence: Timed}, "TTL is 0": {Coherence: Timed},
		"TTL is negative": {TTL: -1}, "Stale must be 0": {Coherence: Timed, Stale: 1}, "Coherence": {Coherence: 7},
		"Lease of 50ms": {Lease: 50 * time.Millisecond, ClockDrift: 0.4}, "Lease of -1ns": {Lease: -1},
		"ClockDrift": {ClockDrift: 1}, "Policy": {Policy: "best"}, "HotAfter": {HotAfter: 16}, "Timeout": {Timeout: -1},
		"FallbackAfter": {FallbackAfter: -1},
	} {
		_, err := Start(cfg)
		require.ErrorContains(t, err, "Config."+text)
	}
}

// startWithSilentPeer starts a node whose list names "b", which does not exist.
func startWithSilentPeer(t *testing.T) *Node[string] {
	t.Helper()
	return startNode(t, Config[string]{
		Transport: join(t, transport.NewNetwork(transport.NetworkConfig{}), "a"),
		Coherence: Timed, TTL: time.Hour, Nodes: func() []coterie.NodeID { return []coterie.NodeID{"b"} },
	})
}

func TestATimeoutNamesTheSilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := startWithSilentPeer(t).Clear(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.ErrorContains(t, err, `no response from ["b"]`)
	})
}

func TestOnlyAWriteThatHasBegunHasAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithSilentPeer(t)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		require.Equal(t, context.Canceled, n.Clear(ended))
		time.AfterFunc(time.Second, func() { n.Close() })
		err := n.Clear(t.Context())
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.NotErrorIs(t, n.Clear(t.Context()), coterie.ErrUnknownOutcome)
	})
}

func TestAbsentMasterCausesWarningsOnlyIfItStaysAway(t *testing.T) {
	logged := testkit.DefaultLog(t)
	synctest.Test(t, func(t *testing.T) {
		load := func(context.Context, string) (string, error) { return "v", nil }
		c := startFleet(t, Config[string]{Load: load, FallbackAfter: time.Second}, "a")[0]
		require.NoError(t, c.cfg.Master.(*raft.Node).Close())
		readFor := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				_, err := c.Get(t.Context(), "k")
				require.NoError(t, err)
			}
		}
		readFor(notice.Grace / 2)
		require.Empty(t, logged.String())
		readFor(2 * notice.Grace)
		require.Regexp(t, "WARN.*cannot renew the node list", logged.String())
		require.Regexp(t, "WARN.*loads values itself", logged.String())
	})
}

func TestFailedRenewalsAreLogged(t *testing.T) {
	for want, fail := range map[string]func(ctx context.Context) error{
		"level=WARN.*no currency":            func(context.Context) error { return errors.New("no currency") },
		"level=WARN.*deadline exceeded":      func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
		"level=ERROR.*no currency.*_test.go": func(context.Context) error { panic("no currency") },
	} {
		synctest.Test(t, func(t *testing.T) {
			var logged bytes.Buffer
			var loaded atomic.Bool
			log := slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
			load := func(ctx context.Context, _ string) (string, error) {
				if loaded.Swap(true) {
					return "", fail(ctx)
				}
				return "v", nil
			}
			c := startFleet(t, Config[string]{TTL: time.Second, Stale: time.Hour, Load: load, Log: log}, "a")[0]
			for range 100 {
				value, err := c.Get(t.Context(), "k")
				require.NoError(t, err)
				require.Equal(t, "v", value)
				time.Sleep(time.Second)
			}
			require.NoError(t, c.Close())
			require.Regexp(t, "^.*"+want+".*\n$", logged.String(), "one line")
		})
	}
}
