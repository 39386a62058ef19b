package testkit

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// ReadGolden returns the file testdata/name. If the file is missing, ReadGolden creates it with the given content and fails the test.
func ReadGolden(t *testing.T, name string, content []byte) []byte {
	t.Helper()
	path := filepath.Join("testdata", name)
	pinned, err := os.ReadFile(path)
	if os.IsNotExist(err) {
		t.Errorf("%s was missing; check the new file and commit it", path)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		pinned, err = content, os.WriteFile(path, content, 0o644)
	}
	require.NoError(t, err)
	return pinned
}

// EqualGolden fails the test unless testdata/name has the given content.
func EqualGolden(t *testing.T, name string, content []byte) {
	t.Helper()
	require.Equal(t, ReadGolden(t, name, content), content, "a changed format needs a new format byte")
}
