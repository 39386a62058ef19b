package consensus

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func (r *rig) emit(t *testing.T, events ...any) {
	t.Helper()
	r.mustDo(t, func(s *solo) {
		for _, e := range events {
			s.Emit(e)
		}
	})
	synctest.Wait()
}

// snapshot takes a snapshot and returns it.
func (r *rig) snapshot(t *testing.T) (newest Snapshot) {
	t.Helper()
	require.NoError(t, r.Snapshot(t.Context()))
	r.mustDo(t, func(s *solo) { newest = s.snapshot })
	synctest.Wait()
	return newest
}

// send reads a snapshot in chunks, and returns the response for the last chunk.
func (r *rig) send(t *testing.T, file Snapshot) (last string) {
	t.Helper()
	for at := int64(0); at < file.Size; at += 4 {
		r.emit(t, ReadChunk{Name: file.Name, Offset: at, Limit: 4})
		r.mustDo(t, func(s *solo) { last = s.chunks[len(s.chunks)-1].(string) })
		if !strings.HasSuffix(last, "<nil>") {
			break
		}
	}
	return last
}

func TestOnlySnapshotIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{})
		r.mustPropose(t, 7)
		first := r.snapshot(t)
		r.emit(t, SnapshotDue{})
		r.mustDo(t, func(s *solo) { assert.Len(t, s.compacts, 1) })
		r.emit(t, Superseded{first.Name})
		require.Equal(t, []string{first.Name}, r.names(t))
		r.stop(t)
		r.start(t)
		r.emit(t, Superseded{first.Name}, SnapshotDue{})
		require.Equal(t, []string{first.Name}, r.names(t))
		require.Equal(t, 8, r.mustPropose(t, 1))
		second := r.snapshot(t)
		require.Equal(t, []string{second.Name}, r.names(t))

		// A core may supersede its snapshot just before it installs another one.
		received := second
		received.Name = "received"
		r.store.files[received.Name] = r.store.files[second.Name]
		r.emit(t, Superseded{second.Name}, Installed{2, received})
		require.Equal(t, []string{received.Name}, r.names(t))
	})
}

// ailing is a tally whose snapshots fail while it is sick: at once, or when they are written.
type ailing struct {
	tally
	atOnce bool
	sick   atomic.Bool
	tries  atomic.Int64
}

func (f *ailing) Snapshot() (func(io.Writer) error, error) {
	f.tries.Add(1)
	err := errors.New("no space left on device")
	switch {
	case !f.sick.Load():
		return f.tally.Snapshot()
	case f.atOnce:
		return nil, err
	}
	return func(io.Writer) error { return err }, nil
}

func TestFailedSnapshotIsTriedAfterGrowingPauses(t *testing.T) {
	for _, atOnce := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			r, sm := newRig(t, Config{SnapshotEntries: 2}), &ailing{atOnce: atOnce}
			r.stop(t)
			sm.sick.Store(true)
			r.machine = sm
			r.start(t)
			sm.tries.Store(-1) // the first call is for the initial state
			for range 20 {
				r.mustPropose(t, 1)
				r.emit(t, SnapshotDue{})
			}
			require.EqualValues(t, 1, sm.tries.Load())
			require.Error(t, r.Snapshot(t.Context()))
			require.EqualValues(t, 2, sm.tries.Load(), "the user does not wait")
			time.Sleep(20 * time.Second)
			require.EqualValues(t, 6, sm.tries.Load(), "after 1, 3, 7 and 15 s")
			sm.sick.Store(false)
			time.Sleep(time.Hour)
			require.EqualValues(t, 7, sm.tries.Load())
			r.mustDo(t, func(s *solo) { assert.EqualValues(t, 20, s.base) })
		})
	}
}

func TestDamagedSnapshotIsReplaced(t *testing.T) {
	for name, damage := range map[string]func(*memory, string){
		"flipped":   func(m *memory, n string) { m.files[n][1] ^= 1 },
		"truncated": func(m *memory, n string) { m.files[n] = m.files[n][:5] },
		"missing":   func(m *memory, n string) { delete(m.files, n) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log bytes.Buffer
				r := newRig(t, Config{Log: slog.New(slog.NewTextHandler(&log, nil))})
				r.mustPropose(t, 7)
				names := map[string]bool{}
				for range 3 { // first a file that this incarnation wrote, then files that it has loaded
					old := r.snapshot(t)
					require.False(t, names[old.Name], "a name is used twice")
					names[old.Name] = true
					require.Contains(t, r.send(t, old), "<nil>")
					damage(r.store, old.Name)
					require.Contains(t, r.send(t, old), old.Name)
					require.Len(t, r.names(t), 1)
					require.NotContains(t, r.names(t), old.Name)
					r.stop(t)
					r.start(t)
				}
				require.Equal(t, 8, r.mustPropose(t, 1))
				require.Equal(t, 3, strings.Count(log.String(), "damaged or gone"))
			})
		})
	}
}

// A core that keeps its damaged snapshot gets few replacements, however often it fails to read.
func TestRejectedReplacementIsRepeatedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		r := newRig(t, Config{Log: slog.New(slog.NewTextHandler(&log, nil))})
		r.mustPropose(t, 7)
		old := r.snapshot(t)
		r.mustDo(t, func(s *solo) { s.stubborn = true })
		r.store.files[old.Name][0] ^= 1
		for range 200 {
			r.send(t, old)
			r.emit(t, SnapshotDue{})
			time.Sleep(100 * time.Millisecond)
		}
		r.mustDo(t, func(s *solo) { assert.Len(t, s.compacts, 6, "the first, and after 0, 1, 3, 7 and 15 s") })
		require.Equal(t, []string{old.Name}, r.names(t))
		require.Equal(t, 1, strings.Count(log.String(), "damaged or gone"))
	})
}

func TestSaveNeverReplacesASnapshot(t *testing.T) {
	store := newMemory()
	for range 2 {
		files := NewSnapshotFiles("a", store)
		for range 2 {
			_, err := files.Save(7, func(io.Writer) error { return nil })
			require.NoError(t, err)
		}
	}
	require.Len(t, store.files, 4)
}
