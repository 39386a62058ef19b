package consensus

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/download"
	"github.com/coterie-go/coterie/replication/wal"
)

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
	file := book.file
	require.NoError(t, os.RemoveAll(filepath.Join(cfg.Dir, "log")))
	require.ErrorContains(t, file.save(liveMark), "renamed, removed or replaced")
	require.NoFileExists(t, filepath.Join(cfg.Dir, markName))
}

func TestDamagedMarkDoesNotPassForAMissingOne(t *testing.T) {
	dir := t.TempDir()
	mayDialLog := func() bool {
		p := displacement{config: placement{self: "a", listen: ":11", all: moved{"a": "proxy:1"}}}
		_, p.found, _ = openMark(dir, nil)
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

func TestBytesOfAMark(t *testing.T) {
	file := markFile{files: newMemory()}
	require.NoError(t, file.save(placeMark{Configured: moved{"a": "new:1"}, Logged: moved{"a": "old:1"}, Former: map[string]bool{"old:1": true}}))
	content, err := readMark(file.files)
	require.NoError(t, err)
	require.Equal(t, "\x01"+`{"Configured":{"a":"new:1"},"Logged":{"a":"old:1"},"Former":{"old:1":true}}`, string(content))
}
