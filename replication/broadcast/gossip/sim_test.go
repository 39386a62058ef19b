package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

func ids(n int) []coterie.NodeID {
	all := make([]coterie.NodeID, n)
	for i := range all {
		all[i] = coterie.NodeID(fmt.Sprintf("n%04d", i))
	}
	return all
}

// world is a group in the simulator, judged by what its applications were told.
type world struct {
	*sim.World
	ids    []coterie.NodeID
	cores  map[coterie.NodeID]*Core       // of the current incarnations
	sent   map[id]uint64                  // what each message was, by its serial
	told   map[coterie.NodeID]map[id]bool // in this incarnation
	ever   map[coterie.NodeID]map[id]bool
	hops   int // the most
	serial uint64
	broken error
}

func newWorld(t *testing.T, n int, simcfg sim.Config, cfg Config) *world {
	t.Helper()
	w, err := sim.New(simcfg)
	require.NoError(t, err)
	c := &world{World: w, ids: ids(n), cores: map[coterie.NodeID]*Core{}, sent: map[id]uint64{},
		told: map[coterie.NodeID]map[id]bool{}, ever: map[coterie.NodeID]map[id]bool{}}
	for i, node := range c.ids {
		c.ever[node] = map[id]bool{}
		require.NoError(t, w.Add(node, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
			cfg := cfg
			cfg.Group = "test"
			cfg.ID, cfg.Peers, cfg.Seed = node, c.ids, simcfg.Seed*1_000_000+uint64(i)*100+incarnation
			core, err := NewCore(cfg)
			require.NoError(t, err)
			c.cores[node], c.told[node] = core, map[id]bool{}
			return core, sim.EventFunc(func(_ time.Time, event any) { c.event(node, event.(Delivered)) })
		}}))
	}
	w.Invariant("promises", func(*sim.World) error { return c.broken })
	return c
}

func (c *world) event(at coterie.NodeID, e Delivered) {
	m := id{source{e.From, e.Incarnation}, e.Number}
	if serial, ok := c.sent[m]; !ok || binary.BigEndian.Uint64(e.Payload) != serial {
		c.broken = errors.Join(c.broken, fmt.Errorf("no creation: %s was told %v", at, m))
	}
	if c.told[at][m] {
		c.broken = errors.Join(c.broken, fmt.Errorf("no duplication: %s was told %v", at, m))
	}
	c.told[at][m], c.ever[at][m] = true, true
	c.hops = max(c.hops, e.Hops)
}

func (c *world) broadcast(node coterie.NodeID) (m id) {
	_ = c.Do(node, func(now time.Time, core coterie.Core) {
		c.serial++
		k := core.(*Core)
		m = id{source{node, k.cfg.Seed}, k.number + 1}
		c.sent[m] = c.serial
		_, err := k.Broadcast(now, binary.BigEndian.AppendUint64(nil, c.serial))
		c.broken = errors.Join(c.broken, err)
	})
	return m
}

// heard is how many of the nodes that are up were told of a message.
func (c *world) heard(m id) (n int) {
	for _, node := range c.ids {
		if c.Up(node) && c.told[node][m] {
			n++
		}
	}
	return n
}

func (c *world) up() (n int) {
	for _, node := range c.ids {
		if c.Up(node) {
			n++
		}
	}
	return n
}

func (c *world) sum(of func(Metrics) uint64) (n uint64) {
	for _, core := range c.cores {
		n += of(core.Metrics())
	}
	return n
}

func payloads(m Metrics) uint64 { return m.Payloads }

// run plays a drawn schedule over nodes that send, and then one message more of each.
func run(t *testing.T, seed uint64, mode Mode, trace *sim.Trace) (*world, error) {
	t.Helper()
	c := newWorld(t, 2+int(seed%12), sim.Config{
		Seed: seed, Trace: trace, MaxDrift: 200, Link: sim.Link{Loss: 0.1, Duplicate: 0.05, Reorder: 0.1},
	}, Config{Mode: mode, Keep: 5 * time.Second})
	busy := true
	var client func(node coterie.NodeID)
	client = func(node coterie.NodeID) {
		if busy {
			c.broadcast(node)
			c.After(time.Duration(c.Rand().Int64N(int64(200*time.Millisecond))), func() { client(node) })
		}
	}
	for _, node := range c.ids {
		client(node)
	}
	if err := c.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: c.ids, Length: 4 * time.Second, MaxRate: 3})); err != nil {
		return c, err
	}
	busy = false
	c.HealAll()
	var last []id
	for _, node := range c.ids {
		last = append(last, c.broadcast(node))
	}
	if err := c.Run(20 * time.Second); err != nil {
		return c, err
	}
	for _, m := range last {
		if n := c.heard(m); n < len(c.ids) && mode != Push {
			return c, fmt.Errorf("%v came to %d of %d nodes", m, n, len(c.ids))
		}
	}
	return c, nil
}

// Whatever goes wrong, nothing is created or delivered twice; once it is over, what is sent comes to all nodes.
func TestPromisesUnderFaults(t *testing.T) {
	testsize.OneGoroutine(t)
	for _, mode := range []Mode{Push, Pull, PushPull, Lazy} {
		t.Run(mode.String(), func(t *testing.T) {
			told, ran := 0, 0
			simtest.Seeds(t, testsize.N(12, 1000), func(t *testing.T, seed uint64) {
				c, err := run(t, seed, mode, nil)
				require.NoError(t, err)
				require.Zero(t, c.Stats().Rejected)
				ran++
				for _, node := range c.ids {
					told += len(c.ever[node])
				}
			})
			if testsize.FixedSample() {
				require.Greater(t, told, 100*ran)
			}
			simtest.RequireDeterministic(t, func(trace *sim.Trace) {
				_, err := run(t, 4, mode, trace)
				require.NoError(t, err)
			})
		})
	}
}

// An idle group falls silent, unless it pulls.
func TestIdleIsSilent(t *testing.T) {
	for _, mode := range []Mode{Push, PushPull, Lazy} {
		c := newWorld(t, 20, sim.Config{Seed: 1}, Config{Mode: mode})
		c.broadcast(c.ids[0])
		require.NoError(t, c.Run(time.Minute))
		require.Positive(t, c.Stats().Sent)
		before := c.Stats()
		require.NoError(t, c.Run(time.Hour))
		require.Equal(t, before.Sent, c.Stats().Sent)
		require.Equal(t, before.Ticks, c.Stats().Ticks)
		m := c.broadcast(c.ids[3])
		require.NoError(t, c.Run(10*time.Second))
		require.Equal(t, 20, c.heard(m)+boolInt(mode == Push)*(20-c.heard(m)))
	}
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Demers et al. 1987, §1.4, push with feedback and counters, of which the residue s is the part of the nodes that never
// hears: "s = e^-(k+1)(1-s)", and "s = e^-m" for m messages sent per node.
func TestPaper14Residue(t *testing.T) {
	testsize.Long(t)
	n, rumors := 1000, testsize.N(5, 100)
	for k := 1; k <= 3; k++ {
		c := newWorld(t, n, sim.Config{Seed: uint64(k)}, Config{Mode: Push, Fanout: 1, Interest: k})
		missed := 0
		for i := range rumors {
			m := c.broadcast(c.ids[i])
			require.NoError(t, c.Run(10*time.Second))
			missed += n - c.heard(m)
		}
		want := 0.1
		for range 100 {
			want = math.Exp(-float64(k+1) * (1 - want))
		}
		residue := float64(missed) / float64(n*rumors)
		traffic := float64(c.sum(payloads)) / float64(n*rumors)
		t.Logf("k=%d: residue %.4f, %.4f by calculation; traffic %.2f", k, residue, want, traffic)
		off := 4 * math.Sqrt(want/float64(n*rumors)) // of as many draws
		require.InDelta(t, want, residue, 0.1*want+off)
		require.InDelta(t, math.Exp(-traffic), residue, 0.1*want+off)
	}
}

// spread is in how many rounds a message comes to all but half a node of n, in the mean: a node lacks it after a round
// if it did before, asked only nodes that lacked it, and was told by none that had it.
func spread(n int, fanout float64, pull, push bool) (rounds int) {
	for lack := 1 - 1/float64(n); lack > 0.5/float64(n); rounds++ {
		next := lack
		if pull {
			next *= math.Pow(lack, fanout)
		}
		if push {
			next *= math.Exp(-fanout * (1 - lack))
		}
		lack = next
	}
	return rounds
}

// Rounds to reach all of n nodes, against the mean by calculation, in which a few rounds of luck at the beginning and the
// end are left out; and each payload comes once, n-1 in all.
func TestRoundsToReachAll(t *testing.T) {
	testsize.Long(t)
	for _, mode := range []Mode{Pull, PushPull} {
		for _, n := range []int{100, 300, 1000} {
			interval := 100 * time.Millisecond
			c := newWorld(t, n, sim.Config{Seed: 7}, Config{Mode: mode, Fanout: 1, Interval: interval})
			require.NoError(t, c.Run(time.Second))
			var most float64
			c.first(t) // so that all ask
			for i := range 3 {
				before := c.sum(payloads)
				m := c.broadcast(c.ids[i])
				begun := c.Now()
				for c.heard(m) < n {
					require.NoError(t, c.Run(interval/4))
					require.Less(t, c.Now().Sub(begun), 10*time.Second)
				}
				most = max(most, float64(c.Now().Sub(begun))/float64(interval))
				sent := c.sum(payloads) - before
				if mode == Pull {
					require.EqualValues(t, n-1, sent)
				} else { // two may tell a node at one time
					require.InEpsilon(t, n-1, sent, 0.1)
				}
			}
			mean := spread(n, 1, true, mode == PushPull)
			t.Logf("%s n=%d: %.1f rounds at most, %d by calculation", mode, n, most, mean)
			require.LessOrEqual(t, most, float64(mean)+5)
		}
	}
}

// The tree: at first messages run on every link; then on n-1, whoever sends, in the time of its depth.
func TestTreeHasOnePayloadPerNode(t *testing.T) {
	testsize.Long(t)
	for _, n := range []int{2, 10, 100, 1000} {
		latency := 5 * time.Millisecond
		c := newWorld(t, n, sim.Config{Seed: 3, Link: sim.Link{Latency: sim.Uniform(latency/2, latency)}}, Config{Mode: Lazy, Keep: 300 * time.Millisecond})
		links := 0
		for _, core := range c.cores {
			links += len(core.tree.all)
		}
		require.Equal(t, c.up(), c.heard(c.first(t)))
		require.LessOrEqual(t, c.sum(payloads), uint64(links))
		for i := range 10 {
			before, grafts := c.sum(payloads), c.sum(func(m Metrics) uint64 { return m.Grafts })
			begun := c.Now()
			c.hops = 0
			m := c.broadcast(c.ids[(i*37)%n])
			require.NoError(t, c.RunUntil(func() bool { return c.sum(func(m Metrics) uint64 { return m.Delivered }) == uint64(n*(i+2)) }, time.Minute))
			require.LessOrEqual(t, c.Now().Sub(begun), time.Duration(c.hops)*(latency+time.Millisecond))
			require.NoError(t, c.Run(2*time.Second))
			require.Equal(t, n, c.heard(m))
			require.Zero(t, c.sum(func(m Metrics) uint64 { return m.Grafts })-grafts)
			require.EqualValues(t, n-1, c.sum(payloads)-before, "n=%d broadcast %d", n, i)
		}
		t.Logf("n=%d: %d links, depth %d", n, links/2, c.hops)
	}
}

// first sends a message that makes the tree.
func (c *world) first(t *testing.T) id {
	t.Helper()
	m := c.broadcast(c.ids[0])
	require.NoError(t, c.Run(3*time.Second))
	return m
}

// A tree of which a fifth of the nodes die at once, with nobody told, mends itself: what is announced is grafted.
func TestTreeMends(t *testing.T) {
	c := newWorld(t, 200, sim.Config{Seed: 5}, Config{Mode: Lazy, Fanout: 3, Interval: time.Hour}) // no help by rounds
	c.first(t)
	for _, i := range c.Rand().Perm(199)[:40] {
		c.Crash(c.ids[i+1])
	}
	m := c.broadcast(c.ids[0])
	require.NoError(t, c.Run(5*time.Second))
	require.Equal(t, 160, c.heard(m))
	require.Positive(t, c.sum(func(m Metrics) uint64 { return m.Grafts }))
	before := c.sum(func(m Metrics) uint64 { return m.Grafts })
	m = c.broadcast(c.ids[0])
	require.NoError(t, c.Run(5*time.Second))
	require.Equal(t, 160, c.heard(m))
	require.Equal(t, before, c.sum(func(m Metrics) uint64 { return m.Grafts })) // mended
}
