package consensus

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	liveMark  = placeMark{Configured: moved{"a": "live:1"}}
	drillMark = placeMark{Configured: moved{"a": "drill:1"}}
)

func TestCopyOfAFolderGetsAWholeMark(t *testing.T) {
	dir := t.TempDir()
	file, _ := openMark(dir, nil)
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
	file, _ := openMark(dir, nil)
	require.NoError(t, os.Remove(dir))
	require.Error(t, file.save(liveMark))

	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, file.save(liveMark))
	_, found := openMark(dir, nil)
	require.Equal(t, liveMark, found)
}

func TestDamagedMarkDoesNotPassForRelease3(t *testing.T) {
	dir := t.TempDir()
	mayDialLog := func() bool {
		p := displacement{own: "proxy:1", listen: ":11"}
		p.file, p.found = openMark(dir, nil)
		return p.mayHaveOldConfig()
	}
	require.True(t, mayDialLog())
	for _, content := range []string{"", "\x01{\"Conf", "\x02{}"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, markName), []byte(content), 0o600))
		require.False(t, mayDialLog(), "%q", content)
	}
}
