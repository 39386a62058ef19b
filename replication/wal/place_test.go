//go:build unix

package wal

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

var wholeSegment = strings.Repeat("x", 3000)

// backedUp returns an open log and its backup. Both have two segments with a record each. The log also has the record "later".
func backedUp(t *testing.T) (l *Log, backup string) {
	cfg := Config{Dir: t.TempDir(), SegmentSize: minSegmentSize}
	l = mustOpen(t, cfg)
	for range 2 {
		require.NoError(t, l.Append([]byte(wholeSegment)))
	}
	require.NoError(t, l.Close())
	backup = t.TempDir()
	require.NoError(t, os.CopyFS(backup, os.DirFS(cfg.Dir)))
	l = mustOpen(t, cfg)
	require.NoError(t, l.Append([]byte("later")))
	return l, backup
}

func recordsIn(t *testing.T, dir string) []string {
	l := mustOpen(t, Config{Dir: dir})
	defer l.Close()
	return replay(t, l)
}

func TestMovedLogLeavesItsPathAlone(t *testing.T) {
	failing := map[string]func(*Log) error{
		"only Close":      nil,
		"new segment":     func(l *Log) error { return l.Append([]byte(wholeSegment)) },
		"removed segment": func(l *Log) error { return l.Keep(1) },
	}
	for _, move := range testkit.Moves {
		for name, call := range failing {
			t.Run(move.Name+"/"+name, func(t *testing.T) {
				l, backup := backedUp(t)
				dir := l.cfg.Dir
				aside := move.Do(t, dir, backup)
				before := testkit.Checksums(t, dir)
				require.NoError(t, l.Append([]byte("moved")))
				require.ErrorAs(t, l.Verify(t.Context()), new(*CorruptionError))
				if call != nil {
					err := call(l)
					require.ErrorIs(t, err, ErrPoisoned)
					require.ErrorIs(t, err, fs.ErrNotExist)
					require.ErrorContains(t, err, "renamed, removed or replaced")
				}
				require.NoError(t, l.Close())

				require.Equal(t, before, testkit.Checksums(t, dir))
				if move.Restores {
					require.Equal(t, []string{wholeSegment, wholeSegment}, recordsIn(t, dir))
				}
				if move.Keeps {
					require.Equal(t, []string{wholeSegment, wholeSegment, "later", "moved"}, recordsIn(t, aside))
				}
			})
		}
	}
}

// The log checks its place at each step, because the directory can move between two of them.
func TestMovedLogNeitherRenamesNorRemoves(t *testing.T) {
	l, backup := backedUp(t)
	defer l.Close()
	testkit.Move{Restores: true}.Do(t, l.cfg.Dir, backup)
	require.Error(t, l.fs.Rename(l.path(1), l.path(3)))
	require.Error(t, l.fs.Remove(l.path(1)))
	require.FileExists(t, l.path(1))
}

func TestLogClosesAfterAChangeOfTheWorkingDirectory(t *testing.T) {
	home := t.TempDir()
	t.Chdir(home)
	l := mustOpen(t, Config{Dir: "log"})
	require.NoError(t, l.Append([]byte("kept")))
	t.Chdir(t.TempDir())
	require.NoError(t, l.Close())
	require.Equal(t, []string{"kept"}, recordsIn(t, filepath.Join(home, "log")))
}

func TestLogWorksWhileItsPathLeadsToIt(t *testing.T) {
	l, _ := backedUp(t)
	dir := l.cfg.Dir
	require.NoError(t, os.Symlink(testkit.Move{Keeps: true}.Do(t, dir, ""), dir))
	require.NoError(t, os.Remove(filepath.Join(dir, lockName)))
	require.NoError(t, os.Remove(l.endsPath()))
	require.NoError(t, l.Append([]byte(wholeSegment)))
	require.NoError(t, l.Keep(1))
	require.NoError(t, l.Close())
	require.FileExists(t, l.endsPath())
	require.Equal(t, []string{wholeSegment}, recordsIn(t, dir))
}

func TestLogGoesOnAfterItsHeadWasDeleted(t *testing.T) {
	l, _ := backedUp(t)
	require.NoError(t, os.Remove(l.path(2)))
	require.NoError(t, l.Append([]byte(wholeSegment)))
	require.NoError(t, l.Close())
	require.FileExists(t, l.path(3))
}

// rsync replaces the files that differ, and so keeps the lock file.
func TestCloseSparesABackupThatWasRestoredFileByFile(t *testing.T) {
	l, backup := backedUp(t)
	for _, name := range []string{endsName, segmentName(2)} {
		require.NoError(t, os.Rename(filepath.Join(backup, name), filepath.Join(l.cfg.Dir, name)))
	}
	require.NoError(t, l.Close())
	require.Len(t, recordsIn(t, l.cfg.Dir), 2)
}

// The backup has no file of the ends, like a backup of release 4.
func TestBackupOpensOnlyInAnEmptyDirectory(t *testing.T) {
	l, backup := backedUp(t)
	require.NoError(t, l.Close())
	require.NoError(t, os.Remove(filepath.Join(backup, endsName)))
	head, err := os.ReadFile(filepath.Join(backup, segmentName(2)))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(l.path(2), head, 0o600))
	require.ErrorContains(t, rejection(t, l.cfg), "restore a backup into an empty directory")

	testkit.Move{Restores: true}.Do(t, l.cfg.Dir, backup)
	require.Len(t, recordsIn(t, l.cfg.Dir), 2)
}
