package topic

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestCheck(t *testing.T) {
	for _, bad := range []string{"", ".", "a.", ".a", "a..b", "a b", "a\n", "a*", ">.a", "a.>>", "\xff", strings.Repeat("a", 256)} {
		require.Error(t, Check(bad, true), "%q", bad)
	}
	for _, pattern := range []string{"*", ">", "a.*.b.>"} {
		require.NoError(t, Check(pattern, true))
		require.Error(t, Check(pattern, false))
	}
	require.NoError(t, Check("größe.7-a_b", false))
}

func TestTreeAgreesWithRegularExpressions(t *testing.T) {
	translate := strings.NewReplacer(".", `\.`, "*", `[^.]+`, ">", ".+")
	rapid.Check(t, func(t *rapid.T) {
		patterns := rapid.SliceOf(rapid.StringMatching(`([ab*]\.){0,2}[ab*>]`)).Draw(t, "patterns")
		topic := rapid.StringMatching(`([ab]\.){0,3}[ab]`).Draw(t, "topic")
		var tree Tree[int]
		var want []int
		for i, pattern := range patterns {
			tree.Add(pattern, i)
			if regexp.MustCompile("^" + translate.Replace(pattern) + "$").MatchString(topic) {
				want = append(want, i)
			}
			require.Equal(t, slices.Contains(want, i), Matches(pattern, topic))
		}
		for i, pattern := range patterns {
			require.ElementsMatch(t, want, tree.Match(nil, topic))
			if tree.Remove(pattern, i); len(want) > 0 && want[0] == i {
				want = want[1:]
			}
		}
		require.Empty(t, tree.words)
	})
}
