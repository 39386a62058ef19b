package wal

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// openWithQuietStream opens a log whose stream "quiet" has the records a, b and c.
func openWithQuietStream(t *testing.T, cfg Config) (*Log, *Stream) {
	t.Helper()
	l := mustOpen(t, cfg)
	quiet := l.Stream("quiet")
	require.NoError(t, quiet.Append([]byte("a"), []byte("b"), []byte("c")))
	return l, quiet
}

// churnUntilMove appends and drops records of the default stream, until the log has moved another stream.
func churnUntilMove(t *testing.T, l *Log) {
	t.Helper()
	for range 100 {
		require.NoError(t, l.Append(make([]byte, 3000)))
		require.NoError(t, l.Keep(0))
		if l.Metrics().Moved > 0 {
			return
		}
	}
	t.Fatal("nothing was moved")
}

func TestKeepDuringAMoveHolds(t *testing.T) {
	fs, cfg := watched(minSegmentSize)
	l, quiet := openWithQuietStream(t, cfg)
	fs.before = func(op, name string) {
		if op == "open" && name == l.path(1) { // the move reads the originals
			require.NoError(t, quiet.Keep(1))
		}
	}
	churnUntilMove(t, l)
	require.Equal(t, uint64(3), l.Metrics().Moved)
	require.Equal(t, []string{"c"}, replay(t, quiet))
	require.NoError(t, l.Close())
	require.Equal(t, []string{"c"}, replay(t, mustOpen(t, cfg).Stream("quiet")))
}

func TestAppendAfterAMoveRepeatsNeitherNameNorKeep(t *testing.T) {
	fs, cfg := watched(minSegmentSize)
	l, quiet := openWithQuietStream(t, cfg)
	require.NoError(t, quiet.Keep(2))
	churnUntilMove(t, l)
	require.Equal(t, int64(headSize+1), growth(&fs.bytesWritten, func() { require.NoError(t, quiet.Append([]byte("d"))) }))
	require.NoError(t, l.Close())
	require.Equal(t, []string{"b", "c", "d"}, replay(t, mustOpen(t, cfg).Stream("quiet")))
}

func TestMovedRecordsCountAsLiveAfterARestart(t *testing.T) {
	_, cfg := watched(minSegmentSize)
	l, _ := openWithQuietStream(t, cfg)
	churnUntilMove(t, l)
	require.Equal(t, int64(3*(headSize+1)), l.Metrics().LiveSize)
	require.NoError(t, l.Close())
	require.Equal(t, int64(3*(headSize+1)), mustOpen(t, cfg).Metrics().LiveSize)
}

func TestReplaySkipsFromTheCopiesToTheNextRecord(t *testing.T) {
	fs, cfg := watched(32 << 10)
	l, quiet := openWithQuietStream(t, cfg)
	churnUntilMove(t, l)
	require.NoError(t, l.Append(make([]byte, 20_000)))
	require.NoError(t, quiet.Append([]byte("d")))
	read := growth(&fs.bytesRead, func() { require.Equal(t, []string{"a", "b", "c", "d"}, replay(t, quiet)) })
	require.Less(t, read, int64(nearby))
}
