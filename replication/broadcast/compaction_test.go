package broadcast

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// No single incarnation saves enough bytes or records for a compaction.
func TestNodeThatRestartsOftenCompacts(t *testing.T) {
	for name, load := range map[string]struct{ messages, size int }{"long": {4, 50_000}, "short": {300, 1}} {
		t.Run(name, func(t *testing.T) {
			var journal [][]byte
			for range 20 {
				c := newCore(t, FIFO, func(cfg *Config) { cfg.Peers = []coterie.NodeID{"b"} })
				for _, record := range journal {
					require.NoError(t, c.Replay(record))
				}
				c.Tick(start)
				for range load.messages {
					_, err := c.Broadcast(start, make([]byte, load.size))
					require.NoError(t, err)
					journal = settleAlone(t, c, journal)
				}
				require.Zero(t, c.Metrics().Kept)
				require.LessOrEqual(t, len(journal), 4100)
				require.LessOrEqual(t, len(slices.Concat(journal...)), 1<<20)
			}
		})
	}
}

// settleAlone runs a node until it sends itself no more messages, and returns its journal.
func settleAlone(t *testing.T, c *Core, journal [][]byte) [][]byte {
	for {
		ready := c.Ready()
		journal = append(journal, ready.Save...)
		if ready.Keep > 0 {
			journal = journal[len(journal)-ready.Keep:]
		}
		if len(ready.Send) == 0 {
			return journal
		}
		for _, e := range ready.Send {
			require.NoError(t, c.Step(start, e.To, e.Payload))
		}
	}
}
