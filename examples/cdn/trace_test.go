package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBlankLinesOfATraceAreNoRequests(t *testing.T) {
	read := func(text string) ([]uint64, error) {
		file := filepath.Join(t.TempDir(), "trace")
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		return readTrace(file)
	}
	want, err := read("a\nb\na")
	require.NoError(t, err)
	got, err := read("\uFEFFa\r\n\r\n \t\nb\na\n\n")
	require.NoError(t, err)
	require.Equal(t, want, got)
	_, err = read("\n\n")
	require.ErrorContains(t, err, "no requests")
	_, err = read("\n\xff\xfea\x00")
	require.ErrorContains(t, err, "line 2 is not plain text")
}
