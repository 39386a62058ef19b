package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// cluster is a Raft group in a synctest bubble. Its commands are small, so a restore takes many of them.
type cluster struct {
	network    *transport.Network
	newMachine func() coterie.StateMachine
	configs    map[coterie.NodeID]raft.Config
	nodes      map[coterie.NodeID]*raft.Node
}

func startCluster(t *testing.T, newMachine func() coterie.StateMachine, ids ...coterie.NodeID) *cluster {
	c := &cluster{transport.NewNetwork(transport.NetworkConfig{}), newMachine, map[coterie.NodeID]raft.Config{}, map[coterie.NodeID]*raft.Node{}}
	voters := map[coterie.NodeID]string{}
	for _, id := range ids {
		voters[id] = ""
	}
	for _, id := range ids {
		c.start(raft.Config{
			ID: id, Voters: voters, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), MaxCommandBytes: 4096,
			TrailingBytes: 64 << 10,
		})
	}
	t.Cleanup(func() { c.stop(ids...) })
	settle()
	return c
}

// settle lets enough virtual time pass for elections and replication.
func settle() { time.Sleep(10 * time.Second); synctest.Wait() }

func startKV(t *testing.T, ids ...coterie.NodeID) *cluster {
	return startCluster(t, func() coterie.StateMachine { return must(kv.New(kv.Config{HistorySize: 5})) }, ids...)
}

func (c *cluster) start(cfg raft.Config) {
	cfg.Transport, cfg.StateMachine = c.network.Join(cfg.ID), c.newMachine()
	c.configs[cfg.ID], c.nodes[cfg.ID] = cfg, must(raft.Start(cfg))
}

func (c *cluster) stop(ids ...coterie.NodeID) {
	for _, id := range ids {
		c.nodes[id].Close()
		c.configs[id].Transport.Close()
	}
}

func (c *cluster) leader() *raft.Node { return c.nodes[c.nodes["a"].Status().Leader] }

func (c *cluster) follower() coterie.NodeID {
	if c.leader() == c.nodes["c"] {
		return "b"
	}
	return "c"
}

func (c *cluster) restartFromSnapshot(t *testing.T, id coterie.NodeID) {
	settle()
	require.NoError(t, c.nodes[id].Snapshot(t.Context()))
	c.stop(id)
	c.start(c.configs[id])
	settle()
}

func (c *cluster) client(t *testing.T) *kv.Client {
	client := must(kv.NewClient(kv.ClientConfig{Replica: c.leader()}))
	t.Cleanup(func() { client.Close(t.Context()) })
	return client
}

func (c *cluster) keys(id coterie.NodeID) []kv.KV {
	return slices.Collect(c.configs[id].StateMachine.(*kv.Store).View().All(kv.Span{}))
}

type sourceAndTarget interface {
	backup.Source
	backup.Target
}

// byClientAndByDriver runs a test for both ways to a kv store.
func byClientAndByDriver(t *testing.T, test func(t *testing.T, way func(*cluster) sourceAndTarget)) {
	t.Run("client", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, func(c *cluster) sourceAndTarget { return c.client(t) }) })
	})
	t.Run("driver", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, func(c *cluster) sourceAndTarget { return c.leader() }) })
	})
}

// The test follows "Back up" and "Restore" in docs/operations.md. See etcd-io/etcd#16028 for the watcher.
func TestProcedureRestoreNeverGoesBackInNumbers(t *testing.T) {
	t.Run("small", func(t *testing.T) { backUpAndRestore(t, 0) })
	t.Run("more than a message holds and the log keeps", func(t *testing.T) { backUpAndRestore(t, 160) })
}

func backUpAndRestore(t *testing.T, values int) {
	byClientAndByDriver(t, func(t *testing.T, way func(*cluster) sourceAndTarget) {
		ctx, set, old := t.Context(), must(backup.Open(t.TempDir())), startKV(t, "a", "b", "c")
		lock := func(c *cluster) (lease, revision uint64, key string) {
			client := c.client(t)
			lease = must(client.Grant(ctx, time.Minute))
			result := must(client.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: "lock/", Sequential: true, Lease: lease}}}))
			return lease, result.Revision, result.Results[0].Key
		}
		client := old.client(t)
		for i := range values {
			must(client.Put(ctx, fmt.Sprint(i), bytes.Repeat([]byte{byte(i)}, 3500)))
		}
		if values > 0 {
			require.NoError(t, old.leader().Snapshot(ctx))
			require.Greater(t, old.leader().Metrics().FirstIndex, uint64(1))
		}
		lock(old)
		id := must(set.Take(ctx, sources{"kv": way(old)}))
		require.NoError(t, set.Verify(ctx, id))
		require.NoError(t, set.Prune(ctx, 7))
		require.ErrorIs(t, set.Restore(ctx, id, backup.Into{"kv": way(old)}), backup.ErrNotEmpty)
		require.ErrorIs(t, set.Restore(ctx, id, backup.Into{"kv": newMVCC()}), backup.ErrForeign)
		oldLease, oldRevision, oldKey := lock(old)
		settle()
		old.stop("a", "b", "c")
		time.Sleep(time.Hour)

		fresh := startKV(t, "a", "b", "c")
		require.NoError(t, set.Restore(ctx, id, backup.Into{"kv": way(fresh)}))
		lease, revision, key := lock(fresh)
		require.NotEqual(t, oldLease, lease)
		require.Greater(t, revision, oldRevision)
		require.Greater(t, key, oldKey)
		for _, err := range fresh.client(t).Watch(ctx, kv.Prefix("quiet/"), oldRevision+1) {
			require.ErrorAs(t, err, new(*kv.CompactedError))
			break
		}

		stray := fresh.follower()
		fresh.stop(stray)
		fresh.start(old.configs[stray])
		settle()
		require.Empty(t, fresh.nodes[stray].Status().Leader, "an old node cannot join")
		require.Len(t, fresh.keys("a"), values+2, "the restored lease has its TTL again")
		time.Sleep(time.Minute)
		require.Len(t, fresh.keys("a"), values)
	})
}

// pause is an empty reader that runs a function.
type pause func()

func (p pause) Read([]byte) (int, error) { p(); return 0, io.EOF }

func TestRestoreReachesAllReplicasThroughRestartsAndYieldsToAWrite(t *testing.T) {
	byClientAndByDriver(t, func(t *testing.T, way func(*cluster) sourceAndTarget) {
		ctx, old, fresh := t.Context(), startKV(t, "a"), startKV(t, "a", "b", "c")
		client := old.client(t)
		for i := range 160 {
			must(client.Put(ctx, fmt.Sprint(i), bytes.Repeat([]byte{byte(i)}, 3500)))
		}
		want, view := old.keys("a"), must(way(old).Freeze(ctx))
		for i := range 10 { // the frozen revision leaves the history
			must(client.Delete(ctx, kv.Key(fmt.Sprint(i))))
		}
		content, _ := dump(t, view, 0)
		restore := func(midway io.Reader) error {
			return way(fresh).Restore(ctx, io.MultiReader(strings.NewReader(content[:540_000]), midway, strings.NewReader(content[540_000:])), 1)
		}
		require.ErrorIs(t, restore(iotest.ErrReader(errBroken)), errBroken)
		require.Error(t, restore(pause(func() { must(fresh.client(t).Put(ctx, "mine", nil)) })))
		require.Equal(t, 1, must(fresh.client(t).Delete(ctx, kv.Span{To: "~"})))
		require.NoError(t, restore(pause(func() { fresh.restartFromSnapshot(t, fresh.follower()) })))
		settle()
		for id := range fresh.nodes {
			require.Equal(t, want, fresh.keys(id))
		}
	})
}

// direct is a replica without a log.
type direct struct {
	coterie.Replica
	store *kv.Store
}

func (d direct) Read(_ context.Context, query []byte) ([]byte, error) { return d.store.Query(query) }
func (d direct) Propose(_ context.Context, command []byte) ([]byte, error) {
	return d.store.Apply(coterie.Entry{Index: 1, Time: time.Now(), Command: command}), nil
}

func newKV(cfg kv.Config) (*kv.Client, func() []kv.KV) {
	store := must(kv.New(cfg))
	return must(kv.NewClient(kv.ClientConfig{Replica: direct{store: store}})), func() []kv.KV { return slices.Collect(store.View().All(kv.Span{})) }
}

func TestKVDeletionsStayDeletedAlsoAfterCompaction(t *testing.T) {
	ctx, f, rng := t.Context(), newDirectory(), rand.New(rand.NewPCG(1, 1))
	client, keys := newKV(kv.Config{HistorySize: 5})
	check := func(wantFull bool) {
		target, restored := newKV(kv.Config{})
		require.NoError(t, f.Restore(ctx, f.take(t, sources{"kv": client}, wantFull), backup.Into{"kv": target}))
		require.Equal(t, keys(), restored())
	}
	for i := range 900 { // the keys of each prefix fill several pages
		must(client.Put(ctx, fmt.Sprintf("%c%0300d", 'a'+i%3, i), nil))
	}
	for i := range 10 {
		for range rng.IntN(8) {
			must(client.Put(ctx, fmt.Sprint(rng.IntN(9)), []byte{byte(i)}))
			must(client.Delete(ctx, kv.Key(fmt.Sprint(rng.IntN(9)))))
		}
		check(i == 0)
	}
	for i := 0; i < 900; i += 3 {
		must(client.Delete(ctx, kv.Key(fmt.Sprintf("a%0300d", i))))
	}
	must(client.Delete(ctx, kv.Prefix("b")))
	check(false)
	must(client.Delete(ctx, kv.Prefix("c")))
	require.NoError(t, client.Compact(ctx, must(client.Put(ctx, "last", nil))))
	check(true)

	small, restored := newKV(kv.Config{MaxBytes: 1000})
	require.ErrorIs(t, f.Restore(ctx, 1, backup.Into{"kv": small}), kv.ErrFull)
	require.Empty(t, restored())
}

func TestKVLeaseLastsOneTTLOnAnEarlierOrLaterClock(t *testing.T) {
	var content string
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Hour)
		client, _ := newKV(kv.Config{})
		lease := must(client.Grant(t.Context(), time.Minute))
		must(client.Txn(t.Context(), kv.Txn{Then: []kv.Op{kv.Put{Key: "lock", Lease: lease}}}))
		content, _ = dump(t, must(client.Freeze(t.Context())), 0)
	})
	for _, start := range []time.Duration{0, 2 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(start)
			fresh := startKV(t, "a")
			require.NoError(t, fresh.client(t).Restore(t.Context(), strings.NewReader(content), 1))
			time.Sleep(59 * time.Second)
			require.Len(t, fresh.keys("a"), 1)
			time.Sleep(2 * time.Second)
			require.Empty(t, fresh.keys("a"))
		})
	}
}

func TestKVReleasesAnAbandonedView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := newKV(kv.Config{})
		view := must(client.Freeze(t.Context()))
		for range 2 {
			time.Sleep(time.Hour)
			must(client.Put(t.Context(), "k", nil))
		}
		_, err := view.Write(t.Context(), 0, io.Discard)
		require.ErrorContains(t, err, "take the backup again")
	})
}

// diary is a state machine without optional methods.
type diary struct {
	text []byte
	last coterie.Entry
}

func (d *diary) Apply(e coterie.Entry) []byte {
	d.text, d.last = slices.Concat(d.text, e.Command), e
	return d.text
}
func (d *diary) Query([]byte) ([]byte, error)    { return d.text, nil }
func (d *diary) Restore(r io.Reader) (err error) { d.text, err = io.ReadAll(r); return err }
func (d *diary) Snapshot() (func(io.Writer) error, error) {
	text := d.text
	return func(w io.Writer) error { _, err := w.Write(text); return err }, nil
}

func newDiary() coterie.StateMachine { return new(diary) }

func TestDriverWritesItsWholeStateAndContinuesIndexAndLogTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, f, old := t.Context(), newDirectory(), startCluster(t, newDiary, "a")
		must(old.leader().Propose(ctx, []byte("one ")))
		f.take(t, sources{"diary": old.leader()}, true)
		old.stop("a") // a start with a wrong clock puts the log's clock an hour ahead
		cfg, link := old.configs["a"], old.network.Join("a")
		cfg.Seed = 1
		ahead := must(consensus.Start(must(raft.NewCore(cfg)), consensus.Config{
			Transport: link, Journal: cfg.Journal, Snapshots: cfg.Snapshots, StateMachine: newDiary(),
			Clock: func() time.Time { return time.Now().Add(time.Hour) },
		}))
		must(ahead.NewSession(ctx))
		ahead.Close()
		link.Close()
		old.start(old.configs["a"])
		settle()
		id := f.take(t, sources{"diary": old.leader()}, true)
		for range 20 {
			time.Sleep(time.Second)
			must(old.leader().Propose(ctx, []byte("lost ")))
		}

		fresh := startCluster(t, newDiary, "a")
		require.NoError(t, f.Restore(ctx, id, backup.Into{"diary": fresh.leader()}))
		require.ErrorIs(t, f.Restore(ctx, id, backup.Into{"diary": fresh.leader()}), backup.ErrNotEmpty)
		fresh.restartFromSnapshot(t, "a")
		require.Equal(t, "one two", string(must(fresh.leader().Propose(ctx, []byte("two")))))
		before, after := old.configs["a"].StateMachine.(*diary).last, fresh.configs["a"].StateMachine.(*diary).last
		require.Greater(t, after.Index, before.Index)
		require.Greater(t, after.Time, before.Time)
	})
}

func TestFormat1StaysReadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s, node := newDirectory(), newMVCC(), startCluster(t, newDiary, "a").leader()
		for _, file := range must(os.ReadDir("testdata/format-1")) {
			f.put(file.Name(), must(os.ReadFile("testdata/format-1/"+file.Name())))
		}
		client, keys := newKV(kv.Config{})
		require.NoError(t, f.Restore(t.Context(), 2, backup.Into{"mvcc": s, "kv": client, "diary": node}))
		require.Equal(t, map[string]string{"second": "v"}, contents(s))
		require.Equal(t, []kv.KV{{Key: "second", Value: []byte("v"), Create: 3, Mod: 3, Version: 1, Lease: 2}}, keys())
		require.Equal(t, "firstsecond", string(must(node.Read(t.Context(), nil))))
	})
}

func FuzzRefusedRestoreChangesNothing(f *testing.F) {
	s := newMVCC()
	client, _ := newKV(kv.Config{})
	for _, source := range []backup.Source{s, client} {
		write(f, s, "k", "v")
		must(client.Put(f.Context(), "k", nil))
		full, through := dump(f, must(source.Freeze(f.Context())), 0)
		write(f, s, "k", "")
		must(client.Delete(f.Context(), kv.Key("k")))
		changes, _ := dump(f, must(source.Freeze(f.Context())), through)
		f.Add(full + changes)
	}
	f.Fuzz(func(t *testing.T, chain string) {
		if s := newMVCC(); s.Restore(t.Context(), strings.NewReader(chain), 1) != nil {
			require.Empty(t, contents(s))
		}
		if client, keys := newKV(kv.Config{}); client.Restore(t.Context(), strings.NewReader(chain), 1) != nil {
			require.Empty(t, keys())
		}
	})
}

type kindedDiary struct{ diary }

func (*kindedDiary) MachineKind() string { return "diary" }

func TestBackupOfAnotherStateMachineIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, newKinded := t.Context(), func() coterie.StateMachine { return new(kindedDiary) }
		set, err := backup.Open(t.TempDir())
		require.NoError(t, err)
		id, err := set.Take(ctx, map[string]backup.Source{"store": startKV(t, "a").leader(), "plain": startCluster(t, newDiary, "a").leader()})
		require.NoError(t, err)
		target := startCluster(t, newKinded, "a").leader()
		require.ErrorIs(t, set.Restore(ctx, id, backup.Into{"store": target}), backup.ErrForeign)
		require.NoError(t, set.Restore(ctx, id, backup.Into{"plain": target}), "a backup without a kind is adopted")
		require.NoError(t, set.Restore(ctx, id, backup.Into{"store": startCluster(t, newDiary, "a").leader()}), "a machine without a kind takes any")
	})
}
