package main

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func TestEdges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, ctx := transport.NewNetwork(transport.NetworkConfig{}), t.Context()
		start := func(link coterie.Transport, journal coterie.Journal) *edge {
			e, err := startEdge(link, journal, []coterie.NodeID{"a", "b"})
			require.NoError(t, err)
			t.Cleanup(func() { e.node.Close(); link.Close() })
			return e
		}
		show := func(e *edge) status {
			require.NoError(t, e.flush(ctx))
			s, err := e.status(ctx)
			require.NoError(t, err)
			return s
		}
		link, journal := network.Join("a"), new(host.MemoryJournal)
		a, b := start(link, journal), start(network.Join("b"), new(host.MemoryJournal))
		network.Cut("a", "b")
		a.count("n:2|c\r\n\nn:1|c|@0.1|#tag:x\nn:-1.0|c")
		b.count("n:1|c\nn\n:1|c\nn:1|g\nn:0.5|c\nn:NaN|c\nn:Inf|c\nn:1|c|@0\nn:1|c|@NaN\nn:1e10|c\n\xff:1|c")
		require.Equal(t, status{Received: 3, Synced: 3, Sums: map[string]int64{"n": 11}}, show(a))
		require.Equal(t, status{Received: 1, Synced: 1, Malformed: 10, Sums: map[string]int64{"n": 1}}, show(b))

		a.count("n:100|c") // after the last sync
		a.node.Close()
		a = start(link, journal)
		network.Heal("a", "b")
		time.Sleep(time.Minute)
		require.Equal(t, []int64{12, 12}, []int64{show(a).Sums["n"], show(b).Sums["n"]})

		for i := range maxNames {
			a.count(fmt.Sprint(i, ":1|c"))
		}
		a.count("n:1|c")
		s := show(a)
		require.Equal(t, []int64{maxNames, 1, 13}, []int64{int64(len(s.Sums)), s.Refused, s.Sums["n"]})
	})
}
