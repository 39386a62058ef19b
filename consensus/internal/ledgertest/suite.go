package ledgertest

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/ledger"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// Calm returns the options of a run without faults.
func Calm(nodes int) Options { return Options{Options: swarmtest.Options{Nodes: nodes, Seed: 1}} }

// With returns the options with one Byzantine replica.
func (o Options) With(id coterie.NodeID, wrap func(*ledger.Replica) coterie.Core) Options {
	o.Faulty = map[coterie.NodeID]func(*ledger.Replica) coterie.Core{id: wrap}
	return o
}

// Silent is a replica that sends nothing.
func Silent(r *ledger.Replica) coterie.Core { return sim.Silent(r, ID(r.Me)) }

// stormy chooses the size of the group, its links and disks, and its Byzantine replicas.
func stormy(seed uint64) Options {
	o := Options{Options: swarmtest.Options{Nodes: 4, Seed: seed, Length: 15 * Timeout, Rate: 15, ReadRate: 8}}
	random := rand.New(rand.NewPCG(seed, 3))
	o.DrawWeather(random)
	if seed%3 == 0 { // slow and lossy links make rounds fail half-way
		o.Link = &sim.Link{Latency: sim.Uniform(time.Millisecond, Timeout/8), Loss: 0.1, Duplicate: 0.1}
	}
	if seed%5 == 0 {
		o.Nodes = 7
	}
	switch faulty := ID(random.IntN(o.Nodes)); seed % 4 {
	case 1:
		o.Twins = (o.Nodes - 1) / 3
	case 2:
		o = o.With(faulty, Silent)
	case 3:
		o = o.With(faulty, func(r *ledger.Replica) coterie.Core {
			return sim.Replay(r, sim.ReplayConfig{Self: faulty, Nodes: r.IDs, Seed: seed})
		})
	}
	return o
}

// Swarm runs groups with every fault, and with twins, silent replicas and replicas that repeat old messages.
func Swarm(t *testing.T, p Protocol) {
	simtest.Seeds(t, testsize.N(20, 1000), func(t *testing.T, seed uint64) {
		require.NoError(t, NewCluster(p, stormy(seed)).Swarm())
	})
	simtest.RequireDeterministic(t, func(trace *sim.Trace) {
		o := stormy(1)
		o.Trace, o.Length = trace, 5*Timeout
		require.NoError(t, NewCluster(p, o).Swarm())
	})
}

// Suite runs the fixed scenarios that each protocol must pass.
func Suite(t *testing.T, p Protocol) {
	t.Run("groups of any size commit and then rest", func(t *testing.T) { commitAndRest(t, p) })
	t.Run("f+1 Byzantine replicas break agreement", func(t *testing.T) { tooManyTwins(t, p) })
	t.Run("a fork after two empty disks is reported", func(t *testing.T) { forkIsReported(t, p) })
	t.Run("the double votes of twins are reported", func(t *testing.T) { twinsAreReported(t, p) })
	t.Run("a late replica rejects a false snapshot and fetches a true one in two round trips", func(t *testing.T) { falseSnapshot(t, p) })
	t.Run("short chunks may come in any order", func(t *testing.T) { shortChunks(t, p) })
	t.Run("all replicas restart from snapshots", func(t *testing.T) { restartAll(t, p) })
	t.Run("a replica with an empty disk can propose", func(t *testing.T) { emptyDisk(t, p) })
	t.Run("a replica with an empty disk reads nothing stale", func(t *testing.T) { readAfterLostDisk(t, p) })
	t.Run("reads and unequal snapshots leave the log bounded", func(t *testing.T) { boundedLog(t, p) })
	t.Run("repeated long messages neither fill a slow link nor stop", func(t *testing.T) { longMessages(t, p) })
	t.Run("a leader cannot censor a replica", func(t *testing.T) { censorship(t, p) })
}

func commitAndRest(t *testing.T, p Protocol) {
	for _, n := range []int{1, 2, 4, 5} {
		c := NewCluster(p, Calm(n))
		require.NoError(t, c.Commit(ID(n-1), 10))
		require.NoError(t, c.World.Run(Timeout))
		before := c.Stats().Records
		require.NoError(t, c.World.Run(5*Timeout))
		require.Equal(t, before, c.Stats().Records)
		require.True(t, c.CaughtUp())
		require.Zero(t, c.Replicas["a"].Metrics().Rounds)
	}
}

func tooManyTwins(t *testing.T, p Protocol) {
	o := Calm(4)
	o.Twins = 2
	c := NewCluster(p, o)
	c.Route("d", "a", twin("a"))
	c.Route("d", "b", twin("b"))
	c.Partition([]coterie.NodeID{"a", "b", "c"})
	require.NoError(t, c.Commit("c", 1))
	require.ErrorContains(t, errors.Join(c.Commit("d", 1), c.Failed()), "agreement")
}

func forkIsReported(t *testing.T, p Protocol) {
	c := NewCluster(p, Calm(4))
	c.Partition([]coterie.NodeID{"a", "b", "c"})
	require.NoError(t, c.Commit("a", 1))
	c.Partition([]coterie.NodeID{"b", "c", "d"})
	c.Correct = []coterie.NodeID{"d"}
	clear(c.log)
	for _, id := range []coterie.NodeID{"b", "c"} {
		c.Crash(id)
		c.Wipe(id)
		c.Restart(id)
	}
	require.NoError(t, c.Commit("d", 3))
	c.Heal()
	require.NoError(t, c.RunUntil(func() bool { return c.Replicas["a"].Metrics().Diverged > 0 }, 5*Timeout))
}

// The twins lead, and each proposes its own command to the same replicas.
func twinsAreReported(t *testing.T, p Protocol) {
	o := Calm(4)
	o.Twins = 1
	c := NewCluster(p, o)
	c.Submit("a")
	c.Submit(twin("a"))
	require.NoError(t, c.RunUntil(func() bool { return c.Replicas["d"].Metrics().DoubleVotes > 0 }, 5*Timeout))
	require.NoError(t, c.Commit("d", 3))
	require.Zero(t, c.Replicas["d"].Metrics().Diverged, "one faulty replica is not a fork")
}

func falseSnapshot(t *testing.T, p Protocol) {
	o := Calm(4).With("a", func(r *ledger.Replica) coterie.Core {
		return sim.Equivocate(r, "a", func(_ coterie.NodeID, payload []byte) []byte {
			return bytes.Replace(payload, []byte("true state"), []byte("fake state"), 1)
		})
	})
	o.Padding = func(coterie.NodeID) string { return strings.Repeat("true state", 240_000) } // ten chunks
	c := NewCluster(p, o)
	c.Crash("d")
	for c.Replicas["a"].Metrics().Snapshots < 2 {
		require.NoError(t, c.Commit("b", 1))
	}
	require.NoError(t, c.World.Run(Timeout))
	c.Partition([]coterie.NodeID{"a", "d"})
	c.Restart("d")
	require.NoError(t, c.RunUntil(func() bool { return c.Replicas["d"].Metrics().BadSnapshots == 1 }, 5*Timeout))
	require.NoError(t, c.SetLinks(sim.Link{Latency: sim.Uniform(Timeout/6, Timeout/5), Duplicate: 0.2}))
	c.Heal()
	require.NoError(t, c.RunUntil(func() bool { return c.Replicas["d"].Metrics().Installs == 1 }, 2*Timeout))
	require.NoError(t, c.Commit("d", 1))
}

func shortChunks(t *testing.T, p Protocol) {
	o := Calm(4)
	o.Padding = func(coterie.NodeID) string { return strings.Repeat("true state", 30_000) } // two chunks
	c := NewCluster(p, o)
	c.Crash("d")
	for c.Replicas["a"].Metrics().Snapshots < 2 {
		require.NoError(t, c.Commit("b", 1))
	}
	for _, r := range c.Replicas {
		r.TooLarge(c.Now(), "d", 10_000)
	}
	require.NoError(t, c.SetLinks(sim.Link{Latency: sim.Uniform(time.Millisecond, Timeout/10), Reorder: 0.5, Duplicate: 0.2, Loss: 0.02}))
	c.Restart("d")
	require.NoError(t, c.RunUntil(func() bool { return c.Replicas["d"].Metrics().Installs == 1 }, 10*Timeout))
	require.Zero(t, c.Replicas["d"].Metrics().BadSnapshots)
}

func restartAll(t *testing.T, p Protocol) {
	c := NewCluster(p, Calm(4))
	for range 2 {
		require.NoError(t, c.Commit("b", 20))
		require.Positive(t, c.Replicas["b"].Metrics().Snapshots)
		for _, id := range c.IDs {
			c.Crash(id)
			c.Restart(id)
		}
		require.NoError(t, c.RunUntil(c.CaughtUp, 5*Timeout))
	}
}

func emptyDisk(t *testing.T, p Protocol) {
	c := NewCluster(p, Calm(4))
	require.NoError(t, c.Commit("d", 3))
	c.Crash("d")
	c.Wipe("d")
	c.Restart("d")
	require.NoError(t, c.RunUntil(c.CaughtUp, 5*Timeout))
	require.NoError(t, c.Commit("d", 3))
}

// The log holds the replica's first read from before the loss. That request must not pass for its first read after the loss.
func readAfterLostDisk(t *testing.T, p Protocol) {
	c := NewCluster(p, Calm(4))
	read := func() string {
		var outcome *consensus.Outcome
		c.App("d").(*consensus.Inline).Read([]byte("other"), func(o consensus.Outcome) { outcome = &o })
		require.NoError(t, c.RunUntil(func() bool { return outcome != nil }, 20*Timeout))
		require.NoError(t, outcome.Err)
		return string(outcome.Result)
	}
	require.Empty(t, read())
	require.NoError(t, c.Commit("b", 3))
	c.Crash("d")
	c.Wipe("d")
	c.Restart("d")
	require.Equal(t, "3", read())
}

func boundedLog(t *testing.T, p Protocol) {
	o := Calm(4)
	o.SnapshotBytes, o.Padding = 1000, func(id coterie.NodeID) string { return string(id) }
	c := NewCluster(p, o)
	for range 30 {
		c.operate(false)
		require.NoError(t, c.World.Run(Timeout/4))
	}
	require.Positive(t, c.Replicas["a"].Metrics().Unattested)
	names, err := c.Snapshots("a").Names()
	require.NoError(t, err)
	require.LessOrEqual(t, len(names), 2)
}

func longMessages(t *testing.T, p Protocol) {
	o := Calm(4)
	o.SnapshotBytes, o.Link = 1<<20, &sim.Link{Bandwidth: 50_000} // a command takes half a timeout
	c, committed := NewCluster(p, o), 0
	for i, outage := range []time.Duration{0, 0, 0, 40 * Timeout} {
		c.Partition([]coterie.NodeID{"d"})
		c.After(outage, c.Heal)
		c.App("d").(*consensus.Inline).Propose(consensus.Tag{}, fmt.Appendf(nil, "long=%5000d", i), func(o consensus.Outcome) {
			require.NoError(t, o.Err)
			committed++
		})
		require.NoError(t, c.RunUntil(func() bool { return committed > i }, outage+20*Timeout))
	}
}

// censor takes no requests of its peers.
type censor struct{ *ledger.Replica }

// Step drops requests.
func (c censor) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	if strings.HasPrefix(c.Describe(payload), "Request") {
		return nil
	}
	return c.Replica.Step(now, from, payload)
}

func censorship(t *testing.T, p Protocol) {
	o := Calm(4).With("a", func(r *ledger.Replica) coterie.Core { return censor{r} })
	o.Length = time.Hour
	c := NewCluster(p, o)
	c.Every(Timeout/10, func() { c.Submit("a") })
	require.NoError(t, c.Commit("c", 1))
	require.Less(t, c.Elapsed(), 3*Timeout)
}
