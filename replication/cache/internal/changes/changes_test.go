package changes

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestALogIsExactForItsLimitAndSafeBeyondIt(t *testing.T) {
	testsize.Long(t)
	for _, age := range []uint64{10, Limit, 10 * Limit} { // of the oldest load, in changes
		const last = 2*Limit + 100
		var l Log
		var number uint64
		oldest := func() uint64 { return number - min(number, age) }
		for number < last {
			number++
			l.Add(number, number, oldest)
		}
		require.LessOrEqual(t, len(l.latest), max(minPrune, 2*int(min(age, Limit))))
		require.True(t, l.Since(oldest(), oldest()+1))
		require.Equal(t, age > Limit, l.Since(oldest(), last+1), "a name without a change")
		require.False(t, l.Since(last-1, last-1))
	}
}
