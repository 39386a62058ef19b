package shared

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestCopiesFollowAPlainSlice(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := Make[int](rapid.IntRange(1, 6).Draw(t, "room"))
		assigned := s
		var want []int
		for e := range 20 {
			clone, before := s.Clone(), slices.Clone(want)
			i := rapid.IntRange(0, len(want)).Draw(t, "index")
			if rapid.IntRange(0, 4).Draw(t, "step") == 4 {
				s.Resize(i)
				want = want[:i]
			} else {
				s.Insert(i, e)
				want = slices.Insert(want, i, e)
			}
			if !slices.Equal(assigned.Get(), want) || !slices.Equal(clone.Get(), before) {
				t.Fatalf("from %v to %v: the copy has %v, the clone %v", before, want, assigned.Get(), clone.Get())
			}
		}
	})
}
