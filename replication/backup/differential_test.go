package backup_test

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/replication/backup"
)

// differential takes a backup, and checks whether it is full.
func (f directory) differential(t *testing.T, from sources, wantFull bool) backup.ID {
	t.Helper()
	id := must(f.TakeDifferential(t.Context(), from))
	require.Equal(t, wantFull, must(f.Info(t.Context(), id)).Full, "backup %d is full", id)
	require.NoError(t, f.Verify(t.Context(), id))
	return id
}

// data returns the data files that these backups have added.
func (f directory) data(ids ...backup.ID) (names []string) {
	for _, name := range must(f.files.Names()) {
		for _, id := range ids {
			if strings.HasPrefix(name, fmt.Sprintf("%08d-", id)) && strings.HasSuffix(name, ".data") {
				names = append(names, name)
			}
		}
	}
	return names
}

func TestDifferentialNeedsOnlyTheLastFullBackup(t *testing.T) {
	for _, group := range []string{"kv", "mvcc"} {
		t.Run(group, func(t *testing.T) {
			ctx, f, s := t.Context(), newDirectory(), newModelStore(group)
			from := sources{group: s.sourceAndTarget}
			restores := func(id backup.ID) {
				fresh := newModelStore(group)
				require.NoError(t, f.Restore(ctx, id, backup.Into{group: fresh.sourceAndTarget}))
				require.Equal(t, s.read(), fresh.read())
			}
			require.NoError(t, s.set("gone", "v"))
			f.differential(t, from, true)
			require.NoError(t, s.set("large", strings.Repeat("v", 10_000)))
			full := must(f.TakeFull(ctx, from))
			require.NoError(t, s.set("gone", ""))
			for round := range 2 { // the second round lacks the manifest of the full backup
				between := f.take(t, from, false)
				restores(between)
				f.put(f.data(between)[0], nil)
				require.NoError(t, s.set(fmt.Sprint(round), "v"))
				id := f.differential(t, from, false)
				require.Less(t, must(f.Info(ctx, id)).Bytes, int64(1000))
				require.NoError(t, f.Prune(ctx, 1))
				require.Equal(t, f.data(full, id), f.data(1, 2, 3, 4, 5, 6))
				restores(id)
			}
		})
	}
}

func TestDifferentialFindsTheParentOfEachGroup(t *testing.T) {
	f, from, _ := twoBackups(t)
	must(f.TakeFull(t.Context(), sources{"a": from["a"]}))
	id := f.differential(t, from, false)
	require.NoError(t, f.Prune(t.Context(), 1))
	require.Equal(t, []int{1, 0, 1}, []int{len(f.data(1)), len(f.data(2)), len(f.data(3))})
	require.Equal(t, map[string]string{"first": "b", "second": "b"}, f.restored(t, id, "../b"))
}

func TestDifferentialReplacesAMissingOrDamagedParent(t *testing.T) {
	for want, spoil := range map[error]func(directory, string){
		fs.ErrNotExist:    func(f directory, name string) { f.files.Remove(name) },
		backup.ErrCorrupt: func(f directory, name string) { f.put(name, append(f.get(name), 0)) },
	} {
		f, s := newDirectory(), newMVCC()
		write(t, s, "k", "v")
		from := sources{"a": s}
		full, id := f.differential(t, from, true), f.differential(t, from, false)
		spoil(f, f.data(full)[0])
		require.ErrorIs(t, f.Verify(t.Context(), id), want)
		require.ErrorIs(t, f.Restore(t.Context(), id, backup.Into{"a": untouchable{t}}), want)
		require.ErrorIs(t, f.Prune(t.Context(), 1), want)
		f.differential(t, from, true)
		require.Equal(t, contents(s), f.restored(t, f.differential(t, from, false), "a"))
	}
}

func TestDifferentialRejectsOnlyADamagedNewestManifest(t *testing.T) {
	f, from, _ := twoBackups(t)
	f.put("00000001.manifest", nil)
	f.differential(t, from, false)
	f.put("00000003.manifest", nil)
	require.ErrorIs(t, errorOf(f.TakeDifferential(t.Context(), from)), backup.ErrCorrupt)
}

func TestDifferentialOfAnotherStoreOrOfADriverIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, node := newDirectory(), startKV(t, "a").leader()
		for range 2 {
			other, _ := newKV(kv.Config{})
			must(other.Put(t.Context(), "k", nil))
			f.differential(t, sources{"node": node, "replaced": other}, true)
		}
	})
}

// tape is a source with a format of its own: a text that only grows.
type tape struct {
	text  string
	floor uint64
}

func (s *tape) Freeze(context.Context) (backup.View, error) { return s, nil }
func (s *tape) Close() error                                { return nil }

func (s *tape) Write(_ context.Context, since uint64, w io.Writer) (uint64, error) {
	if since > 0 && since < s.floor {
		return 0, backup.ErrNeedFull
	}
	return uint64(len(s.text)), errorOf(io.WriteString(w, s.text[since:]))
}

func (s *tape) Restore(_ context.Context, r io.Reader, _ uint64) error {
	text, err := io.ReadAll(r)
	s.text = string(text)
	return err
}

func TestDifferentialOfASourceWithItsOwnFormat(t *testing.T) {
	f, s := newDirectory(), new(tape)
	step := func(wantFull bool) {
		s.text += fmt.Sprint(len(s.text))
		fresh := new(tape)
		require.NoError(t, f.Restore(t.Context(), f.differential(t, sources{"a": s}, wantFull), backup.Into{"a": fresh}))
		require.Equal(t, s.text, fresh.text)
	}
	step(true)
	step(false)
	step(false)
	s.floor = 2
	step(true)
	step(false)
	require.NoError(t, f.Prune(t.Context(), 1))
	step(true)
}
