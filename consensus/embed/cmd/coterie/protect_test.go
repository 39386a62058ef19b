package main

import (
	"encoding/base64"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/internal/callopt"
)

var (
	firstKey  = "1 " + strings.Repeat("a1", 32) + "\n"
	secondKey = "2 " + base64.StdEncoding.EncodeToString([]byte(strings.Repeat("k", 32))) + "\n"
)

// protected is a node in a synctest bubble that follows its two files.
type protected struct {
	protection
	t    *testing.T
	dir  string
	node *embed.Node
	log  output
}

func startProtected(t *testing.T) *protected {
	t.Helper()
	p := &protected{t: t, dir: t.TempDir()}
	p.policyPath = filepath.Join(t.TempDir(), "policy.txt")
	p.sealPath = filepath.Join(t.TempDir(), "seal.txt")
	saveText(t, p.policyPath, "admin all")
	saveText(t, p.sealPath, firstKey)
	cfg := embed.Config{Dir: p.dir, Log: slog.New(slog.NewTextHandler(&p.log, nil))}
	err := p.configure(&cfg)
	require.NoError(t, err)
	p.node, err = embed.Start(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { p.node.Shutdown(t.Context()); <-p.node.Done() })
	t.Cleanup(p.follow(t.Context(), p.node, cfg.Log))
	return p
}

// logs demands a text in the log of the next two seconds.
func (p *protected) logs(text string) {
	p.t.Helper()
	before := len(p.log.String())
	time.Sleep(2 * time.Second)
	synctest.Wait()
	require.Contains(p.t, p.log.String()[before:], text)
}

func TestAReloadKeepsTheLastGoodPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startProtected(t)
		admits := func(caller string) bool {
			_, err := p.policy.guard.Admit(callopt.WithPeer(t.Context(), caller), embed.MayInspect, nil)
			return err == nil
		}
		saveText(t, p.policyPath, "")
		p.logs("gives no right")
		saveText(t, p.policyPath, "guest all\nadmin al")
		p.logs("line 2")
		saveText(t, p.policyPath, "guest all\nshop write shop/* read config/*")
		p.logs("line 2: word 4 is a second right")
		require.NoError(t, os.Remove(p.policyPath))
		p.logs("file rejected")
		require.Contains(t, p.node.Overview(t.Context()).Warnings[0], "policy.txt was rejected")
		require.True(t, admits("admin"))
		require.False(t, admits("guest"))

		saveText(t, p.policyPath, "admin all")
		p.logs("file loaded")
		saveText(t, p.policyPath, "guest all")
		p.logs("file loaded")
		require.Zero(t, p.node.Metrics().Warnings)
		require.False(t, admits("admin"))
		require.True(t, admits("guest"))
	})
}

func TestProcedureChangeTheKeyOfAQuietNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startProtected(t)
		_, err := p.node.KV().Put(t.Context(), "k", []byte("v"))
		require.NoError(t, err)
		saveText(t, p.sealPath, secondKey+"1 "+strings.Repeat("b2", 32))
		p.logs("line 2: key 1 has other bytes")
		saveText(t, p.sealPath, secondKey)
		p.logs("still needs key 1")
		require.EqualValues(t, 1, p.seal.keys.Metrics().Key)

		saveText(t, p.sealPath, firstKey+secondKey)
		p.logs("file loaded")
		admin := callopt.WithPeer(t.Context(), "admin")
		p.node.Handler().ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(admin, http.MethodPost, "/v1/admin/compact?keep_history", nil))
		require.Contains(t, p.log.String(), "keys_in_use=[2]")
		saveText(t, p.sealPath, secondKey)
		p.logs("file loaded")
		require.NoError(t, p.node.Shutdown(t.Context()))
		require.Regexp(t, `snapshot_index: [1-9]`, call("", "inspect", p.dir, "-seal-file", p.sealPath).ok(t))

		files, _ := filepath.Glob(filepath.Join(p.dir, "snapshots", "*"))
		for _, file := range files {
			saveText(t, file, textOf(t, file)+"x")
		}
		call("", "inspect", p.dir, "-seal-file", p.sealPath).fails(t, exitFailed, "the directory is damaged")
	})
}

func TestASealedDirectoryOpensOnlyWithItsKeys(t *testing.T) {
	t.Parallel()
	dir, plain, home := t.TempDir(), t.TempDir(), t.TempDir()
	right, wrong := filepath.Join(home, "seal.txt"), filepath.Join(home, "wrong.txt")
	runRecipe(t, home, blockOf(t, "operations.md", "Protect the data directory"))
	saveText(t, wrong, firstKey)
	single(t, "-dir", plain).stop()
	n := single(t, "-dir", dir, "-seal-file", right)
	n.call("put", "k", "the password").ok(t)
	n.stop()
	segments, _ := filepath.Glob(filepath.Join(dir, "log", "*.wal"))
	require.False(t, strings.Contains(textOf(t, segments[0]), "the password"))

	for keys, directory := range map[string]string{"": dir, wrong: dir, right: plain} {
		call("", "inspect", directory, "-seal-file", keys).fails(t, exitFailed, "needs its keys in -seal-file")
		call("", "serve", "-http", "127.0.0.1:0", "-dir", directory, "-seal-file", keys).fails(t, exitFailed, "needs its keys in -seal-file")
	}
	require.Contains(t, call("", "inspect", dir, "-seal-file", right).ok(t), "role: voter")
	n.serve("-dir", dir, "-seal-file", right)
	require.Equal(t, "the password", n.retry("get", "k"))
}

func TestABrokenKeyIsRejectedWithItsLineAndStaysSecret(t *testing.T) {
	path, key := filepath.Join(t.TempDir(), "seal.txt"), strings.Repeat("c3", 32)
	for _, line := range []string{key, "0 " + key, "1 " + key, "2 " + key[2:], "2," + key, key + " 2", "2 " + key + " x", "2 " + strings.Repeat("0", 64)} {
		saveText(t, path, firstKey+line)
		_, err := loadKeys(path)
		require.ErrorContains(t, err, path+": line 2: ")
		require.NotContains(t, err.Error(), "c3c3")
	}
	saveText(t, path, "# no key yet\n")
	_, err := loadKeys(path)
	require.ErrorContains(t, err, "has no key")
}
