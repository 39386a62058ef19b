package blockchain

import (
	"crypto/ed25519"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/ledgertest"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var (
	start  = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	ids    = []coterie.NodeID{"a", "b", "c"}
	keys   = ledgertest.Configs(3)
	stakes = Stake{"a": 5, "b": 3, "c": 2}
)

func config(i int, rule Rule) Config {
	return Config{
		ID: ids[i], Peers: ids, Genesis: start, Interval: time.Second, Rule: rule, HashRate: 20, Keys: keys[i].Keys, Key: keys[i].Key,
	}
}

// mine returns a branch from the genesis block, with the given times between its blocks.
func mine(c *Core, gaps ...time.Duration) (blocks []Block) {
	l := c.best[0]
	for _, gap := range gaps {
		b := Block{Parent: l.hash, Height: l.Height + 1, Time: l.Time + gap, Difficulty: c.sealer.difficulty(l), Producer: "b"}
		for !c.sealer.verify(b) {
			b.Nonce++
		}
		l, blocks = l.child("b", b), append(blocks, b)
	}
	return blocks
}

func deliver(c *Core, blocks ...Block) error {
	payload := c.encode(message{blocks: blocks})
	if err := c.Verify("b", payload); err != nil {
		return err
	}
	return c.Step(start.Add(time.Hour), "b", payload)
}

// network runs three nodes. Each application rebuilds the best branch from the events, which must fit together.
func network(o swarmtest.Options, configure func(i int) Config) (*swarmtest.Cluster, [][]Hash) {
	o.Nodes = len(ids)
	w, branches := swarmtest.New(o), make([][]Hash, len(ids))
	for i, id := range ids {
		follow := func(_ time.Time, event any) {
			change, ok := event.(Reorganized)
			if !ok {
				change.Applied = []Block{event.(Extended).Block}
			}
			for _, b := range change.Undone {
				if !slices.Equal(branches[i][b.Height:], []Hash{b.Hash()}) {
					w.Broken("%s undoes a block that is not its tip", id)
				}
				branches[i] = branches[i][:b.Height]
			}
			for _, b := range change.Applied {
				if !slices.Equal(branches[i][b.Height-1:], []Hash{b.Parent}) {
					w.Broken("%s applies a block that does not follow its tip", id)
				}
				branches[i] = append(branches[i], b.Hash())
			}
		}
		cfg := configure(i)
		cfg.Seed = o.Seed
		must(0, w.Add(id, sim.Node{Check: must(NewCore(cfg)).Verify, New: func(uint64) (coterie.Core, sim.App) {
			c := must(NewCore(cfg))
			branches[i] = []Hash{c.genesis}
			return c, sim.EventFunc(follow)
		}}))
	}
	w.Invariant("events", func(*sim.World) error { return w.Failed() })
	return w, branches
}

func submit(w *swarmtest.Cluster, id coterie.NodeID) (confirmations func() int) {
	must(0, w.Do(id, func(_ time.Time, c coterie.Core) { must(0, c.(*Core).Submit([]byte("pay"))) }))
	return func() int { return w.Core(id).(*Core).Confirmations([]byte("pay")) }
}

func TestNodesConvergeAfterEveryFault(t *testing.T) {
	rules := []Rule{Work{60, 10}, stakes, Delegated{stakes, map[coterie.NodeID]coterie.NodeID{"a": "a", "c": "b"}, 2}}
	run := func(t *testing.T, o swarmtest.Options) {
		o.DrawWeather(rand.New(rand.NewPCG(o.Seed, 1)))
		w, branches := network(o, func(i int) Config { return config(i, rules[o.Seed%3]) })
		require.NoError(t, w.Play(sim.DrawSchedule(o.Seed, sim.Limits{Nodes: ids, Length: 20 * time.Second})))
		confirmations := submit(w, "c")
		require.NoError(t, w.RunUntil(func() bool {
			return w.Up("c") && confirmations() > 0 && slices.Equal(branches[0], branches[1]) && slices.Equal(branches[0], branches[2])
		}, 20*time.Second))
		require.Zero(t, w.Stats().Rejected)
	}
	simtest.Seeds(t, testsize.N(9, 300), func(t *testing.T, seed uint64) { run(t, swarmtest.Options{Seed: seed}) })
	simtest.RequireDeterministic(t, func(trace *sim.Trace) { run(t, swarmtest.Options{Seed: 3, Trace: trace}) })
}

func TestMajorityUndoesDeepBlockWhoseTransactionWaitsAgain(t *testing.T) {
	w, _ := network(swarmtest.Options{Seed: 1}, func(i int) Config { return config(i, Work{Difficulty: 60}) })
	w.Partition([]coterie.NodeID{"c"})
	confirmations := submit(w, "c")
	require.NoError(t, w.RunUntil(func() bool { return confirmations() > 3*maxBlocks }, time.Hour))
	w.Heal()
	require.NoError(t, w.RunUntil(func() bool { return confirmations() == 0 }, 2*time.Second))
	require.NoError(t, w.RunUntil(func() bool { return confirmations() > 0 }, time.Minute))
}

func TestMostWorkWinsOverLongestBranch(t *testing.T) {
	c := must(NewCore(config(0, Work{16, 2})))
	long, heavy := mine(c, slices.Repeat([]time.Duration{time.Second}, 5)...), mine(c, 1, 1, 1)
	require.NoError(t, deliver(c, long...))
	require.Len(t, c.Ready().Events, 5)
	require.NoError(t, deliver(c, heavy...))
	slices.Reverse(long)
	require.Equal(t, []any{Reorganized{long, heavy}}, c.Ready().Events)
	require.Equal(t, 5, c.Stale())
}

func TestDifficultyCountsEveryInterval(t *testing.T) {
	c := must(NewCore(config(0, Work{16, 4})))
	for slow := range 8 {
		gaps := slices.Repeat([]time.Duration{time.Second}, 9)
		gaps[slow] += 4 * time.Second
		require.EqualValues(t, 8, mine(c, gaps...)[8].Difficulty, "interval %d doubles its window", slow)
	}
	require.EqualValues(t, 64, mine(c, 1, 1, 1, 1, 1)[4].Difficulty)
	require.EqualValues(t, 4, mine(c, time.Hour, 1, 1, 1, 1)[4].Difficulty)
}

func TestInvalidBlocksChangeNothing(t *testing.T) {
	c := must(NewCore(config(0, Work{Difficulty: 1000})))
	require.ErrorContains(t, deliver(c, mine(c, 5, -1)...), "time")
	b := mine(c, 1)[0]
	b.Transactions = [][]byte{{1}}
	require.ErrorContains(t, deliver(c, b), "proof")
	b.Difficulty = 1
	require.ErrorContains(t, deliver(c, b), "difficulty")
	require.NoError(t, deliver(c, mine(c, 2*time.Hour)...), "its time may come")
	other := must(NewCore(config(1, Work{Difficulty: 1})))
	require.ErrorIs(t, c.Verify("b", other.encode(message{})), errOtherChain)
	require.ErrorIs(t, c.Replay(blockRecord("b", mine(other, 1)[0])), errOtherChain)
	require.Len(t, c.links, 1)
}

func TestOnlyProducerSignsItsSlotAndOnlyOnce(t *testing.T) {
	rule := Stake{"b": 1, "c": 0}
	producer, c := must(NewCore(config(1, rule))), must(NewCore(config(0, rule)))
	producer.Tick(start.Add(5 * time.Second))
	b := producer.Tip()
	require.NoError(t, deliver(c, b))
	for _, b.Producer = range ids {
		b.Signature = ed25519.Sign(keys[2].Key, blockText(b))
		require.ErrorContains(t, deliver(c, b), "proof")
	}

	rival, restarted := must(NewCore(config(1, rule))), must(NewCore(config(1, rule)))
	require.NoError(t, restarted.Replay(producer.Ready().Save[0]))
	for slot := range time.Duration(2) {
		rival.Tick(start.Add((slot + 1) * time.Second))
		require.NoError(t, restarted.Replay(blockRecord("a", rival.Tip())))
	}
	restarted.Tick(start.Add(5 * time.Second))
	require.Equal(t, rival.Tip(), restarted.Tip())
}

func TestOnePeerFillsBoundedMemory(t *testing.T) {
	cfg := config(0, Work{Difficulty: 1})
	cfg.MaxForkBytes = 1000
	c := must(NewCore(cfg))
	for i := range 300 {
		m := message{blocks: mine(c, time.Duration(i+1)), transactions: [][]byte{fmt.Appendf(nil, "%4096d", i)}}
		require.NoError(t, c.Step(start, "b", c.encode(m)))
	}
	require.Equal(t, 3, c.Stale())
	require.Len(t, c.pool.queue, maxPoolBytes/(4096+overhead))
	require.NoError(t, c.Submit(make([]byte, MaxTransactionBytes)))
	require.ErrorIs(t, c.Submit(make([]byte, MaxTransactionBytes+1)), coterie.ErrTooLarge)
}

func TestPeerBeyondMaxForkBytesStillBringsWinningBranch(t *testing.T) {
	cfg := config(0, Work{Difficulty: 1})
	cfg.MaxForkBytes = 1
	c := must(NewCore(cfg))
	require.NoError(t, deliver(c, mine(c, 1)...))
	require.NoError(t, deliver(c, mine(c, 2, 2*time.Hour)...))
	require.Zero(t, c.Stale(), "a block of the future wins nothing")
	winner := mine(c, 3, 1)
	require.NoError(t, deliver(c, winner...))
	require.Equal(t, winner[1], c.Tip())
}

func TestNewCoreNamesWrongFields(t *testing.T) {
	_, err := NewCore(Config{Interval: -1, HashRate: -1, MaxForkBytes: -1})
	for _, field := range []string{"ID", "Rule", "Genesis", "Interval", "HashRate", "MaxForkBytes"} {
		require.ErrorContains(t, err, "Config."+field)
	}
	for text, rule := range map[string]Rule{
		"Difficulty": Work{}, "is 0": Stake{}, "64 bits": Stake{"a": 1 << 63, "b": 1 << 63}, "Keys": Stake{"z": 1},
		"Seats": Delegated{Stake: stakes},
	} {
		_, err := NewCore(config(0, rule))
		require.ErrorContains(t, err, text)
	}
}

func samples() (payloads [][]byte) {
	for _, rule := range []Rule{Work{Difficulty: 1}, Stake{"b": 1}} {
		c := must(NewCore(config(1, rule)))
		must(0, c.Submit([]byte("x")))
		c.Tick(start.Add(time.Second))
		payloads = append(payloads, c.Ready().Save[0], c.encode(message{c.locator(), []Block{c.Tip()}, [][]byte{{7}}}))
	}
	return append(payloads, vote(1, 2, 3).record())
}

func TestFormats(t *testing.T) {
	swarmtest.RequireGolden(t, "formats.golden", nil, samples())
	require.ErrorAs(t, new(Core).Replay([]byte{format + 1}), new(*coterie.FormatError))
}

func FuzzInput(f *testing.F) {
	for _, sample := range samples() {
		f.Add(sample)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_ = must(NewSlasher(SlasherConfig{Keys: keys[0].Keys})).replay(data)
		for _, rule := range []Rule{Work{Difficulty: 1}, Stake{"b": 1}} {
			c := must(NewCore(config(0, rule)))
			_, _ = c.Replay(data), c.Verify("b", data)
			err := c.Step(start.Add(time.Hour), "b", data)
			require.True(t, len(c.Ready().Save) == 0 || err == nil)
		}
	})
}

func TestMinerGoesOnAfterABlockFromAFastClock(t *testing.T) {
	c, now := must(NewCore(config(0, Work{Difficulty: 1}))), start.Add(time.Hour)
	fast := mine(c, time.Hour+c.cfg.Interval/2)[0]
	require.NoError(t, deliver(c, fast))
	c.Tick(now)
	require.Equal(t, fast.Hash(), c.Tip().Parent)

	peer := must(NewCore(config(2, Work{Difficulty: 1})))
	require.NoError(t, peer.Step(now.Add(time.Millisecond), "a", c.encode(message{blocks: []Block{fast, c.Tip()}})))
	require.Equal(t, c.Tip(), peer.Tip())
}

func TestMinerGoesOnAfterItsOwnClockWasAhead(t *testing.T) {
	c, now := must(NewCore(config(0, Work{Difficulty: 1}))), start.Add(time.Hour)
	c.Tick(now.Add(30 * 24 * time.Hour))
	c.Tick(now)
	require.EqualValues(t, 1, c.Tip().Height, "the peers would drop each block of this branch")
	require.NoError(t, deliver(c, mine(c, 1, 1)...))
	c.Tick(now)
	require.EqualValues(t, 3, c.Tip().Height)
	require.Equal(t, time.Hour, c.Tip().Time)
}
