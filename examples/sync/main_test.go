package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/replication/merkle"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/rpc"
)

// site is a node without timers.
type site struct {
	*syncedDir
	t       require.TestingT
	id      coterie.NodeID
	dir, db string
}

func newSites(t require.TestingT, base string) (all [3]*site) {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	for i, id := range []string{"a", "b", "c"} {
		all[i] = &site{t: t, id: coterie.NodeID(id), dir: filepath.Join(base, id), db: filepath.Join(base, id+".db")}
		all[i].restart(false)
	}
	return all
}

func (s *site) restart(wipe bool) {
	if s.syncedDir != nil {
		s.close()
	}
	if wipe {
		os.RemoveAll(s.db)
	}
	var err error
	s.syncedDir, err = openDirectory(s.id, s.dir, s.db)
	require.NoError(s.t, err)
	s.edit(nil)
}

func (s *site) edit(f files) { require.NoError(s.t, cmp.Or(f.writeTo(s.dir), s.scan())) }

func (s *site) pullFrom(other *site) []string {
	server, _ := rpc.NewServer(rpc.ServerConfig{})
	defer server.Close()
	other.offer(server)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(s.t, err)
	go server.Serve(listener)
	client, _ := rpc.NewClient(rpc.ClientConfig{Addr: listener.Addr().String()})
	defer client.Close()
	return s.pull(context.Background(), client)
}

func converge(all ...*site) {
	for round := 0; ; round++ {
		prints := map[merkle.Fingerprint]bool{}
		var problems []string
		for i, s := range all {
			problems = append(problems, s.pullFrom(all[(i+1+round%2)%len(all)])...)
			s.edit(nil)
			prints[s.status().Fingerprint] = true
		}
		if len(prints) == 1 {
			return
		}
		require.Less(all[0].t, round, 20, problems)
	}
}

func TestStories(t *testing.T) {
	for name, story := range map[string]func(a, b, c *site) files{
		"concurrent edits stay, also a second time": func(a, b, c *site) files {
			for _, n := range []string{"1", "2"} {
				a.edit(files{"d/f": "a" + n})
				b.edit(files{"d/f": "b" + n})
				converge(a, b, c)
			}
			return files{"d/f": "a2", "d/f.conflict-b": "b1", "d/f.conflict-b-2": "b2"}
		},
		"an edit with an old time and the same size wins": func(_, b, _ *site) files {
			files{"d/f": "new"}.writeTo(b.dir)
			os.Chtimes(b.dir+"/d/f", time.Unix(1, 0), time.Unix(1, 0))
			return files{"d/f": "new"}
		},
		"an edit wins over a deletion, syncthing#1722": func(a, b, _ *site) files {
			a.edit(files{"d": ""})
			b.edit(files{"d/f": "new"})
			return files{"d/f": "new"}
		},
		"a deleted file stays deleted, syncthing#2792": func(a, b, c *site) files {
			a.edit(files{"d": ""})
			b.restart(false)
			c.restart(true)
			return files{}
		},
		"a lost database overwrites nothing, syncthing#6605": func(a, b, c *site) files {
			c.edit(files{"d/f": "newer"})
			a.edit(files{"d/f": "unsent"})
			a.restart(true)
			b.restart(true)
			b.pullFrom(c)
			return files{"d/f": "newer", "d/f.conflict-a": "unsent"}
		},
		"a crash after a download is not an edit": func(a, b, _ *site) files {
			a.edit(files{"d/f": "new"})
			b.pullFrom(a)
			b.restart(false)
			a.edit(files{"d": ""})
			return files{}
		},
		"a file takes the place of a directory that gets an entry": func(a, b, _ *site) files {
			a.edit(files{"d": ""})
			a.edit(files{"d": "file"})
			b.edit(files{"d/g": "new"})
			return files{"d/g": "new", "d.conflict-a": "file"}
		},
		"a rename changes only the case": func(a, _, _ *site) files {
			os.Rename(a.dir+"/d", a.dir+"/D")
			a.edit(nil)
			return files{"D/f": "old"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			all := newSites(t, t.TempDir())
			all[0].edit(files{"d/f": "old"})
			converge(all[:]...)
			want := story(all[0], all[1], all[2])
			converge(all[:]...)
			for _, s := range all {
				assert.NoError(t, want.areIn(s.dir))
				if out, err := exec.Command("diff", "-r", "-x", private, all[0].dir, s.dir).Output(); !errors.Is(err, exec.ErrNotFound) {
					assert.NoError(t, err, "%s", out)
				}
				s.close()
			}
		})
	}
}

func TestRandomEditsConvergeAndLoseNothing(t *testing.T) {
	seeds := 5
	if os.Getenv("COTERIE_SOAK") != "" {
		seeds = 500
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random, all, wanted := rand.New(rand.NewPCG(seed, 0)), newSites(t, t.TempDir()), map[string]bool{}
			read := func(dir string) files {
				found := files{}
				filepath.WalkDir(dir, func(name string, _ fs.DirEntry, _ error) error {
					if text, err := os.ReadFile(name); err == nil && !strings.Contains(name, private) {
						found[strings.TrimPrefix(name, dir+"/")] = string(text)
					}
					return nil
				})
				return found
			}
			for step := range 30 {
				s, name := all[random.IntN(3)], []string{"f", "d", "d/f"}[random.IntN(3)]
				switch act := random.IntN(10); {
				case act < 4:
					for _, text := range read(filepath.Join(s.dir, name)) {
						delete(wanted, text) // a user has seen it, and replaces it
					}
					if os.RemoveAll(filepath.Join(s.dir, name)); act > 0 && (files{name: fmt.Sprint(step)}).writeTo(s.dir) == nil {
						wanted[fmt.Sprint(step)] = true
					}
					s.edit(nil)
				case act < 9:
					s.pullFrom(all[random.IntN(3)])
				default:
					s.restart(random.IntN(2) == 0)
				}
			}
			converge(all[:]...)
			final := read(all[0].dir)
			assert.Subset(t, slices.Collect(maps.Values(final)), slices.Collect(maps.Keys(wanted)))
			for _, s := range all {
				assert.NoError(t, final.areIn(s.dir))
				s.close()
			}
		})
	}
}

func TestBadNames(t *testing.T) {
	all, outside := newSites(t, t.TempDir()), t.TempDir()
	a, b := all[0], all[1]
	require.NoError(t, os.Symlink(outside, a.dir+"/link"))
	a.edit(files{"Good": "x", "good": "x", "nul.txt": "x", "a:b": "x", "end./f": "x"})
	assert.Len(t, a.status().Skipped["scan"], 5)
	b.pullFrom(a)
	assert.NoError(t, files{"Good": "x"}.areIn(b.dir))
	for _, name := range []string{"../x", outside + "/x", "link/x", ".sync/x", ".", ""} {
		assert.Error(t, a.take(version{Name: name, content: content{Kind: directory}, Edit: clock.Dot{Node: "b", Seq: 1}}, nil), name)
	}
	assert.NoDirExists(t, outside+"/x")
}

func TestAMissingDirectoryDeletesNothing(t *testing.T) {
	a := newSites(t, t.TempDir())[0]
	a.edit(files{"f": "x"})
	require.NoError(t, cmp.Or(os.RemoveAll(a.dir), os.Mkdir(a.dir, 0o700)))
	assert.ErrorContains(t, a.scan(), "has lost its .sync")
	assert.Equal(t, regular, a.versions["f"].Kind)
}

func TestADownloadShowsNoPartAndReplacesNoNewEdit(t *testing.T) {
	all := newSites(t, t.TempDir())
	a, b := all[0], all[1]
	a.edit(files{"f": "whole"})
	assert.Error(t, b.take(a.versions["f"], func(yield func([]byte, error) bool) { yield([]byte("wh"), nil) }))
	assert.NoError(t, files{}.areIn(b.dir))
	own := files{"f": "own"}
	assert.Error(t, b.take(a.versions["f"], func(yield func([]byte, error) bool) { own.writeTo(b.dir); yield([]byte("whole"), nil) }))
	assert.NoError(t, own.areIn(b.dir))
}

func TestACopiedDirectoryIsRejected(t *testing.T) {
	a := newSites(t, t.TempDir())[0]
	a.close()
	require.Eventually(t, func() bool { // file times are coarse
		os.WriteFile(a.dir+"/.sync/marker", nil, 0o600)
		f, err := openDirectory(a.id, a.dir, a.db)
		if err == nil {
			f.close()
		}
		return errors.As(err, new(*wal.OwnerError))
	}, time.Minute, time.Millisecond)
}

func TestARestoreInPlaceIsRejected(t *testing.T) {
	for i := range 2 {
		a := newSites(t, t.TempDir())[0]
		setCount(a.marks.files[0], a.marks.count+1)
		require.ErrorContains(t, a.scan(), "was restored")
		a.restart(false) // as after a crash between the two counts
		backup := a.marks.read(i)
		a.edit(files{"f": "x"})
		a.close()
		setCount(a.marks.files[i], backup)
		_, err := openDirectory(a.id, a.dir, a.db)
		require.ErrorContains(t, err, "of another time")
		a.restart(true)
	}
}

func TestAKillInTheFirstStartIsNoRestore(t *testing.T) {
	base := t.TempDir()
	require.NoError(t, files{"a/.sync/count": "x", "a.db/other": "x"}.writeTo(base))
	assert.NoError(t, newSites(t, base)[0].present())
}

func TestAFileThatIsRenamedAgainKeepsAName(t *testing.T) {
	all := newSites(t, t.TempDir())
	a, b := all[0], all[1]
	a.edit(files{"first": "x"})
	b.pullFrom(a)
	a.edit(files{"first": "", "second": "x"})
	require.NoError(t, os.Rename(a.dir+"/second", a.dir+"/third"))
	b.pullFrom(a)
	assert.NoError(t, files{"second": "x"}.areIn(b.dir))
}

func TestARenameShowsTheNewNameFirst(t *testing.T) {
	a := newSites(t, t.TempDir())[0]
	a.edit(files{"old": "x"})
	a.edit(files{"old": "", "renamed": "x"})
	var history string
	require.NoError(t, a.log.Replay(func(text []byte) error { history += string(text); return nil }))
	assert.Regexp(t, `"old".*"renamed".*"old"`, history)
}

func TestARejectedDownloadWaitsAndKeepsTheOldName(t *testing.T) {
	all := newSites(t, t.TempDir())
	a, b := all[0], all[1]
	a.edit(files{"old": "x", "other": "y"})
	all[2].pullFrom(a)
	a.edit(files{"old": "", "new": "x", "other": ""})
	require.Error(t, b.take(a.versions["new"], func(yield func([]byte, error) bool) {
		parts, _ := filepath.Glob(b.dir + "/" + download + "*")
		os.Remove(parts[0]) // makes the rename fail, also for root
		yield([]byte("x"), nil)
	}))
	b.pullFrom(all[2]) // only now, or b would have copied its own file
	assert.Len(t, b.pullFrom(a), 1)
	assert.NoError(t, files{"old": "x"}.areIn(b.dir))
	b.failed["new"] = failure{hash: a.versions["new"].Hash, until: time.Now()}
	assert.Empty(t, b.pullFrom(a))
	assert.NoError(t, files{"new": "x"}.areIn(b.dir))
}

func TestNoDeletionFollowsALink(t *testing.T) { // syncthing/syncthing#2571
	all := newSites(t, t.TempDir())
	a, b := all[0], all[1]
	a.edit(files{"A/f": "x"})
	b.pullFrom(a)
	require.NoError(t, cmp.Or(os.Rename(a.dir+"/A", a.dir+"/B"), os.Symlink("B", a.dir+"/A")))
	b.edit(files{"A": ""})
	a.pullFrom(b)
	assert.FileExists(t, a.dir+"/B/f")
}
