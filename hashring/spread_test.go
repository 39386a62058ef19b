package hashring

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// spreadByScan is the algorithm of release 4. It scans all nodes unless an outermost domain is unused.
func spreadByScan(order []string, domains func(string) []string) (taken []string) {
	used := map[string]int{}
	paths := func(node string) (paths []string) {
		for i := range domains(node) {
			paths = append(paths, strings.Join(domains(node)[:i+1], "\x00"))
		}
		return paths
	}
	use := func(node string) (use []int) {
		for _, path := range paths(node) {
			use = append(use, used[path])
		}
		return append(use, 0)
	}
	for rest := slices.Clone(order); len(rest) > 0; {
		best := 0
		for i := 1; i < len(rest) && use(rest[best])[0] > 0; i++ {
			if slices.Compare(use(rest[i]), use(rest[best])) < 0 {
				best = i
			}
		}
		for _, path := range paths(rest[best]) {
			used[path]++
		}
		taken = append(taken, rest[best])
		rest = slices.Delete(rest, best, best+1)
	}
	return taken
}

// The domains are nested and of unequal depth, and the members change between the lookups.
func TestLocateNKeepsThePlacementOfRelease4(t *testing.T) {
	forEach(t, func(t *testing.T, s scheme) {
		testsize.Checks(t, 100, 10_000)
		rapid.Check(t, func(t *rapid.T) {
			pool := names(16)
			path := rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c"}), rapid.IntRange(0, 3).Draw(t, "least depth"), 3)
			domains := map[string][]string{}
			for _, node := range pool {
				domains[node] = path.Draw(t, "domains")
			}
			l, err := s.make(small(Config[string]{Partitions: 16, Domains: func(node string) []string { return domains[node] }}))
			require.NoError(t, err)
			for range 3 {
				require.NoError(t, l.Set(someOf(t, pool)...))
				key := rapid.String().Draw(t, "key")
				want := spreadByScan(slices.Collect(l.Order(Hash(key))), l.Domains)
				require.Equal(t, want, l.LocateN(key, len(pool)))
				require.Equal(t, want[:min(3, len(want))], l.LocateN(key, 3))
			}
		})
	})
}

func TestSpreadLooksNoFurtherThanItMust(t *testing.T) {
	for name, test := range map[string]struct {
		domains func(node int) string
		want    []int
	}{
		"three zones":     {func(i int) string { return fmt.Sprint(i/2%3, i) }, []int{0, 2, 4, 1}},
		"two zones":       {func(i int) string { return fmt.Sprint(i / 2 % 2) }, []int{0, 2, 1}},
		"zones and racks": {func(i int) string { return fmt.Sprint(i%2, i/4%2) }, []int{0, 1, 4, 5, 2}},
		"a full zone":     {func(i int) string { return fmt.Sprint(min(i, 1)) }, []int{0, 1, 2, 3}},
	} {
		members := make([]member[int], 1000)
		for i := range members {
			members[i] = member[int]{node: i, domains: strings.Fields(test.domains(i))}
		}
		last := 0
		order := func(yield func(int) bool) {
			for last < len(members) && yield(last) {
				last++
			}
		}
		require.Equal(t, test.want, spread(order, len(test.want), newTopology(members)), name)
		require.Equal(t, slices.Max(test.want), last, name)
	}
}
