package released

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/testkit"
)

// TestRollingUpgrade replaces the nodes of a Raft cluster of the last release one by one while clients write. Halfway, an upgraded
// node goes back to the old binary. Each replaced node catches up by a snapshot of many messages.
func TestRollingUpgrade(t *testing.T) {
	older, newer := buildBoth(t, lastRelease, "node")
	c := newCluster(t)
	for _, id := range three {
		c.start(id, older)
	}
	for _, id := range three {
		c.ask(id, "digest large/") // waits until the node serves
	}
	load := startLoad(t, c.clients)
	for range 8 { // more than raft.Config.MaxInflightBytes
		load.putLarge()
	}
	for _, step := range []struct {
		id     coterie.NodeID
		binary string
		leader coterie.NodeID
	}{
		{"a", newer, "b"}, // an old leader sends to a new follower
		{"b", newer, "a"},
		{"a", older, "b"}, // a new leader sends to an old follower
		{"a", newer, "c"},
		{"c", newer, "a"},
	} {
		for tries := 1; !replace(c, load, step.id, step.binary, step.leader); tries++ {
			require.Less(t, tries, 3, "node %s gets no snapshot from %s", step.id, step.leader)
		}
	}
	load.check()
	for _, id := range three {
		load.checkLarge(c, id)
	}
}

// replace restarts a node with a binary, after the given leader has compacted its log. It reports whether that leader
// sent a snapshot: on a busy machine an election may come between.
func replace(c *cluster, load *load, id coterie.NodeID, binary string, leader coterie.NodeID) bool {
	c.stop(id)
	c.elect(leader)
	load.await(100)
	c.ask(leader, "compact")
	load.putLarge() // travels in the log, behind the snapshot
	c.start(id, binary)
	load.checkLarge(c, id)
	load.await(100)
	installs, leads := c.ask(id, "installs"), c.ask(leader, "leader")
	c.t.Logf("node %s has installed %s snapshots; the leader is %q", id, installs, leads)
	return installs != "0" && leads == string(leader)
}

// A cluster is three processes.
type cluster struct {
	t       *testing.T
	dir     string
	peers   string
	clients map[coterie.NodeID]string
	running map[coterie.NodeID]*process
}

type process struct {
	cmd       *exec.Cmd
	stdin     io.WriteCloser
	responses chan string // closed when the process ends
	log       *os.File
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), clients: map[coterie.NodeID]string{}, running: map[coterie.NodeID]*process{}}
	var peers []string
	for _, id := range three {
		peers = append(peers, string(id)+"="+testkit.Address(t))
		c.clients[id] = testkit.Address(t)
	}
	c.peers = strings.Join(peers, ",")
	t.Cleanup(func() {
		for _, p := range c.running {
			_ = p.cmd.Process.Kill()
			_ = p.cmd.Wait()
		}
	})
	return c
}

func (c *cluster) start(id coterie.NodeID, binary string) {
	cmd := exec.Command(binary, string(id), filepath.Join(c.dir, string(id)), c.clients[id], c.peers)
	stdin, err := cmd.StdinPipe()
	require.NoError(c.t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(c.t, err)
	log, err := os.OpenFile(filepath.Join(c.dir, string(id)+".log"), os.O_CREATE|os.O_APPEND|os.O_RDWR, 0o644)
	require.NoError(c.t, err)
	cmd.Stderr = log
	require.NoError(c.t, cmd.Start())
	p := &process{cmd: cmd, stdin: stdin, responses: make(chan string, 1), log: log}
	c.running[id] = p
	go func() {
		defer close(p.responses)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			p.responses <- lines.Text()
		}
	}()
}

// ask gives a command to the program of a node, and returns its response.
func (c *cluster) ask(id coterie.NodeID, command string) string {
	p := c.running[id]
	_, _ = fmt.Fprintln(p.stdin, command) // an ended process gives no response, which is reported below
	select {
	case response, ok := <-p.responses:
		if ok {
			return response
		}
	case <-time.After(time.Minute):
	}
	log, _ := os.ReadFile(p.log.Name())
	c.t.Fatalf("node %s has ended, or does not answer %q within a minute:\n%s", id, command, log)
	return ""
}

// elect makes a node the leader.
func (c *cluster) elect(leader coterie.NodeID) {
	retry := time.Tick(10 * time.Millisecond)
	var last string
	for begun := time.Now(); c.ask(leader, "leader") != string(leader); <-retry {
		require.Less(c.t, time.Since(begun), time.Minute, "node %s does not become the leader: %s", leader, last)
		for id := range c.running {
			if c.ask(id, "leader") == string(id) && id != leader {
				last = c.ask(id, "transfer "+string(leader))
			}
		}
	}
}

func (c *cluster) stop(id coterie.NodeID) {
	p := c.running[id]
	delete(c.running, id)
	require.NoError(c.t, p.stdin.Close())
	err := p.cmd.Wait()
	log, _ := os.ReadFile(p.log.Name())
	require.NoError(c.t, err, string(log))
	require.NoError(c.t, p.log.Close())
}

// A load is clients that write without a pause, each command exactly once.
type load struct {
	t       *testing.T
	client  *kv.Client
	written atomic.Int64
	stop    context.CancelFunc
	writers sync.WaitGroup
	wrote   [4]int    // acknowledged writes of each writer
	large   int       // values that putLarge has written
	digest  hash.Hash // of these values
}

func startLoad(t *testing.T, addrs map[coterie.NodeID]string) *load {
	replica, err := consensus.Dial(t.Context(), consensus.ClientConfig{Addrs: addrs})
	require.NoError(t, err)
	t.Cleanup(func() { _ = replica.Close() })
	client, err := kv.NewClient(kv.ClientConfig{Replica: replica})
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	l := &load{t: t, client: client, stop: stop, digest: sha256.New()}
	for w := range l.wrote {
		l.writers.Go(func() {
			for ctx.Err() == nil { // a write that began ends, so that every outcome is known
				key := fmt.Sprintf("%d/", w)
				_, err := client.Txn(t.Context(), kv.Txn{Then: []kv.Op{kv.Put{Key: key, Value: fmt.Append(nil, l.wrote[w]), Sequential: true}}})
				if err != nil {
					t.Errorf("writer %d: %v", w, err)
					return
				}
				l.wrote[w]++
				l.written.Add(1)
			}
		})
	}
	t.Cleanup(func() { stop(); l.writers.Wait() })
	return l
}

// putLarge writes a value that is longer than raft.Config.MaxMessageBytes.
func (l *load) putLarge() {
	value := make([]byte, 640<<10)
	rand.Read(value)
	_, err := l.client.Put(l.t.Context(), fmt.Sprintf("large/%03d", l.large), value)
	require.NoError(l.t, err)
	l.large++
	l.digest.Write(value)
}

// checkLarge compares the large values of a node's own replica with the written values.
func (l *load) checkLarge(c *cluster, id coterie.NodeID) {
	require.Equal(l.t, fmt.Sprintf("%x", l.digest.Sum(nil)), c.ask(id, "digest large/"), "node %s", id)
}

// await waits for so many more writes.
func (l *load) await(n int64) {
	l.t.Helper()
	want := l.written.Load() + n
	require.Eventually(l.t, func() bool { return l.written.Load() >= want }, time.Minute, time.Millisecond)
}

// check compares the store with all acknowledged writes: none is missing, and none was applied twice.
func (l *load) check() {
	l.stop()
	l.writers.Wait()
	for w, wrote := range l.wrote {
		n := 0
		for got, err := range l.client.All(l.t.Context(), kv.Prefix(fmt.Sprintf("%d/", w)), 0) {
			require.NoError(l.t, err)
			require.Equal(l.t, fmt.Sprint(n), string(got.Value))
			n++
		}
		require.Equal(l.t, wrote, n)
	}
}
