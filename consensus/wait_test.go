package consensus

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// gauge is a tally whose queries can wait: "10" waits until the total is 10.
type gauge struct {
	tally
	mu   sync.Mutex // guards tally
	news News
}

func (g *gauge) Apply(e coterie.Entry) []byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	defer g.news.Changed("total")
	return g.tally.Apply(e)
}

func (g *gauge) Query([]byte) ([]byte, error) { return []byte("asked"), nil }
func (g *gauge) News() *News                  { return &g.news }

func (g *gauge) Ask(query []byte) Question {
	want, err := strconv.Atoi(string(query))
	if err != nil {
		return nil
	}
	return &threshold{g, want}
}

type threshold struct {
	g    *gauge
	want int
}

func (*threshold) Patience() time.Duration { return time.Minute }
func (q *threshold) Query() []byte         { return []byte(strconv.Itoa(q.want)) }

func (q *threshold) Look() ([]byte, bool, []Span) {
	q.g.mu.Lock()
	defer q.g.mu.Unlock()
	return []byte("told"), q.g.total >= q.want, []Span{{"total", "total\x00"}}
}

func TestReadsWaitForNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := new(gauge)
		r := newUpgradedRig(t, g)
		w := Watchable(r, g)
		read := func(query string) (string, time.Duration) {
			begin := time.Now()
			answer, err := w.Read(t.Context(), []byte(query))
			require.NoError(t, err)
			return string(answer), time.Since(begin).Round(time.Second)
		}
		time.AfterFunc(20*time.Second, func() { _, _ = r.Propose(context.Background(), []byte("10")) })
		answer, took := read("10")
		assert.Equal(t, "told", answer)
		assert.Equal(t, 20*time.Second, took)
		answer, took = read("11")
		assert.Equal(t, "asked", answer, "its patience is at its end")
		assert.Equal(t, time.Minute, took)
		answer, took = read("now")
		assert.Equal(t, "asked", answer)
		assert.Zero(t, took)

		// Without a leader the replica is asked soon. A new leader in time changes nothing.
		time.AfterFunc(10*time.Second, func() { r.mustDo(t, func(s *solo) { s.Emit(Leader{Term: 2}) }) })
		answer, took = read("11")
		assert.Equal(t, "asked", answer)
		assert.Equal(t, 11*time.Second, took)
		time.AfterFunc(500*time.Millisecond, func() { r.mustDo(t, func(s *solo) { s.Emit(Leader{ID: "b", Term: 3}) }) })
		_, took = read("11")
		assert.Equal(t, time.Minute, took)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := w.Read(ctx, []byte("11"))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		time.AfterFunc(time.Second, func() { _ = r.Close() })
		_, err = w.Read(t.Context(), []byte("11"))
		require.ErrorIs(t, err, coterie.ErrClosed)
		assert.Nil(t, g.news.root, "nobody is left registered")
	})
}

func TestWaitLeaderEndsWithAnElectionItsContextOrTheDriver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newUpgradedRig(t, new(gauge))
		learn := func(l Leader) {
			r.mustDo(t, func(s *solo) { s.Emit(l) })
		}
		learn(Leader{Term: 2})
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := r.WaitLeader(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		time.AfterFunc(time.Second, func() { learn(Leader{Term: 3}) })
		time.AfterFunc(time.Minute, func() { learn(Leader{ID: "b", Term: 4}) })
		leader, err := r.WaitLeader(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, "b", leader)

		require.NoError(t, r.Close())
		_, err = r.WaitLeader(t.Context())
		require.ErrorIs(t, err, coterie.ErrClosed)
	})
}
