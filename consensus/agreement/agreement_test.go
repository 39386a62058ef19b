package agreement

import (
	"bytes"
	"errors"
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

// group checks after each event that the correct nodes agree, also with their earlier incarnations.
type group struct {
	*swarmtest.Cluster
	correct int
	decided map[coterie.NodeID]bool
	value   string
}

func newGroup(o swarmtest.Options) *group {
	g := &group{Cluster: swarmtest.New(o), decided: map[coterie.NodeID]bool{}}
	g.Invariant("agreement", func(*sim.World) error { return g.Failed() })
	return g
}

// add adds a node, which is Byzantine if it has a function that alters its messages.
func (g *group) add(i int, core func() coterie.Core, alter func(to coterie.NodeID, payload []byte) []byte) {
	id := g.IDs[i]
	node := sim.Node{New: func(uint64) (coterie.Core, sim.App) {
		if alter != nil {
			return sim.Equivocate(core(), id, alter), nil
		}
		again := false
		return core(), sim.EventFunc(func(_ time.Time, event any) {
			value := string(event.(Decided).Value)
			if again || len(g.decided) > 0 && value != g.value {
				g.Broken("%s decides %q after %q", id, value, g.value)
			}
			g.decided[id], g.value, again = true, value, true
		})
	}}
	if ds, ok := core().(*DolevStrong); ok {
		node.Check = ds.Verify
	}
	if alter == nil {
		g.correct++
	}
	must(0, g.Add(id, node))
}

func (g *group) finish() error {
	return g.RunUntil(func() bool { return len(g.decided) == g.correct }, time.Minute)
}

func (g *group) config(i, faulty int) Config {
	keys := ledgertest.Configs(len(g.IDs))[i]
	return Config{
		ID: g.IDs[i], Nodes: g.IDs, Faulty: faulty, Sender: "a", Value: []byte("attack"), Default: []byte("retreat"),
		Start: g.Now().Add(-g.Elapsed()), Keys: keys.Keys, Key: keys.Key,
	}
}

func (g *group) benOr(i int, cfg BenOrConfig) *BenOr {
	cfg.ID, cfg.Nodes, cfg.Seed = g.IDs[i], g.IDs, g.Seed()
	return must(NewBenOr(cfg))
}

func TestBenOrAgreesUnderEveryFault(t *testing.T) {
	simtest.Seeds(t, testsize.N(100, 3000), func(t *testing.T, seed uint64) {
		link := sim.Link{Latency: sim.Uniform(time.Millisecond, 100*time.Millisecond), Loss: 0.1, Duplicate: 0.1}
		g := newGroup(swarmtest.Options{Nodes: 1 + int(seed%5), Seed: seed, Link: &link, Disk: &sim.Disk{Crash: 0.05}})
		var inputs []byte
		for i := range g.IDs {
			inputs = append(inputs, byte(g.Rand.IntN(2)))
			g.add(i, func() coterie.Core {
				return g.benOr(i, BenOrConfig{Faulty: (len(g.IDs) - 1) / 2, Input: inputs[i] == 1})
			}, nil)
		}
		require.NoError(t, g.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: g.IDs, Length: 2 * time.Second})))
		require.NoError(t, g.finish())
		require.Contains(t, inputs, g.value[0])
	})
}

func TestBenOrHelpsOneMoreRoundAfterDecision(t *testing.T) {
	simtest.Seeds(t, testsize.N(6, 1000), func(t *testing.T, seed uint64) {
		g := newGroup(swarmtest.Options{Nodes: 3, Seed: seed})
		for i := range g.IDs {
			g.add(i, func() coterie.Core { return g.benOr(i, BenOrConfig{Faulty: 1, Input: i == 0}) }, nil)
		}
		require.NoError(t, g.finish())
	})
}

func TestByzantineBenOrSurvivesFButNotFPlusOne(t *testing.T) {
	run := func(seed uint64, traitors int) error {
		g := newGroup(swarmtest.Options{Nodes: 6, Seed: seed})
		for i := range g.IDs {
			alter := func(to coterie.NodeID, payload []byte) []byte {
				b := must(decodeBallot(payload, ask))
				b.vote = to[0] % 2
				return b.encode()
			}
			if i >= traitors {
				alter = nil
			}
			g.add(i, func() coterie.Core { return g.benOr(i, BenOrConfig{Faulty: 1, Byzantine: true, Input: i%2 == 0}) }, alter)
		}
		return g.finish()
	}
	violated := false
	for seed := uint64(1); seed <= 60; seed++ {
		require.NoError(t, run(seed, 1))
		violated = violated || errors.As(run(seed, 2), new(*sim.ViolationError))
	}
	require.True(t, violated)
}

// oral runs OM(m) with random traitors, also where NewOM rejects m.
func oral(seed uint64, n, m, traitors int) error {
	g := newGroup(swarmtest.Options{Nodes: n, Seed: seed})
	cfg := g.config(0, 0)
	for rank, i := range g.Rand.Perm(n) {
		cfg.ID = g.IDs[i]
		c := must(NewOM(cfg))
		c.cfg.Faulty = m
		alter := func(to coterie.NodeID, payload []byte) []byte {
			if (uint64(to[0])+seed)%5 == 0 {
				return nil
			}
			message := must(c.decode(payload))
			message.value = [][]byte{cfg.Value, cfg.Default}[g.Rand.IntN(2)]
			return message.encode()
		}
		if rank >= traitors {
			alter = nil
		}
		g.add(i, func() coterie.Core { return c }, alter)
	}
	return g.finish() // a correct commander decides its own value, so agreement includes validity
}

func TestOMAgreesWithMoreThan3MNodes(t *testing.T) {
	for m, seeds := range []int{1, 40, 20, 2} {
		for seed := range testsize.Seeds(t, seeds, 200) {
			require.NoError(t, oral(seed+1, 3*m+1, m, m))
		}
	}
}

func TestOMFailsWith3MNodesOrOneMoreTraitor(t *testing.T) {
	for _, c := range []struct{ n, m, traitors int }{{3, 1, 1}, {6, 2, 2}, {4, 1, 2}} {
		var err error
		for seed := uint64(1); seed < 100 && err == nil; seed++ {
			err = oral(seed, c.n, c.m, c.traitors)
		}
		require.ErrorContains(t, err, "decides", "%+v", c)
	}
}

// chain returns a value with the signatures of a path.
func (g *group) chain(value string, path ...byte) []byte {
	m := relayed{path: path, value: []byte(value)}
	for _, node := range path {
		m.signatures = append(m.signatures, must(NewDolevStrong(g.config(int(node), 0))).sign(m.value)...)
	}
	return m.encode()
}

// The traitors, with the sender among them, show one correct node some values in one round.
func TestDolevStrongNeedsRSignaturesInRoundR(t *testing.T) {
	run := func(traitors []byte, round time.Duration, values ...string) (string, error) {
		g := newGroup(swarmtest.Options{Nodes: 5, Seed: 1})
		for i := len(traitors); i < 5; i++ {
			g.add(i, func() coterie.Core { return must(NewDolevStrong(g.config(i, 2))) }, nil)
		}
		require.NoError(t, g.World.Run(round*time.Second-time.Millisecond))
		for _, value := range values {
			g.Do("e", func(now time.Time, c coterie.Core) {
				must(0, c.Step(now, g.IDs[len(traitors)-1], g.chain(value, traitors...)))
			})
		}
		err := g.finish()
		return g.value, err
	}
	two := []byte{0, 1}
	require.Equal(t, "x", must(run(two, 1, "x")))
	require.Equal(t, "x", must(run(two, 2, "x")))
	require.Equal(t, "retreat", must(run(two, 3, "x")))
	require.Equal(t, "retreat", must(run(two, 2, "x", "y", "z")))
	_, err := run([]byte{0, 1, 2}, 3, "x")
	require.ErrorContains(t, err, "decides", "f+1 traitors")
}

func TestDolevStrongRejectsFalseChains(t *testing.T) {
	g := newGroup(swarmtest.Options{Nodes: 4, Seed: 1})
	cfg, good := g.config(3, 2), g.chain("value", 0, 1)
	c := must(NewDolevStrong(cfg))
	require.NoError(t, c.Verify("b", good))
	require.ErrorContains(t, c.Verify("b", g.chain("value", 2, 1)), "the sender first")
	require.ErrorContains(t, c.Verify("b", g.chain("value", 0, 1, 1)), "different nodes")
	require.Error(t, c.Verify("b", relayed{path: []byte{0, 9}, signatures: make([]byte, 128)}.encode()))
	require.ErrorContains(t, c.Verify("b", bytes.Replace(good, []byte("value"), []byte("other"), 1)), "signature")
	require.ErrorContains(t, c.Step(cfg.Start, "c", good), "does not lead")
	cfg.Start = cfg.Start.Add(time.Hour)
	require.ErrorContains(t, must(NewDolevStrong(cfg)).Verify("b", good), "signature", "of another run")
}

func TestRestartChangesNeitherValueNorDecision(t *testing.T) {
	simtest.RequireDeterministic(t, func(trace *sim.Trace) {
		g := newGroup(swarmtest.Options{Nodes: 3, Seed: 1, Trace: trace, Link: &sim.Link{Loss: 0.1, Duplicate: 0.2}})
		for i := range g.IDs {
			g.add(i, func() coterie.Core {
				cfg := g.config(i, 1)
				cfg.Value = []byte(g.Elapsed().String())
				return must(NewDolevStrong(cfg))
			}, nil)
		}
		for i := range 9 {
			require.NoError(t, g.World.Run(400*time.Millisecond))
			g.CrashFor(g.IDs[i%3], time.Millisecond)
		}
		require.NoError(t, g.finish())
		require.Equal(t, "0s", g.value)
	})
}

func TestConstructorsNameWrongFields(t *testing.T) {
	g := newGroup(swarmtest.Options{Nodes: 15, Seed: 1})
	_, err := NewOM(g.config(0, 4))
	require.ErrorContains(t, err, "Faulty 4 is over 3")
	_, err = NewOM(g.config(0, 5))
	require.ErrorContains(t, err, "15 nodes tolerate 0 to 4")
	_, err = NewBenOr(BenOrConfig{ID: "a", Nodes: g.IDs, Faulty: 3, Byzantine: true})
	require.ErrorContains(t, err, "15 nodes tolerate 0 to 2")
	_, err = NewDolevStrong(Config{Nodes: []coterie.NodeID{"a", "a"}, Value: make([]byte, MaxValueBytes+1), Round: -1})
	for _, field := range []string{"Nodes", "ID", "Sender", "Value", "Start", "Round", "Keys", "Key"} {
		require.ErrorContains(t, err, "Config."+field+" ")
	}
}

func TestBenOrBoundsVotesOfLaterSteps(t *testing.T) {
	g := newGroup(swarmtest.Options{Nodes: 3, Seed: 1})
	c := g.benOr(0, BenOrConfig{Faulty: 1})
	for step := range 100 {
		require.NoError(t, c.Step(g.Now(), "b", ballot{step: step}.encode()))
	}
	require.Len(t, c.votes, stepWindow)
}

func samples(g *group) [][]byte {
	return [][]byte{
		ballot{ask, abstain, 301}.encode(), ballot{decide, 1, 2}.encode(),
		relayed{path: []byte{0}, value: []byte("x")}.encode(), relayed{}.encode(), g.chain("x", 0),
	}
}

func TestFormats(t *testing.T) {
	swarmtest.RequireGolden(t, "formats.golden", nil, samples(newGroup(swarmtest.Options{Nodes: 4, Seed: 1})))
	require.ErrorAs(t, new(OM).Replay([]byte{format + 1}), new(*coterie.FormatError))
}

func FuzzInput(f *testing.F) {
	g := newGroup(swarmtest.Options{Nodes: 4, Seed: 1})
	for _, sample := range samples(g) {
		f.Add(sample)
	}
	cfg := g.config(1, 1)
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, c := range []coterie.Core{g.benOr(1, BenOrConfig{}), must(NewOM(cfg)), must(NewDolevStrong(cfg))} {
			_ = c.Replay(data)
			if c.Step(cfg.Start, "a", data) != nil {
				require.Empty(t, c.Ready().Save)
			}
			c.Tick(cfg.Start.Add(time.Hour))
		}
	})
}
