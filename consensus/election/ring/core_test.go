package ring

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election/internal/reign"
	"github.com/coterie-go/coterie/consensus/election/internal/reigntest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

var (
	start = reigntest.Start
	ids   = reigntest.IDs
)

// newCore returns the constructor for the cores of a cluster.
func newCore(collect bool) func(coterie.NodeID, []coterie.NodeID) (*Core, error) {
	return func(id coterie.NodeID, peers []coterie.NodeID) (*Core, error) {
		return NewCore(Config{ID: id, Peers: peers, Collect: collect})
	}
}

// bound is what is asked of a ring of up to 8 of which one has just gone: the paper gives none.
const bound = 6 * time.Second

// After the last fault the greatest live id leads, whatever went on before.
func TestGreatestLiveIDWins(t *testing.T) {
	for _, collect := range []bool{false, true} {
		t.Run(fmt.Sprintf("collect=%v", collect), func(t *testing.T) {
			simtest.Seeds(t, testsize.N(80, 3000), func(t *testing.T, seed uint64) {
				c := reigntest.New(t, 2+int(seed%7), sim.Config{Seed: seed, Link: sim.Link{Duplicate: 0.1, Reorder: 0.1}}, newCore(collect))
				c.Disturb(bound, 2*bound)
			})
		})
	}
}

// A neighbour skips a silent node only for a while, so the node wins again after its restart.
func TestSkippedNodeWinsAgain(t *testing.T) {
	c := reigntest.New(t, 4, sim.Config{Seed: 1}, newCore(false))
	c.Settle("begin", bound)
	c.Crash(c.IDs[3])
	c.Settle("after a crash", bound)
	c.Restart(c.IDs[3])
	require.NoError(t, c.RunUntil(func() bool { return c.Agreed() }, 5*bound))
}

func TestEpochsSurviveCrashes(t *testing.T) {
	reigntest.RequireEpochsSurviveCrashes(t, newCore(false))
}

func TestBrokenLinksLeaveOneLeader(t *testing.T) {
	reigntest.RequireBrokenLinksLeaveOneLeader(t, newCore(false))
	reigntest.RequireBrokenLinksLeaveOneLeader(t, newCore(true))
}

// elect ticks the starters, delivers every message in order, and returns what was sent; the greatest id then leads.
func elect(t *testing.T, peers []coterie.NodeID, collect bool, starters ...coterie.NodeID) map[reign.Kind]uint64 {
	t.Helper()
	type mail struct {
		from coterie.NodeID
		coterie.Envelope
	}
	var queue []mail
	cores := map[coterie.NodeID]*Core{}
	take := func(id coterie.NodeID) {
		for _, e := range cores[id].Ready().Send {
			queue = append(queue, mail{id, e})
		}
	}
	for _, id := range peers {
		core, err := NewCore(Config{ID: id, Peers: peers, Collect: collect})
		require.NoError(t, err)
		cores[id] = core
	}
	for _, id := range starters {
		cores[id].Tick(start)
		take(id)
	}
	for ; len(queue) > 0; queue = queue[1:] {
		require.NoError(t, cores[queue[0].To].Step(start, queue[0].from, queue[0].Payload))
		take(queue[0].To)
	}
	sum := map[reign.Kind]uint64{}
	for _, core := range cores {
		leader, _ := core.Leader()
		require.Equal(t, slices.Max(peers), leader)
		require.Empty(t, core.alg.hops)
		for k, n := range core.Sent {
			sum[reign.Kind(k)] += n
		}
	}
	require.Equal(t, sum[reign.Election]+sum[reign.Coordinator]+sum[reign.Chosen], sum[reign.Ack])
	require.Zero(t, sum[reign.Beat]+sum[reign.Stale])
	return sum
}

// The paper's counts, and those of the form that collects.
func TestMessageCounts(t *testing.T) {
	for n := 2; n <= 12; n++ {
		rising := ids(n)
		falling := slices.Clone(rising)
		slices.Reverse(falling)
		size, greatest := uint64(n), rising[n-1]
		count := func(elections, chosen uint64, got map[reign.Kind]uint64) {
			t.Helper()
			require.Equal(t, elections, got[reign.Election], "n=%d", n)
			require.Equal(t, size, got[reign.Coordinator], "n=%d", n)
			require.Equal(t, chosen, got[reign.Chosen], "n=%d", n)
		}
		count(size*(size+1)/2, 0, elect(t, falling, false, falling...))
		count(2*size-1, 0, elect(t, rising, false, rising...))
		count(size, 0, elect(t, falling, false, greatest))
		count(size, 0, elect(t, rising, true, greatest))
		count(size, 1, elect(t, falling, true, rising[0]))
	}
}

func TestTheSameSeedIsTheSameRun(t *testing.T) {
	simtest.RequireDeterministic(t, func(trace *sim.Trace) {
		c := reigntest.New(t, 4, sim.Config{Seed: 3, Trace: trace, Link: sim.Link{Loss: 0.2}}, newCore(true))
		require.NoError(t, c.Run(10*time.Second))
	})
}

func newTestCore(tb testing.TB, id coterie.NodeID) *Core {
	tb.Helper()
	c, err := NewCore(Config{ID: id, Peers: ids(3)})
	require.NoError(tb, err)
	c.Tick(start)
	return c
}

// payloads are messages of every kind but Stale, as n01 sends them; with collect those of that form.
func payloads(tb testing.TB, collect bool) (all []coterie.Envelope) {
	tb.Helper()
	b, err := NewCore(Config{ID: "n01", Peers: ids(3), Collect: collect})
	require.NoError(tb, err)
	b.Tick(start)
	all = append(all, b.Ready().Send...)
	back := reign.Message{Kind: reign.Election, Number: 7, Hops: 3, Places: []int{1}}
	if collect {
		back.Places = []int{1, 2, 0}
	}
	require.NoError(tb, b.Step(start, "n00", b.Encode(back)))
	all = append(all, b.Ready().Send...)
	b.Tick(start.Add(250 * time.Millisecond))
	return append(all, b.Ready().Send...)
}

func TestGoldenMessages(t *testing.T) {
	var lines strings.Builder
	b := newTestCore(t, "n01")
	for _, collect := range []bool{false, true} {
		for _, e := range payloads(t, collect) {
			fmt.Fprintf(&lines, "%s %s %s\n", e.To, hex.EncodeToString(e.Payload), b.Describe(e.Payload))
		}
	}
	reigntest.Golden(t, b.Describe, lines.String())
}

func TestMalformedChangesNothing(t *testing.T) {
	reigntest.RequireMalformedChangesNothing(t, func() *Core { return newTestCore(t, "n02") }, payloads(t, false))
}

func TestConfigNamesTheField(t *testing.T) {
	for field, change := range map[string]func(*Config){
		"Config.ID is":  func(c *Config) { c.ID = "" },
		"Peers is":      func(c *Config) { c.Peers = nil },
		"at most":       func(c *Config) { c.Peers = ids(300) },
		"empty":         func(c *Config) { c.Peers = append(c.Peers, "") },
		"twice":         func(c *Config) { c.Peers = append(c.Peers, "n00") },
		"does not have": func(c *Config) { c.ID = "x" },
		"Timeout":       func(c *Config) { c.Timeout = -1 },
		"Resend":        func(c *Config) { c.Resend = time.Second },
	} {
		cfg := Config{ID: "n00", Peers: ids(3)}
		change(&cfg)
		_, err := NewCore(cfg)
		require.ErrorContains(t, err, field)
	}
	_, err := Start(Config{ID: "n00", Peers: ids(3)})
	require.ErrorContains(t, err, "Transport")
}

func FuzzStep(f *testing.F) {
	for _, collect := range []bool{false, true} {
		for _, e := range payloads(f, collect) {
			f.Add(uint8(1), collect, e.Payload)
		}
	}
	f.Fuzz(func(t *testing.T, from uint8, collect bool, payload []byte) {
		c, err := NewCore(Config{ID: "n01", Peers: ids(3), Collect: collect})
		require.NoError(t, err)
		c.Tick(start)
		c.Ready()
		if c.Step(start, ids(3)[from%3], payload) != nil {
			require.Empty(t, c.Ready().Send)
		}
		c.Tick(start.Add(time.Second))
		_ = c.Describe(payload)
		again := newTestCore(t, "n01")
		_ = again.Replay(payload)
	})
}
