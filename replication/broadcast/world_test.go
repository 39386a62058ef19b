package broadcast

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// calm is a world without faults, in which messages take a millisecond and nothing else takes time.
var calm = sim.Config{Seed: 1, StepTime: -1, Link: sim.Link{Latency: sim.Fixed(time.Millisecond)}, Disk: sim.Disk{Sync: sim.Fixed(0)}}

// told is how many deliveries there were.
func (c *world) toldAll() (n int) {
	for _, l := range c.logs {
		n += len(l.delivered)
	}
	return n
}

// On faultless links a broadcast to n nodes takes 2(n-1) messages with best effort, a copy and its acknowledgement;
// n(n-1) with reliable, FIFO and causal order, where all acknowledge to all; and 3(n-1) more with total order, a round of
// the agreement. One message delay delivers with best effort, two with the others, and four or five with total order.
func TestMessagesAndDelays(t *testing.T) {
	for _, order := range orders {
		for _, n := range []int{1, 2, 3, 5, 9} {
			t.Run(fmt.Sprintf("%s/n=%d", order, n), func(t *testing.T) {
				c := newWorld(t, n, calm, Config{Order: order})
				require.NoError(t, c.Run(time.Second)) // the first words
				per, delays := n*(n-1), 2
				switch order {
				case BestEffort:
					per, delays = 2*(n-1), 1
				case Total:
					per, delays = per+3*(n-1), 5
				default:
				}
				for i := range 2 * n {
					before, told, begun := c.Stats().Sent, c.toldAll(), c.Now()
					require.True(t, c.broadcast(c.ids[i%n]))
					require.NoError(t, c.RunUntil(func() bool { return c.toldAll() == told+n }, time.Second))
					require.LessOrEqual(t, c.Now().Sub(begun), time.Duration(delays)*time.Millisecond)
					require.NoError(t, c.Run(time.Second))
					require.EqualValues(t, per, c.Stats().Sent-before)
				}
				require.True(t, c.settled()) // nothing is kept of what all have
			})
		}
	}
}

// What a batch sends travels as one message.
func TestBatchIsOneMessage(t *testing.T) {
	c := newWorld(t, 3, calm, Config{Order: Causal})
	require.NoError(t, c.Run(time.Second))
	before := c.Stats()
	require.NoError(t, c.Do(c.ids[0], func(now time.Time, core coterie.Core) {
		for i := range uint64(1000) {
			number, err := core.(*Core).Broadcast(now, binary.BigEndian.AppendUint64(nil, i))
			require.NoError(t, err)
			c.sent[name{c.ids[0], number}] = i
		}
	}))
	require.NoError(t, c.Run(time.Second))
	require.Equal(t, 3000, c.toldAll())
	require.EqualValues(t, 6, c.Stats().Sent-before.Sent)
	require.LessOrEqual(t, c.Stats().Syncs-before.Syncs, uint64(6)) // each node the messages, and their delivery
}

// An idle group is silent.
func TestIdleIsSilent(t *testing.T) {
	for _, order := range orders {
		c := newWorld(t, 5, sim.Config{Seed: 1}, Config{Order: order})
		for _, id := range c.ids {
			c.broadcast(id)
		}
		require.NoError(t, c.Run(5*time.Second))
		before := c.Stats()
		require.NoError(t, c.Run(time.Hour))
		require.Equal(t, before.Sent, c.Stats().Sent)
		require.Equal(t, before.Ticks, c.Stats().Ticks)
		require.True(t, c.settled())
	}
}

// A minority delivers nothing but by best effort, whatever it sends, and takes no more than its share; once it is
// joined to the others, all is delivered.
func TestMinorityWaits(t *testing.T) {
	for _, order := range orders {
		t.Run(order.String(), func(t *testing.T) {
			c := newWorld(t, 5, sim.Config{Seed: 3}, Config{Order: order, MaxMessage: 64, MaxBytes: 40 << 10})
			require.NoError(t, c.Run(time.Second))
			c.Partition(c.ids[:2], c.ids[2:])
			sent := 0
			for range 1000 {
				if c.broadcast(c.ids[0]) {
					sent++
				}
				require.NoError(t, c.Run(2*time.Millisecond))
			}
			require.NoError(t, c.Run(10*time.Second))
			if order == BestEffort {
				require.Equal(t, 1000, sent)
				require.Equal(t, 2000, c.toldAll())
				return
			}
			require.Zero(t, c.toldAll())
			require.GreaterOrEqual(t, sent, 20)
			require.LessOrEqual(t, sent, (4<<10)/overhead)
			require.LessOrEqual(t, c.cores[c.ids[0]].Metrics().KeptBytes, 4<<10)
			c.HealAll()
			require.NoError(t, c.RunUntil(c.settled, time.Minute))
			require.NoError(t, c.Run(time.Second))
			require.Equal(t, 5*sent, c.toldAll())
		})
	}
}

// Who is away for longer than the others keep messages is told which it missed, and they that it is behind; nothing is
// kept beyond the bound meanwhile; and the promises go on to hold for what it is told later.
func TestBehindAndMissed(t *testing.T) {
	testsize.Long(t)
	testsize.OneGoroutine(t)
	for _, order := range orders {
		for _, confirm := range []bool{false, true} {
			if confirm && order == BestEffort {
				continue
			}
			t.Run(fmt.Sprintf("%s/confirm=%v", order, confirm), func(t *testing.T) {
				simtest.Seeds(t, testsize.N(2, 300), func(t *testing.T, seed uint64) {
					testBehind(t, seed, order, confirm)
				})
			})
		}
	}
}

func testBehind(t *testing.T, seed uint64, order Order, confirm bool) {
	simcfg := harsh
	simcfg.Seed, simcfg.Disk, simcfg.Link.Loss = seed, sim.Disk{}, 0
	c := newWorld(t, 3, simcfg, Config{Order: order, Confirm: confirm, MaxMessage: 64, MaxBytes: 27_000})
	if confirm {
		c.After(time.Second, c.confirmAll)
	}
	require.NoError(t, c.Run(time.Second)) // a gate that is still closed drops more messages than there is room for
	c.busy = true
	for _, id := range c.ids {
		c.client(id, 20*time.Millisecond)
	}
	require.NoError(t, c.Run(time.Second))
	c.Partition(c.ids[:1], c.ids[1:])
	require.NoError(t, c.Run(10*time.Second))
	if seed%2 == 0 {
		c.Crash(c.ids[0])
		c.Restart(c.ids[0])
	}
	c.busy = false
	require.Equal(t, 2, c.behind[c.ids[0]])
	require.Zero(t, c.missed)
	c.HealAll()
	require.NoError(t, c.RunUntil(c.settled, time.Minute))
	first := c.serial + 1
	for _, id := range c.ids {
		require.True(t, c.broadcast(id))
	}
	require.NoError(t, c.RunUntil(c.settled, time.Minute))
	require.NoError(t, c.Run(3*time.Second))
	require.NoError(t, c.lasting(first))
	if order != BestEffort {
		require.Positive(t, c.missed)
		require.LessOrEqual(t, c.behind[c.ids[0]], 4) // each at most once again, on the way back
	}
	for m := range c.sent { // what was not missed was told
		l := c.logs[c.ids[0]]
		if order > Reliable && m.number <= l.upTo[m.from] || order == BestEffort || l.told[m] {
			continue
		}
		require.Equal(t, Reliable, order)
	}
}

// What MaxBytes allows is kept for a node that is away, however many messages and rounds that is.
func TestAbsentNodeMissesNothingWithinMaxBytes(t *testing.T) {
	testsize.Long(t)
	for _, order := range orders[1:] {
		t.Run(order.String(), func(t *testing.T) {
			c := newWorld(t, 3, calm, Config{Order: order, MaxMessage: 64, MaxBytes: 1_200_000})
			require.NoError(t, c.Run(time.Second))
			c.Crash(c.ids[2])
			const n = 3600 // of up to 200 bytes with their overhead, and with Total each in a round of its own
			for i := range n {
				require.True(t, c.broadcast(c.ids[i%2]))
				require.NoError(t, c.Run(6*time.Millisecond))
			}
			require.Equal(t, 2*n, c.toldAll())
			c.Restart(c.ids[2])
			require.NoError(t, c.RunUntil(c.settled, time.Minute))
			require.Equal(t, 3*n, c.toldAll())
			require.Zero(t, c.missed)
			require.Empty(t, c.behind)
		})
	}
	c := newWorld(t, 3, calm, Config{Order: FIFO})
	require.NoError(t, c.Run(time.Second))
	c.Crash(c.ids[2])
	for range 80 {
		require.NoError(t, c.Do(c.ids[0], func(now time.Time, core coterie.Core) {
			for i := range uint64(1000) {
				number, err := core.(*Core).Broadcast(now, binary.BigEndian.AppendUint64(nil, i))
				require.NoError(t, err)
				c.sent[name{c.ids[0], number}] = i
			}
		}))
		require.NoError(t, c.Run(10*time.Millisecond))
	}
	require.Zero(t, c.cores[c.ids[0]].Metrics().Forgotten, "80,000 messages of 136 bytes are half of a third of 64 MiB")
}

// The promises hold also while nodes have no room for what others lack, under every other fault: whoever was not told a
// message that another one was told was told that it missed it.
func TestPromisesWithoutRoom(t *testing.T) {
	for _, order := range orders {
		ran, missed := 0, 0
		for _, confirm := range []bool{false, true} {
			if confirm && order == BestEffort {
				continue
			}
			t.Run(fmt.Sprintf("%s/confirm=%v", order, confirm), func(t *testing.T) {
				simtest.Seeds(t, testsize.N(8, 1000), func(t *testing.T, seed uint64) {
					n := 1 + int(seed%5)
					c, err := run(t, seed, Config{Order: order, Confirm: confirm, MaxMessage: 64, MaxBytes: n * 5000}, nil)
					require.NoError(t, err)
					ran++
					missed += c.missed
				})
			})
		}
		if ran > 2 && order != BestEffort {
			require.Positive(t, missed)
		}
	}
}

// When the node that orders dies, another does within some timeouts, and each takes its turn.
func TestFailover(t *testing.T) {
	c := newWorld(t, 5, sim.Config{Seed: 1}, Config{Order: Total})
	require.NoError(t, c.Run(time.Second))
	for round := range 10 {
		leader := coterie.NodeID("")
		for _, id := range c.ids {
			if c.Up(id) && c.cores[id].agree.leading {
				leader = id
			}
		}
		require.NotEmpty(t, leader)
		c.Crash(leader)
		told := c.toldAll()
		for _, id := range c.ids {
			c.broadcast(id)
		}
		require.NoError(t, c.RunUntil(func() bool { return c.toldAll() >= told+16 }, 10*time.Second), round)
		c.Restart(leader)
		require.NoError(t, c.RunUntil(c.settled, 10*time.Second), round)
	}
	require.NoError(t, c.Run(time.Second))
	require.NoError(t, c.agreed())
}

// A journal does not grow with what was broadcast, and a node that begins from it goes on where it was.
func TestJournalIsBegunAgain(t *testing.T) {
	testsize.Long(t)
	for _, order := range []Order{BestEffort, Reliable, Total} {
		c := newWorld(t, 3, sim.Config{Seed: 1}, Config{Order: order})
		c.busy = true
		for _, id := range c.ids {
			c.client(id, time.Millisecond)
		}
		require.NoError(t, c.Run(3*time.Second))
		c.busy = false
		require.NoError(t, c.RunUntil(c.settled, time.Minute))
		if order != BestEffort {
			require.Greater(t, c.Stats().Records, uint64(3*12_000))
		}
		for _, id := range c.ids {
			require.Less(t, len(c.Records(id)), 12_000)
			c.Crash(id)
			c.Restart(id)
		}
		require.NoError(t, c.Run(time.Second))
		first := c.serial + 1
		for _, id := range c.ids {
			require.True(t, c.broadcast(id))
		}
		require.NoError(t, c.RunUntil(c.settled, time.Minute))
		require.NoError(t, c.Run(time.Second))
		require.NoError(t, c.lasting(first))
	}
}
