package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestMissingMessagesAgreeWithAScan(t *testing.T) {
	numbers := rapid.SliceOfDistinct(rapid.Uint64Range(1, 20), rapid.ID)
	rapid.Check(t, func(t *rapid.T) {
		var peer heard
		for _, n := range numbers.Draw(t, "the peer has") {
			peer.add(n)
		}
		var s store
		s.init()
		for _, n := range numbers.Draw(t, "arrivals") {
			s.add(&rumor{id: id{number: n}}, time.Time{}, 1)
			s.evict(time.Time{}, 5*overhead)
			want := slices.DeleteFunc(slices.Clone(s.kept()), func(r *rumor) bool { return peer.has(r.number) })
			require.ElementsMatch(t, want, appendMissing(nil, s.bySource[source{}], peer.spans, nil))
		}
		s.evict(time.Time{}, 0)
		require.Empty(t, s.bySource)
	})
}
