package kv

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// foreign is a Backend for reads and watches. Each of its connections breaks after one batch of events.
type foreign struct {
	plain
	Backend
	store atomic.Pointer[log]
}

// replace starts a store with one revision for each value, and returns it.
func (f *foreign) replace(t *testing.T, values ...string) *log {
	t.Helper()
	l := newLog(t, Config{HistorySize: 5})
	l.do(Put{}, Delete{}) // revision 1 of a Backend has no keys
	for _, value := range values {
		l.put("k", value)
	}
	f.store.Store(l)
	return l
}

func (f *foreign) Range(ctx context.Context, g Get) (Result, uint64, error) {
	l := f.store.Load()
	res, _, err := l.client().Range(ctx, g)
	if errors.Is(err, ErrCompacted) {
		err = ErrCompacted
	}
	return res, l.s.View().Revision(), err
}

func (f *foreign) Revisions(ctx context.Context) (oldest, newest uint64, err error) {
	status, err := f.store.Load().client().Status(ctx)
	return status.Oldest, status.Revision, err
}

func (f *foreign) Follow(_ context.Context, s Span, after uint64, yield func(uint64, []Event) bool) error {
	if !yield(after, nil) {
		return nil
	}
	events, next, err := f.store.Load().watch(s, after+1)
	if err != nil || !yield(next-1, events) {
		return err
	}
	return coterie.ErrNotLeader
}

func TestWatchAtABackendSurvivesBrokenConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f foreign
		l, c := f.replace(t, "2"), newClient(t, &f)
		watches := map[string]func() (string, error){}
		for from, want := range map[uint64]string{0: "356", 2: "2356", 6: "6"} {
			watches[want] = collect(c.Watch(t.Context(), Key("k"), from))
		}
		l.put("k", "3")
		l.do(Delete{})
		l.put("k", "5")
		l.put("k", "6")
		for want, seen := range watches {
			values, err := seen()
			require.NoError(t, err)
			require.Equal(t, want, values)
		}
	})
}

func TestWatchAtABackendEndsAtAReplacedStore(t *testing.T) {
	for _, values := range [][]string{nil, {"young"}} {
		synctest.Test(t, func(t *testing.T) {
			var f foreign
			k, _ := f.replace(t, "old").s.View().Get("k")
			c := newClient(t, &f)
			_, err := collect(c.WatchAfter(t.Context(), Key("k"), 2, nil))()
			require.ErrorContains(t, err, "incomplete")

			seen := collect(c.WatchAfter(t.Context(), Key("k"), 2, []KV{k}))
			f.replace(t, values...)
			_, err = seen()
			require.ErrorIs(t, err, ErrReplaced)
			require.NotContains(t, err.Error(), "incomplete", "the old store has confirmed the keys")
		})
	}
}

func TestCompactionAtABackendNamesTheRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f foreign
		f.replace(t, make([]string, 9)...)
		c := newClient(t, &f)
		_, _, read := c.Range(t.Context(), Get{Revision: 3})
		_, watch := collect(c.Watch(t.Context(), Key("k"), 3))()
		for _, err := range []error{read, watch} {
			compacted, _ := errors.AsType[*CompactedError](err)
			require.Equal(t, &CompactedError{Asked: 3, Oldest: 5}, compacted)
		}
	})
}

func TestAwaitAtABackendEndsAtTheTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f foreign
		l, began := f.replace(t, "ahead"), time.Now()
		turn := Turn{Key: "own", Spans: []Span{Key("k")}, Revision: l.put("own", "")}
		time.AfterFunc(time.Second, func() { l.do(Delete{Span: Key("k")}) })
		there, err := newClient(t, &f).Await(t.Context(), turn)
		require.NoError(t, err)
		require.True(t, there)
		require.WithinRange(t, time.Now(), began.Add(time.Second), began.Add(2*time.Second))
	})
}
