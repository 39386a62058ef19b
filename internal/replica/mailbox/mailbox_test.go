package mailbox

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// Everything that is put is taken once, what one goroutine put in its order.
func TestMailbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New()
		const putters, each = 8, 1000
		var wg sync.WaitGroup
		for p := range putters {
			wg.Go(func() {
				for i := range each {
					m.Put([2]int{p, i})
				}
			})
		}
		var next [putters]int
		var taken []any
		for n := 0; n < putters*each; n += len(taken) {
			taken = m.Take(taken)
			require.NotEmpty(t, taken)
			for _, item := range taken {
				p := item.([2]int)
				require.Equal(t, next[p[0]], p[1])
				next[p[0]]++
			}
		}
		wg.Wait()
		waits := true
		go func() { m.Take(nil); waits = false }()
		synctest.Wait()
		require.True(t, waits)
		m.Put("end")
		synctest.Wait()
		require.False(t, waits)
	})
}

func TestTakeFirst(t *testing.T) {
	m := New()
	_, ok := TakeFirst[string](m)
	require.False(t, ok)
	for _, item := range []any{1, "a", 2, "b"} {
		m.Put(item)
	}
	s, ok := TakeFirst[string](m)
	require.True(t, ok)
	require.Equal(t, "a", s)
	require.Equal(t, []any{1, 2, "b"}, m.Take(nil))
}
