package broadcast

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/gatetest"
	"github.com/coterie-go/coterie/internal/wire"
)

// With Config.Confirm, that messages were missed is told again after a restart, as a delivery is, until it is
// confirmed: an application that crashed before it acted on that would else never know.
func TestMissedIsToldUntilItIsConfirmed(t *testing.T) {
	for _, order := range orders[1:] {
		t.Run(order.String(), func(t *testing.T) {
			n := &confirming{t: t, order: order}
			n.restart()
			n.data(1, 2) // the messages 1 and 2
			if order == Total {
				n.step(1, n.core.encodeDecide(1, [][]uint64{{2, 0, 0}}))
				require.Equal(t, map[uint64]bool{1: true, 2: true}, n.told)
				n.step(1, n.core.encodeCut(kindJump, []uint64{5, 0, 0}, 4))
			} else {
				n.data(6, 1) // 3 to 5 are forgotten
			}
			upTo := uint64(len(n.told))
			require.GreaterOrEqual(t, upTo, uint64(5))
			for range 3 {
				n.restart()
				for number := uint64(1); number <= 5; number++ {
					require.True(t, n.told[number], "%v lacks %d", n.told, number)
				}
			}
			if order == Reliable { // where only what is delivered can be confirmed
				return
			}
			require.NoError(t, n.core.Confirm(n.now(), "n00", upTo))
			n.take()
			n.restart()
			require.Empty(t, n.told)
		})
	}
}

// confirming is the third node of three, which gets what its test makes up.
type confirming struct {
	t       *testing.T
	order   Order
	core    *Core
	journal [][]byte
	told    map[uint64]bool // of the first node's messages, in this incarnation
}

func (n *confirming) now() time.Time { return time.Unix(1, 0) }

func (n *confirming) restart() {
	var err error
	n.core, err = NewCore(Config{ID: "n02", Peers: ids(3), Order: n.order, Seed: 1, Confirm: true})
	require.NoError(n.t, err)
	for _, record := range n.journal {
		require.NoError(n.t, n.core.Replay(record))
	}
	n.told = map[uint64]bool{}
	n.core.Tick(n.now())
	gatetest.Meet(n.t, n.now(), "n02", n.core, n.core.gate, ids(3)...)
	n.take()
}

// take does what the core asks for.
func (n *confirming) take() {
	ready := n.core.Ready()
	n.journal = append(n.journal, ready.Save...)
	for _, event := range ready.Events {
		switch e := event.(type) {
		case Delivered:
			n.told[e.Number] = true
		case Missed:
			for number := e.First; number <= e.Last; number++ {
				n.told[number] = true
			}
		}
	}
	for _, e := range ready.Send {
		if e.To == n.core.cfg.ID {
			n.step(2, e.Payload)
		}
	}
}

func (n *confirming) step(from int, payload []byte) {
	require.NoError(n.t, n.core.Step(n.now(), ids(3)[from], payload))
	n.take()
}

// data brings messages of the first node from a number on, before which all is forgotten.
func (n *confirming) data(first uint64, count int) {
	b := append(n.core.head(kindData, 100), 1, 0)
	b = append(wire.AppendUvarint(b, first), byte(count))
	for range count {
		b = append(b, 0)
		if n.order == Causal {
			b = appendVector(b, []uint64{0, 0, 0})
		}
		b = wire.AppendBytes(b, []byte("m"))
	}
	n.step(0, b)
}
