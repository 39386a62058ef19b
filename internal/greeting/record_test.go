package greeting

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestOneByzantineNodeEndsNoUpgrade(t *testing.T) {
	source := rand.NewPCG(1, 2)
	g := NewGate(Config{ID: "a", Peers: []coterie.NodeID{"a", "b", "c", "d"}, Faulty: 1})
	record := NewRecord("a")
	record.Start(g, source, func() { g.Say(record.Directory(), false) })
	var out coterie.Outbox
	claim := func(from coterie.NodeID) (records [][]byte) {
		l := letter{Handshake: Handshake{Version: Version, Settings: []Setting{status{settled: true}.setting()}}}
		l.Start(source)
		_, err := g.Step(from, l.encode(), 0, &out)
		require.NoError(t, err)
		g.Settle()
		if g.Settled() {
			record.BeginIncarnation(source)
		}
		record.Remember(g.Flush(time.Unix(1, 0), &out))
		if record.Unsaved() {
			records = append(records, record.Take())
		}
		return records
	}
	require.Empty(t, claim("b"))
	records := claim("c")
	require.Len(t, records, 1)
	require.False(t, record.Unsaved())
	other := NewRecord("b")
	require.ErrorContains(t, other.Replay(records[0]), `belongs to node "a"`)
}
