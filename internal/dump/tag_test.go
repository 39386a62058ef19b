package dump

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTaggedDumpHasAFormatOfItsOwn(t *testing.T) {
	write := func(kind string) string {
		var b bytes.Buffer
		require.NoError(t, Write(&b, Header{Kind: kind, Through: 3}, func(io.Writer) error { return nil }))
		return b.String()
	}
	tagged, plain := write(Tag("log", "kv")), write(Tag("log", ""))
	require.Equal(t, "\x0a\x02\x06log/kv\x00\x03\x00", tagged)
	require.Equal(t, "\x07\x01\x03log\x00\x03\x00", plain)
	for dump, want := range map[string]string{tagged: "kv", plain: ""} {
		tag, r, err := Untag(bytes.NewBufferString(dump))
		require.NoError(t, err)
		got, err := io.ReadAll(r)
		require.NoError(t, err)
		require.Equal(t, []string{want, plain}, []string{tag, string(got)})
	}
}
