package hashicorp_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	hraft "github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft/hashicorp"
	"github.com/coterie-go/coterie/replication/backup"
)

// ledger holds the acknowledged writes.
type ledger struct {
	mu     sync.Mutex
	values map[string]string
}

func (l *ledger) check(t *testing.T, s *store) {
	have := s.copy()
	require.Zero(t, have.Setbacks)
	for key, value := range l.values {
		if have.Values[key] != value {
			t.Fatalf("%s is %q, not %q", key, have.Values[key], value)
		}
	}
}

// fill writes 100,000 keys, fifty in each command.
func (l *ledger) fill(t *testing.T, leader *oldNode) {
	var futures []hraft.Future
	for range 2000 {
		var command []byte
		for range 50 {
			key := fmt.Sprint("old", len(l.values))
			l.values[key] = strings.ToUpper(key)
			command = fmt.Appendf(command, "%s=%s ", key, l.values[key])
		}
		futures = append(futures, leader.Apply(command, 0))
	}
	for _, f := range futures {
		require.NoError(t, f.Error())
	}
}

// writeDuring writes from 16 goroutines, before and while f runs.
func (l *ledger) writeDuring(t *testing.T, leader *hashicorp.Node, f func()) {
	var begun, writers sync.WaitGroup
	end := make(chan struct{})
	for w := range 16 {
		begun.Add(1)
		writers.Go(func() {
			warm := sync.OnceFunc(begun.Done)
			defer warm()
			for i := 0; ; i++ {
				key := fmt.Sprint(leader.Status().ID, w, "-", i)
				response, index, err := leader.Apply(t.Context(), []byte(key+"=new"))
				if err != nil {
					assert.Greater(t, i, 20, err)
					return
				}
				assert.Equal(t, written{key + "=new", index}, response)
				l.mu.Lock()
				l.values[key] = "new"
				l.mu.Unlock()
				if i == 20 {
					warm()
				}
				select {
				case <-end:
					return
				default:
				}
			}
		})
	}
	begun.Wait()
	f()
	close(end)
	writers.Wait()
}

func TestServiceMovesOverAndBack(t *testing.T) {
	acknowledged := ledger{values: map[string]string{}}
	c := startCluster(t)
	oldLeader, olds := startOld(t, t.TempDir(), t.TempDir(), t.TempDir())
	acknowledged.fill(t, oldLeader)
	source := oldLeader.finish(t)
	for _, n := range olds {
		n.stop()
	}

	before := describe(t, source.Dir)
	first := c.leader()
	require.NoError(t, first.Import(t.Context(), source))
	require.ErrorIs(t, first.Import(t.Context(), source), consensus.ErrImported)
	require.Equal(t, before, describe(t, source.Dir))
	for id, n := range c.nodes {
		require.NoError(t, errorOf(n.Read(t.Context(), nil)))
		require.Equal(t, oldLeader.store.copy(), c.stores[id].copy())
	}

	acknowledged.writeDuring(t, first, func() { c.kill(first.Status().ID) })
	second := c.leader()
	acknowledged.writeDuring(t, second, func() { c.start(first.Status().ID) })
	index, err := second.Barrier(t.Context())
	require.NoError(t, err)
	for id, n := range c.nodes {
		require.NoError(t, n.WaitApplied(t.Context(), index))
		acknowledged.check(t, c.stores[id])
	}

	var state bytes.Buffer
	meta, err := c.nodes[first.Status().ID].Export(t.Context(), &state)
	require.NoError(t, err)
	oldLeader, olds = startOld(t, t.TempDir(), t.TempDir(), t.TempDir())
	require.NoError(t, oldLeader.Barrier(0).Error())
	require.NoError(t, oldLeader.Restore(meta, &state, 0))
	oldLeader.write(t, "back=yes")
	for _, n := range olds { // hashicorp/raft has no call that waits for a follower
		require.Eventually(t, func() bool { return n.store.copy().Values["back"] == "yes" }, time.Minute, 50*time.Millisecond)
		acknowledged.check(t, n.store)
	}
}

// describe returns the times, modes and contents of all files and directories.
func describe(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		require.NoError(t, err)
		text, _ := os.ReadFile(path) // a directory has none
		files[path] = fmt.Sprint(info.ModTime(), info.Mode(), sha256.Sum256(text))
		return nil
	}))
	return files
}

// scene is an old node that has taken its last snapshot, and still runs.
type scene struct {
	*testing.T
	old      *oldNode
	source   hashicorp.Source
	snapshot string
}

func (s *scene) edit(path string, change func([]byte) []byte) {
	text, err := os.ReadFile(path)
	require.NoError(s, err)
	require.NoError(s, os.WriteFile(path, change(text), 0o600))
}

func (s *scene) editLog(change func([]byte) []byte) {
	s.old.stop()
	s.source.LogFile = filepath.Join(s.TempDir(), "raft.db")
	require.NoError(s, os.CopyFS(filepath.Dir(s.source.LogFile), os.DirFS(s.old.dir)))
	s.edit(s.source.LogFile, change)
}

func (s *scene) changeEntries(change func(*raftboltdb.BoltStore) error) {
	s.editLog(bytes.Clone)
	log, err := raftboltdb.NewBoltStore(s.source.LogFile)
	require.NoError(s, err)
	require.NoError(s, errors.Join(change(log), log.Close()))
}

func half(b []byte) []byte { return b[:len(b)/2] }

// mistakes has a part of each error, and its cause.
var mistakes = map[string]func(*scene){
	"is in use":             func(*scene) {},
	"is a command after":    func(s *scene) { s.old.write(s.T, "late=1") },
	"is older than":         func(s *scene) { s.source.Index++ },
	"are required":          func(s *scene) { s.source.Index = 0 },
	"check Source.LogFile":  func(s *scene) { s.source.LogFile = filepath.Join(s.old.dir, "missing") },
	"is unfinished":         func(s *scene) { require.NoError(s, os.Rename(s.snapshot, s.snapshot+".tmp")) },
	"has no snapshot":       func(s *scene) { require.NoError(s, os.RemoveAll(s.snapshot)) },
	"is damaged: open":      func(s *scene) { require.NoError(s, os.Remove(s.snapshot+"/state.bin")) },
	"bytes instead of":      func(s *scene) { s.edit(s.snapshot+"/state.bin", half) },
	"is damaged: meta.json": func(s *scene) { s.edit(s.snapshot+"/meta.json", half) },
	"cannot be read": func(s *scene) {
		require.NoError(s, os.Rename(s.snapshot+"/state.bin", s.snapshot+"/intact"))
		require.NoError(s, os.Mkdir(s.snapshot+"/state.bin", 0o700))
	},
	"checksum of state.bin": func(s *scene) {
		s.edit(s.snapshot+"/state.bin", func(b []byte) []byte { return bytes.Replace(b, []byte("blue"), []byte("glue"), 1) })
	},
	"raft.db is damaged": func(s *scene) {
		s.editLog(func(b []byte) []byte { return b[:2*os.Getpagesize()] })
	},
	"raft.db is empty": func(s *scene) { s.editLog(func([]byte) []byte { return nil }) },
	"ends at entry": func(s *scene) {
		s.changeEntries(func(log *raftboltdb.BoltStore) error { return log.DeleteRange(0, s.source.Index) })
	},
	"has the term 99": func(s *scene) {
		s.changeEntries(func(log *raftboltdb.BoltStore) error {
			return log.StoreLog(&hraft.Log{Index: s.source.Index, Term: 99})
		})
	},
	"has gone on": func(s *scene) {
		s.old.write(s.T, "compacted=1")
		require.NoError(s, s.old.Barrier(0).Error())
		s.changeEntries(func(log *raftboltdb.BoltStore) error { return log.DeleteRange(0, s.source.Index+1) })
	},
}

func TestRejectedImportLeavesNothingAndItsRemedyWorks(t *testing.T) {
	for message, mistake := range mistakes {
		t.Run(message, func(t *testing.T) {
			s := &scene{T: t}
			s.old, _ = startOld(t, t.TempDir())
			s.old.write(t, "sky=blue")
			s.source = s.old.finish(t)
			found, _ := filepath.Glob(filepath.Join(s.old.dir, "snapshots", "*"))
			s.snapshot = found[0]
			mistake(s)
			if message != "is in use" {
				s.old.stop()
			}
			fsm := newStore()
			n := startAlone(t, t.TempDir(), fsm)
			index, err := n.Barrier(t.Context())
			require.NoError(t, err)
			before := describe(t, s.old.dir)

			err = n.Import(t.Context(), s.source)
			require.ErrorContains(t, err, message)
			require.Equal(t, before, describe(t, s.old.dir))
			require.Equal(t, index, n.Metrics().LastIndex)
			require.Empty(t, fsm.copy().Values)

			s.old.stop()
			if strings.Contains(err.Error(), "move it away") {
				require.NoError(t, os.RemoveAll(s.snapshot))
			}
			if strings.Contains(err.Error(), "check the disk") {
				require.NoError(t, os.Remove(s.snapshot+"/state.bin"))
				require.NoError(t, os.Rename(s.snapshot+"/intact", s.snapshot+"/state.bin"))
			}
			again, _ := startOld(t, s.old.dir)
			source := again.finish(t)
			again.stop()
			require.NoError(t, n.Import(t.Context(), source))
			require.Equal(t, s.old.store.copy(), fsm.copy())
		})
	}
}

func TestStartLeavesTheOldDirectoryAlone(t *testing.T) {
	old, _ := startOld(t, t.TempDir())
	old.finish(t)
	old.stop()
	for _, file := range []string{"raft.db", "snapshots"} {
		before := describe(t, old.dir)
		_, err := hashicorp.Start(aloneIn(old.dir), newStore())
		require.ErrorContains(t, err, filepath.Join(old.dir, file))
		require.Equal(t, before, describe(t, old.dir))
		require.NoError(t, os.RemoveAll(filepath.Join(old.dir, file)))
	}
}

func TestEarlyWriteDoesNotPassForAnImport(t *testing.T) {
	old, _ := startOld(t, t.TempDir())
	source := old.finish(t)
	old.stop()
	n := startAlone(t, t.TempDir(), newStore())
	_, _, err := n.Apply(t.Context(), []byte("early=1"))
	require.NoError(t, err)
	err = n.Import(t.Context(), source)
	require.ErrorIs(t, err, backup.ErrNotEmpty)
	require.NotErrorIs(t, err, consensus.ErrImported)
}

func TestSnapshotOfAnyStoreIsImportedFromItsFuture(t *testing.T) {
	old, _ := startOld(t, t.TempDir())
	old.write(t, "sky=blue")
	snapshot := old.Snapshot()
	require.NoError(t, snapshot.Error())
	meta, state, err := snapshot.Open()
	require.NoError(t, err)
	fsm := newStore()
	require.NoError(t, startAlone(t, t.TempDir(), fsm).ImportState(t.Context(), state, meta.Index))
	require.NoError(t, state.Close())
	require.Equal(t, old.store.copy(), fsm.copy())
}

func TestInterruptedImportIsRepeatedAfterASnapshotAndARestart(t *testing.T) {
	old, _ := startOld(t, t.TempDir())
	old.write(t, "sky=blue")
	source := old.finish(t)
	old.stop()
	for command, want := range map[string]error{"": nil, "early=1": backup.ErrNotEmpty} {
		dir := t.TempDir()
		n := startAlone(t, dir, newStore())
		broken := io.MultiReader(bytes.NewReader(make([]byte, 2<<20)), iotest.ErrReader(io.ErrClosedPipe))
		require.ErrorIs(t, n.ImportState(t.Context(), broken, source.Index), io.ErrClosedPipe)
		if command != "" {
			_, _, err := n.Apply(t.Context(), []byte(command))
			require.NoError(t, err)
		}
		require.NoError(t, errors.Join(n.Snapshot(t.Context()), n.Close()))
		require.ErrorIs(t, startAlone(t, dir, newStore()).Import(t.Context(), source), want)
	}
}
