package wal

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// The oracle is Open: Verify reports exactly the damage that would cost records, or would keep the log from opening.
func TestVerifyAgreesWithTheNextOpen(t *testing.T) {
	damages := map[string]func(b []byte, offset int) []byte{
		"flip": func(b []byte, offset int) []byte { b[offset] ^= 1; return b },
		"cut":  func(b []byte, offset int) []byte { return b[:offset] },
		"zero": func(b []byte, offset int) []byte { clear(b[offset:]); return b },
	}
	w := newWorld(512)
	require.NoError(t, w.open())
	require.NoError(t, w.append("a", 30, 600))
	require.NoError(t, w.append("", 10))
	require.NoError(t, w.append("", 3000))
	require.NoError(t, w.append("a", 77))
	require.NoError(t, w.keep("a", 1))
	require.NoError(t, w.log.Verify(t.Context()))
	require.Len(t, w.log.segments, 2)
	for _, seg := range w.log.segments {
		var intact []byte
		w.mem.Edit(seg.path, func(b []byte) []byte { intact = append(intact, b...); return b })
		for name, damage := range damages {
			for offset := 0; offset < len(intact); offset += testsize.Stride(13) {
				w.mem.Edit(seg.path, func([]byte) []byte { return damage(append([]byte(nil), intact...), offset) })
				err := w.log.Verify(t.Context())
				require.Equal(t, w.restarted().open() != nil, err != nil, "%s at %d of %s: %v", name, offset, seg.path, err)
				if corrupt, ok := errors.AsType[*CorruptionError](err); err != nil {
					require.True(t, ok, err)
					require.Equal(t, seg.path, corrupt.Segment)
				}
			}
		}
		w.mem.Edit(seg.path, func([]byte) []byte { return intact })
	}
}

func TestVerifyNamesAMissingSegment(t *testing.T) {
	for number := uint64(1); number <= 3; number++ {
		fs, cfg := closedLog(t, 3)
		l := mustOpen(t, cfg)
		require.NoError(t, fs.Remove(l.path(number)))
		var corrupt *CorruptionError
		require.ErrorAs(t, l.Stream("other").Verify(t.Context()), &corrupt)
		require.Equal(t, l.path(number), corrupt.Segment)
	}
}

// eightMiB returns a log whose verification takes a quarter of a second.
func eightMiB(t *testing.T, records int) *Log {
	t.Helper()
	l := mustOpen(t, Config{Dir: "d", SegmentSize: 1 << 20, NoSync: true, fs: vfs.NewMem()})
	for range records {
		require.NoError(t, l.Append(make([]byte, 8<<20/records)))
	}
	return l
}

func TestVerifyKeepsItsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, begun := eightMiB(t, 512), time.Now()
		require.NoError(t, l.Verify(t.Context()))
		require.InEpsilon(t, time.Second/4, time.Since(begun), 0.1)
	})
}

func TestVerifyEndsWithItsContextOrTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, begun := eightMiB(t, 1), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, l.Verify(ctx), context.DeadlineExceeded)

		ended := make(chan error, 1)
		go func() { ended <- l.Verify(t.Context()) }()
		synctest.Wait()
		require.NoError(t, l.Close())
		require.ErrorIs(t, <-ended, coterie.ErrClosed)
		require.Less(t, time.Since(begun), 30*time.Millisecond)
	})
}

func TestVerifyFindsNoDamageInABusyLog(t *testing.T) {
	l := mustOpen(t, Config{Dir: t.TempDir(), SegmentSize: minSegmentSize, NoSync: true})
	ctx, stop := context.WithCancel(t.Context())
	var checker sync.WaitGroup
	var verdict error
	checker.Go(func() {
		for verdict == nil {
			verdict = l.Verify(ctx)
		}
	})
	for range 200 {
		require.NoError(t, l.Append(make([]byte, 1000)))
		require.NoError(t, l.Keep(10))
	}
	stop()
	checker.Wait()
	require.ErrorIs(t, verdict, context.Canceled)
	require.LessOrEqual(t, l.Metrics().Segments, 5, "the removals were only delayed")
	require.NoError(t, l.Close())
}
