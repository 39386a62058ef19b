package notice

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func due(c *Callers, name, kind, object string) bool {
	_, due := c.Due(name, kind, object)
	return due
}

func TestOneCallerIsBoundedAndItsSuppressedLinesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Callers
		require.True(t, due(&c, "a", "read", "0"))
		for i := range 100 {
			require.Equal(t, i > 0 && i < linesPerKind, due(&c, "a", "read", strconv.Itoa(i)), i)
		}
		suppressed, ok := c.Due("a", "write", "0")
		require.True(t, ok, "many objects of one kind hide no other kind")
		require.EqualValues(t, 100-linesPerKind, suppressed)

		left := linesPerCaller - linesPerKind - 1
		for i := range 100 {
			require.Equal(t, i < left, due(&c, "a", strconv.Itoa(i), ""), i)
		}
		time.Sleep(Every)
		suppressed, ok = c.Due("a", "read", "0")
		require.True(t, ok)
		require.EqualValues(t, 100-left, suppressed)
	})
}

func TestAllCallersAreBoundedAndNoiseHidesNoFirstLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Callers
		for period := range 3 {
			lines := 0
			for i := range 2 * maxCallers {
				name := strconv.Itoa(period*10_000 + i)
				for kind := range linesPerCaller {
					logged := due(&c, name, strconv.Itoa(kind), "")
					if logged {
						lines++
					}
					if kind == 0 {
						require.Equal(t, i < maxCallers, logged, i)
					}
				}
			}
			require.Equal(t, maxCallers+maxFurtherLines, lines)
			require.LessOrEqual(t, len(c.current)+len(c.previous), 2*maxCallers)
			time.Sleep(Every)
		}
	})
}
