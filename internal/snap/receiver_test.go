package snap

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestChunksMayComeInAnyOrder(t *testing.T) {
	content := make([]byte, 1000)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(content)
	for seed := range uint64(20) {
		s := Receiver{Size: 1000, Most: 1000, Reorder: true}
		var got []byte
		for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(100) {
			require.True(t, s.Add(0, int64(10*i), content[10*i:10*i+10]))
			if seed%2 == 0 {
				require.False(t, s.Add(0, int64(10*i), content[10*i:10*i+10]), "a repetition")
			}
			for {
				offset, data, ok := s.Next()
				if !ok {
					break
				}
				require.EqualValues(t, len(got), offset)
				got = append(got, data...)
				require.Equal(t, len(got) == len(content), s.Wrote(0, nil))
			}
		}
		require.True(t, bytes.Equal(content, got))
		require.Zero(t, s.earlyBytes)
	}
}

func TestEarlyChunksAreBounded(t *testing.T) {
	r := Receiver{Size: 100, Most: 15, Reorder: true}
	require.True(t, r.Add(0, 5, make([]byte, 10)))
	require.False(t, r.Add(0, 15, make([]byte, 10)))
	require.True(t, r.Add(0, 0, make([]byte, 5)))
	require.True(t, r.Add(0, 20, make([]byte, 10)), "the first early chunk has made room")
}

func TestReceiverWritesInOrder(t *testing.T) {
	r := Receiver{ID: 7, Size: 10, Most: 6}
	write := func(offset int64, data string) {
		t.Helper()
		at, chunk, ok := r.Next()
		require.True(t, ok)
		require.Equal(t, offset, at)
		require.Equal(t, data, string(chunk))
		_, _, ok = r.Next()
		require.False(t, ok, "one is being written")
	}
	require.False(t, r.Add(0, 3, []byte("def")), "a gap")
	require.False(t, r.Add(0, 0, nil), "empty")
	require.False(t, r.Add(0, 0, make([]byte, 11)), "beyond the end")
	require.True(t, r.Add(0, 0, []byte("abc")))
	write(0, "abc")
	require.True(t, r.Add(0, 3, []byte("def")))
	require.False(t, r.Add(0, 3, []byte("def")), "a repetition")
	require.True(t, r.Add(0, 5, []byte("fgh")), "overlaps: only the rest is new")
	require.False(t, r.Add(0, 8, []byte("ij")), "too much waits")
	require.False(t, r.Wrote(0, nil))
	require.EqualValues(t, 3, r.Written())
	write(3, "def")
	require.False(t, r.Wrote(0, nil))
	write(6, "gh")
	require.False(t, r.Wrote(0, errors.New("disk full")))
	require.Equal(t, Receiver{ID: 7, Size: 10, Most: 6}, r, "begins again")
}

func TestReceiverAsksAgainAfterAGapOrASilence(t *testing.T) {
	r := Receiver{Size: 6, Most: 6}
	r.Pull(0, 2, time.Second)
	asks := func(now time.Duration) (offsets []int64) {
		for offset, _, ok := r.Ask(now); ok; offset, _, ok = r.Ask(now) {
			offsets = append(offsets, offset)
		}
		return offsets
	}
	require.Equal(t, []int64{0}, asks(0))
	r.Add(0, 0, []byte("ab"))
	r.Next()
	r.Wrote(0, nil)
	require.Equal(t, []int64{2, 4}, asks(0))
	r.Add(0, 0, []byte("ab"))
	require.Empty(t, asks(0), "a repetition shows no loss")
	r.Add(0, 4, []byte("ef"))
	require.Equal(t, []int64{2}, asks(0))
	due, _ := r.Due()
	require.Empty(t, asks(due-1))
	require.Equal(t, []int64{2}, asks(due))
}
