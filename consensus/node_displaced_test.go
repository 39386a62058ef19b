package consensus

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/download"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
)

// dialled holds the addresses that a transport has got.
type dialled map[coterie.NodeID][]string

func (d dialled) LocatePeer(id coterie.NodeID, addresses []string, _ bool) error {
	d[id] = addresses
	return nil
}

func TestCopyDialsOnlyItsConfig(t *testing.T) {
	logged := moved{"a": "127.0.0.1:1", "b": "127.0.0.1:2", "c": "127.0.0.1:3"}
	for name, c := range map[string]struct {
		own, listen, b string
		later          []moved
		answered       bool
		unmarked       bool // the directory is from release 3
		dialsLog       bool
	}{
		"a copy":                       {own: "new:1", b: "new:2"},
		"a copy beside its original":   {own: "new:1", listen: ":11", b: "new:2"},
		"a copy of a node with Join":   {listen: ":11", b: "new:2"},
		"a copy with a leader":         {own: "new:1", b: "new:2", later: []moved{logged}, answered: true},
		"a recovered copy":             {own: "new:1", b: "new:2", later: []moved{{"a": logged["a"]}}},
		"a new node at an old address": {own: "new:1", b: "new:2", later: []moved{{"a": logged["a"]}, logged}, answered: true, dialsLog: true},
		"the first node of a move":     {own: "new:1", b: "new:2", later: []moved{logged}, dialsLog: true},
		"an old Config of release 3":   {own: "old:1", listen: ":11", b: "old:2", unmarked: true, dialsLog: true},
		"a copy of release 3":          {own: "new:11", listen: "new:11", b: "new:2", unmarked: true},
		"such a copy behind a proxy":   {own: "new:1", listen: ":11", b: "new:2", unmarked: true, answered: true},
		"only this node has moved":     {own: "new:1", b: logged["b"], dialsLog: true},
		"only the peers have moved":    {own: logged["a"], b: "new:2", dialsLog: true},
		"an old Config":                {own: "old:1", listen: logged["a"], b: "old:2", dialsLog: true},
		"an old Config and a wildcard": {own: "old:1", listen: ":1", b: "old:2", dialsLog: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			book := dialled{}
			d := newAddressBook("a", book, map[coterie.NodeID]string{"b": c.b}, slog.New(slog.DiscardHandler))
			d.displacement = displacement{own: c.own, listen: c.listen}
			if !c.unmarked {
				d.displacement.found = placeMark{Configured: logged, Logged: logged}
			}
			for _, members := range append([]moved{logged}, c.later...) {
				d.learn(time.Now(), members.addresses())
				time.Sleep(time.Second)
			}
			if c.answered {
				d.answered()
			}
			time.Sleep(time.Minute)
			require.NoError(t, d.Close())
			require.Contains(t, book["b"], c.b, name)
			for _, id := range []coterie.NodeID{"b", "c"} {
				require.Equal(t, c.dialsLog, slices.Contains(book[id], logged[id]), "%s: %s", name, id)
			}
		})
	}
}

func TestMarkTellsACopyFromAnOldConfig(t *testing.T) {
	type run struct {
		config, logged moved
		answered       bool
	}
	old, live, drill := moved{"a": "old:1", "b": "old:2"}, moved{"a": "live:1", "b": "live:2"}, moved{"a": "drill:1", "b": "drill:2"}
	for name, c := range map[string]struct {
		runs     []run
		dialsLog bool
	}{
		"an old Config":         {[]run{{old, live, false}, {old, live, true}}, true},
		"an edited old Config":  {[]run{{old, live, false}, {moved{"a": "old:1", "b": "old:2", "c": "new:3"}, live, true}}, true},
		"a restarted copy":      {[]run{{live, live, true}, {drill, live, false}, {drill, live, false}}, false},
		"a copy of release 3":   {[]run{{drill, live, true}, {drill, live, false}}, false},
		"a mark of another log": {[]run{{drill, drill, true}, {drill, live, false}}, false},
		"a half moved copy":     {[]run{{drill, live, true}, {drill, moved{"a": "drill:1", "b": "live:2"}, true}}, false},
	} {
		for _, dir := range []string{"", t.TempDir()} {
			synctest.Test(t, func(t *testing.T) {
				files, book, link := newMemory(), dialled{}, transport.NewNetwork(transport.NetworkConfig{}).Join("a")
				defer link.Close()
				for _, r := range c.runs {
					cfg := NodeConfig{ID: "a", Dir: dir, Peers: r.config, Driver: Config{Transport: link}, Log: slog.New(slog.DiscardHandler)}
					d, err := cfg.addressBook(book, moved{"b": r.config["b"]}, Config{Snapshots: files})
					require.NoError(t, err)
					d.learn(time.Now(), r.logged.addresses())
					d.markStart()
					if r.answered {
						d.answered()
					}
					time.Sleep(time.Minute)
					require.NoError(t, d.Close())
				}
				require.Equal(t, c.dialsLog, slices.Contains(book["b"], live["b"]), name)
			})
		}
	}
}

var (
	liveMark  = placeMark{Configured: moved{"a": "live:1"}}
	drillMark = placeMark{Configured: moved{"a": "drill:1"}}
)

func TestCopyOfADirectoryGetsAWholeMark(t *testing.T) {
	dir := t.TempDir()
	file, _, _ := openMark(dir, nil)
	require.NoError(t, file.save(liveMark))
	want := file.content
	reader, err := os.Open(filepath.Join(dir, markName))
	require.NoError(t, err)
	defer reader.Close()

	require.NoError(t, file.save(drillMark))
	copied, err := io.ReadAll(reader)
	require.NoError(t, err)
	require.Equal(t, want, copied)
}

func TestFailedSaveOfAMarkIsRepeated(t *testing.T) {
	dir := t.TempDir()
	file, _, _ := openMark(dir, nil)
	require.NoError(t, os.Remove(dir))
	require.Error(t, file.save(liveMark))

	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, file.save(liveMark))
	_, found, _ := openMark(dir, nil)
	require.Equal(t, liveMark, found)
}

func TestMarkStaysOutOfADirectoryWithoutTheLog(t *testing.T) {
	cfg := NodeConfig{ID: "a", Dir: t.TempDir()}
	log, err := wal.Open(wal.Config{Dir: filepath.Join(cfg.Dir, "log")})
	require.NoError(t, err)
	defer log.Close()
	book, err := cfg.addressBook(dialled{}, nil, Config{Journal: log.Stream("group")})
	require.NoError(t, err)
	file := book.displacement.file
	require.NoError(t, os.RemoveAll(filepath.Join(cfg.Dir, "log")))
	require.ErrorContains(t, file.save(liveMark), "renamed, removed or replaced")
	require.NoFileExists(t, filepath.Join(cfg.Dir, markName))
}

func TestDamagedMarkDoesNotPassForRelease3(t *testing.T) {
	dir := t.TempDir()
	mayDialLog := func() bool {
		p := displacement{own: "proxy:1", listen: ":11"}
		p.file, p.found, _ = openMark(dir, nil)
		return p.mayHaveOldConfig()
	}
	require.True(t, mayDialLog())
	for _, content := range []string{"", "\x01{\"Conf", "\x02{}"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, markName), []byte(content), 0o600))
		require.False(t, mayDialLog(), "%q", content)
	}
}

func TestUnreadableMarkPassesNeitherForMissingNorForDamaged(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, markName), 0o700)) // even root cannot read it as a file
	_, err := NodeConfig{ID: "a", Dir: dir}.addressBook(dialled{}, nil, Config{})
	require.ErrorContains(t, err, "cannot be read")

	file := markFile{files: newMemory()}
	require.NoError(t, file.save(drillMark))
	for _, after := range []int{-1, 5} {
		for _, failure := range download.Failures() {
			_, _, err := openMark("", &download.Bucket{Snapshots: file.files, Name: markName, After: after, Failure: failure})
			require.ErrorIs(t, err, failure)
		}
	}
}
