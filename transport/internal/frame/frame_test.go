package frame

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"runtime"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestReaderEnds(t *testing.T) {
	whole := New(3, []byte("payload"))
	for n := 1; n < len(whole); n++ {
		_, _, err := (&Reader{From: bytes.NewReader(whole[:n]), Limit: 100}).Next()
		require.Equal(t, io.ErrUnexpectedEOF, err, "cut after %d bytes", n)
	}
	_, _, err := (&Reader{From: bytes.NewReader(nil)}).Next()
	require.Equal(t, io.EOF, err)
}

// A length within the limit, of a frame that does not come, costs no more than what did come.
func TestClaimedLengthAllocatesLittle(t *testing.T) {
	header := New(3, nil)
	binary.BigEndian.PutUint32(header[2:], 64<<20)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, _, err := (&Reader{From: bytes.NewReader(append(header, make([]byte, 1000)...)), Limit: 64 << 20}).Next()
	runtime.ReadMemStats(&after)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20))
}

// A reader that grew each frame by doubling would allocate, clear and copy it twice.
func TestRunOfLargeFramesIsAllocatedOnce(t *testing.T) {
	for _, size := range []int{maxChunk + 1000, 8 * maxChunk} {
		const frames = 32
		stream := bytes.Repeat(New(3, make([]byte, size)), frames)
		r := Reader{From: bytes.NewReader(stream), Limit: size}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range frames {
			_, payload, err := r.Next()
			require.NoError(t, err)
			require.Len(t, payload, size)
		}
		runtime.ReadMemStats(&after)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(len(stream)*5/4), "frames of %d bytes", size)
	}
}

// The checksum covers header and payload: no single bit can change unnoticed.
func TestEveryBitOfAFrameIsChecked(t *testing.T) {
	whole := New(3, []byte("some payload"))
	for bit := range 8 * len(whole) {
		changed := bytes.Clone(whole)
		changed[bit/8] ^= 1 << (bit % 8)
		_, _, err := (&Reader{From: bytes.NewReader(changed), Limit: MaxLength}).Next()
		require.Error(t, err, "bit %d", bit)
	}
}

func TestNewerFormatIsAFormatError(t *testing.T) {
	whole := New(3, nil)
	whole[0] = Format + 1
	_, _, err := (&Reader{From: bytes.NewReader(whole), What: "some frame"}).Next()
	var format *coterie.FormatError
	require.ErrorAs(t, err, &format)
	require.Equal(t, coterie.FormatError{What: "some frame", Got: Format + 1, Max: Format}, *format)
	whole[0] = 0
	_, _, err = (&Reader{From: bytes.NewReader(whole), What: "some frame"}).Next()
	require.ErrorIs(t, err, ErrBad)
}

// However a stream comes in chunks, the same frames are read off it, and stay as they are.
func TestReaderReadsAnyChunks(t *testing.T) {
	testsize.Checks(t, 120, 10_000)
	rapid.Check(t, func(rt *rapid.T) {
		var stream []byte
		var want [][]byte
		for range rapid.IntRange(0, 20).Draw(rt, "frames") {
			size := rapid.OneOf(rapid.IntRange(0, 20), rapid.IntRange(400, 600), rapid.IntRange(60_000, 200_000)).Draw(rt, "size")
			payload := bytes.Repeat([]byte{byte(len(want) + 1)}, size)
			want = append(want, payload)
			stream = append(stream, New(3, payload)...)
		}
		var from io.Reader = bytes.NewReader(stream)
		switch rapid.IntRange(0, 3).Draw(rt, "pieces") {
		case 0:
			from = iotest.HalfReader(from)
		case 1:
			from = iotest.DataErrReader(from)
		case 2:
			from = &chunks{from: from, size: func() int { return rapid.IntRange(1, 5000).Draw(rt, "piece") }}
		}
		r := Reader{From: from, Limit: 200_000}
		var got [][]byte
		for {
			kind, payload, err := r.Next()
			if err != nil {
				require.Equal(rt, io.EOF, err)
				break
			}
			require.Equal(rt, byte(3), kind)
			got = append(got, payload)
		}
		require.Len(rt, got, len(want))
		for i := range got {
			require.True(rt, bytes.Equal(want[i], got[i]), "payload %d", i)
			require.Equal(rt, len(got[i]), cap(got[i]), "to append to a payload would write over the next")
		}
	})
}

// A frame over the limit is read past, and takes no other frame along.
func TestOversizedFrameIsSkipped(t *testing.T) {
	for _, size := range []int{1001, 70_000, 300_000} {
		large := bytes.Repeat([]byte("large"), size)[:size]
		stream := slices.Concat(New(3, []byte("before")), New(4, large), New(3, []byte("after")))
		r := Reader{From: iotest.HalfReader(bytes.NewReader(stream)), Limit: 1000, Skim: 7}
		_, before, err := r.Next()
		require.NoError(t, err)
		_, _, err = r.Next()
		var skipped *SkippedError
		require.ErrorAs(t, err, &skipped)
		require.ErrorIs(t, err, ErrTooLarge)
		require.Equal(t, SkippedError{Kind: 4, Length: size, Limit: 1000, Start: []byte("largela")}, *skipped)
		_, after, err := r.Next()
		require.NoError(t, err)
		require.Equal(t, "before after", string(before)+" "+string(after))

		for _, bad := range [][]byte{stream[:len(stream)-30], append(bytes.Clone(stream[:60]), stream[61:]...)} {
			r := Reader{From: bytes.NewReader(bad), Limit: 1000, Skim: 7}
			_, _, err := r.Next()
			require.NoError(t, err)
			_, _, err = r.Next()
			require.Error(t, err)
			require.False(t, errors.As(err, &skipped), "%v", err)
		}
	}
}

// chunks reads at most so many bytes at a time.
type chunks struct {
	from io.Reader
	size func() int
}

func (p *chunks) Read(b []byte) (int, error) { return p.from.Read(b[:min(len(b), p.size())]) }

func FuzzFrame(f *testing.F) {
	f.Add(New(3, []byte("payload")))
	f.Add(append(New(1, []byte("a")), New(2, nil)...))
	f.Add(New(3, []byte("payload"))[:12])
	f.Add([]byte{2, 3, 0, 0, 0, 0, 0, 0, 0, 0})
	f.Add([]byte{1, 3, 255, 255, 255, 255, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, stream []byte) {
		r := Reader{From: iotest.OneByteReader(bytes.NewReader(stream)), Limit: 1000}
		var again []byte
		for {
			kind, payload, err := r.Next()
			if err != nil {
				break
			}
			again = append(again, New(kind, payload)...)
		}
		require.True(t, bytes.HasPrefix(stream, again))
		require.LessOrEqual(t, len(r.chunk), 2*(HeaderSize+1000)+minChunk, "a chunk for frames of 1000")
	})
}
