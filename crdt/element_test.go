package crdt_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/clock"
	. "github.com/coterie-go/coterie/crdt" //nolint:revive // the laws are of its types, and read better without the name
)

// A time is one element, whatever its zone and its monotonic reading, in each type and after each encoding.
func TestTimesAreNormalised(t *testing.T) {
	now := time.Now()
	same := now.Round(0).In(time.FixedZone("CET", 3600))
	type visit struct {
		Who string
		At  time.Time
	}
	stamp := clock.Timestamp{Time: 1, Node: "a"}
	var or ORSet[time.Time]
	or.Add("a", now)
	require.True(t, or.Contains(same))
	or.Remove(same)
	require.Zero(t, or.Len())
	var rw RWSet[time.Time]
	rw.Add("a", now)
	require.True(t, rw.Contains(same))
	var g, back GSet[visit]
	g.Add(visit{"ann", now})
	require.True(t, g.Contains(visit{"ann", same}))
	b, err := g.MarshalBinary()
	require.NoError(t, err)
	require.NoError(t, back.UnmarshalBinary(b))
	require.True(t, back.Contains(visit{"ann", now}))
	var lww LWWMap[time.Time, time.Time]
	lww.Put(stamp, now, now)
	got, found := lww.Get(same)
	require.True(t, found)
	require.Equal(t, now.Round(0).UTC(), got)
	var om ORMap[time.Time, EWFlag]
	om.Update(now, func(f *EWFlag) EWFlag { return f.Enable("a") })
	require.True(t, om.Contains(same))
	om.Remove(same)
	require.Zero(t, om.Len())
}

// What would be another element after decoding is rejected by name; Add takes it without a panic.
func TestLossyElementsAreRejected(t *testing.T) {
	type hidden struct {
		Name string
		id   int
	}
	type outer struct{ In hidden }
	var s ORSet[outer]
	s.Add("a", outer{hidden{"x", 1}})
	_, err := s.MarshalBinary()
	require.ErrorContains(t, err, "crdt_test.outer")
	require.ErrorContains(t, err, "In.id")
	var u MVRegister[map[string]int]
	u.Set("a", map[string]int{"caf\xe9": 1})
	_, err = u.MarshalBinary()
	require.ErrorContains(t, err, "would change")
	require.ErrorContains(t, marshalValue(map[string]any{"k": "caf\xe9"}), "change k")
	var p GSet[*int]
	p.Add(new(int))
	_, err = p.MarshalBinary()
	require.ErrorContains(t, err, "a different element")
	var f LWWRegister[any]
	f.Set(clock.Timestamp{Time: 1, Node: "a"}, map[string]any{"n": 5, "list": []any{1.5, "x", nil}})
	_, err = f.MarshalBinary()
	require.NoError(t, err, "a number in an interface is a float afterwards, of the same value")
	f.Set(clock.Timestamp{Time: 2, Node: "a"}, math.Inf(1))
	_, err = f.MarshalBinary()
	require.Error(t, err)
}

func TestValuesThatDecodeDifferentlyAreRejected(t *testing.T) {
	type event struct {
		time.Time
		Name string
	}
	now := time.Now()
	require.ErrorContains(t, marshalValue(event{now, "launch"}), "change Name")
	require.ErrorContains(t, marshalValue([]event{{now, "launch"}}), "change 0.Name")
	require.NoError(t, marshalValue(event{Time: now}))
	require.NoError(t, marshalValue(map[string][]time.Time{"k": {now}}))
	for _, v := range []any{now, int64(1<<53 + 1), int64(-1<<53 - 1), uint64(math.MaxUint64), map[int]any{1: "x"}} {
		require.ErrorContains(t, marshalValue(map[string]any{"k": v}), "change k", "%T", v)
	}
	for _, v := range []any{0, int64(1 << 53), int64(math.MinInt64), uint64(1 << 63)} {
		require.NoError(t, marshalValue(map[string]any{"k": v}), v)
	}
}

func marshalValue[T any](v T) error {
	var r LWWRegister[T]
	_, err := r.Set(at(1, "a"), v).MarshalBinary()
	return err
}
