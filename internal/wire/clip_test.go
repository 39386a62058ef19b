package wire_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/wire"
)

func TestClipSplitsNoCharacter(t *testing.T) {
	for _, c := range []struct {
		text     string
		maxBytes int
		want     string
	}{
		{"", 0, ""},
		{"abc", 2, "ab"},
		{"aä", 3, "aä"},
		{"aä", 2, "a"},
		{"日本", 5, "日"},
		{"🙂", 3, ""},
		{"🙂🙂", 4, "🙂"},
		{"a\uFFFD", 3, "a"},
		{"\x80\x80\x80\x80\x80", 4, "\x80\x80\x80\x80"},
		{"a\xe6\x97b", 2, "a\xe6"},
		{"a\xe6", 2, "a\xe6"},
	} {
		require.Equal(t, c.want, wire.Clip(c.text, c.maxBytes), "%q at %d", c.text, c.maxBytes)
	}
}

func TestClipEqualsItsDefinition(t *testing.T) {
	parts := rapid.SampledFrom([]string{"a", "ä", "日", "🙂", "\uFFFD", "\x80", "\xff", "\xe6", "\xf0\x9f", "\xed\xa0\x80"})
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(rapid.SliceOf(parts).Draw(t, "parts"), "")
		for maxBytes := range len(text) + 2 {
			var want string
			for boundary := range text + "." {
				if boundary <= maxBytes {
					want = text[:boundary]
				}
			}
			require.Equal(t, want, wire.Clip(text, maxBytes))
		}
	})
}
