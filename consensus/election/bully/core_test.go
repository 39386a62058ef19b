package bully

import (
	"encoding/hex"
	"fmt"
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

// newCore makes the cores of a cluster.
func newCore(id coterie.NodeID, peers []coterie.NodeID) (*Core, error) {
	return NewCore(Config{ID: id, Peers: peers})
}

// bound is two rounds of the default timeout, and what links, disks and drift add.
const bound = 2*time.Second + 100*time.Millisecond

// Within two timeouts of the last fault exactly one leads, whatever went on before.
func TestOneLeaderWithinTwoRounds(t *testing.T) {
	simtest.Seeds(t, testsize.N(150, 5000), func(t *testing.T, seed uint64) {
		c := reigntest.New(t, 2+int(seed%7), sim.Config{Seed: seed, Link: sim.Link{Duplicate: 0.1, Reorder: 0.1}}, newCore)
		c.Disturb(bound, bound)
	})
}

func TestEpochsSurviveCrashes(t *testing.T) {
	reigntest.RequireEpochsSurviveCrashes(t, newCore)
}

func TestBrokenLinksLeaveOneLeader(t *testing.T) {
	reigntest.RequireBrokenLinksLeaveOneLeader(t, newCore)
}

// The paper's counts: the leader has crashed, and one node finds out.
func TestMessageCounts(t *testing.T) {
	for n := 3; n <= 9; n++ {
		for _, test := range []struct {
			finder                          int
			elections, responses, announced uint64
		}{
			{0, uint64(n * (n - 1) / 2), uint64((n - 1) * (n - 2) / 2), uint64(n - 1)},
			{n - 2, 1, 0, uint64(n - 1)},
		} {
			c := reigntest.New(t, n, sim.Config{Seed: 1}, newCore)
			c.Settle("begin", bound)
			require.NoError(t, c.Run(50*time.Millisecond)) // what is in progress arrives
			c.Crash(c.IDs[n-1])
			require.NoError(t, c.Run(5*time.Millisecond))
			before := sent(c)
			require.NoError(t, c.Do(c.IDs[test.finder], func(now time.Time, core coterie.Core) { core.(*Core).Elect(now) }))
			c.Settle("elect", bound)
			require.NoError(t, c.Run(5*time.Second))
			after := sent(c)
			require.Equal(t, test.elections, after[reign.Election]-before[reign.Election], "n=%d", n)
			require.Equal(t, test.responses, after[reign.Answer]-before[reign.Answer], "n=%d", n)
			require.Equal(t, test.announced, after[reign.Coordinator]-before[reign.Coordinator], "n=%d", n)
		}
	}
}

// sent sums over the nodes that are up.
func sent(c *reigntest.Cluster) map[reign.Kind]uint64 {
	sum := map[reign.Kind]uint64{}
	for _, id := range c.IDs {
		if c.Up(id) {
			for k, n := range c.Core(id).(*Core).Sent {
				sum[reign.Kind(k)] += n
			}
		}
	}
	return sum
}

func TestTheSameSeedIsTheSameRun(t *testing.T) {
	simtest.RequireDeterministic(t, func(trace *sim.Trace) {
		c := reigntest.New(t, 4, sim.Config{Seed: 3, Trace: trace, Link: sim.Link{Loss: 0.2}}, newCore)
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

// payloads are messages of every kind, by who sends them.
func payloads(tb testing.TB) (all []coterie.Envelope) {
	tb.Helper()
	b := newTestCore(tb, "n01")
	all = append(all, b.Ready().Send...)
	require.NoError(tb, b.Step(start, "n00", newTestCore(tb, "n00").Ready().Send[0].Payload))
	all = append(all, b.Ready().Send...)
	b.Tick(start.Add(500 * time.Millisecond))
	all = append(all, b.Ready().Send...)
	b.Tick(start.Add(900 * time.Millisecond))
	return append(all, b.Ready().Send...)
}

func TestGoldenMessages(t *testing.T) {
	var lines strings.Builder
	b := newTestCore(t, "n01")
	for _, e := range payloads(t) {
		fmt.Fprintf(&lines, "%s %s %s\n", e.To, hex.EncodeToString(e.Payload), b.Describe(e.Payload))
	}
	b.Tick(start.Add(time.Second))
	for _, record := range b.Ready().Save {
		fmt.Fprintf(&lines, "save %s %s\n", hex.EncodeToString(record), b.Describe(record))
	}
	reigntest.Golden(t, b.Describe, lines.String())
}

func TestMalformedChangesNothing(t *testing.T) {
	reigntest.RequireMalformedChangesNothing(t, func() *Core { return newTestCore(t, "n02") }, payloads(t))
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
	for _, e := range payloads(f) {
		f.Add(uint8(1), e.Payload)
	}
	f.Fuzz(func(t *testing.T, from uint8, payload []byte) {
		c := newTestCore(t, "n01")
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
