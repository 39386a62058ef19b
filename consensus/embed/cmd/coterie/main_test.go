package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/embed"
)

func TestEachCommandExplainsItself(t *testing.T) {
	overview := call("", "help").ok(t)
	for _, c := range commands() {
		name := strings.Fields(c.name)
		assert.Contains(t, overview, c.name+" "+c.args)
		assert.Contains(t, call("", append(name, "-h")...).ok(t), c.help)
		call("", append(name, "-nonsense")...).fails(t, exitUsage, "see coterie "+c.name+" -h")
	}
	call("").fails(t, exitUsage, "member add")
	call("", "member", "eat").fails(t, exitUsage, `"member eat" is not a command`)
}

func TestKeys(t *testing.T) {
	n := single(t, "-dev")
	n.call("put", "only-a-key").fails(t, exitUsage, "want the arguments [KEY VALUE]")
	n.call("get", "greeting").fails(t, exitMissing, "no such key")
	assert.Equal(t, "revision: 1\n", n.call("put", "greeting", "hello").ok(t))
	assert.JSONEq(t, `{"key": "greeting", "value": "hello", "create": 1, "mod": 1, "version": 1}`, n.call("get", "-json", "greeting").ok(t))
	n.call("put", "", "x").fails(t, exitFailed, "the key is empty")
	n.call("put", "k", "x", "-lease", "7").fails(t, exitMissing, "lease")
	call(strings.Repeat("x", 9<<20), "put", "-url", n.http, "big", "-").fails(t, exitFailed, "too large")

	for _, key := range []string{"..", ".", "a//b/", "a/../b", "?x=1#y", "{}", "100%", "sp ace+", "\xff\x00\n", "-dash"} {
		value := "\xfe\x1b[2J\n" + key
		call(value, "put", "-url", n.http, "--", key, "-").ok(t)
		assert.Equal(t, value, call("", "get", "-url", n.http, "--", key).ok(t))
		assert.Contains(t, call("", "del", "-url", n.http, "--", key).ok(t), "deleted: 1\n", key)
	}

	n.call("put", "green", "\x1b[2J").ok(t)
	assert.Equal(t, "green\t\"\\x1b[2J\"\ngreeting\thello\n", n.call("get", "-prefix", "").ok(t))
	n.call("del", "-prefix", "").fails(t, exitFailed, "all keys")
	assert.Equal(t, 2, decode[struct{ Deleted int }](t, n.call("del", "-prefix", "gree", "-json").ok(t)).Deleted)
	assert.Empty(t, n.call("get", "-prefix", "gree").ok(t))
}

func TestGetReadsAllPages(t *testing.T) {
	n := single(t, "-dev")
	var want strings.Builder
	for i := range 12 {
		key, value := fmt.Sprintf("k/%02d", i), strings.Repeat("v", 400<<10)
		n.call("put", key, value).ok(t)
		want.WriteString(key + "\t" + value + "\n")
	}
	got := n.call("get", "-prefix", "k/").ok(t)
	assert.True(t, want.String() == got, "%d lines", strings.Count(got, "\n"))
}

func TestQueues(t *testing.T) {
	n := single(t, "-dev")
	n.call("queue", "info", "mail").fails(t, exitMissing, "mail")
	n.call("queue", "publish", "mail.out", "x").fails(t, exitMissing, "mail.out")
	n.call("queue", "declare", "mail", `{"topic": "x"}`).fails(t, exitFailed, `"topic"`)
	assert.Equal(t, "done\n", n.call("queue", "declare", "mail", `{"topics": ["mail.*"], "max_failures": 1}`).ok(t))
	assert.Contains(t, n.call("queue", "list").ok(t), "  name: mail\n  topics:\n  - mail.*\n")
	assert.Len(t, decode[struct{ Queues []any }](t, n.call("queue", "list", "-json").ok(t)).Queues, 2, "with the dead letters")
	for _, body := range []string{"one", "two", "two", "three"} {
		n.call("queue", "publish", "mail.out", body, "-id", body).ok(t)
	}
	assert.Contains(t, n.call("queue", "info", "mail").ok(t), "depth: 3\n")
	assert.Contains(t, n.call("queue", "peek", "mail", "-max", "1").ok(t), "    body: one\n")

	taken := decode[struct{ Messages []struct{ Token string } }](t, n.call("queue", "take", "mail", "-max", "2", "-wait", "1s", "-json").ok(t)).Messages
	require.Len(t, taken, 2)
	n.call("queue", "ack", "mail", taken[0].Token).ok(t)
	n.call("queue", "ack", "mail", taken[0].Token).fails(t, exitFailed, "mq: ")
	response, err := http.Post("http://"+n.http+"/v1/queues/mail/retry/"+taken[1].Token, "", nil)
	require.NoError(t, err)
	response.Body.Close()
	assert.Equal(t, "moved: 1\n", n.call("queue", "redrive", "mail").ok(t))
	assert.Equal(t, "removed: 2\n", n.call("queue", "purge", "mail").ok(t))
	n.call("queue", "delete", "mail").ok(t)
	n.call("queue", "take", "mail").fails(t, exitMissing, "mail")
}

func TestMembers(t *testing.T) {
	t.Parallel()
	nodes := newNodes(t, "abcd", "-found", "-election-timeout", "200ms")
	a, b, d := nodes[0], nodes[1], nodes[3]
	a.start(nodes[:3])
	a.says("[b c] have not answered; start them, or correct -peers")
	b.start(nodes[:3])
	nodes[2].start(nodes[:3])
	settled(t, nodes[:3]...)

	d.start(nodes)
	d.says("add this node there, or set -join")
	b.retry("member", "add", "d", d.peer)
	settled(t, nodes...)
	await(t, func() (bool, any) {
		a.retry("member", "lead", "b")
		leader, _ := settled(t, nodes...)
		return leader == b, leader.id
	})

	d.stop()
	d.peer = freeAddress(t)
	a.retry("member", "move", "d", d.peer)
	assert.Regexp(t, `(?m)^d +`+d.peer+` +voter .* no answer$`, a.retry("member", "list"))
	d.start(nodes)
	settled(t, nodes...)
	assert.Equal(t, "equal: true\n", d.retry("member", "compare"))

	await(t, func() (bool, any) { // a repeated removal is an error
		r := a.call("member", "remove", "d")
		return !slices.ContainsFunc(decode[embed.Overview](t, a.retry("status", "-json")).Members, func(m embed.Member) bool { return m.ID == "d" }), r
	})
	settled(t, nodes[:3]...)
	assert.Regexp(t, `(?m)^cluster +[0-9a-f]{16}, term \d+, as a sees it$`, a.retry("status"))
}

// says waits until the status of the node fails with that text.
func (n *node) says(text string) {
	n.t.Helper()
	await(n.t, func() (bool, any) {
		r := n.call("status")
		return r.code == exitFailed && strings.Contains(r.log, text), r
	})
}

func TestWatchGoesOnAtAnotherNode(t *testing.T) {
	t.Parallel()
	nodes := newNodes(t, "abc", quick...)
	nodes[0].process = true
	startAll(nodes)
	settled(t, nodes...)
	var out, log output
	end := background(&out, &log, "watch", "-prefix", "k/", "-revision", "1", "-json", "-timeout", "1m", "-url", urls(nodes...))
	revision := 0
	for i := range 6 {
		if i == 3 {
			await(t, func() (bool, any) { return strings.Count(out.String(), "\n") == revision, &log })
			nodes[0].kill()
		}
		revision = decode[struct{ Revision int }](t, nodes[1].retry("put", fmt.Sprint("k/", i), "x", "-json")).Revision
	}
	await(t, func() (bool, any) { return strings.Contains(out.String(), fmt.Sprintf(`"%d.1.`, revision)), &log })
	assert.Zero(t, end(os.Interrupt), &log)
	for i, line := range slices.Collect(strings.Lines(out.String())) {
		assert.Equal(t, i+1, decode[struct{ KV struct{ Mod int } }](t, line).KV.Mod)
	}
}

func TestWatchLeavesAFrozenNode(t *testing.T) {
	t.Parallel()
	streaming := func(line string) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/watch" {
				fmt.Fprintf(w, line, r.FormValue("revision"))
				w.(http.Flusher).Flush()
			}
			<-r.Context().Done()
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	frozen, next := streaming(`{"type": "begin", "resume": "7.%s"}`), streaming(`{"type": "put", "resume": "after %s"}`)
	var out, log output
	end := background(&out, &log, "watch", "k", "-timeout", "100ms", "-url", frozen+","+next)
	await(t, func() (bool, any) { return strings.Contains(out.String(), "after 7.0"), &log })
	assert.Zero(t, end(os.Interrupt), &log)
}

func TestWatchPrintsItsPosition(t *testing.T) {
	n := single(t, "-dev")
	n.call("put", "k", "x").ok(t)
	n.call("del", "k").ok(t)
	shown := regexp.MustCompile(`^1\.1\.\w+\tput\tk\tx\n2\.1\.\w+\tdelete\tk\t\n$`)
	n.call("watch", "k", "-revision", "9").fails(t, exitFailed, "the newest is 2")
	var out, log output
	end := background(&out, &log, "watch", "k", "-revision", "1", "-url", n.http)
	await(t, func() (bool, any) { return shown.MatchString(out.String()), &out })
	assert.Zero(t, end(os.Interrupt), &log)
}
