package protocols

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHealthyFirstStartRepeatsNoLine(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.logLevel = slog.LevelInfo
		c.begin()
		seen := map[string]bool{}
		for line := range strings.Lines(c.warnings.String()) {
			_, text, _ := strings.Cut(line, " ") // without the time
			require.False(c, seen[text], "repeated: %s", text)
			seen[text] = true
		}
	})
}

func TestRestartedPeerIsFoundOnceMore(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.logLevel = slog.LevelInfo
		leader, followers := c.begin()
		found := fmt.Sprintf(`msg="peer found" node=%s peer=%s `, leader, followers[0])
		before := strings.Count(c.warnings.String(), found)
		c.stop(followers[0])
		c.start(followers[0])
		time.Sleep(5 * time.Second)
		require.Equal(c, before+1, strings.Count(c.warnings.String(), found))
	})
}
