package centralized

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/consensus/election/bully"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock/internal/peertest"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// beside is a node with both cores, as a Mux and two streams of a journal part them: the first byte of a message or a
// record says whose it is.
type beside struct {
	*Core    // of the lock
	election *bully.Core
	now      time.Time
	out      coterie.Outbox
}

const (
	ofElection = iota
	ofLock
)

func (b *beside) cores() [2]coterie.Core {
	return [2]coterie.Core{ofElection: b.election, ofLock: b.Core}
}

func (b *beside) Replay(record []byte) error { return b.cores()[record[0]].Replay(record[1:]) }

func (b *beside) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	b.now = now
	return b.cores()[payload[0]].Step(now, from, payload[1:])
}

func (b *beside) Tick(now time.Time) {
	b.now = now
	b.election.Tick(now)
	b.Core.Tick(now)
}

func (b *beside) Ready() coterie.Ready {
	for i, core := range b.cores() {
		ready := core.Ready()
		for _, record := range ready.Save {
			b.out.Save(append([]byte{byte(i)}, record...))
		}
		for _, e := range ready.Send {
			b.out.Send(e.To, append([]byte{byte(i)}, e.Payload...))
		}
		for _, event := range ready.Events {
			if e, ok := event.(election.Elected); ok {
				b.Follow(b.now, e.Leader)
				continue
			}
			b.out.Emit(event)
		}
		b.out.Wake(ready.Wake)
	}
	return b.out.Take()
}

// With a real election under any faults the same holds, and while any majority is up every request is granted, whoever
// else is down for good.
func TestElected(t *testing.T) {
	simtest.Seeds(t, testsize.N(15, 3000), func(t *testing.T, seed uint64) {
		n := 3 + 2*int(seed%2)
		c := newWorldOf(t, n, sim.Config{
			Seed: seed, MaxSkew: time.Second, MaxDrift: 200,
			Link: sim.Link{Loss: 0.02, Duplicate: 0.05, Reorder: 0.1}, Disk: sim.Disk{Crash: 0.005},
		}, 2*time.Second, func(id coterie.NodeID, peers []coterie.NodeID, core *Core) peertest.Core {
			e, err := bully.NewCore(bully.Config{ID: id, Peers: peers, Timeout: 300 * time.Millisecond})
			require.NoError(t, err)
			return &beside{election: e, Core: core}
		})
		require.NoError(t, c.Disturb(sim.Limits{Length: 10 * time.Second, MaxFor: 5 * time.Second}, "x", "y"))
		down := c.IDs[n/2+1:] // the greatest id, which was elected, is among them
		for _, id := range down {
			c.Crash(id)
		}
		require.NoError(t, c.Each(time.Minute, "x", "y"))
		for _, id := range down {
			c.Restart(id)
		}
		require.NoError(t, c.Each(time.Minute, "x", "y"))
	})
}

// An election that both sides of a split network hold leaves one side that grants.
func TestElectedOnBothSides(t *testing.T) {
	c := newWorldOf(t, 5, sim.Config{Seed: 1}, 2*time.Second, func(id coterie.NodeID, peers []coterie.NodeID, core *Core) peertest.Core {
		e, err := bully.NewCore(bully.Config{ID: id, Peers: peers})
		require.NoError(t, err)
		return &beside{election: e, Core: core}
	})
	require.NoError(t, c.Run(5*time.Second))
	for i := 1; i <= 4; i++ { // every split of this form, the leader alone with it or not
		c.Partition(c.IDs[:i], c.IDs[i:])
		require.NoError(t, c.Run(10*time.Second))
		// One that coordinated before and is in the minority now goes on until it hears otherwise: restart it.
		for _, id := range c.IDs {
			if core := c.core(id); core.desk != nil && (core.self < i) != (i > 2) {
				c.Crash(id)
				c.Restart(id)
			}
		}
		require.NoError(t, c.Run(10*time.Second))
		var open []bool
		for _, id := range c.IDs {
			if _, ok := c.core(id).Coordinates(); ok {
				open = append(open, (c.core(id).self < i) == (i > 2))
			}
		}
		require.Equal(t, []bool{true}, open, "split after %d", i)
		c.Heal()
		require.NoError(t, c.Run(10*time.Second))
	}
	require.NoError(t, c.Each(time.Second, "x", "y"))
}
