//go:build linux

package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

// tools names the programs that the tests may start. TestMain removes the variable.
var tools = strings.Fields(os.Getenv("COTERIE_TOOLS"))

func needTool(t *testing.T, name string) {
	if !slices.Contains(tools, name) {
		t.Skipf("COTERIE_TOOLS does not name %s; see the steps proxy and browser of .ci/run", name)
	}
}

// startTool runs a program and its children until the test ends.
func startTool(t *testing.T, name string, args ...string) {
	var log output
	cmd := exec.Command(name, args...)
	cmd.Stderr = &log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		cmd.Wait()
		if t.Failed() {
			t.Log(&log)
		}
	})
}

// Beside its paths and its servers, nginx keeps its defaults. All requests go to the leader while it lives.
const nginxConfig = `daemon off; master_process off; pid pid; error_log stderr; events {}
http {
	access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
	upstream coterie { server %s; server %s backup; server %s backup; }
	server {
		listen %s;
		location / { proxy_pass http://coterie; }
		location /page.html { root .; }
	}
}`

// behindNginx starts three processes. The proxy has the form of a node, and serves the file page.html of its directory.
func behindNginx(t *testing.T) (proxy, leader *node) {
	needTool(t, "nginx")
	nodes := newNodes(t, "abc", "-found", "-hosts", "coterie")
	for _, n := range nodes {
		n.process = true
	}
	startAll(nodes)
	leader, _ = settled(t, nodes...)
	others := slices.DeleteFunc(nodes, func(n *node) bool { return n == leader })
	proxy = &node{t: t, dir: t.TempDir(), http: testkit.Address(t)}
	config := fmt.Appendf(nil, nginxConfig, leader.http, others[0].http, others[1].http, proxy.http)
	require.NoError(t, os.WriteFile(filepath.Join(proxy.dir, "nginx.conf"), config, 0o600))
	startTool(t, "nginx", "-p", proxy.dir, "-c", "nginx.conf", "-e", "stderr")
	proxy.retry("status")
	return proxy, leader
}

func (n *node) metrics() string {
	response, err := http.Get("http://" + n.http + "/metrics")
	require.NoError(n.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(n.t, err)
	return string(text)
}

func TestNginxAcrossAKilledLeader(t *testing.T) {
	proxy, leader := behindNginx(t)
	backups := t.TempDir()
	var out, log output
	defer background(&out, &log, "watch", "k", "-revision", "1", "-url", proxy.http)(os.Interrupt)
	proxy.call("queue", "declare", "q", "{}").ok(t)
	proxy.call("put", "k", "before").ok(t)
	await(t, func() (bool, any) { return strings.Contains(out.String(), "before"), &log })
	proxy.call("backup", backups).ok(t)

	polls := make(chan result, 2)
	go func() {
		for range cap(polls) {
			polls <- proxy.call("queue", "take", "q", "-wait", "50s")
		}
	}()
	await(t, func() (bool, any) { return strings.Contains(leader.metrics(), "embed_waiting 2\n"), "no long poll" })
	leader.kill()
	(<-polls).fails(t, exitUnknown, "502")
	proxy.call("put", "k", "after").ok(t)
	proxy.call("queue", "publish", "q", "a plum").ok(t)
	assert.Contains(t, (<-polls).ok(t), "a plum")
	await(t, func() (bool, any) { return strings.Contains(out.String(), "after"), &log })
	assert.Equal(t, 2, strings.Count(out.String(), "\n"))
	proxy.call("health").fails(t, exitFailed, "degraded")

	proxy.call("put", "large", strings.Repeat("x", 1_000_000)).ok(t)
	proxy.call("backup", backups).ok(t)
	restored := single(t, "-dev")
	restored.call("restore", backups).ok(t)
	assert.Equal(t, "after", restored.call("get", "k").ok(t))
}

// The page runs the script of docs/http.md, and reports the values that it has seen.
func TestEventSourceResumesInABrowser(t *testing.T) {
	needTool(t, "chromium")
	proxy, leader := behindNginx(t)
	var seen output
	reports := faulty(t, func(_ http.ResponseWriter, r *http.Request) { fmt.Fprintln(&seen, r.URL.Path) })
	manual, err := os.ReadFile("../../../../docs/http.md")
	require.NoError(t, err)
	page := fmt.Appendf(nil, `<!doctype html><script>let values = "";
		function show(line) { values += line.kv?.value ?? ""; fetch("%s/" + values, {mode: "no-cors"}) }
		%s</script>`, reports, regexp.MustCompile(`(?s)const changes = .*?\n\n`).Find(manual))
	require.NoError(t, os.WriteFile(filepath.Join(proxy.dir, "page.html"), page, 0o600))
	args := strings.Fields("--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking --disable-component-update --disable-sync")
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	startTool(t, "chromium", append(args, "--user-data-dir="+t.TempDir(), "http://"+proxy.http+"/page.html")...)
	sees := func(values string) {
		await(t, func() (bool, any) { return strings.Contains(seen.String(), "/"+values+"\n"), &seen })
	}
	sees("")
	proxy.call("put", "order/1", "a").ok(t)
	sees("a")
	leader.kill()
	proxy.call("put", "order/1", "b").ok(t)
	proxy.call("put", "order/1", "c").ok(t)
	sees("abc")
}
