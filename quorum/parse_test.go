package quorum_test

import (
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/quorum"
)

// requireSame compares two Systems by their quorums, named, for nodes without a part are not in the text.
func requireSame(t require.TestingT, want, got quorum.System) {
	quorums := func(q quorum.System) (all [][]coterie.NodeID) {
		for set := range q.Quorums() {
			all = append(all, q.IDs(set))
		}
		return all
	}
	require.ElementsMatch(t, quorums(want), quorums(got), "%v and %v", want, got)
}

func TestParseReadsWhatStringWrites(t *testing.T) {
	testsize.Checks(t, 500, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		f := drawFormula(t, names(rapid.IntRange(1, 8).Draw(t, "n")), 3)
		got, err := quorum.Parse(f.sys.String())
		require.NoError(t, err)
		requireSame(t, f.sys, got)
		again, err := quorum.Parse(got.String())
		require.NoError(t, err)
		require.Equal(t, got.String(), again.String())
	})
	rapid.Check(t, func(t *rapid.T) {
		weights, total := map[coterie.NodeID]int{}, 0
		for _, id := range names(5) {
			weights[id] = rapid.SampledFrom([]int{0, 1, 1, 2, 5, min(1<<40, math.MaxInt>>8)}).Draw(t, "weight")
			total += weights[id]
		}
		if total == 0 {
			return
		}
		want := quorum.Weighted(weights, rapid.IntRange(1, total).Draw(t, "need"))
		got, err := quorum.Parse(want.String())
		require.NoError(t, err, want)
		requireSame(t, want, got)
	})
}

// Only names that could be read otherwise are quoted.
func TestParseKeepsEveryName(t *testing.T) {
	for id, text := range map[coterie.NodeID]string{
		"a": "a", "10.0.0.1:7000": "10.0.0.1:7000", "[::1]:80": "[::1]:80", "2": "2", "of": "of", "é/x@y+z-_.%": "é/x@y+z-_.%", "invalid": "invalid",
		"": `""`, "a b": `"a b"`, "a|b": `"a|b"`, "a&b": `"a&b"`, "(a)": `"(a)"`, "2*a": `"2*a"`, "a,b": `"a,b"`, `"`: `"\""`,
		"\n": `"\n"`, "\xff": `"\xff"`, "a\u00a0b": `"a\u00a0b"`, "\ufffd": "\ufffd",
	} {
		require.True(t, text == quorum.Node(id).String(), "%q is shown as %q", id, quorum.Node(id))
		for _, want := range []quorum.System{
			quorum.Node(id), quorum.And(quorum.Node(id), quorum.Node("z")), quorum.Majority(id, "y", "z"),
			quorum.Weighted(map[coterie.NodeID]int{id: 3, "y": 2, "z": 2}, 4),
		} {
			got, err := quorum.Parse(want.String())
			require.NoError(t, err, want)
			require.Equal(t, want.String(), got.String())
			require.Equal(t, want.Nodes(), got.Nodes())
		}
	}
}

func TestParseErrorsTellThePlace(t *testing.T) {
	for text, want := range map[string]string{
		"": "at byte 0: unexpected end", "a &": "at byte 3: unexpected end", "a b": `at byte 2: unexpected "b"`, "a & b | c": "use parentheses",
		"(a": "')' is missing", "a)": `unexpected ")"`, "& a": `unexpected "&"`, "3 of (a, b)": "threshold 3 is out of range for a total weight of 2",
		"0 of (a)":  "threshold 0 is out of range for a total weight of 1",
		"2 of (a,)": `unexpected ")"`, "0*a": "weight", "2*(a & b)": "weight", "2*3*a": "weight", `"a`: "closing quote",
		strconv.Itoa(math.MaxInt) + "*a & 2*b": "too large", quorum.Majority("a", "a").String(): "unexpected",
	} {
		_, err := quorum.Parse(text)
		require.ErrorContains(t, err, want, text)
	}
	_, err := quorum.Parse(strings.Repeat("(", 100_000))
	require.ErrorContains(t, err, "levels")
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"a & b", "2 of (2*a, b, (c | d))", `"x y" | 2`, "3*a"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		q, err := quorum.Parse(text)
		if err != nil {
			return
		}
		again, err := quorum.Parse(q.String())
		require.NoError(t, err, "%q", q.String())
		require.Equal(t, q.String(), again.String())
	})
}

func TestNumberAsANameSwallowsNoWord(t *testing.T) {
	_, err := quorum.Parse("2 off")
	require.Error(t, err)
}

func TestWeightOfALoneNodeIsNotShown(t *testing.T) {
	require.Equal(t, "a", quorum.Weighted(map[coterie.NodeID]int{"a": 3}, 2).String())
}
