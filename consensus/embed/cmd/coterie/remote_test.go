package main

import (
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/backup"
)

func TestBackupRejectsAnUnrelatedCluster(t *testing.T) {
	lost, empty, dir := single(t, "-dev"), single(t, "-dev"), t.TempDir()
	lost.call("put", "k", "v").ok(t)
	lost.call("backup", dir).ok(t)
	empty.call("put", "k", "other").ok(t)
	empty.call("del", "k").ok(t)
	empty.call("backup", dir, "-keep", "1").fails(t, exitFailed, "-new-cluster")
	empty.call("restore", dir, "-gap", "100").ok(t)
	assert.Equal(t, "revision: 102\n", empty.call("put", "k", "w").ok(t))
	empty.call("backup", dir).ok(t)

	fresh := single(t, "-dev")
	fresh.call("backup", dir, "-new-cluster").ok(t)
	fresh.call("backup", dir).ok(t)
	list := decode[struct{ Backups []struct{ Origin string } }](t, call("", "backups", dir, "-json").ok(t)).Backups
	require.Len(t, list, 4)
	assert.Equal(t, list[0], list[1])
	assert.NotEqual(t, list[1], list[2])

	again := single(t, "-dev")
	again.call("restore", dir, "-id", "1").ok(t)
	again.call("backup", dir).ok(t)
}

func TestBackupsOfRelease3AreJudgedByTheirPosition(t *testing.T) {
	old := lineage{dir: t.TempDir(), newest: source{0, 50}}
	assert.True(t, old.admit(source{7, 50}))
	assert.False(t, old.admit(source{8, 3}))
	assert.False(t, old.admit(source{8, 70}), "the rejected cluster has gone on")

	mixed := old // the old command has made the newest backup
	mixed.origin = 7
	assert.True(t, mixed.admit(source{7, 60}))
	assert.False(t, mixed.admit(source{9, 70 + backup.DefaultGap}))
}

// The rejection arrives while the upload still reads its file.
func TestRejectedRestoreFailsCleanly(t *testing.T) {
	n, dir := single(t, "-dev"), t.TempDir()
	for range 8 {
		n.call("put", "k", strings.Repeat("x", 1_000_000)).ok(t)
	}
	n.call("backup", dir).ok(t)
	hasty := faulty(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			w.WriteHeader(http.StatusConflict)
		}
		io.WriteString(w, `{"error": "not empty", "code": "conflict"}`)
	})
	for _, target := range slices.Repeat([]string{n.http, hasty}, 5) {
		call("", "restore", dir, "-url", target).fails(t, exitFailed, "empty")
	}
}

func TestHealthAndVersion(t *testing.T) {
	assert.Contains(t, call("", "version").ok(t), runtime.Version())
	n := single(t, "-dev", "-kv-max-bytes", "1000")
	n.call("compact").ok(t)
	n.call("health").ok(t)
	n.call("put", "k", strings.Repeat("x", 800)).ok(t)
	n.call("health").fails(t, exitFailed, "degraded")
	assert.Regexp(t, "warning +the keys take", n.call("status").ok(t))
}
