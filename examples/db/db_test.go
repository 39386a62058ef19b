package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/live"
)

func TestMain(m *testing.M) {
	if trial.IsNode() {
		main()
		return
	}
	logging.Disable()
	slog.SetDefault(slog.New(slog.DiscardHandler))
	m.Run()
}

// local is nodes in this process, with four shards.
type local struct {
	nodes   []*node
	clients []*redis.Client
	stops   []func()
	faults  *live.Faults
}

func launch(t *testing.T, n *node) (stop func()) {
	t.Helper()
	require.NoError(t, n.open(4))
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { n.run(ctx) })
	stop = sync.OnceFunc(func() { cancel(); running.Wait(); n.close() })
	t.Cleanup(stop)
	return stop
}

func startLocal(t *testing.T, stale time.Duration, ids ...coterie.NodeID) (l local) {
	t.Helper()
	peers := map[coterie.NodeID]string{}
	for _, id := range ids {
		peers[id], _ = trial.FreeAddress()
	}
	l.faults, _ = live.NewFaults(live.Config{Nodes: ids, Targets: ids, MaxDown: len(ids)})
	for _, id := range ids {
		door, _ := trial.FreeAddress()
		n := &node{Node: trial.Node{ID: id, Dir: t.TempDir(), Listen: door, Peers: peers, Faults: l.faults}, maxStale: stale}
		l.stops = append(l.stops, launch(t, n))
		l.nodes, l.clients = append(l.nodes, n), append(l.clients, dial(door))
	}
	for i, client := range l.clients {
		require.NoError(t, trial.Until(t.Context(), func() error {
			if len(ids) <= copies && slices.ContainsFunc(l.nodes[i].shards, func(s *shard) bool { return !s.held.Load() }) {
				return errors.New("a copy is missing")
			}
			return client.Do(t.Context(), "debug", "digest").Err()
		}))
	}
	return l
}

func (l local) inject(t *testing.T, f sim.Fault) (heal func()) {
	t.Helper()
	ctx, heal := context.WithCancel(t.Context())
	f.Duration = time.Hour
	go l.faults.Run(ctx, sim.Schedule{f})
	require.Eventually(t, func() bool { return len(l.faults.Active()) == 1 }, time.Minute, time.Millisecond)
	return heal
}

func words(line string) (args []any) {
	for word := range strings.FieldsSeq(line) {
		args = append(args, word)
	}
	return args
}

func outcome(c *redis.Cmd) string {
	if c.Err() != nil {
		return c.Err().Error()
	}
	return fmt.Sprint(c.Val())
}

// The responses equal those of Redis, which the test confirms where Redis is installed.
const dialogue = `get k => redis: nil
set k 1 xx => redis: nil
SET k 1 NX ex 100 => OK
set k 2 nx => redis: nil
incrby k -5 => -4
ttl k => 100
set k 9223372036854775807 xx => OK
ttl k => -1
incr k => ERR increment or decrement would overflow
incrby k 01 => ERR value is not an integer or out of range
set k v nx xx => ERR syntax error
set k v ex 1 px 1 => ERR syntax error
set k v ex => ERR syntax error
set k v px 0 => ERR invalid expire time in 'set' command
set k v ex 9223372036854775807 => ERR invalid expire time in 'set' command
expire k 9223372036854775807 => ERR invalid expire time in 'expire' command
expire k x => ERR value is not an integer or out of range
expire k 50 => 1
ttl k => 50
expire k -1 => 1
expire k 1 => 0
ttl k => -2
mset {u}a x {u}b y => OK
ping => PONG
mget {u}a {u}c {u}b => [x <nil> y]
incr {u}a => ERR value is not an integer or out of range
exists {u}a {u}a {u}c => 2
del {u}a {u}a {u}b => 2
mset a 1 b => ERR wrong number of arguments for 'mset' command
get => ERR wrong number of arguments for 'get' command
scan x => ERR invalid cursor
scan 0 count 0 => ERR syntax error
select 0 => OK
select 99 => ERR DB index is out of range`

func checkDialogue(t *testing.T, client *redis.Client) {
	t.Helper()
	pipe := client.Pipeline()
	for line := range strings.SplitSeq(dialogue, "\n") {
		command, want, _ := strings.Cut(line, " => ")
		response := pipe.Do(t.Context(), words(command)...)
		defer func() { assert.Equal(t, want, outcome(response), command) }()
	}
	pipe.Exec(t.Context())
}

func TestRedisGivesTheSameAnswers(t *testing.T) { checkDialogue(t, dial(startRedis(t))) }

// With four nodes, each shard has a node without a copy.
func TestFourNodes(t *testing.T) {
	t.Parallel()
	l, ctx := startLocal(t, 0, "a", "b", "c", "d"), t.Context()
	client := l.clients[0]
	t.Run("any node answers a pipeline in order", func(t *testing.T) {
		for _, client := range l.clients {
			checkDialogue(t, client)
		}
	})
	t.Run("refusals", func(t *testing.T) {
		assert.Regexp(t, "^CROSSSLOT", client.MSet(ctx, words("a 1 b 1 c 1 d 1 e 1 f 1")...).Err())
		assert.Zero(t, client.Exists(ctx, "a").Val())
		assert.Regexp(t, "^ERR unknown command", client.LPush(ctx, "a", 1).Err())
		assert.ErrorContains(t, dial(l.nodes[0].Listen).Set(ctx, "a", make([]byte, 8<<20), 0).Err(), "over 1048576 bytes")
	})
	t.Run("a malformed frame closes only its connection", func(t *testing.T) {
		for _, frame := range []string{"*1\r\n$-2\r\n", "*1\r\n$9223372036854775807\r\n", "*x\r\n", "get \"a\r\n", strings.Repeat("a ", 3000)} {
			socket, err := net.Dial("tcp", l.nodes[0].Listen)
			require.NoError(t, err)
			io.WriteString(socket, "PING\r\nSET inline 1\r\n"+frame)
			response, _ := io.ReadAll(socket)
			assert.Regexp(t, `^\+PONG\r\n\+OK\r\n-ERR .rotocol error.*\n$`, string(response))
			assert.Equal(t, "1", client.Get(ctx, "inline").Val())
			socket.Close()
		}
	})
	t.Run("a pipeline larger than all buffers runs once", func(t *testing.T) {
		pipe, large := client.Pipeline(), strings.Repeat("x", 1_000_000)
		pipe.Set(ctx, "{p}large", large, 0)
		for range 12 {
			pipe.Get(ctx, "{p}large")
			pipe.Incr(ctx, "{p}count")
		}
		for range 20 {
			pipe.Echo(ctx, large)
		}
		_, err := pipe.Exec(ctx)
		require.NoError(t, err)
		assert.Equal(t, "12", client.Get(ctx, "{p}count").Val())
		assert.ErrorContains(t, client.MGet(ctx, slices.Repeat([]string{"{p}large"}, 5000)...).Err(), "over 4 MiB")
	})
	t.Run("a command that arrives during a blocked reply is answered", func(t *testing.T) {
		near, far := net.Pipe()
		go l.nodes[0].converse(t.Context(), far)
		near.SetDeadline(time.Now().Add(time.Minute))
		io.WriteString(near, "PING\r\n")
		io.WriteString(near, "PING\r\n")
		_, err := io.ReadFull(near, make([]byte, 2*len("+PONG\r\n")))
		assert.NoError(t, err)
	})
	t.Run("a transaction runs no command", func(t *testing.T) {
		_, err := dial(l.nodes[0].Listen).TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Incr(ctx, "m").Err() })
		assert.Error(t, err)
		assert.Zero(t, client.Exists(ctx, "m").Val())
	})
	t.Run("SCAN finds each key while keys are deleted", func(t *testing.T) {
		pipe, found := client.Pipeline(), int64(0)
		for i := range 100 {
			pipe.Set(ctx, fmt.Sprint("scan/a/", i), i, 0)
		}
		pipe.Exec(ctx)
		for keys := client.Scan(ctx, 0, "s[c]an*", 3).Iterator(); keys.Next(ctx); {
			found += client.Del(ctx, keys.Val()).Val()
		}
		assert.EqualValues(t, 100, found)
	})
	t.Run("redis-benchmark", func(t *testing.T) {
		need(t, "redis-benchmark")
		args := strings.Fields("-q -c 50 -P 16 -n 5000 -t ping,set,get,incr,mset -p " + portOf(l.nodes[2].Listen))
		out, err := exec.Command("redis-benchmark", args...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		assert.NotRegexp(t, "(?i)error|warning", string(out))
	})
	t.Run("DEBUG DIGEST names a replica that differs", func(t *testing.T) {
		for _, n := range l.nodes {
			if s := n.shards[3]; s.held.Load() {
				plant := func(it *item) { s.store.mu.Lock(); s.store.put("planted", it); s.store.mu.Unlock() }
				plant(&item{})
				assert.ErrorContains(t, client.Do(ctx, "debug", "digest").Err(), "shard3: replica ["+string(n.ID)+"] differs")
				plant(nil)
			}
		}
		assert.NoError(t, client.Do(ctx, "debug", "digest").Err())
	})
	t.Run("forwarding repeats no command", func(t *testing.T) {
		defer l.inject(t, sim.Fault{Kind: sim.FaultLink, Nodes: []coterie.NodeID{"a", "b", "c", "d"}, Link: &sim.Link{Duplicate: 1}})()
		for i := range 20 {
			require.EqualValues(t, i+1, l.clients[i%4].Incr(ctx, "once").Val())
		}
	})
}

func TestReadOnly(t *testing.T) {
	t.Parallel()
	for _, stale := range []time.Duration{0, time.Nanosecond} {
		t.Run(fmt.Sprint("max-stale ", stale), func(t *testing.T) {
			t.Parallel()
			l, ctx := startLocal(t, stale, "a", "b", "c"), t.Context()
			i := slices.IndexFunc(l.nodes, func(n *node) bool { return n.shards[shardOf([]byte("k"), 4)].Status().Leader != n.ID })
			reader := l.clients[i].Conn()
			require.NoError(t, reader.ReadOnly(ctx).Err())
			for range 100 {
				require.Equal(t, fmt.Sprint(reader.Incr(ctx, "k").Val()), reader.Get(ctx, "k").Val(), "its own write")
			}
			require.NoError(t, reader.Set(ctx, "{k}brief", 1, 20*time.Millisecond).Err())
			require.Eventually(t, func() bool { return reader.Exists(ctx, "{k}brief").Val() == 0 }, time.Minute, time.Millisecond)
			require.Equal(t, "100", l.clients[i].Get(ctx, "k").Val())
			heal := l.inject(t, sim.Fault{Kind: sim.FaultPartition, Nodes: []coterie.NodeID{l.nodes[i].ID}})
			require.NoError(t, l.clients[(i+1)%3].Set(ctx, "k", "new", 0).Err())
			if stale == 0 {
				require.Equal(t, "100", reader.Get(ctx, "k").Val(), "the copy of the node")
				require.NoError(t, reader.ReadWrite(ctx).Err())
			}
			time.AfterFunc(100*time.Millisecond, heal)
			require.Equal(t, "new", reader.Get(ctx, "k").Val())
		})
	}
}

func TestEmptiedNodesBeginNoShardAgain(t *testing.T) {
	t.Parallel()
	l, ctx := startLocal(t, 0, "a", "b", "c", "d", "e", "f", "g"), t.Context()
	require.NoError(t, l.clients[0].Set(ctx, "k", "v", 0).Err())
	require.Eventually(t, l.nodes[0].bootstrapped, time.Minute, time.Millisecond)
	number := shardOf([]byte("k"), 4)
	holders := l.nodes[0].table.LocateN(l.nodes[0].shards[number].name, copies)
	for _, id := range holders {
		l.stops[id[0]-'a']()
	}
	var emptied []*node
	for _, id := range holders {
		n := &node{Node: l.nodes[id[0]-'a'].Node}
		n.Dir, n.Faults = t.TempDir(), noFaults(id)
		launch(t, n)
		emptied = append(emptied, n)
	}
	require.Eventually(t, emptied[0].bootstrapped, time.Minute, time.Millisecond)
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	require.ErrorIs(t, dial(emptied[0].Listen).Get(ctx, "k").Err(), os.ErrDeadlineExceeded, "a lost shard does not pass for an empty shard")
}

func TestANodeThatForgotJoinCanJoinLater(t *testing.T) {
	t.Parallel()
	cfg := startLocal(t, 0, "a").nodes[0].Node
	cfg.ID, cfg.Dir, cfg.Listen, cfg.Peers, cfg.Faults = "b", t.TempDir(), "127.0.0.1:0", maps.Clone(cfg.Peers), noFaults("b")
	cfg.Peers["b"], _ = trial.FreeAddress()
	n := &node{Node: cfg}
	stop := launch(t, n)
	require.Eventually(t, func() bool { return n.roster.Metrics().PreCampaigns > 0 }, time.Minute, time.Millisecond)
	stop()
	cfg.Join, cfg.Faults = true, noFaults("b")
	n = &node{Node: cfg}
	launch(t, n)
	require.Eventually(t, n.shards[0].held.Load, time.Minute, time.Millisecond)
}

func noFaults(id coterie.NodeID) *live.Faults {
	faults, _ := live.NewFaults(live.Config{Nodes: []coterie.NodeID{id}, Targets: []coterie.NodeID{id}, MaxDown: 1})
	return faults
}

func TestReadOnlyUsesNoUnconfirmedCopyAfterARestart(t *testing.T) {
	t.Parallel()
	l, ctx := startLocal(t, 0, "a", "b", "c"), t.Context()
	require.NoError(t, l.clients[0].Set(ctx, "k", "v", 0).Err())
	for _, stop := range l.stops {
		stop()
	}
	n := &node{Node: l.nodes[0].Node}
	n.Faults = noFaults(n.ID)
	launch(t, n)
	require.Eventually(t, n.shards[shardOf([]byte("k"), 4)].held.Load, time.Minute, time.Millisecond)
	reader := dial(n.Listen).Conn()
	require.NoError(t, reader.ReadOnly(ctx).Err())
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, reader.Get(ctx, "k").Err(), os.ErrDeadlineExceeded)
}

func apply(s *store, at int64, line string) string {
	return string(s.Apply(coterie.Entry{Index: s.index + 1, Time: time.UnixMilli(at), Command: []byte(line + "\r\n")})[positionBytes+4:])
}

func snapshotOf(s *store) *bytes.Buffer {
	var b bytes.Buffer
	write, _ := s.Snapshot()
	write(&b)
	return &b
}

func TestOnlyTheLogsTimeEndsAKey(t *testing.T) {
	s := newStore(1)
	apply(s, 1000, "set k v px 500")
	declined, _ := s.Query([]byte("get k\r\n"))
	assert.Empty(t, declined)
	assert.Equal(t, "$1\r\nv\r\n", apply(s, 1499, "get k"))
	assert.Equal(t, "$-1\r\n", apply(s, 1500, "get k"))
	assert.Zero(t, s.size)
}

func TestAFullShardCanDelete(t *testing.T) {
	s := newStore(1)
	s.size = maxShardBytes
	assert.Equal(t, "+OK\r\n", apply(s, 1, "set a v"))
	assert.Regexp(t, "^-OOM", apply(s, 1, "set b v"))
	assert.Equal(t, ":1\r\n", apply(s, 1, "del a"))
	assert.Equal(t, "+OK\r\n", apply(s, 1, "set b v"))
}

func TestARestoredReplicaStaysEqual(t *testing.T) {
	lines := rapid.StringMatching(`set [abc] [1x]( px [1-9])?( nx| xx)?|(incr|del|get|ttl) [abc]|expire [abc] [01]|scan 0`)
	rapid.Check(t, func(t *rapid.T) {
		kept, restored := newStore(1), newStore(1)
		for at, line := range rapid.SliceOfN(lines, 10, 40).Draw(t, "lines") {
			require.Equal(t, apply(kept, int64(at), line), apply(restored, int64(at), line))
			require.NoError(t, restored.Restore(snapshotOf(restored)))
			require.Equal(t, []any{kept.size, kept.Deadline(), snapshotOf(kept)}, []any{restored.size, restored.Deadline(), snapshotOf(restored)})
		}
	})
}
