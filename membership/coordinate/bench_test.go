package coordinate_test

import (
	"testing"
	"time"

	"github.com/coterie-go/coterie/membership/coordinate"
)

// BenchmarkObserve encodes the coordinate of a peer, and learns from one round trip to that peer.
func BenchmarkObserve(b *testing.B) {
	paris, tokyo := coordinate.NewTracker("paris"), coordinate.NewTracker("tokyo")
	b.ReportAllocs()
	for b.Loop() {
		paris.Observe("tokyo", 220*time.Millisecond, tokyo.Note())
	}
	if _, ok := paris.Distance("tokyo"); !ok {
		b.Fatal("the peer has no coordinate")
	}
}
