package wire

import (
	"bytes"
	"io"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/download"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// The input begins shortly before the end of the first buffer, or has values that are longer than a buffer.
func TestStreamReadsLikeAReader(t *testing.T) {
	testsize.Checks(t, 300, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		skip := 64<<10 - rapid.IntRange(0, 40).Draw(t, "left in the buffer")
		input := make([]byte, skip)
		for _, n := range rapid.SliceOf(rapid.SampledFrom([]uint64{0, 1, 7, 300, 70_000, 1 << 63})).Draw(t, "numbers") {
			if input = AppendUvarint(input, n); n < 1<<20 && rapid.Bool().Draw(t, "bytes follow") {
				input = append(input, bytes.Repeat([]byte{1}, int(n))...)
			}
		}
		r, s := NewReader(input), NewStream(nil, iotest.HalfReader(bytes.NewReader(input)))
		r.Fixed(skip)
		s.Fixed(skip)
		steps := []func() (want, got any){
			func() (_, _ any) { return r.Uvarint(), s.Uvarint() }, func() (_, _ any) { return r.Varint(), s.Varint() },
			func() (_, _ any) { return r.Bytes(), s.Bytes() }, func() (_, _ any) { return r.String(), s.String() },
			func() (_, _ any) { return r.Count(3), s.Count(3) }, func() (_, _ any) { return r.Int(500), s.Int(500) },
			func() (_, _ any) { return r.Uint64(), s.Uint64() }, func() (_, _ any) { return r.Bool(), s.Bool() },
			func() (_, _ any) { return r.Byte(), s.Byte() }, func() (_, _ any) { return r.Len() > 0, s.More() },
			func() (_, _ any) { return r.Len(), s.Len() },
		}
		for _, step := range rapid.SliceOf(rapid.IntRange(0, len(steps)-1)).Draw(t, "steps") {
			want, got := steps[step]()
			require.Equal(t, want, got)
		}
		require.Equal(t, r.Done() == nil, s.Done() == nil)
	})
}

func TestStreamReadsLittleAheadAndReportsItsSource(t *testing.T) {
	source := bytes.NewReader(make([]byte, 1<<20))
	s := NewStream(nil, io.MultiReader(source, iotest.ErrReader(io.ErrClosedPipe)))
	s.Uint64()
	require.Equal(t, 1<<20-64<<10, source.Len())
	require.Empty(t, s.Rest())
	require.ErrorIs(t, s.Done(), io.ErrClosedPipe)
}

func TestStreamTakesNoFailureForItsEnd(t *testing.T) {
	for _, failure := range download.Failures() {
		s := NewStream(nil, download.Break(bytes.NewReader([]byte{1, 2}), 1, failure))
		s.Byte()
		require.False(t, s.More())
		require.ErrorIs(t, s.Done(), failure)
	}
}
