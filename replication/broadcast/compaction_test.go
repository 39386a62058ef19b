package broadcast

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
)

// No single incarnation saves enough bytes or records for a compaction.
func TestNodeThatRestartsOftenCompacts(t *testing.T) {
	for name, load := range map[string]struct{ messages, size int }{"long": {4, 50_000}, "short": {300, 1}} {
		t.Run(name, func(t *testing.T) {
			journal := new(fakes.Tape)
			for range 20 {
				c := newCore(t, FIFO, func(cfg *Config) { cfg.Peers = []coterie.NodeID{"b"} })
				require.NoError(t, journal.Replay(c.Replay))
				c.Tick(start)
				for range load.messages {
					_, err := c.Broadcast(start, make([]byte, load.size))
					require.NoError(t, err)
					settleAlone(t, c, journal)
				}
				require.Zero(t, c.Metrics().Kept)
				require.LessOrEqual(t, len(journal.Records)-journal.First, 4100)
				require.LessOrEqual(t, journal.Held, 1<<20)
			}
		})
	}
}

// settleAlone runs a node until it sends itself no more messages.
func settleAlone(t *testing.T, c *Core, journal *fakes.Tape) {
	for {
		ready := c.Ready()
		journal.Save(ready)
		if len(ready.Send) == 0 {
			return
		}
		for _, e := range ready.Send {
			require.NoError(t, c.Step(start, e.To, e.Payload))
		}
	}
}
