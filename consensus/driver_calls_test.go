package consensus

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestWaitEndsExactlyAtItsIndex(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var q indexWaits
		var callers []*indexWait
		soon := func(t *rapid.T) uint64 { return q.current() + rapid.Uint64Range(1, 4).Draw(t, "ahead") }
		t.Repeat(map[string]func(*rapid.T){
			"enter":   func(t *rapid.T) { callers = append(callers, q.enter(soon(t))) },
			"advance": func(t *rapid.T) { q.advance(soon(t) - 1) },
			"leave": func(*rapid.T) {
				if len(callers) > 0 {
					q.leave(callers[0])
					callers = callers[1:]
				}
			},
			"": func(t *rapid.T) {
				require.Nil(t, q.enter(q.current()))
				require.LessOrEqual(t, len(q.waits), len(callers))
				for _, w := range callers {
					select {
					case <-w.reached:
						require.LessOrEqual(t, w.index, q.current())
					default:
						require.Greater(t, w.index, q.current())
					}
				}
			},
		})
	})
}
