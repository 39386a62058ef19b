package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/internal/testkit"
)

// asCommand is the variable that makes the test binary the command.
const asCommand = "TEST_AS_COTERIE"

func TestMain(m *testing.M) {
	if os.Getenv(asCommand) != "" {
		go func() { // the process must not outlive its test
			io.Copy(io.Discard, os.Stdin)
			os.Exit(9)
		}()
		main()
	}
	for _, pair := range os.Environ() { // the settings of the developer's own cluster
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "COTERIE_") && name != "COTERIE_FULL" && name != "COTERIE_SOAK" {
			os.Unsetenv(name)
		}
	}
	os.Exit(m.Run())
}

// output is a buffer that a test reads while a command writes it.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

// result is the end of a command.
type result struct {
	code     int
	out, log string
}

// call runs the command in this process.
func call(input string, words ...string) result {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var out, log output
	code := execute(&run{ctx: ctx, words: words, in: strings.NewReader(input), out: &out, log: &log})
	return result{code, out.String(), log.String()}
}

func (r result) ok(t *testing.T) string {
	t.Helper()
	require.Zero(t, r.code, r.log)
	return r.out
}

func (r result) fails(t *testing.T, code int, text string) {
	t.Helper()
	assert.Equal(t, code, r.code, r.log)
	assert.Contains(t, r.log, text)
}

func decode[T any](t *testing.T, text string) (v T) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(text), &v), text)
	return v
}

// await polls, because another process has no event to wait for. The state explains a failure.
func await(t *testing.T, happened func() (ok bool, state any)) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		ok, state := happened()
		if ok {
			return
		}
		require.True(t, time.Now().Before(end), "still %+v", state)
	}
}

// freeAddress returns an address that stays free while its node is down. On Linux it has a host that no other test uses.
func freeAddress(t *testing.T) string {
	t.Helper()
	_, port, _ := net.SplitHostPort(testkit.Address(t))
	own := fmt.Sprintf("127.%d.%d.%d:%s", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254), port)
	l, err := net.Listen("tcp", own)
	if err != nil {
		return "127.0.0.1:" + port
	}
	l.Close()
	return own
}

// node is one coterie serve, across its restarts.
type node struct {
	t                   *testing.T
	id, dir, peer, http string
	process             bool // it runs in a process of its own
	pid                 int
	flags               []string // for serve
	client              []string // flags for the other commands
	log                 output
	end                 func(os.Signal) (code int) // nil while the node is down
}

// newNodes makes a node for each letter, and starts none.
func newNodes(t *testing.T, letters string, flags ...string) (nodes []*node) {
	t.Helper()
	for id := range strings.SplitSeq(letters, "") {
		n := &node{t: t, id: id, dir: filepath.Join(t.TempDir(), id), peer: freeAddress(t), http: freeAddress(t), flags: slices.Clip(flags)}
		t.Cleanup(func() {
			n.kill()
			if assert.NotContains(t, n.log.String(), "DATA RACE"); t.Failed() {
				t.Logf("the log of %s:\n%s", id, &n.log)
			}
		})
		nodes = append(nodes, n)
	}
	return nodes
}

// quick are the flags of a cluster that loses leaders.
var quick = []string{"-found", "-join", "-election-timeout", "200ms"}

// single starts a node without peers. Its long election timeout lets no call fail on a busy machine.
func single(t *testing.T, flags ...string) *node {
	t.Helper()
	n := newNodes(t, "a", "-election-timeout", "30s")[0]
	n.serve(flags...)
	n.retry("status")
	return n
}

func startAll(nodes []*node) {
	for _, n := range nodes {
		n.start(nodes)
	}
}

func (n *node) start(peers []*node) {
	var list []string
	for _, p := range peers {
		list = append(list, p.id+"="+p.peer)
	}
	n.serve("-id", n.id, "-dir", n.dir, "-peers", strings.Join(list, ","))
}

func (n *node) serve(flags ...string) {
	words := slices.Concat([]string{"serve", "-http", n.http}, n.flags, flags)
	if !n.process {
		n.end = background(&n.log, &n.log, words...)
		return
	}
	self, err := os.Executable()
	require.NoError(n.t, err)
	cmd := exec.Command(self, words...)
	cmd.Env, cmd.Stderr = append(os.Environ(), asCommand+"=1", "GORACE=atexit_sleep_ms=0"), &n.log
	_, err = cmd.StdinPipe()
	require.NoError(n.t, err)
	require.NoError(n.t, cmd.Start())
	n.pid = cmd.Process.Pid
	n.end = func(s os.Signal) int {
		cmd.Process.Signal(s)
		cmd.Wait()
		return cmd.ProcessState.ExitCode()
	}
}

// background runs the command in this process. Any signal ends it as SIGTERM does.
func background(out, log io.Writer, words ...string) (end func(os.Signal) int) {
	ctx, cancel := context.WithCancel(context.Background())
	code := make(chan int, 1)
	go func() { code <- execute(&run{ctx: ctx, words: words, out: out, log: log}) }()
	return func(os.Signal) int { cancel(); return <-code }
}

func (n *node) stop() {
	code := n.end(syscall.SIGTERM)
	n.end = nil
	assert.Zero(n.t, code, "the exit code of %s", n.id)
}

func (n *node) kill() {
	if n.end != nil {
		n.end(os.Kill)
		n.end = nil
	}
}

func (n *node) wipe() {
	n.kill()
	require.NoError(n.t, os.RemoveAll(n.dir))
}

// call runs a command against this node.
func (n *node) call(words ...string) result {
	return call("", slices.Concat(words, n.client, []string{"-url", n.http})...)
}

// retry repeats a command until it succeeds. On a busy machine a quick cluster can lose its leader at any time.
func (n *node) retry(words ...string) string {
	n.t.Helper()
	var r result
	await(n.t, func() (bool, any) { r = n.call(words...); return r.code == 0, r })
	return r.out
}

// settled waits until the nodes are all ready, and are the voters of one cluster.
func settled(t *testing.T, nodes ...*node) (leader *node, cluster string) {
	t.Helper()
	await(t, func() (bool, any) {
		for i, n := range nodes {
			r := n.call("status", "-json")
			if r.code != 0 {
				return false, r
			}
			o := decode[embed.Overview](t, r.out)
			at := slices.IndexFunc(nodes, func(n *node) bool { return n.id == string(o.Leader) })
			behind := slices.ContainsFunc(o.Members, func(m embed.Member) bool { return m.Role == "learner" || m.Problem != "" })
			if at < 0 || behind || len(o.Members) != len(nodes) || i > 0 && o.Cluster != cluster {
				return false, r
			}
			leader, cluster = nodes[at], o.Cluster
		}
		return true, nil
	})
	return leader, cluster
}

func urls(nodes ...*node) string {
	var list []string
	for _, n := range nodes {
		list = append(list, n.http)
	}
	return strings.Join(list, ",")
}
