package kv

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
)

const largeRevisionEvents = 25

// withLargeRevision returns a store with a small revision, and then a revision that needs three responses.
func withLargeRevision(t *testing.T) *log {
	t.Helper()
	l := newLog(t, Config{})
	l.put("small", "")
	var ops []Op
	for i := range largeRevisionEvents {
		ops = append(ops, Put{Key: fmt.Sprint("large/", i), Value: []byte(strings.Repeat("v", maxResponse/10))})
	}
	l.do(ops...)
	return l
}

func TestWatchDoesNotEndInsideARevision(t *testing.T) {
	causes := map[error]func(l *log, cancel func()) error{
		context.Canceled:  func(_ *log, cancel func()) error { cancel(); return nil },
		coterie.ErrClosed: func(*log, func()) error { return coterie.ErrClosed },
		ErrCompacted: func(l *log, _ func()) error {
			l.put("later", "")
			return l.client().Compact(t.Context(), l.s.revision)
		},
	}
	for want, cause := range causes {
		for responses, wantEvents := range map[int]int{1: 1, 2: 1, 3: 1 + largeRevisionEvents} {
			ctx, cancel := context.WithCancel(t.Context())
			l, left := withLargeRevision(t), responses
			client := newClient(t, scripted{answer: func(q query) ([]byte, error) {
				if left--; left == -1 {
					if err := cause(l, cancel); err != nil {
						return nil, err
					}
				}
				return l.s.Query(q.encode())
			}})
			events := 0
			var end error
			for _, end = range client.Watch(ctx, Span{}, 1) {
				if end == nil {
					events++
				}
			}
			cancel()
			require.ErrorIs(t, end, want)
			require.Equal(t, wantEvents, events, "%v after %d responses", want, responses)
		}
	}
}

// The HTTP route of embed marks an incomplete revision itself, and must not hold a whole revision for each watcher.
func TestWatchWithAProgressHoldsNothingBack(t *testing.T) {
	l := withLargeRevision(t)
	var next uint64
	ctx := context.WithValue(t.Context(), callopt.ProgressKey{}, callopt.Progress{Report: func(revision uint64) bool {
		next = revision
		return false
	}})
	var last Event
	for e, err := range l.client().Watch(ctx, Span{}, 1) {
		require.NoError(t, err)
		last = e
	}
	require.Equal(t, []uint64{2, 2}, []uint64{last.Revision(), next})
}
