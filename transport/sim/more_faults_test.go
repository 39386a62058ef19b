package sim_test

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// moreKinds are the kinds that a schedule has only if its Limits name them.
var moreKinds = []sim.FaultKind{sim.FaultFar, sim.FaultFull, sim.FaultWipe, sim.FaultRewind, sim.FaultForeign}

func (b *bench) save(id coterie.NodeID, record string) {
	b.t.Helper()
	b.do(id, func(p *probe, _ time.Time) {
		p.Save([]byte(record))
		p.Emit("saved " + record)
	})
	b.run(50 * time.Millisecond)
}

func snapshot(w *sim.World, id coterie.NodeID, name, content string) error {
	f, err := w.Snapshots(id).Create(name)
	if err != nil {
		return err
	}
	if _, err := io.WriteString(f, content); err != nil {
		return err
	}
	return f.Close()
}

func TestFullDisk(t *testing.T) {
	b := newBench(t, fixed(), nil, "a", "b")
	b.save("a", "1")
	require.NoError(t, snapshot(b.World, "a", "old", "x"))
	begun, err := b.Snapshots("a").Create("begun")
	require.NoError(t, err)
	full := sim.Fault{Kind: sim.FaultFull, Nodes: []coterie.NodeID{"a"}, Duration: 10 * time.Second}
	require.NoError(t, b.Apply(sim.Schedule{full}))
	b.run(time.Millisecond)

	require.ErrorIs(t, snapshot(b.World, "a", "new", "x"), sim.ErrFull)
	require.ErrorIs(t, begun.Close(), sim.ErrFull)
	require.NoError(t, snapshot(b.World, "b", "new", "x"))
	names, err := b.Snapshots("a").Names()
	require.NoError(t, err)
	require.Equal(t, []string{"old"}, names)

	b.do("a", func(p *probe, _ time.Time) { p.Send("b", []byte("saves nothing")) })
	b.run(10 * time.Millisecond)
	require.Contains(t, b.probe("b").take(), "a saves nothing")

	b.events = nil
	b.do("a", func(p *probe, _ time.Time) {
		p.Save([]byte("2"))
		p.Send("b", []byte("rests on 2"))
		p.Emit("rests on 2")
	})
	require.False(t, b.Up("a"), "a host stops when its journal fails")
	b.run(9 * time.Second)
	require.NotContains(t, b.probe("b").take(), "a rests on 2")
	require.Empty(t, b.events)
	require.True(t, b.Up("a"), "it is started again, for it may do what needs no disk")
	b.do("a", func(p *probe, _ time.Time) { p.Save([]byte("3")) })
	require.False(t, b.Up("a"))

	b.run(time.Second) // the fault is over
	require.True(t, b.Up("a"))
	b.save("a", "4")
	require.Contains(t, b.events, "saved 4")
	require.NoError(t, snapshot(b.World, "a", "new", "x"))
}

func TestWipedDisk(t *testing.T) {
	b := newBench(t, fixed(), nil, "a", "b")
	b.save("a", "1")
	b.save("b", "1")
	require.NoError(t, snapshot(b.World, "a", "old", "x"))
	require.NoError(t, b.Apply(sim.Schedule{{Kind: sim.FaultWipe, Nodes: []coterie.NodeID{"a"}, Duration: time.Second}}))
	b.run(900 * time.Millisecond)
	require.False(t, b.Up("a"))
	b.run(200 * time.Millisecond)
	require.Equal(t, []string{"tick"}, b.probe("a").take())
	names, err := b.Snapshots("a").Names()
	require.NoError(t, err)
	require.Empty(t, names)
	require.Len(t, b.Records("b"), 1)
}

func TestDiskReturnsFromAnOlderCopy(t *testing.T) {
	b := newBench(t, fixed(), nil, "a")
	rewind := sim.Fault{At: time.Second, Age: 500 * time.Millisecond, Kind: sim.FaultRewind, Nodes: []coterie.NodeID{"a"}, Duration: time.Second}
	require.NoError(t, b.Apply(sim.Schedule{rewind}))
	b.save("a", "1")
	require.NoError(t, snapshot(b.World, "a", "s", "old"))
	b.run(700 * time.Millisecond)
	b.save("a", "2")
	require.NoError(t, snapshot(b.World, "a", "s", "new"))
	b.run(1500 * time.Millisecond)
	require.Equal(t, []string{"replay 1", "tick"}, b.probe("a").take())
	f, err := b.Snapshots("a").Open("s")
	require.NoError(t, err)
	content, err := io.ReadAll(f)
	require.NoError(t, err)
	require.Equal(t, "old", string(content))
}

func TestDiskCopyOfAnotherNode(t *testing.T) {
	b := newBench(t, fixed(), nil, "a", "b")
	b.save("a", "of a")
	b.save("b", "of b")
	backup := b.CopyDisk("a")
	b.save("a", "later")
	require.False(t, b.RestoreDisk("b", backup), "b is up")
	for range 2 { // a copy may be used again
		b.Crash("b")
		require.True(t, b.RestoreDisk("b", backup))
		b.Restart("b")
		b.save("b", "more")
		require.Equal(t, []string{"replay of a", "tick"}, b.probe("b").take())
	}
}

// twoClusters has two clusters on one network, whose nodes have the same names.
func twoClusters(t *testing.T) *bench {
	b := newBench(t, fixed(), nil, "a", "b")
	for _, name := range []coterie.NodeID{"a", "b"} {
		require.NoError(t, b.Add("x/"+name, sim.Node{Name: name, New: func(uint64) (coterie.Core, sim.App) { return &probe{}, nil }}))
	}
	b.run(time.Millisecond)
	b.probe("x/a").take()
	b.probe("x/b").take()
	return b
}

// reached returns the nodes that got what one node has sent to a name, and the sender's name.
func (b *bench) reached(from, name coterie.NodeID) (got []string) {
	b.do(from, func(p *probe, _ time.Time) { p.Send(name, []byte("m")) })
	b.run(10 * time.Millisecond)
	for _, id := range b.Nodes() {
		for _, call := range b.probe(id).take() {
			got = append(got, string(id)+" from "+call)
		}
	}
	return got
}

func TestClustersWithEqualNamesAreApart(t *testing.T) {
	b := twoClusters(t)
	require.Equal(t, []string{"b from a m"}, b.reached("a", "b"))
	require.Equal(t, []string{"x/b from a m"}, b.reached("x/a", "b"))
	require.Equal(t, []string{"x/a from a m"}, b.reached("x/a", "a"), "itself")
	require.ErrorContains(t, b.Add("x/c", sim.Node{Name: "d", New: func(uint64) (coterie.Core, sim.App) { return &probe{}, nil }}), "Node.Name")
}

func TestRouteToAWrongAddress(t *testing.T) {
	b := twoClusters(t)
	b.Route("a", "b", "x/b")
	require.Equal(t, []string{"x/b from a m"}, b.reached("a", "b"))
	require.Equal(t, []string{"x/a from b m"}, b.reached("x/b", "a"), "one way only")
	b.Route("a", "b", "b")
	require.Equal(t, []string{"b from a m"}, b.reached("a", "b"))
}

func TestForeignNodeAnswersUnderAKnownName(t *testing.T) {
	b := twoClusters(t)
	foreign := sim.Fault{Kind: sim.FaultForeign, Nodes: []coterie.NodeID{"a"}, To: []coterie.NodeID{"x/b"}, Duration: time.Second}
	require.NoError(t, b.Apply(sim.Schedule{foreign}))
	b.run(time.Millisecond)
	require.Equal(t, []string{"x/b from a m"}, b.reached("a", "b"))
	require.Equal(t, []string{"a from b m"}, b.reached("x/b", "a"))
	require.Equal(t, []string{"a from b m"}, b.reached("b", "a"))
	b.run(time.Second)
	require.Equal(t, []string{"b from a m"}, b.reached("a", "b"))
	require.NoError(t, b.Apply(sim.Schedule{foreign}))
	b.run(time.Millisecond)
	b.Heal()
	require.Equal(t, []string{"x/a from b m"}, b.reached("x/b", "a"))
}

func TestFarLinkTakesOneMegabyteASecond(t *testing.T) {
	b := newBench(t, fixed(), nil, "a", "b")
	require.NoError(t, b.Apply(sim.Schedule{{Kind: sim.FaultFar, Nodes: []coterie.NodeID{"a"}, Duration: 10 * time.Second}}))
	b.run(time.Millisecond)
	b.do("a", func(p *probe, _ time.Time) { p.Send("b", make([]byte, 2_000_000)) })
	b.run(2040 * time.Millisecond)
	require.Empty(t, b.probe("b").take())
	b.run(20 * time.Millisecond)
	require.Len(t, b.probe("b").take(), 1)
}

func TestClockOffByACentury(t *testing.T) {
	century := 100 * 365 * 24 * time.Hour
	b := newBench(t, sim.Config{MaxSkew: century}, nil, "a", "b")
	require.Greater(t, b.Clock("a").Skew().Abs(), 1000*time.Hour)
	b = newBench(t, fixed(), nil, "a")
	require.NoError(t, b.Apply(sim.Schedule{{Kind: sim.FaultJump, Nodes: []coterie.NodeID{"a"}, Jump: century, Duration: time.Second}}))
	b.run(time.Millisecond)
	require.Equal(t, century, b.Clock("a").Skew())
	b.run(time.Second)
	require.Zero(t, b.Clock("a").Skew())
	_, err := sim.New(sim.Config{Seed: 1, MaxSkew: 2 * century})
	require.ErrorContains(t, err, "MaxSkew")
}

func TestMoreKindsAreDrawnOnRequest(t *testing.T) {
	limits := sim.Limits{Nodes: []coterie.NodeID{"a", "b"}, Length: 5 * time.Second, Foreign: []coterie.NodeID{"x/a", "x/b"}, MaxDown: 1}
	usual := limits
	limits.Kinds = append(sim.FaultKinds(), moreKinds...)
	kinds := map[sim.FaultKind]int{}
	for seed := range testsize.Seeds(t, 200, 5000) {
		for _, f := range sim.DrawSchedule(seed, usual) {
			require.NotContains(t, moreKinds, f.Kind)
		}
		s := sim.DrawSchedule(seed, limits)
		lost := map[coterie.NodeID]bool{}
		for _, f := range s {
			kinds[f.Kind]++
			if f.Kind == sim.FaultWipe || f.Kind == sim.FaultRewind {
				lost[f.Nodes[0]] = true
				require.LessOrEqual(t, f.Age, f.At)
			}
		}
		require.LessOrEqual(t, len(lost), 1)
		roundTrip(t, s)
		require.NoError(t, twoClusters(t).Play(s))
	}
	for _, kind := range limits.Kinds {
		require.NotZero(t, kinds[kind], kind)
	}
	require.PanicsWithValue(t, "sim: Limits.Kinds has FaultForeign, but Limits.Foreign is empty", func() {
		sim.DrawSchedule(1, sim.Limits{Nodes: limits.Nodes, Kinds: moreKinds})
	})
}

func TestMoreKindsShrink(t *testing.T) {
	testsize.Checks(t, 50, 2000)
	limits := sim.Limits{
		Nodes: []coterie.NodeID{"a", "b"}, Length: 5 * time.Second, Kinds: moreKinds, Foreign: []coterie.NodeID{"x/a", "x/b"},
	}
	rapid.Check(t, func(rt *rapid.T) {
		s := simtest.Schedules(limits).Draw(rt, "schedule")
		require.False(rt, slices.ContainsFunc(s, func(f sim.Fault) bool { return !slices.Contains(moreKinds, f.Kind) }))
		require.NoError(rt, twoClusters(t).Play(s), "every drawn schedule can be applied")
	})
}

func TestMoreFaultsReadWell(t *testing.T) {
	require.Equal(t, `0s to 0s: far [a] to all
0s to 0s: full [a]
0s to 0s: wipe [a]
0s to 0s: rewind [a] by 1s
0s to 0s: foreign [a] and [x/b]
`, sim.Schedule{
		{Kind: sim.FaultFar, Nodes: []coterie.NodeID{"a"}},
		{Kind: sim.FaultFull, Nodes: []coterie.NodeID{"a"}},
		{Kind: sim.FaultWipe, Nodes: []coterie.NodeID{"a"}},
		{Kind: sim.FaultRewind, Nodes: []coterie.NodeID{"a"}, Age: time.Second},
		{Kind: sim.FaultForeign, Nodes: []coterie.NodeID{"a"}, To: []coterie.NodeID{"x/b"}},
	}.String())
}
