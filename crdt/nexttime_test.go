package crdt_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
)

func TestWriteAtNextTimeWinsOverMergedWrites(t *testing.T) {
	type replica struct {
		values   crdt.LWWMap[string, int]
		set      crdt.LWWSet[string]
		register crdt.LWWRegister[int]
	}
	base := time.Unix(1_700_000_000, 0)
	clocks := rapid.SampledFrom([]time.Time{base, base.Add(500 * time.Millisecond), base.Add(-time.Hour), {}})
	ids := rapid.SampledFrom([]coterie.NodeID{"a", "b", "c"})
	rapid.Check(t, func(t *rapid.T) {
		replicas := map[coterie.NodeID]*replica{"a": {}, "b": {}, "c": {}}
		for step := range 20 {
			id, now := ids.Draw(t, "id"), clocks.Draw(t, "now")
			if rapid.Bool().Draw(t, "restarts empty") {
				replicas[id] = &replica{}
			}
			r, peer := replicas[id], replicas[ids.Draw(t, "peer")]
			r.values.Merge(peer.values)
			r.set.Merge(peer.set)
			r.register.Merge(peer.register)

			peer.register.Merge(r.register.Set(r.register.NextTime(id, now), step))
			value, _, _ := peer.register.Get()
			require.Equal(t, step, value)

			puts := rapid.Bool().Draw(t, "puts")
			if puts {
				peer.values.Merge(r.values.Put(r.values.NextTime(id, now), "key", step))
				peer.set.Merge(r.set.Add(r.set.NextTime(id, now), "key"))
			} else {
				peer.values.Merge(r.values.Delete(r.values.NextTime(id, now), "key"))
				peer.set.Merge(r.set.Remove(r.set.NextTime(id, now), "key"))
			}
			value, found := peer.values.Get("key")
			require.Equal(t, puts, found)
			require.Equal(t, puts, peer.set.Contains("key"))
			require.True(t, !found || value == step)
		}
	})
}

func TestNextTimeSurvivesDecodingAndCollection(t *testing.T) {
	var m, decoded, merged crdt.LWWMap[string, int]
	m.Delete(clock.Timestamp{Time: 7, Node: "b"}, "key")
	encoding, err := m.MarshalBinary()
	require.NoError(t, err)
	require.NoError(t, decoded.UnmarshalBinary(encoding))
	require.Equal(t, 1, m.Stable(m.Context()))
	merged.Merge(m)
	for _, state := range []crdt.LWWMap[string, int]{m, m.Clone(), decoded, merged} {
		require.Equal(t, clock.Timestamp{Time: 8, Node: "a"}, state.NextTime("a", time.Time{}))
	}
}

func TestNextTimeIsATimeOfAnHLC(t *testing.T) {
	now := time.Unix(1_700_000_000, 12345)
	hlc, err := clock.NewHLC(clock.HLCConfig{Node: "a", Now: func() time.Time { return now }})
	require.NoError(t, err)
	var r crdt.LWWRegister[int]
	require.Equal(t, hlc.Now(), r.NextTime("a", now))

	last := clock.Timestamp{Time: clock.MaxTime, Node: "a"}
	r.Set(last, 1)
	require.Equal(t, last, r.NextTime("a", now))
}

func TestUnrelatedWritesInOneStepAreOrderedByID(t *testing.T) {
	var r crdt.LWWRegister[string]
	step := time.Unix(0, 1<<60)
	require.True(t, r.NextTime("a", step.Add(65*time.Microsecond)).Before(r.NextTime("b", step)))
	require.False(t, r.NextTime("a", step.Add(66*time.Microsecond)).Before(r.NextTime("b", step)))
}

func TestWriteWithANewIDArrivesAfterACollectionAndARestart(t *testing.T) {
	var m, peer crdt.LWWMap[string, int]
	now := time.Unix(1e9, 0)
	peer.Merge(m.Delete(m.NextTime("a", now.Add(time.Hour)), "key"))
	require.Equal(t, 2, m.Stable(m.Context())+peer.Stable(peer.Context()))
	require.NoError(t, m.UnmarshalBinary(bytesOf(t, m)))
	peer.Merge(m.Put(m.NextTime("a2", now), "other", 1))
	require.Equal(t, 1, peer.Len())
}
