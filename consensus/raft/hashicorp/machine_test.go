package hashicorp_test

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft/hashicorp"
)

// batchingStore is a BatchingFSM.
type batchingStore struct {
	*store
	largest int
	drops   int // responses of each batch
}

func (*batchingStore) Apply(*hraft.Log) any { panic("Apply of a BatchingFSM") }

func (b *batchingStore) ApplyBatch(logs []*hraft.Log) (responses []any) {
	b.largest = max(b.largest, len(logs))
	for _, l := range logs {
		responses = append(responses, b.store.Apply(l))
	}
	return responses[b.drops:]
}

func TestEachProposerGetsItsOwnResponse(t *testing.T) {
	for _, fsm := range []hraft.FSM{newStore(), &batchingStore{store: newStore()}} {
		n := startAlone(t, t.TempDir(), fsm)
		rapid.Check(t, func(t *rapid.T) {
			commands := rapid.SliceOf(rapid.String()).Draw(t, "commands")
			var proposers sync.WaitGroup
			for _, command := range slices.Repeat(commands, rapid.IntRange(1, 30).Draw(t, "copies")) {
				proposers.Go(func() {
					response, index, err := n.Apply(t.Context(), []byte(command))
					assert.NoError(t, err)
					assert.Equal(t, written{command, index}, response)
				})
			}
			proposers.Wait()
		})
	}
}

func TestRestartRestoresAndReplaysInBoundedBatches(t *testing.T) {
	dir := t.TempDir()
	before := newStore()
	n := startAlone(t, dir, before)
	session, err := n.NewSession(t.Context())
	require.NoError(t, err)
	for i := range 200 {
		result, err := session.Propose(t.Context(), []byte{'k', byte(i)})
		require.NoError(t, err)
		require.Empty(t, result)
		if i == 10 {
			require.NoError(t, n.Snapshot(t.Context()))
		}
	}
	require.NoError(t, n.Close())
	after := &batchingStore{store: newStore()}
	startAlone(t, dir, after)
	require.Equal(t, before.copy(), after.copy())
	require.Equal(t, 64, after.largest)
}

func TestMissingResponseStopsTheNode(t *testing.T) {
	n := startAlone(t, t.TempDir(), &batchingStore{store: newStore(), drops: 1})
	_, _, err := n.Apply(t.Context(), nil)
	require.ErrorContains(t, err, "0 responses for 1 commands")
}

func TestReadTakesOnlyAnEmptyQuery(t *testing.T) {
	n := startAlone(t, t.TempDir(), newStore())
	_, err := n.ReadStale(t.Context(), nil, time.Second)
	require.NoError(t, err)
	_, err = n.Read(t.Context(), []byte("key"))
	require.ErrorIs(t, err, errors.ErrUnsupported)
}

// scripted is a store with a given Persist.
type scripted struct {
	*store
	persist            func(hraft.SnapshotSink) error
	persists, releases atomic.Int32
}

func (s *scripted) Snapshot() (hraft.FSMSnapshot, error) { return s, nil }
func (s *scripted) Release()                             { s.releases.Add(1) }

func (s *scripted) Persist(sink hraft.SnapshotSink) error {
	s.persists.Add(1)
	return s.persist(sink)
}

type configuredStore struct{ *store }

func (configuredStore) StoreConfiguration(uint64, hraft.Configuration) {}

func TestStartRejectsAConfigurationStore(t *testing.T) {
	dir, fsm := t.TempDir(), configuredStore{newStore()}
	_, err := hashicorp.Start(aloneIn(dir), fsm)
	require.ErrorContains(t, err, "StoreConfiguration")

	n := startAlone(t, dir, struct{ hraft.FSM }{fsm})
	_, _, err = n.Apply(t.Context(), []byte("sky=blue"))
	require.NoError(t, err)
}

func TestFailedPersistIsReleasedAndKeepsTheLog(t *testing.T) {
	for message, persist := range map[string]func(hraft.SnapshotSink) error{
		"broken":    func(hraft.SnapshotSink) error { return errors.New("broken") },
		"cancelled": hraft.SnapshotSink.Cancel,
		"closed sink": func(sink hraft.SnapshotSink) error {
			_ = sink.Close()
			_, _ = sink.Write([]byte("late"))
			return nil
		},
	} {
		dir := t.TempDir()
		fsm := &scripted{store: newStore(), persist: persist}
		n := startAlone(t, dir, fsm)
		_, _, err := n.Apply(t.Context(), []byte("sky=blue"))
		require.NoError(t, err)
		require.ErrorContains(t, n.Snapshot(t.Context()), message)
		require.NoError(t, n.Close())
		require.Equal(t, fsm.persists.Load(), fsm.releases.Load())

		after := newStore()
		startAlone(t, dir, after)
		require.Equal(t, fsm.copy(), after.copy())
	}
}

func TestUnusedSnapshotIsReleased(t *testing.T) {
	fsm := &scripted{store: newStore(), persist: hraft.SnapshotSink.Close}
	view, err := startAlone(t, t.TempDir(), fsm).Freeze(t.Context())
	require.NoError(t, err)
	require.NoError(t, errors.Join(view.Close(), view.Close()))
	require.EqualValues(t, 2, fsm.releases.Load())
	require.EqualValues(t, 1, fsm.persists.Load(), "only the initial state")
}

func TestOnlyApplyRunsBesidePersist(t *testing.T) {
	var state bytes.Buffer
	_, err := startAlone(t, t.TempDir(), newStore()).Export(t.Context(), &state)
	require.NoError(t, err)
	for name, call := range map[string]func(*testing.T, *hashicorp.Node) error{
		"Apply": func(t *testing.T, n *hashicorp.Node) error {
			_, _, err := n.Apply(t.Context(), nil)
			return err
		},
		"Snapshot": func(t *testing.T, n *hashicorp.Node) error {
			_, err := n.Export(t.Context(), io.Discard)
			return err
		},
		"Restore": func(t *testing.T, n *hashicorp.Node) error { return n.ImportState(t.Context(), &state, 1) },
	} {
		synctest.Test(t, func(t *testing.T) {
			fsm := &scripted{store: newStore(), persist: func(hraft.SnapshotSink) error {
				time.Sleep(time.Minute)
				return nil // as in hashicorp/raft, Persist need not close the sink
			}}
			n := startAlone(t, t.TempDir(), fsm)
			snapshot := make(chan error, 1)
			go func() { snapshot <- n.Snapshot(t.Context()) }()
			synctest.Wait()
			_, err := n.Freeze(t.Context())
			assert.ErrorIs(t, err, coterie.ErrOverloaded)
			assert.NoError(t, call(t, n), name)
			assert.Equal(t, name == "Apply", fsm.releases.Load() == 1, name) // the initial state is released
			require.NoError(t, <-snapshot)
		})
	}
}

func BenchmarkApply(b *testing.B) {
	n := startAlone(b, b.TempDir(), newStore())
	b.SetParallelism(32)
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			_, _, err := n.Apply(b.Context(), []byte("sky=blue"))
			assert.NoError(b, err)
		}
	})
}
