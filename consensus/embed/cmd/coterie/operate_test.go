package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestBackupAndRestore(t *testing.T) {
	source, target, dir := single(t, "-dev"), single(t, "-dev"), filepath.Join(t.TempDir(), "backups")
	target.call("restore", dir).fails(t, exitFailed, "name a directory of coterie backup")
	assert.NoDirExists(t, dir)
	source.call("backup", dir, "-keep", "-1").fails(t, exitUsage, "-keep")
	for i, value := range []string{"1", "2", "3"} {
		source.call("put", "k", value).ok(t)
		r := source.call("backup", dir, "-keep", "2", "-json")
		assert.Equal(t, i+1, decode[struct{ ID int }](t, r.ok(t)).ID)
		assert.Empty(t, r.log, "progress is for a terminal")
	}
	target.call("restore", dir, "-id", "1").fails(t, exitFailed, "has the backups [2 3]")
	target.call("restore", dir, "-id", "2").ok(t)
	assert.Equal(t, "2", target.call("get", "k").ok(t))
	target.call("restore", dir).fails(t, exitFailed, "not empty; restore into a new cluster")
	assert.Equal(t, "2", target.call("get", "k").ok(t))

	target = single(t, "-dir", t.TempDir())
	call("", "restore", dir, "-url", freeAddress(t)+","+target.http).ok(t)
	assert.Equal(t, "3", target.call("get", "k").ok(t))
}

func TestRecoverLeavesASoundClusterAlone(t *testing.T) {
	nodes := newNodes(t, "ab", "-found", "-election-timeout", "30s")
	startAll(nodes)
	leader, previous := settled(t, nodes...)
	leader.call("recover", "-unsafe", leader.id).fails(t, exitFailed, "whether the majority is really lost")
	_, cluster := settled(t, nodes...)
	assert.Equal(t, previous, cluster)
}

func TestAPartOfABackupIsNoBackup(t *testing.T) {
	n, dir := single(t, "-dev"), t.TempDir()
	n.call("put", "k", "v").ok(t)
	response, err := http.Get("http://" + n.http + "/v1/admin/backup")
	require.NoError(t, err)
	defer response.Body.Close()
	whole, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	for _, reply := range [][]byte{nil, []byte("<html>"), whole[:len(whole)/2], whole[:len(whole)-1]} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(reply) }))
		call("", "backup", dir, "-url", server.URL).fails(t, exitFailed, "no whole backup")
		server.Close()
	}
	n.call("restore", dir).fails(t, exitFailed, "has the backups []")
}

func TestRecoverFromALostMajority(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	nodes := newNodes(t, "abcd", quick...)
	a, b := nodes[0], nodes[1]
	startAll(nodes)
	_, previous := settled(t, nodes...)
	a.retry("put", "k", "v")
	a.retry("get", "k") // a has the write
	a.call("recover", "a", "b").fails(t, exitUsage, "-unsafe")
	a.call("recover", "-unsafe", "b").fails(t, exitUsage, "leads to the node a")
	call("", "recover", "-unsafe", "a", "b", "-url", urls(a, b)).fails(t, exitUsage, "one of the named nodes")

	nodes[2].wipe()
	nodes[3].wipe()
	at := a
	await(t, func() (bool, any) {
		r := at.call("recover", "-unsafe", "a", "b")
		if strings.Contains(r.log, "recover on b") {
			at = b
		}
		return r.code == 0, r
	})
	nodes[2].start(nodes)
	_, cluster := settled(t, nodes[:3]...)
	assert.NotEqual(t, previous, cluster)
	assert.Equal(t, "v", nodes[2].retry("get", "k"))
}

func TestRecoverFromACopiedDirectory(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	nodes, copied := newNodes(t, "abc", quick...), t.TempDir()
	a := nodes[0]
	startAll(nodes)
	_, previous := settled(t, nodes...)
	a.retry("put", "k", "before the copy")
	a.retry("get", "k") // a has the write
	a.stop()
	require.NoError(t, os.CopyFS(copied, os.DirFS(a.dir)))
	nodes[1].retry("put", "k", "after the copy")
	for _, n := range nodes {
		n.wipe()
	}

	a.dir = copied
	a.start(nodes)
	a.says("no leader is known")
	a.retry("recover", "-unsafe", "a")
	nodes[1].start(nodes)
	nodes[2].start(nodes)
	_, cluster := settled(t, nodes...)
	assert.NotEqual(t, previous, cluster)
	assert.Equal(t, "before the copy", nodes[2].retry("get", "k"))
}

// damage changes a text in the first segment of a log. It writes one byte, because the node may be running.
func damage(t *testing.T, dir, text string) (segment string) {
	segment = filepath.Join(dir, "log", "0000000000000001.wal")
	f, err := os.OpenFile(segment, os.O_RDWR, 0)
	require.NoError(t, err)
	defer f.Close()
	content, err := io.ReadAll(f)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{^text[0]}, int64(bytes.Index(content, []byte(text))))
	require.NoError(t, err)
	return segment
}

func TestProcedureRepairASingleNode(t *testing.T) {
	dir, backups, copied := t.TempDir(), t.TempDir(), t.TempDir()
	n := single(t, "-dir", dir)
	n.call("put", "k", "the value").ok(t)
	damage(t, dir, "the value")
	n.call("backup", backups).ok(t)
	n.stop()
	call("", "serve", "-dir", dir, "-http", "127.0.0.1:0").fails(t, exitFailed, "Repair a single node")

	require.NoError(t, os.Rename(dir, dir+".damaged"))
	n = single(t, "-dir", dir)
	n.call("restore", backups).ok(t)
	assert.Equal(t, "the value", n.call("get", "k").ok(t))

	n.stop()
	require.NoError(t, os.CopyFS(copied, os.DirFS(dir)))
	n = single(t, "-dir", copied)
	n.call("recover", "-unsafe", "single").ok(t)
	assert.Equal(t, "the value", n.call("get", "k").ok(t))
}

func TestInspect(t *testing.T) {
	dir := t.TempDir()
	call("", "inspect", dir).fails(t, exitFailed, "name the -dir of a stopped node")
	n := single(t, "-dir", dir)
	n.call("put", "k", "the value").ok(t)
	_, cluster := settled(t, &node{t: t, id: "single", http: n.http})
	call("", "inspect", dir).fails(t, exitFailed, "open elsewhere")
	n.stop()
	assert.Regexp(t, `(?s)^cluster: `+cluster+`\ndamage:\ndisk_lost: false\nid: single\nlast_index: \d+\nlast_term: 1\n.*role: voter`, call("", "inspect", dir).ok(t))

	segment := damage(t, dir, "the value")
	r := call("", "inspect", "-json", dir)
	r.fails(t, exitFailed, "the directory is damaged")
	assert.Contains(t, decode[struct{ Damage []string }](t, r.out).Damage[0], segment)
}
