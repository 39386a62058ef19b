package changes

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestLogAgreesWithAnArrayThatIsNeverPruned(t *testing.T) {
	testsize.Checks(t, 15, 5000)
	rapid.Check(t, func(t *rapid.T) {
		var l Log
		var model [3 * minPrune]uint64 // the last change of each name
		var number, oldest uint64
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				first := rapid.Uint64Range(0, 2*minPrune).Draw(t, "first")
				for i := range rapid.SampledFrom([]uint64{minPrune, 1, 100}).Draw(t, "names") {
					number++
					l.Add(first+i, number, func() uint64 { return oldest })
					model[first+i] = number
				}
			},
			"add all": func(*rapid.T) {
				number++
				l.AddAll(number)
				for hash := range model {
					model[hash] = number
				}
			},
			"end the oldest load": func(t *rapid.T) { oldest = number - rapid.Uint64Range(0, number-oldest).Draw(t, "age") },
			"": func(t *rapid.T) {
				for hash, last := range model {
					if l.Since(max(last, oldest), uint64(hash)) || last > oldest && !l.Since(last-1, uint64(hash)) {
						t.Fatalf("Since is wrong for name %d, last changed at %d; the oldest load began at %d", hash, last, oldest)
					}
				}
			},
		})
	})
}
