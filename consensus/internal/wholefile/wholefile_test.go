package wholefile

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestFileHasTheLastPublishedContent(outer *testing.T) {
	name := filepath.Join(outer.TempDir(), "key")
	want := "first"
	require.NoError(outer, Write(name, []byte(want), 0o600, os.Link))
	rapid.Check(outer, func(t *rapid.T) {
		if rapid.Bool().Draw(t, "a crash has left a link") {
			require.NoError(t, os.Link(name, name+".new"))
		}
		content := rapid.String().Draw(t, "content")
		if rapid.Bool().Draw(t, "replace") {
			require.NoError(t, Write(name, []byte(content), 0o600, os.Rename))
			want = content
		} else {
			require.ErrorIs(t, Write(name, []byte(content), 0o600, os.Link), os.ErrExist)
		}
		got, err := os.ReadFile(name)
		require.NoError(t, err)
		require.Equal(t, want, string(got))
		require.NoFileExists(t, name+".new")
	})
}

func ExampleWrite() {
	dir, _ := os.MkdirTemp("", "keys")
	defer func() { _ = os.RemoveAll(dir) }()
	fmt.Println(Write(filepath.Join(dir, "key"), []byte("secret"), 0o600, os.Rename))
	// Output: <nil>
}

func BenchmarkWrite(b *testing.B) {
	name := filepath.Join(b.TempDir(), "key")
	for b.Loop() {
		require.NoError(b, Write(name, []byte("secret"), 0o600, os.Rename))
	}
}
