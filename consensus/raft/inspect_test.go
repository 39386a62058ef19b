package raft

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/replication/wal"
)

// labelled is a state machine with a kind and settings, so its directory has their files.
type labelled struct {
	nothing
	bytes int // of a snapshot
}

func (labelled) MachineKind() string         { return "labelled" }
func (labelled) Settings() map[string]string { return map[string]string{"color": "red"} }

func (l labelled) Snapshot() (func(io.Writer) error, error) {
	return func(w io.Writer) error { _, err := w.Write(make([]byte, l.bytes)); return err }, nil
}

func startIn(dir string, snapshotBytes int) (*Node, error) {
	return Start(Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: dir, StateMachine: labelled{bytes: snapshotBytes}})
}

// stoppedDirectory returns the directory of a node with entries before and after a snapshot, and the last state of the node.
func stoppedDirectory(t *testing.T, snapshotBytes int) (dir string, last Metrics) {
	dir = t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		n, err := startIn(dir, snapshotBytes)
		require.NoError(t, err)
		synctest.Wait()
		for _, command := range []string{"first", "second", "third"} {
			_, err = n.Propose(t.Context(), []byte(command))
			require.NoError(t, err)
			if command == "first" {
				require.NoError(t, n.Snapshot(t.Context()))
			}
		}
		_, err = Inspect(dir)
		require.ErrorIs(t, err, wal.ErrLocked)
		last = n.Metrics()
		require.NoError(t, n.Close())
	})
	return dir, last
}

// fingerprint lists the names, times and checksums of all files and directories.
func fingerprint(t *testing.T, dir string) (lines []string) {
	require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			content, _ := os.ReadFile(path) // a directory has none
			lines = append(lines, fmt.Sprint(path, info.ModTime(), xxhash.Sum64(content)))
		}
		return err
	}))
	return lines
}

// inspectUnchanged calls Inspect, and demands that the directory stays as it is.
func inspectUnchanged(t *testing.T, dir string) (Inspection, error) {
	before := fingerprint(t, dir)
	in, err := Inspect(dir)
	require.Equal(t, before, fingerprint(t, dir))
	return in, err
}

// harm changes a directory.
type harm func(t *testing.T, dir string)

const segmentFiles, snapshotFiles = "log/*.wal", "snapshots/0*"

func onFiles(pattern string, f func(path string) error) harm {
	return func(t *testing.T, dir string) {
		paths, _ := filepath.Glob(filepath.Join(dir, pattern))
		require.NotEmpty(t, paths)
		for _, path := range paths {
			require.NoError(t, f(path))
		}
	}
}

func edited(pattern string, change func([]byte) []byte) harm {
	return onFiles(pattern, func(path string) error {
		content, err := os.ReadFile(path)
		return errors.Join(err, os.WriteFile(path, change(content), 0o644))
	})
}

func flipped(pattern, text string) harm {
	return edited(pattern, func(b []byte) []byte { b[bytes.Index(b, []byte(text))] ^= 1; return b })
}

func added(name, content string) harm {
	return func(t *testing.T, dir string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644))
	}
}

// appended adds records with valid checksums to the log.
func appended(records ...[]byte) harm {
	return func(t *testing.T, dir string) {
		log, err := wal.Open(wal.Config{Dir: filepath.Join(dir, "log"), Owner: "a"})
		require.NoError(t, err)
		require.NoError(t, errors.Join(log.Append(records...), log.Close()))
	}
}

func inTurn(harms ...harm) harm {
	return func(t *testing.T, dir string) {
		for _, h := range harms {
			h(t, dir)
		}
	}
}

func copyOf(t *testing.T, sound string, h harm) string {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(sound)))
	h(t, dir)
	return dir
}

func TestInspectDescribesAStoppedNode(t *testing.T) {
	dir, last := stoppedDirectory(t, 100)
	require.NotZero(t, last.Members.Identity)
	want := Inspection{ID: "a", Members: last.Members, Term: last.Term, LastIndex: last.LastIndex, LastTerm: last.Term, SnapshotIndex: last.LastIndex - 2}
	in, err := inspectUnchanged(t, dir)
	require.NoError(t, err)
	require.Equal(t, want, in)

	in, err = inspectUnchanged(t, copyOf(t, dir, flipped(segmentFiles, "third")))
	require.NoError(t, err)
	require.Len(t, in.Damage, 1)
	before := want
	before.LastIndex, before.Damage = want.LastIndex-1, in.Damage
	require.Equal(t, before, in)

	in, err = inspectUnchanged(t, copyOf(t, dir, edited(segmentFiles, func(b []byte) []byte {
		const markBytes = 28
		mark := bytes.LastIndex(b, b[8:16]) - 12 // Close has written it last, and the salt of the header is in it
		copy(b[mark+markBytes:], "a torn write")
		return b
	})))
	require.NoError(t, err)
	want.TornBytes = int64(len("a torn write"))
	require.Equal(t, want, in)
}

func TestInspectFindsDamageExactlyIfStartRejects(t *testing.T) {
	sound, _ := stoppedDirectory(t, 100)
	half := func(b []byte) []byte { return b[:len(b)/2] }
	gap := message{kind: kindAppend, term: 1, prevIndex: 100, prevTerm: 1}
	for name, c := range map[string]struct {
		harm harm
		file string // that the damage names; empty for an intact directory
	}{
		"no lock file":          {onFiles("log/LOCK", os.Remove), ""},
		"leftovers":             {inTurn(added("log/0000000000000002.wal.tmp", "x"), added("snapshots/x.1.tmp", "x"), added("snapshots/orphan", "x")), ""},
		"torn tail":             {edited(segmentFiles, func(b []byte) []byte { b[len(b)-1] = 1; return b }), ""},
		"no labels":             {onFiles("snapshots/[ks]*", os.Remove), ""},
		"only labels":           {inTurn(onFiles(snapshotFiles, os.Remove), onFiles("log", os.RemoveAll), appended()), "log"},
		"flipped record":        {flipped(segmentFiles, "first"), ".wal"},
		"flipped header":        {flipped(segmentFiles, "cotwal"), ".wal"},
		"cut segment":           {edited(segmentFiles, half), ".wal"},
		"empty segment":         {edited(segmentFiles, func([]byte) []byte { return nil }), ".wal"},
		"stray segment":         {added("log/0000000000000000.wal", "x"), ".wal"},
		"malformed record":      {appended([]byte{format}), "log"},
		"missing entries":       {appended(gap.encode(nil)), "log"},
		"no segment":            {onFiles(segmentFiles, os.Remove), "log"},
		"no log":                {onFiles("log", os.RemoveAll), "log"},
		"new log":               {inTurn(onFiles("log", os.RemoveAll), appended()), "log"},
		"flipped snapshot":      {flipped(snapshotFiles, "\x00\x00\x00"), "snapshots"},
		"cut snapshot":          {edited(snapshotFiles, half), "snapshots"},
		"no snapshot":           {onFiles(snapshotFiles, os.Remove), "snapshots"},
		"no snapshot directory": {onFiles("snapshots", os.RemoveAll), "snapshots"},
		"cut file of setting":   {edited("snapshots/settings", half), "settings"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := copyOf(t, sound, c.harm)
			in, err := inspectUnchanged(t, dir)
			require.NoError(t, err)
			n, rejection := startIn(dir, 0)
			if c.file == "" {
				require.NoError(t, rejection)
				require.NoError(t, n.Close())
				require.Empty(t, in.Damage)
				return
			}
			require.Error(t, rejection)
			require.Len(t, in.Damage, 1)
			require.Contains(t, in.Damage[0], dir)
			require.Contains(t, in.Damage[0], c.file)
		})
	}
}

func TestInspectRejectsNewerFormats(t *testing.T) {
	sound, last := stoppedDirectory(t, 100)
	newer := func(b []byte) []byte { b[0] = 0x0f; return b }
	base := message{
		kind: kindBase, term: last.Term, snapIndex: last.LastIndex, snapTerm: last.Term,
		snap: consensus.Snapshot{Name: "newer", Size: 1, Checksum: xxhash.Sum64String("\x0f")},
	}
	for name, h := range map[string]harm{
		"segment":  edited(segmentFiles, newer),
		"record":   appended(newer(base.encode(nil))),
		"snapshot": inTurn(added("snapshots/newer", "\x0f"), appended(base.encode(nil))),
		"settings": edited("snapshots/settings", newer),
	} {
		dir := copyOf(t, sound, h)
		_, err := inspectUnchanged(t, dir)
		require.ErrorAs(t, err, new(*coterie.FormatError), name)
		_, err = startIn(dir, 0)
		require.ErrorAs(t, err, new(*coterie.FormatError), name)
	}
}

func TestInspectRejectsOtherDirectories(t *testing.T) {
	empty := t.TempDir()
	for _, dir := range []string{
		filepath.Join(empty, "missing"), empty, filepath.Join(unpacked(t, "980c95c/paxos"), "a"), filepath.Join(unpacked(t, "980c95c/pbft"), "a"),
		filepath.Join(unpacked(t, "980c95c/epaxos"), "a"), filepath.Join(unpacked(t, "358a3fa/paxos"), "a"),
	} {
		in, err := Inspect(dir)
		require.ErrorIs(t, err, fs.ErrNotExist, "%s: %+v", dir, in)
		require.ErrorContains(t, err, "not a Raft data directory")
	}
	require.Len(t, fingerprint(t, empty), 1)
}

func TestInspectReportsALostDisk(t *testing.T) {
	g := newGroup(t, 3, nil)
	g.commit("x")
	g.nodes["a"].markDiskLost()
	g.nodes["a"].ready()
	in, err := Inspect(copyOf(t, t.TempDir(), appended(g.nodes["a"].journal...)))
	require.NoError(t, err)
	require.True(t, in.DiskLost)
	require.Empty(t, in.Damage)
}

func TestInspectHoldsNoSnapshotInMemory(t *testing.T) {
	const size = 16 << 20
	dir, _ := stoppedDirectory(t, size)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	in, err := Inspect(dir)
	runtime.ReadMemStats(&after)
	require.NoError(t, err)
	require.Empty(t, in.Damage)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(size/4))
}

// unpacked returns a directory with the data that a release has stored.
func unpacked(t *testing.T, name string) string {
	archive, err := os.ReadFile("../../internal/checks/released/testdata/" + name + ".tar.gz")
	require.NoError(t, err)
	zip, err := gzip.NewReader(bytes.NewReader(archive))
	require.NoError(t, err)
	for dir, r := t.TempDir(), tar.NewReader(zip); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		require.NoError(t, err)
		content, err := io.ReadAll(r)
		require.NoError(t, err)
		if header.Typeflag == tar.TypeDir {
			require.NoError(t, os.MkdirAll(filepath.Join(dir, header.Name), 0o755))
		} else {
			added(header.Name, string(content))(t, dir)
		}
	}
}

func TestInspectReadsTheDirectoriesOfReleases(t *testing.T) {
	for name, identity := range map[string]bool{"358a3fa/raft": false, "980c95c/raft": true, "980c95c/raft-restored": true} {
		dir := unpacked(t, name)
		for _, id := range []coterie.NodeID{"a", "b", "c"} {
			in, err := inspectUnchanged(t, filepath.Join(dir, string(id)))
			require.NoError(t, err, name)
			require.Empty(t, in.Damage, name)
			require.Equal(t, id, in.ID)
			require.Len(t, in.Members.Voters(), 3, name)
			require.Equal(t, identity, in.Members.Identity != 0, name)
			require.NotZero(t, in.LastIndex, name)
		}
	}
}
