package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
)

func TestSpansDifferOnlyIfTheirCommonResultsDo(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ours := rapid.SliceOfN(rapid.IntRange(0, 2), 1, 6).Draw(t, "ours") // 0 is a rejection
		theirs := rapid.SliceOfN(rapid.IntRange(0, 2), len(ours), len(ours)).Draw(t, "theirs")
		from := rapid.IntRange(0, len(ours)-1).Draw(t, "our snapshot")
		var own, other span
		var results, verdicts bool
		for i := range ours {
			other.add(outcome{index: uint64(i + 1), hash: uint64(theirs[i]) << 32, rejected: theirs[i] == 0})
			if i >= from {
				own.add(outcome{index: uint64(i + 1), hash: uint64(ours[i]) << 32, rejected: ours[i] == 0})
				results = results || ours[i] != theirs[i]
				verdicts = verdicts || (ours[i] == 0) != (theirs[i] == 0)
			}
		}
		c, ok := decodeClaim((&claim{spans: []span{other}}).encode())
		require.True(t, ok)
		foundResults, foundVerdicts := own.compare(c.spans[0])
		require.True(t, foundResults == results || from > 0 && !foundResults)
		require.True(t, foundVerdicts == verdicts || from > 0 && !foundVerdicts)
	})
}

// echo returns each command.
type echo struct{ coterie.StateMachine }

func (echo) Apply(e coterie.Entry) []byte { return e.Command }

func BenchmarkApply(b *testing.B) {
	for name, u := range map[string]*audit{"plain": nil, "audited": {}} {
		b.Run(name, func(b *testing.B) {
			m := NewMachine("test", echo{}, compaction.Spacing{})
			m.audit = u
			command := make([]byte, 16)
			for b.Loop() {
				m.Apply(1, command)
			}
		})
	}
}
