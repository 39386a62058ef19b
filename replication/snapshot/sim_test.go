package snapshot

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/sim"
)

var (
	members  = []coterie.NodeID{"a", "b", "c", "d", "e"}
	badLinks = sim.Link{Loss: 0.1, Duplicate: 0.1, Reorder: 0.3}
)

// script is a Core made of functions. It ticks every 5 ms if it has a tick.
type script struct {
	coterie.Outbox
	step     func(from coterie.NodeID, payload []byte)
	tick     func()
	state    func() []byte
	wake     time.Time
	replayed []byte
}

func (s *script) Replay(record []byte) error { s.replayed = append(s.replayed, record...); return nil }
func (s *script) Ready() coterie.Ready       { s.Wake(s.wake); return s.Take() }

func (s *script) Step(_ time.Time, from coterie.NodeID, payload []byte) error {
	if s.step != nil {
		s.step(from, payload)
	}
	return nil
}

func (s *script) Tick(now time.Time) {
	if s.tick != nil {
		s.wake = now.Add(5 * time.Millisecond)
		s.tick()
	}
}

type cluster struct {
	*sim.World
	cores map[coterie.NodeID]*Core
	cuts  []Cut
	errs  []error
}

func newCluster(t *testing.T, seed uint64, links sim.Link, setUp func(*cluster, *Config, *script)) *cluster {
	world, err := sim.New(sim.Config{Seed: seed, Link: links})
	require.NoError(t, err)
	c := &cluster{World: world, cores: map[coterie.NodeID]*Core{}}
	for _, id := range members {
		require.NoError(t, world.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			s := &script{state: func() []byte { return nil }}
			cfg := Config{ID: id, Members: members, Wait: 8 * time.Millisecond, Resend: 10 * time.Millisecond, Timeout: time.Second}
			cfg.State = func(coterie.Core) ([]byte, error) { return s.state(), nil }
			setUp(c, &cfg, s)
			c.cores[id], err = Wrap(s, cfg)
			require.NoError(t, err)
			return c.cores[id], c
		}}))
	}
	return c
}

func (c *cluster) Event(_ time.Time, event any) {
	if synced, ok := event.(func()); ok {
		synced()
		return
	}
	if cut := event.(Cut); cut.Err != nil {
		c.errs = append(c.errs, cut.Err)
	} else {
		c.cuts = append(c.cuts, cut)
	}
}

func (c *cluster) anyNode() coterie.NodeID { return members[c.Rand().IntN(len(members))] }

func (c *cluster) take(t *testing.T, id coterie.NodeID, thenRun time.Duration) {
	c.Do(id, func(now time.Time, _ coterie.Core) { c.cores[id].Take(now) })
	require.NoError(t, c.Run(thenRun))
}

// truth numbers all events of a run. A payload is the number of its sending, and a state the number of its recording.
type truth struct {
	clock    uint64
	sent     map[[2]coterie.NodeID][]uint64
	received map[uint64][]uint64
	unsynced map[uint64]coterie.NodeID // the receipts whose batch has not ended, with their node
	undoneAt map[uint64]uint64         // for such a receipt, the restart of its node
}

func (tr *truth) next() []byte { tr.clock++; return wire.AppendUint64(nil, tr.clock) }

func (tr *truth) observe(c *cluster, id coterie.NodeID, s *script) {
	for receipt, node := range tr.unsynced {
		if node == id {
			tr.undoneAt[receipt] = tr.clock
			delete(tr.unsynced, receipt)
		}
	}
	s.state = tr.next
	s.tick = func() {
		pair := [2]coterie.NodeID{id, c.anyNode()}
		[]func(coterie.NodeID, []byte){s.Send, s.SendEarly}[c.Rand().IntN(2)](pair[1], tr.next())
		tr.sent[pair] = append(tr.sent[pair], tr.clock)
	}
	s.step = func(_ coterie.NodeID, payload []byte) {
		tr.next()
		sent := binary.BigEndian.Uint64(payload)
		tr.received[sent] = append(tr.received[sent], tr.clock)
		receipt := tr.clock
		tr.unsynced[receipt] = id
		s.Emit(func() { delete(tr.unsynced, receipt) })
		if c.Rand().IntN(2) == 0 {
			s.Save(payload)
			s.Keep(2)
			s.tick()
		}
	}
}

// receivedBefore reports whether a recorded state follows a receipt of a message. A crash before the sync undoes the receipt
// together with the colour, so the node records its state for that cut again.
func (tr *truth) receivedBefore(sent, state uint64) bool {
	return slices.ContainsFunc(tr.received[sent], func(receipt uint64) bool {
		restart, undone := tr.undoneAt[receipt]
		return receipt < state && (!undone || state <= restart)
	})
}

func (tr *truth) check(t *testing.T, cut Cut, got Link, crashes bool) {
	from, to := binary.BigEndian.Uint64(cut.States[got.From]), binary.BigEndian.Uint64(cut.States[got.To])
	var before, lost uint64
	var crossed, listed []uint64
	for _, sent := range tr.sent[[2]coterie.NodeID{got.From, got.To}] {
		switch at := tr.received[sent]; {
		case sent > from:
			if tr.receivedBefore(sent, to) {
				t.Fatalf("cut %d has message %d as received but not as sent", cut.ID, sent)
			}
		case len(at) == 0:
			lost++
		case at[len(at)-1] > to:
			crossed = append(crossed, sent)
		default:
			before++
		}
	}
	for _, payload := range got.InFlight {
		listed = append(listed, binary.BigEndian.Uint64(payload))
		require.Contains(t, crossed, listed[len(listed)-1])
	}
	if slices.Sort(listed); !crashes && (!slices.Equal(crossed, listed) || before != got.Received || lost != got.Missing) {
		t.Fatalf("cut %d has %+v; the truth is %d received, %v in flight, %d lost", cut.ID, got, before, crossed, lost)
	}
}

func TestOverlappingCutsEqualTheTrueGlobalState(t *testing.T) {
	for name, tc := range map[string]struct {
		links                  sim.Link
		fifo, crashes, mayFail bool
	}{
		"colours":              {links: badLinks},
		"colours with crashes": {links: badLinks, crashes: true, mayFail: true},
		"markers":              {links: sim.Link{Latency: sim.Fixed(time.Millisecond)}, fifo: true},
		"markers on bad links": {links: badLinks, fifo: true, crashes: true, mayFail: true},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range testsize.Seeds(t, 5, 1000) {
				tr := &truth{
					sent: map[[2]coterie.NodeID][]uint64{}, received: map[uint64][]uint64{},
					unsynced: map[uint64]coterie.NodeID{}, undoneAt: map[uint64]uint64{},
				}
				c := newCluster(t, seed+1, tc.links, func(c *cluster, cfg *Config, s *script) {
					cfg.FIFO, cfg.MaxCuts = tc.fifo, 64
					tr.observe(c, cfg.ID, s)
				})
				for i := range 40 {
					c.take(t, c.anyNode(), time.Duration(c.Rand().IntN(8000))*time.Microsecond)
					if id := c.anyNode(); tc.crashes && i%6 == 0 {
						c.Crash(id)
						c.Restart(id)
					}
				}
				c.take(t, "a", 300*time.Millisecond)
				require.NotEmpty(t, c.cuts)
				require.True(t, tc.mayFail || len(c.cuts) == 41, "%d cuts, %v", len(c.cuts), c.errs)
				for _, cut := range c.cuts {
					for _, l := range cut.Links {
						tr.check(t, cut, l, tc.crashes)
					}
				}
			}
		})
	}
}

// The links lose nothing, as links that resend. They repeat and reorder.
func TestMoneyHasTheSameSumInEachOf1000Cuts(t *testing.T) {
	c := newCluster(t, 1, sim.Link{Duplicate: 0.2, Reorder: 0.3}, func(c *cluster, cfg *Config, s *script) {
		cfg.Wait, cfg.MaxCuts = 500*time.Millisecond, 64
		balance := byte(50)
		s.state = func() []byte { return []byte{balance} }
		s.step = func(_ coterie.NodeID, amount []byte) { balance += amount[0] }
		s.tick = func() {
			amount := byte(c.Rand().IntN(int(balance) + 1))
			balance -= amount
			s.Send(c.anyNode(), []byte{amount})
		}
	})
	for range 1000 {
		c.take(t, c.anyNode(), 5*time.Millisecond)
	}
	require.NoError(t, c.RunUntil(func() bool { return len(c.cuts) == 1000 }, time.Second))
	travelling := 0
	for _, cut := range c.cuts {
		sum := 0
		for _, balance := range cut.States {
			sum += int(balance[0])
		}
		for _, l := range cut.Links {
			for _, amount := range l.InFlight {
				sum, travelling = sum+int(amount[0]), travelling+1
			}
		}
		require.Equal(t, 250, sum)
	}
	require.Greater(t, travelling, 1000)
}
