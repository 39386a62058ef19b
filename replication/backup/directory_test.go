package backup_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/backup"
)

// during is a store that runs a function in the middle of Take or Restore.
type during func()

func (d during) Freeze(context.Context) (backup.View, error)              { return d, nil }
func (d during) Write(context.Context, uint64, io.Writer) (uint64, error) { d(); return 0, nil }
func (d during) Restore(context.Context, io.Reader, uint64) error         { d(); return nil }
func (during) Close() error                                               { return nil }

var empty = sources{"a": during(func() {})}

func filesIn(dir string) []string { return must(filepath.Glob(filepath.Join(dir, "*"))) }

func soon(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func errorOf[T any](_ T, err error) error { return err }

func TestCallsWaitOnlyForTheirRivals(t *testing.T) {
	for _, sameSet := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, dir := t.Context(), t.TempDir()
			set, other := must(backup.Open(dir)), must(backup.Open(dir))
			if sameSet {
				other = set
			}
			must(set.Take(ctx, empty))
			id := must(set.Take(ctx, sources{"a": during(func() {
				before := filesIn(dir)
				assert.Equal(t, []backup.ID{1}, must(must(backup.Open(dir)).List()))
				assert.Equal(t, before, filesIn(dir))
				assert.NoError(t, other.Restore(ctx, 1, backup.Into{"a": during(func() {})}))
				assert.ErrorContains(t, errorOf(other.Take(soon(t), empty)), "another Take or Prune is running")
				assert.ErrorIs(t, other.Prune(soon(t), 1), context.DeadlineExceeded)
			})}))
			require.NoError(t, set.Verify(ctx, id))

			pruned := make(chan error)
			require.NoError(t, set.Restore(ctx, 1, backup.Into{"a": during(func() {
				require.NoError(t, other.Verify(ctx, 1))
				must(other.Take(ctx, empty))
				require.ErrorContains(t, other.Prune(soon(t), 1), "another Restore or Verify is running")
				go func() { pruned <- other.Prune(ctx, 1) }()
				synctest.Wait()
				require.Len(t, must(set.List()), 3)
			})}))
			require.NoError(t, <-pruned)
			require.Equal(t, []backup.ID{3}, must(set.List()))
		})
	}
}

func TestLockHoldsAcrossProcessesAndDiesWithItsProcess(t *testing.T) {
	const variable = "COTERIE_BACKUP_FOLDER"
	if dir := os.Getenv(variable); dir != "" {
		must(must(backup.Open(dir)).Take(t.Context(), sources{"a": during(func() {
			fmt.Println("writing")
			io.Copy(io.Discard, os.Stdin)
		})}))
		return
	}
	dir, child := t.TempDir(), exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"="+dir)
	defer must(child.StdinPipe()).Close()
	output := must(child.StdoutPipe())
	require.NoError(t, child.Start())
	require.Equal(t, "writing\n", must(bufio.NewReader(output).ReadString('\n')))
	synctest.Test(t, func(t *testing.T) {
		require.ErrorContains(t, errorOf(must(backup.Open(dir)).Take(soon(t), empty)), "another Take or Prune is running")
	})
	require.Len(t, must(filepath.Glob(filepath.Join(dir, "*.tmp"))), 1)
	require.NoError(t, child.Process.Kill())
	require.Error(t, child.Wait())
	require.EqualValues(t, 1, must(must(backup.Open(dir)).Take(t.Context(), empty)))
	require.Empty(t, must(filepath.Glob(filepath.Join(dir, "*.tmp"))))
}

func TestTakeRemovesNoFileOfAnotherProgram(t *testing.T) {
	dir := t.TempDir()
	foreign, unfinished := filepath.Join(dir, "dump.sql.tmp"), filepath.Join(dir, "00000001.manifest.2.tmp")
	for _, name := range []string{foreign, unfinished} {
		require.NoError(t, os.WriteFile(name, nil, 0o600))
	}
	must(must(backup.Open(dir)).Take(t.Context(), empty))
	require.FileExists(t, foreign)
	require.NoFileExists(t, unfinished)
}

func TestOnlyTheOwnerReadsTheFilesAndAReadOnlyCopyRestores(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("files inherit the permissions of their directory")
	}
	ctx, dir := t.Context(), filepath.Join(t.TempDir(), "new")
	set := must(backup.Open(dir))
	require.Empty(t, must(set.List()))
	require.Empty(t, filesIn(dir))
	id := must(set.Take(ctx, empty))
	require.Len(t, filesIn(dir), 4)
	require.FileExists(t, filepath.Join(dir, ".read.lock"), "a full disk may reject it later (restic/restic#1153)")
	for _, name := range append(filesIn(dir), dir) {
		mode := must(os.Stat(name)).Mode()
		require.Zero(t, mode&0o077, name)
		require.NoError(t, os.Chmod(name, mode&0o500))
	}
	defer os.Chmod(dir, 0o700)
	require.NoError(t, must(backup.Open(dir)).Restore(ctx, id, backup.Into{"a": during(func() {})}))
}

// Two Sets on one storage have no common lock.
func TestWriterWithoutTheLockCausesNoFalseSuccess(t *testing.T) {
	ctx, f, s := t.Context(), newDirectory(), newMVCC()
	rival := backup.New(f.files)
	_, err := f.Take(ctx, sources{"mine": during(func() { must(rival.Take(ctx, sources{"a": s})) })})
	require.ErrorIs(t, err, fs.ErrExist)
	require.Equal(t, []string{"a"}, must(f.Info(ctx, 1)).Groups)
	require.Len(t, must(f.files.Names()), 2)

	_, err = f.Take(ctx, sources{"a": s, "b": during(func() { f.files.Remove(must(f.files.Names())[0]) })})
	require.ErrorIs(t, err, fs.ErrNotExist)
}
