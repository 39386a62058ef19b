package released

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

// TestRollingUpgradeOfTheServer replaces three processes of coterie serve one by one, and lets one go back halfway. The
// command of the last release is the only client.
func TestRollingUpgradeOfTheServer(t *testing.T) {
	source := checkout(t, lastRelease)
	t.Parallel()
	older, newer, dir := build(t, source, command), build(t, today, command), t.TempDir()
	var peers, addresses []string
	for _, id := range three {
		peers = append(peers, string(id)+"="+testkit.Address(t))
		addresses = append(addresses, testkit.Address(t))
	}
	servers := make([]*server, len(three))
	start := func(i int, binary string) {
		id := string(three[i])
		servers[i] = serve(t, binary, addresses[i], "-id", id, "-dir", filepath.Join(dir, id), "-peers", strings.Join(peers, ","), "-found")
	}
	for i := range servers {
		start(i, older)
	}
	for _, s := range servers {
		s.awaitReady()
	}
	client := operator{t, older, strings.Join(addresses, ",")}
	client.must("queue", "declare", "jobs", `{"ttl": "100h"}`)
	written := 0
	for _, step := range []struct {
		node   int
		binary string
		leader string
	}{{0, newer, "a"}, {1, newer, "b"}, {0, older, "a"}, {0, newer, "c"}, {2, newer, "c"}} {
		client.writeDuring(&written, func() {
			servers[step.node].stop()
			start(step.node, step.binary)
			servers[step.node].awaitReady()
			client.must("member", "lead", step.leader)
		})
		client.must("member", "compare")
	}
	require.Contains(t, client.must("status"), "leader")

	backups := filepath.Join(dir, "backups")
	client.must("backup", backups)
	empty := serve(t, newer, testkit.Address(t), "-dir", filepath.Join(dir, "restored"))
	empty.awaitReady()
	restored := operator{t, older, empty.address}
	restored.must("restore", backups)
	restored.checkWrites(written)
	client.checkWrites(written)
}

// TestServerRejectsATooOldNode starts one server of today beside two servers that are too old.
func TestServerRejectsATooOldNode(t *testing.T) {
	source := checkout(t, rejectedRelease)
	t.Parallel()
	older, newer, dir := build(t, source, command), build(t, today, command), t.TempDir()
	var peers []string
	for _, id := range three {
		peers = append(peers, string(id)+"="+testkit.Address(t))
	}
	start := func(binary, id string) *server {
		return serve(t, binary, testkit.Address(t), "-id", id, "-dir", filepath.Join(dir, id), "-peers", strings.Join(peers, ","), "-found")
	}
	servers := []*server{start(older, "a"), start(older, "b"), start(older, "c")}
	for _, s := range servers {
		s.awaitReady()
	}
	servers[0].stop()
	upgraded := start(newer, "a")
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		put := exec.Command(newer, "put", "-timeout", "2s", "key", "value")
		put.Env = []string{"COTERIE_URL=" + upgraded.address}
		out, err := put.CombinedOutput()
		require.Error(t, err)
		require.Regexp(t, rejection, string(out))
	}, time.Minute, 100*time.Millisecond)
}

// A server is a process of coterie serve.
type server struct {
	t       *testing.T
	cmd     *exec.Cmd
	address string
}

func serve(t *testing.T, binary, address string, flags ...string) *server {
	cmd := exec.CommandContext(t.Context(), binary, append([]string{"serve", "-http", address}, flags...)...)
	cmd.Env = []string{} // the server would reject the variables of the tests
	cmd.Stderr = t.Output()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return &server{t, cmd, address}
}

func (s *server) awaitReady() {
	require.Eventually(s.t, func() bool {
		response, err := http.Get("http://" + s.address + "/readyz")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	}, time.Minute, 20*time.Millisecond)
}

func (s *server) stop() {
	require.NoError(s.t, s.cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(s.t, s.cmd.Wait())
}

// An operator uses the command as a client.
type operator struct {
	t            *testing.T
	binary, urls string
}

// run repeats a command until it succeeds, because a node may be stopping, or an election may be in progress.
func (o operator) run(words ...string) (string, error) {
	retry := time.Tick(50 * time.Millisecond)
	for begun := time.Now(); ; <-retry {
		cmd := exec.Command(o.binary, words...)
		cmd.Env = []string{"COTERIE_URL=" + o.urls}
		out, err := cmd.CombinedOutput()
		if err == nil {
			return string(out), nil
		}
		if time.Since(begun) > time.Minute {
			return "", fmt.Errorf("%q: %w: %s", words, err, out)
		}
	}
}

func (o operator) must(words ...string) string {
	out, err := o.run(words...)
	require.NoError(o.t, err)
	return out
}

// writeDuring writes numbered keys and messages while change runs, and once afterwards. It counts them in written.
func (o operator) writeDuring(written *int, change func()) {
	var changed atomic.Bool
	var writer sync.WaitGroup
	defer writer.Wait()
	defer changed.Store(true)
	writer.Go(func() {
		for last := false; !last; *written++ {
			last = changed.Load()
			n := strconv.Itoa(*written)
			_, putErr := o.run("put", "key/"+n, n)
			_, publishErr := o.run("queue", "publish", "-id", n, "jobs", n) // the id makes a repeat harmless
			assert.NoError(o.t, errors.Join(putErr, publishErr))
		}
	})
	change()
}

func (o operator) checkWrites(written int) {
	var taken struct {
		Messages []struct{ Message struct{ Body string } }
	}
	require.NoError(o.t, json.Unmarshal([]byte(o.must("queue", "take", "-json", "-max", "10000", "jobs")), &taken))
	require.Len(o.t, taken.Messages, written)
	for i, delivery := range taken.Messages {
		n := strconv.Itoa(i)
		require.Equal(o.t, n, delivery.Message.Body)
		require.Equal(o.t, n, strings.TrimSpace(o.must("get", "key/"+n)))
	}
}
