package crdt_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/broadcast"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// listener follows the steps for a broadcast in the package comment. Only saved survives a crash.
type listener struct {
	author    id      // new in each incarnation
	shown     oldList // with the own operations that are not delivered yet
	delivered oldList
	numbers   map[id]uint64 // of the latest deliveries
	saved     oldList
}

func (l *listener) deliver(t *testing.T, d broadcast.Delivered) {
	t.Helper()
	var operation oldList
	require.NoError(t, operation.UnmarshalBinary(d.Payload))
	l.shown.Merge(operation)
	l.delivered.Merge(operation)
	l.numbers[d.From] = d.Number
}

func (l *listener) operate(step int) oldList {
	key := fmt.Sprint(step % 4)
	if step%7 == 0 {
		return l.shown.Remove(key)
	}
	return l.shown.Update(key, crdt.Edit(func(i *Item) {
		i.Quantity.Add(l.author, 1)
		i.Note.Set(l.author, fmt.Sprint(step))
	}))
}

func TestRecordsConvergeOverBroadcastWhileANodeCrashes(t *testing.T) {
	simtest.Seeds(t, testsize.N(10, 2000), func(t *testing.T, seed uint64) {
		w, err := sim.New(sim.Config{Seed: seed, Link: sim.Link{Loss: 0.1, Duplicate: 0.1, Reorder: 0.2}})
		require.NoError(t, err)
		peers, listeners := []id{"a", "b", "c"}, make([]listener, 3)
		var all oldList // every operation that some node has delivered
		for i, n := range peers {
			l := &listeners[i]
			require.NoError(t, w.Add(n, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
				*l = listener{id(fmt.Sprint(n, incarnation)), l.saved.Clone(), l.saved.Clone(), map[id]uint64{}, l.saved}
				core, err := broadcast.NewCore(broadcast.Config{ID: n, Peers: peers, Order: broadcast.Causal, Confirm: true, Seed: 1 + incarnation})
				require.NoError(t, err)
				return core, sim.EventFunc(func(_ time.Time, event any) {
					if d, ok := event.(broadcast.Delivered); ok {
						l.deliver(t, d)
						all.Merge(l.delivered)
					}
				})
			}}))
		}
		for step := range 100 {
			i := w.Rand().IntN(3)
			_ = w.Do(peers[i], func(now time.Time, c coterie.Core) { // fails while the node is down
				l, core := &listeners[i], c.(*broadcast.Core)
				_, err := core.Broadcast(now, bytesOf(t, l.operate(step)))
				require.NoError(t, err)
				if from := peers[step%3]; l.numbers[from] > 0 {
					l.saved = l.delivered.Clone()
					require.NoError(t, core.Confirm(now, from, l.numbers[from]))
				}
			})
			switch step % 30 {
			case 15:
				w.Crash("c")
			case 25:
				w.Restart("c")
			}
			require.NoError(t, w.Run(20*time.Millisecond))
		}
		require.NoError(t, w.Run(time.Minute))
		require.Greater(t, all.Context().Len(), uint64(100))
		for _, l := range listeners {
			require.Equal(t, bytesOf(t, all), bytesOf(t, l.shown))
		}
	})
}
