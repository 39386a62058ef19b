package consensus

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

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
