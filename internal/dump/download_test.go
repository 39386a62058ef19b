package dump

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/download"
	"github.com/coterie-go/coterie/internal/wire"
)

func TestFailedReadIsNeitherAnEndNorDamage(t *testing.T) {
	var full, changes bytes.Buffer
	noFrames := func(io.Writer) error { return nil }
	require.NoError(t, Write(&full, Header{Kind: "k", Through: 1}, noFrames))
	require.NoError(t, Write(&changes, Header{Kind: "k", Since: 1, Through: 2}, noFrames))
	read := func(r io.Reader) error {
		_, err := Read(r, "k", func(Header, *wire.Reader) {})
		return err
	}
	for name, use := range map[string]func(io.Reader) error{
		"Read": read,
		"Data": func(r io.Reader) error {
			_, err := io.ReadAll(Data(r))
			return err
		},
		"Merge": func(r io.Reader) error {
			return read(Merge(NewChain([]io.Reader{r, bytes.NewReader(changes.Bytes())}), "k", nil))
		},
		"Untag": func(r io.Reader) error {
			_, plain, err := Untag(r)
			if err != nil {
				return err
			}
			return read(plain)
		},
	} {
		for after := range full.Len() + 1 {
			for _, failure := range download.Failures() {
				err := use(download.Break(bytes.NewReader(full.Bytes()), after, failure))
				require.ErrorIs(t, err, failure, "%s after %d bytes", name, after)
				require.NotErrorIs(t, err, wire.ErrMalformed)
				require.NotErrorIs(t, err, io.EOF)
			}
		}
	}
	for size := range full.Len() {
		require.ErrorIs(t, read(bytes.NewReader(full.Bytes()[:size])), wire.ErrMalformed, "a dump that is really cut")
	}
}
