package snap

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestServeBoundsTheReads(t *testing.T) {
	var s Sender
	file := File{Name: "s", Size: 100}
	serves := func(offset int64) bool {
		_, ok := s.Serve("a", file, offset, 1)
		return ok
	}
	last, _ := s.Serve("a", file, 95, 10)
	require.Equal(t, Chunk{ID: 1, To: "a", File: file, Offset: 95, Length: 5}, last)
	require.False(t, serves(95), "it is being read")
	require.False(t, serves(100))
	require.False(t, serves(-1))
	for offset := range int64(maxServed) {
		require.Equal(t, offset < maxServed-1, serves(offset))
	}
	done, _ := s.Done(last.ID)
	require.Equal(t, last, done)
	require.True(t, serves(95))
}

func TestPushTakesASlowDiskForNoLoss(t *testing.T) {
	var s Sender
	p := s.Begin(0, "a", File{Size: 100}, 10, 100, time.Second)
	first := s.Next(0, &p)[0]
	require.Empty(t, s.Next(time.Hour, &p))
	s.Done(first.ID)
	require.True(t, p.Sent(time.Hour, first.Offset))
	require.Empty(t, s.Next(time.Hour, &p))
	require.Zero(t, s.Next(time.Hour+time.Second, &p)[0].Offset, "the peer is silent")
}

func TestPushBeginsAgainWithChunksThatFit(t *testing.T) {
	var s Sender
	file := File{Size: 1 << 20}
	a, b := s.Begin(0, "a", file, 64<<10, 0, time.Second), s.Begin(0, "b", file, 64<<10, 0, time.Second)
	long, other := s.Next(0, &a)[0], s.Next(0, &b)[0]
	require.True(t, s.Refused("a", 64<<10))
	a = s.Begin(0, "a", file, 64<<10, 0, time.Second)
	require.Equal(t, 32<<10, s.Next(0, &a)[0].Length)
	_, ok := s.Done(long.ID)
	require.False(t, ok)
	_, ok = s.Done(other.ID)
	require.True(t, ok, "the chunk of another peer stays")
}
