package coordinate

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport/sim"
)

func TestHeightsPredictPairsThatWereNeverMeasured(t *testing.T) {
	const n = 60
	random := rand.New(rand.NewPCG(1, 2))
	var truth, learned [n]Coordinate
	for i := range truth {
		truth[i] = Coordinate{position: [dimensions]float64{random.Float64() / 10, random.Float64() / 10}, height: random.Float64() / 20}
	}
	measured := func(i, j int) bool { return i != j && (i+j)%5 != 0 }
	for range 500 * n {
		if i, j := random.IntN(n), random.IntN(n); measured(i, j) {
			learned[i], _ = learned[i].Update(learned[j], truth[i].Distance(truth[j]), random)
		}
	}
	var misses []float64
	for i := range n {
		for j := range i {
			if !measured(i, j) {
				misses = append(misses, math.Abs(float64(learned[i].Distance(learned[j]))/float64(truth[i].Distance(truth[j]))-1))
			}
		}
	}
	slices.Sort(misses)
	require.Less(t, misses[len(misses)*9/10], 0.1)
}

// hashicorp/consul#3023, hashicorp/serf#488.
func TestInvalidCoordinatesAndRoundTripsAreRejectedAndNotPassedOn(t *testing.T) {
	tracker := NewTracker("a")
	before := tracker.Note()
	for _, x := range []float64{math.NaN(), math.Inf(1), math.Inf(-1), 1e30} {
		for _, c := range []Coordinate{{position: [dimensions]float64{3: x}}, {height: x}, {confidence: x}} {
			note, _ := c.MarshalBinary()
			tracker.Observe("b", time.Millisecond, note)
		}
	}
	for _, d := range []time.Duration{-1, 0, MaxRoundTrip + 1} {
		tracker.Observe("b", d, before)
		_, err := Coordinate{}.Update(Coordinate{}, d, nil)
		require.ErrorIs(t, err, ErrInvalid)
	}
	require.Equal(t, Metrics{Refused: 15}, tracker.Metrics())
	require.Equal(t, before, tracker.Note())
	require.Empty(t, tracker.peers)
}

func TestOneDelayedPacketMovesNothing(t *testing.T) {
	steady, delayed, note := NewTracker("a"), NewTracker("a"), NewTracker("b").Note()
	for _, d := range []time.Duration{time.Millisecond, time.Second, time.Millisecond} {
		steady.Observe("b", time.Millisecond, note)
		delayed.Observe("b", d, note)
	}
	require.Equal(t, steady.Note(), delayed.Note())
}

func TestPeersAreBounded(t *testing.T) {
	tracker, note := NewTracker("a"), NewTracker("b").Note()
	for i := range MaxPeers + 2 {
		tracker.Observe(coterie.NodeID(fmt.Sprint(i)), time.Millisecond, note)
	}
	require.Equal(t, MaxPeers, len(tracker.peers))
}

func TestSwimFeedsTheTrackersBesideAMemberWithoutOne(t *testing.T) {
	world, err := sim.New(sim.Config{Seed: 1})
	require.NoError(t, err)
	ids := []coterie.NodeID{"a", "b", "c", "plain"}
	trackers := map[coterie.NodeID]*Tracker{}
	for i, id := range ids {
		cfg := swim.Config{ID: id, Group: "test", Seed: uint64(i + 1), Seeds: ids[:min(i, 1)]}
		if id != "plain" {
			trackers[id] = NewTracker(id)
			cfg.RoundTrips = trackers[id]
		}
		core, err := swim.NewCore(cfg)
		require.NoError(t, err)
		require.NoError(t, world.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) { return core, nil }}))
		for j, other := range ids[:i] {
			require.NoError(t, world.SetLink(id, other, sim.Link{Latency: sim.Fixed(time.Duration(i-j) * 30 * time.Millisecond)}))
		}
	}
	require.NoError(t, world.Run(3*time.Minute))
	for id, want := range map[coterie.NodeID]time.Duration{"b": 31 * time.Millisecond, "c": 61 * time.Millisecond} {
		got, _ := trackers["a"].Distance(id)
		require.InEpsilon(t, want, got, 0.15)
	}
	_, known := trackers["a"].Distance("plain")
	require.False(t, known)
	m := world.Core("plain").(*swim.Core).Metrics()
	require.Zero(t, m.Malformed+m.Failed+m.ByStream)
}

func TestGoldenFormat(t *testing.T) {
	golden, err := os.ReadFile("testdata/coordinate.hex")
	require.NoError(t, err)
	want := Coordinate{[dimensions]float64{0.5, -0.25, 0, 1}, 0.125, 0.75}
	b, _ := want.MarshalBinary()
	require.Equal(t, string(golden), fmt.Sprintf("%x\n", b))
	var got Coordinate
	require.NoError(t, got.UnmarshalBinary(b))
	require.ErrorAs(t, got.UnmarshalBinary([]byte{2}), new(*coterie.FormatError))
	require.Equal(t, want, got)
}

func FuzzObserve(f *testing.F) {
	f.Add(NewTracker("b").Note(), int64(1))
	f.Fuzz(func(t *testing.T, note []byte, roundTrip int64) {
		tracker := NewTracker("a")
		for range 3 {
			tracker.Observe("b", time.Duration(roundTrip), note)
			require.NoError(t, new(Coordinate).UnmarshalBinary(tracker.Note()))
		}
	})
}
