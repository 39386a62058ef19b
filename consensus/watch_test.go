package consensus

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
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
			response, err := w.Read(t.Context(), []byte(query))
			require.NoError(t, err)
			return string(response), time.Since(begin).Round(time.Second)
		}
		time.AfterFunc(20*time.Second, func() { _, _ = r.Propose(context.Background(), []byte("10")) })
		response, took := read("10")
		assert.Equal(t, "told", response)
		assert.Equal(t, 20*time.Second, took)
		response, took = read("11")
		assert.Equal(t, "asked", response, "its timeout has expired")
		assert.Equal(t, time.Minute, took)
		response, took = read("now")
		assert.Equal(t, "asked", response)
		assert.Zero(t, took)

		// Without a leader the replica is asked soon. A new leader in time changes nothing.
		time.AfterFunc(10*time.Second, func() { r.mustDo(t, func(s *solo) { s.Emit(Leader{Term: 2}) }) })
		response, took = read("11")
		assert.Equal(t, "asked", response)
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

func (s Span) contains(key string) bool { return key >= s.From && (s.To == "" || key < s.To) }

// The oracle looks at everyone who waits.
func TestNewsWakesWhoWaitsForTheKey(t *testing.T) {
	testsize.Checks(t, 300, 30_000)
	key := rapid.StringMatching(`[a-c]{0,3}`)
	rapid.Check(t, func(t *rapid.T) {
		var news News
		waits := map[sleeper][]Span{}
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				s := make(sleeper, 1)
				spans := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Span { return Span{key.Draw(t, "from"), key.Draw(t, "to")} }), 1, 3).Draw(t, "spans")
				news.add(s, spans)
				waits[s] = spans
			},
			"remove": func(*rapid.T) {
				for s, spans := range waits {
					news.remove(s, spans)
					delete(waits, s)
					return
				}
			},
			"change": func(t *rapid.T) {
				changed := key.Draw(t, "key")
				news.Changed(changed)
				for s, spans := range waits {
					want := false
					for _, span := range spans {
						want = want || span.contains(changed)
					}
					if got := len(s) == 1; got != want {
						t.Fatalf("%q woke %v: %v", changed, spans, got)
					}
					if want {
						<-s
					}
				}
			},
			"all": func(t *rapid.T) {
				news.AllChanged()
				for s := range waits {
					if len(s) != 1 {
						t.Fatal("not woken")
					}
					<-s
				}
			},
		})
		for s, spans := range waits {
			news.remove(s, spans)
		}
		if news.root != nil {
			t.Fatal("something is left")
		}
	})
}

// A change costs as much beside 100,000 other spans as beside few.
func BenchmarkNews(b *testing.B) {
	for _, n := range []int{10, 100_000} {
		b.Run(fmt.Sprintf("waiting=%d", n), func(b *testing.B) {
			var news News
			for i := range n {
				news.add(make(sleeper, 1), []Span{{fmt.Sprint("a", i), fmt.Sprint("a", i, "\x00")}})
			}
			for b.Loop() {
				news.Changed(fmt.Sprint("a", rand.IntN(n)))
			}
		})
	}
}
