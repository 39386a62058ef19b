package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/webdav"

	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/replication/wal"
)

func TestMain(m *testing.M) {
	if trial.IsNode() {
		main()
		return
	}
	m.Run()
}

func need(tb testing.TB, program string) {
	tb.Helper()
	if _, err := exec.LookPath(program); err != nil {
		tb.Skip(program, "is not installed")
	}
}

func start(tb testing.TB, nodes int, args ...string) *trial.Cluster {
	tb.Helper()
	c := new(trial.Cluster)
	tb.Cleanup(c.Close)
	require.NoError(tb, c.Start(tb.Context(), nodes, append(args, "-grace=0")...))
	settled(tb, c.Nodes)
	return c
}

func settled(tb testing.TB, nodes []trial.Node) int64 {
	tb.Helper()
	size, err := settle(tb.Context(), nodes, tidy)
	require.NoError(tb, err)
	return size
}

// do returns the body of a response, or the error, which begins with the status.
func do(to trial.Node, method, name, body string, header ...string) string {
	content, err := send(context.Background(), to, method, name, strings.NewReader(body), header...)
	if err != nil {
		return err.Error()
	}
	return string(content)
}

func piecesOf(c *trial.Cluster, content, suffix string) []string {
	found, _ := filepath.Glob(filepath.Join(c.Dir, "?", "pieces", hashOf([]byte(content))+"."+suffix))
	return found
}

func TestNames(t *testing.T) {
	t.Parallel()
	c := start(t, 3, "-capacity=7000000")
	a, b := c.Nodes[0], c.Nodes[1]
	large := string(contentOf("large", 2*chunkBytes+5))
	t.Run("requests", func(t *testing.T) {
		for i, step := range [][]string{
			{"^409", "PUT", "/d/f", "x"}, {"^Created", "MKCOL", "/d", ""}, {"^Created", "PUT", "/d/f", "one"}, {"^one$", "GET", "/d/f", ""},
			{"^412", "PUT", "/d/f", "x", "If-None-Match", "*"}, {"^412", "DELETE", "/d/f", "", "If-Match", `"x"`},
			{"^412", "COPY", "/d/f", "", "Destination", "/g", "If-Match", `"x"`},
			{"^412", "PUT", "/d/f", "x", "If-Unmodified-Since", "Sat, 01 Jan 2000 00:00:00 GMT"},
			{"^Created", "PUT", "/d/f", "one", "If-Unmodified-Since", "Wed, 01 Jan 3000 00:00:00 GMT"},
			{"^409", "PUT", "/d", "x"}, {"^409", "PUT", "/d/f/g", "x"}, {"^400", "PUT", "/d/f", "x", "Content-Range", "bytes 1-1/3"},
			{"^400", "GET", "/d/../d/f", ""}, {"^400", "PUT", "/%2e%2e/f", "x"}, {"^400", "COPY", "/d/f", "", "Destination", "/../f"},
			{"^403", "MOVE", "/d", "", "Destination", "/d/e"}, {"^404", "MOVE", "/none", "", "Destination", "/d", "Overwrite", "T"},
			{"^405", "DELETE", "/", ""}, {"^Created", "MOVE", "/d", "", "Destination", "/e"}, {"^404", "GET", "/d/f", ""},
			{"^Created", "COPY", "/e", "", "Destination", "/d"}, {"^$", "DELETE", "/e", ""}, {"^404", "GET", "/e/f", ""}, {"^one$", "GET", "/d/f", ""},
			{"^Created", "PUT", "/d/empty", ""}, {"^$", "GET", "/d/empty", ""}, {"/d/empty.*/d/f", "PROPFIND", "/d", "", "Depth", "1"},
			{"^$", "DELETE", "/d", ""},
		} {
			assert.Regexp(t, step[0], do(c.Nodes[i%3], step[1], step[2], step[3], step[4:]...), step)
		}
	})
	t.Run("a MOVE changes the time of its destination", func(t *testing.T) {
		do(a, "PUT", "/source", "")
		now := func() string { return time.Now().UTC().Format(http.TimeFormat) }
		seen := now()
		require.Eventually(t, func() bool { return now() != seen }, time.Minute, 10*time.Millisecond)
		do(a, "MOVE", "/source", "", "Destination", "/moved")
		assert.Regexp(t, "^412", do(b, "PUT", "/moved", "", "If-Unmodified-Since", seen))
	})
	t.Run("a weak tag permits no write", func(t *testing.T) {
		tag, _ := new(entry).ETag(t.Context())
		assert.Regexp(t, "^412", do(b, "DELETE", "/moved", "", "If-Match", "W/"+tag))
		assert.Empty(t, do(b, "DELETE", "/moved", "", "If-Match", tag))
	})
	t.Run("an upload keeps its chunks, and shows whole or not at all", func(t *testing.T) {
		do(a, "PUT", "/f", "old")
		for _, end := range []error{errors.New("cut"), nil} {
			body, feed := io.Pipe()
			done := make(chan error)
			go func() { _, err := send(t.Context(), a, "PUT", "/f", body); done <- err }()
			io.WriteString(feed, large)
			stored := func() int { return len(piecesOf(c, large[:chunkBytes], "3.0")) }
			require.Eventually(t, func() bool { return stored() == 3 }, time.Minute, time.Millisecond)
			settled(t, c.Nodes)
			require.Equal(t, 3, stored())
			feed.CloseWithError(end)
			if require.Equal(t, end == nil, <-done == nil); end != nil {
				require.Eventually(t, func() bool { return stored() == 0 }, time.Minute, 10*time.Millisecond)
				require.Equal(t, "old", do(b, "GET", "/f", ""))
				settled(t, c.Nodes)
			}
		}
		assert.True(t, large == do(b, "GET", "/f", ""))
		assert.Equal(t, large[chunkBytes-2:chunkBytes+2], do(a, "GET", "/f", "", "Range", fmt.Sprint("bytes=", chunkBytes-2, "-", chunkBytes+1)))
	})
	t.Run("a full store answers 507 until files are deleted", func(t *testing.T) {
		require.Regexp(t, "^507", do(a, "PUT", "/g", large[1:]))
		do(a, "DELETE", "/f", "")
		require.Zero(t, settled(t, c.Nodes))
		require.Equal(t, "Created", do(a, "PUT", "/g", large[1:]))
	})
	t.Run("litmus fails the same tests as with webdav in memory", func(t *testing.T) {
		need(t, "litmus")
		peer := httptest.NewServer(&webdav.Handler{FileSystem: webdav.NewMemFS(), LockSystem: webdav.NewMemLS()})
		defer peer.Close()
		run := func(url string) []string {
			litmus := exec.Command("litmus", "-k", url)
			litmus.Dir = t.TempDir()
			out, _ := litmus.Output()
			return regexp.MustCompile(`\w+\.* FAIL|summary for.*`).FindAllString(string(out), -1)
		}
		ours := run("http://" + a.Listen)
		t.Log(strings.Join(ours, "\n"))
		require.NotEmpty(t, ours)
		require.Equal(t, run(peer.URL), ours)
	})
}

func TestPieces(t *testing.T) {
	t.Parallel()
	c := start(t, 5)
	a := c.Nodes[0]
	do(a, "MKCOL", "/coded", "")
	do(a, "MKCOL", "/everywhere", "")
	for _, name := range []string{"/f", "/coded/f", "/everywhere/f"} {
		require.Equal(t, "Created", do(a, "PUT", name, "one content"))
	}
	require.NoError(t, c.Start(t.Context(), 1))
	t.Run("pieces move to a new node", func(t *testing.T) {
		settled(t, c.Nodes)
		for scheme, want := range map[string]int{"3": 3, "all": 6, coded: 6} {
			_, files, _ := survey(c.Nodes, scheme)
			assert.Equal(t, want, files, scheme)
		}
		_, files, _ := survey(c.Nodes[5:], coded)
		assert.Equal(t, 1, files)
	})
	// seaweedfs/seaweedfs#5465, #9340 and #6445
	t.Run("any four pieces suffice beside a damaged piece and a piece of another encoding", func(t *testing.T) {
		for i := range ofTotal {
			for k := range i {
				name := fmt.Sprint("/coded/", i, "-", k)
				require.Equal(t, "Created", do(a, "PUT", name, name))
				damaged := piecesOf(c, name, fmt.Sprint("4+2.", i))[0]
				piece, _ := os.ReadFile(damaged)
				piece[len(piece)-5]++
				foreign := seal(hashOf([]byte(name))+".3.0", []byte("abc"))
				require.NoError(t, cmp.Or(os.WriteFile(damaged, piece, 0o600), os.WriteFile(piecesOf(c, name, fmt.Sprint("4+2.", k))[0], foreign, 0o600)))
				require.Equal(t, name, do(c.Nodes[k], "GET", name, ""))
				do(a, "DELETE", name, "")
			}
		}
	})
	t.Run("lost copies are made again", func(t *testing.T) {
		for _, piece := range append(piecesOf(c, "one content", "3.0")[1:], piecesOf(c, "one content", "4+2.[05]")...) {
			require.NoError(t, os.Remove(piece))
		}
		settled(t, c.Nodes)
		assert.Len(t, piecesOf(c, "one content", "*"), 3+6+6)
	})
	t.Run("rclone finds no difference after two kills", func(t *testing.T) {
		need(t, "rclone")
		dir := t.TempDir()
		for i := range 8 {
			require.NoError(t, os.WriteFile(filepath.Join(dir, fmt.Sprint("é #", i)), contentOf(fmt.Sprint(i), i*400_000), 0o600))
		}
		rclone := func(n trial.Node, args ...string) string {
			out, err := exec.Command("rclone", append(args, dir, ":webdav:coded/r", "--config=", "--webdav-url=http://"+n.Listen)...).CombinedOutput()
			require.NoError(t, err, "%s", out)
			return string(out)
		}
		rclone(a, "copy")
		c.Kill(4, 5)
		require.Contains(t, rclone(c.Nodes[1], "check", "--download"), ": 0 differences found")
	})
	t.Run("the pieces of a restarted node count again", func(t *testing.T) { // seaweedfs/seaweedfs#6658
		require.NoError(t, cmp.Or(c.Restart(t.Context(), 4), c.Restart(t.Context(), 5)))
		settled(t, c.Nodes)
		c.Kill(3, 4, 5)
		require.Regexp(t, "^503 /coded/f: .*too few", do(a, "GET", "/coded/f", ""))
		require.Contains(t, c.Log(0), "file=/coded/f ")
		require.NoError(t, c.Restart(t.Context(), 3))
		require.Eventually(t, func() bool { return do(a, "GET", "/coded/f", "") == "one content" }, time.Minute, 50*time.Millisecond)
	})
}

func TestASweepSparesAPieceThatAnUploadWritesMeanwhile(t *testing.T) {
	dir := t.TempDir()
	d, err := openDisk(dir, "a", nil)
	require.NoError(t, err)
	require.NoError(t, cmp.Or(d.write(seal("p", nil)), d.remove("p")))
	names, _ := d.list()
	require.True(t, names["p"])
	require.NoError(t, cmp.Or(d.remove("p"), d.owner.Close()))
	require.Nil(t, d.read("p"))
	_, err = openDisk(dir, "a of another cluster", nil)
	require.ErrorAs(t, err, new(*wal.OwnerError))
}

func TestASweepCountsAWriteInProgress(t *testing.T) {
	d, err := openDisk(t.TempDir(), "a", nil)
	require.NoError(t, err)
	defer d.owner.Close()
	failed := d.reserve("p", *capacity)
	d.list()
	require.Nil(t, d.reserve("q", 1))
	failed()
	d.list()
	require.NotNil(t, d.reserve("q", 1))
}

func TestAFailedDiskEndsItsNode(t *testing.T) {
	var cause error
	d, err := openDisk(t.TempDir(), "a", func(err error) { cause = err })
	require.NoError(t, err)
	defer d.owner.Close()
	require.NoError(t, cmp.Or(os.Remove(d.dir), os.WriteFile(d.dir, nil, 0o600)))
	d.list()
	require.ErrorIs(t, cause, syscall.ENOTDIR)
}

// BenchmarkCurl moves 64 MB through three nodes with three synced copies, and through webdav on one unsynced directory.
// It reports medians. Each file is new, and another node serves its first download.
func BenchmarkCurl(b *testing.B) {
	need(b, "curl")
	c, source := start(b, 3), filepath.Join(b.TempDir(), "source")
	peer := httptest.NewServer(&webdav.Handler{FileSystem: webdav.Dir(b.TempDir()), LockSystem: webdav.NewMemLS()})
	defer peer.Close()
	curl := func(b *testing.B, args ...string) (seconds float64) {
		out, err := exec.Command("curl", append(args, "-fsS", "-o", os.DevNull, "-w", "%{time_total}")...).Output()
		seconds, parseErr := strconv.ParseFloat(string(out), 64)
		require.NoError(b, cmp.Or(err, parseErr))
		return seconds
	}
	files := 0
	// measure uploads new files, and downloads each file so many times. It reports the speed of the last transfer.
	measure := func(row, upload, download string, downloads int) {
		b.Run(row, func(b *testing.B) {
			var speeds []float64
			for b.Loop() {
				files++
				name := fmt.Sprint("/", files)
				require.NoError(b, os.WriteFile(source, contentOf(name, 64e6), 0o600))
				seconds := curl(b, "-T", source, upload+name)
				for range downloads {
					seconds = curl(b, download+name)
				}
				speeds = append(speeds, 64/seconds)
				os.Remove(source)
			}
			slices.Sort(speeds)
			b.ReportMetric(speeds[len(speeds)/2], "MB/s")
			b.ReportMetric(0, "ns/op")
		})
	}
	first, second := "http://"+c.Nodes[0].Listen, "http://"+c.Nodes[1].Listen
	measure("op=up/impl=coterie", first, second, 0)
	measure("op=up/impl=webdav", peer.URL, peer.URL, 0)
	measure("op=down/impl=coterie", first, second, 1)
	measure("op=down/impl=webdav", peer.URL, peer.URL, 1)
	measure("op=cached/impl=coterie", first, second, 2)
}

func TestAnUnreadablePieceStaysUntilItIsReplaced(t *testing.T) {
	d, err := openDisk(t.TempDir(), "a", nil)
	require.NoError(t, err)
	defer d.owner.Close()
	file := filepath.Join(d.dir, "p")
	require.NoError(t, os.Symlink(t.TempDir(), file)) // even root cannot read a directory as a file
	names, _ := d.list()
	require.True(t, names["p"])
	require.Nil(t, d.read("p"))
	require.FileExists(t, file)
	names, _ = d.list()
	require.False(t, names["p"], "the sweep makes the piece again")
	require.NoError(t, d.write(seal("p", nil)))
	require.NotNil(t, d.read("p"))
}
