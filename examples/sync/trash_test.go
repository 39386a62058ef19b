package main

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// trashed returns the texts in the trash, the oldest first.
func (s *site) trashed() (texts []string) {
	filepath.WalkDir(filepath.Join(s.dir, trashDirectory), func(name string, _ fs.DirEntry, _ error) error {
		if text, err := os.ReadFile(name); err == nil {
			texts = append(texts, string(text))
		}
		return nil
	})
	return texts
}

// newPair returns two nodes that have the files.
func newPair(t *testing.T, f files) (a, b *site) {
	t.Helper()
	all := newSites(t, t.TempDir())
	all[0].edit(f)
	require.Empty(t, all[1].pullFrom(all[0]))
	return all[0], all[1]
}

func TestTheTrashKeepsReplacedAndDeletedFiles(t *testing.T) {
	a, b := newPair(t, files{"d/edited": "1", "deleted": "2", "twin": "2", "folder": "3"})
	a.edit(files{"d/edited": "new", "deleted": "", "twin": "", "folder": ""})
	a.edit(files{"folder/f": "4"})
	require.Empty(t, b.pullFrom(a))
	require.ElementsMatch(t, []string{"1", "2", "3"}, b.trashed())
	require.FileExists(t, b.dir+"/.sync/trash/000000000000/d/edited")
	require.NoError(t, files{"d/edited": "new", "folder/f": "4"}.areIn(b.dir))
}

func TestTheTrashDropsItsOldestFilesAlsoAfterARestart(t *testing.T) {
	a, b := newPair(t, files{"f": "0"})
	replace := func(text string) {
		b.restart(false)
		b.trash.limit = 5 * blockBytes
		a.edit(files{"f": text})
		require.Empty(t, b.pullFrom(a))
	}
	for i := range 10 {
		replace(fmt.Sprint(i + 1))
	}
	large := strings.Repeat("x", 10*blockBytes)
	replace(large)
	require.Equal(t, []string{"9", "10"}, b.trashed())
	replace("")
	require.Equal(t, []string{large}, b.trashed())
}

func TestAFileStaysIfTheTrashCannotTakeIt(t *testing.T) {
	a, b := newPair(t, files{"f": "only"})
	require.NoError(t, os.WriteFile(filepath.Join(b.dir, trashDirectory), nil, 0o600))
	a.edit(files{"f": ""})
	require.Len(t, b.pullFrom(a), 1)
	require.FileExists(t, b.dir+"/f")
}

func TestRenamesSendNoContent(t *testing.T) {
	a, b := newPair(t, files{"d/f": "1", "left": "2", "right": "3", "case": "4"})
	before := a.status().Bytes
	require.NoError(t, cmp.Or(os.Rename(a.dir+"/d", a.dir+"/e"), a.scan()))
	require.Empty(t, b.pullFrom(a))
	require.Empty(t, b.trashed())

	require.NoError(t, os.Rename(a.dir+"/case", a.dir+"/Case"))
	a.edit(files{"left": "3", "right": "2"})
	converge(a, b)
	require.NoError(t, files{"e/f": "1", "left": "3", "right": "2", "Case": "4"}.areIn(b.dir))
	require.Equal(t, before, a.status().Bytes)
}

func TestAChangedLocalCopyIsNotUsed(t *testing.T) {
	a, b := newPair(t, files{"f": "right"})
	a.edit(files{"f": ""})
	b.pullFrom(a)
	require.NoError(t, os.WriteFile(filepath.Join(b.dir, b.trash.entries[0].file), []byte("wrong"), 0o600))
	a.edit(files{"g": "right"})
	require.Empty(t, b.pullFrom(a))
	require.NoError(t, files{"g": "right"}.areIn(b.dir))
}

func TestAFailedChangeKeepsATrashEntryOnlyIfTheFileIsGone(t *testing.T) {
	_, b := newPair(t, files{"f": "only"})
	require.Error(t, b.discard(b.versions["f"], func() error { return fs.ErrPermission }))
	require.Empty(t, b.trashed())
	require.Error(t, b.discard(b.versions["f"], func() error { return cmp.Or(b.root.Remove("f"), fs.ErrPermission) }))
	require.Equal(t, []string{"only"}, b.trashed())
}

func TestARotatedFilePushesNoLastCopyOut(t *testing.T) {
	large := strings.Repeat("x", 10*blockBytes)
	a, b := newPair(t, files{"note": "only", "log": large})
	b.trash.limit = 5 * blockBytes
	for _, change := range []files{{"note": ""}, {"log": "new", "log.1": large}} {
		a.edit(change)
		require.Empty(t, b.pullFrom(a))
	}
	require.Equal(t, []string{"only"}, b.trashed())
}
