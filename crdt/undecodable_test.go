package crdt_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
)

// What would not be read back is not written: a journal with it could not be replayed.
func TestNothingIsEncodedThatIsNotDecoded(t *testing.T) {
	for _, at := range []clock.Timestamp{{}, {Node: "a"}, {Time: clock.MaxTime + 1, Node: "a"}} {
		var r crdt.LWWRegister[string]
		r.Set(at, "x")
		_, _, found := r.Get()
		require.False(t, found, at)
		var m crdt.LWWMap[string, string]
		m.Put(at, "k", "x")
		m.Delete(at, "k")
		_, found = m.Time("k")
		require.False(t, found, at)
	}
	var r crdt.LWWRegister[string]
	r.Set(clock.Timestamp{Time: clock.MaxTime, Node: "a"}, "x")
	b, err := r.MarshalBinary()
	require.NoError(t, err)
	require.NoError(t, r.UnmarshalBinary(b))

	var f crdt.LWWRegister[float64]
	f.Set(clock.Timestamp{Time: 1, Node: "a"}, math.NaN())
	_, err = f.MarshalBinary()
	require.Error(t, err)
}

// cachedTime leaves its cache out of its encoding on purpose.
type cachedTime struct {
	clock.Timestamp
	Cache string
}

func (c cachedTime) AppendBinary(b []byte) ([]byte, error) { return c.Timestamp.AppendBinary(b) }

func TestElementWithItsOwnEncodingMayEmbedATimestamp(t *testing.T) {
	var r crdt.LWWRegister[cachedTime]
	r.Set(at(1, "a"), cachedTime{at(1, "a"), "x"})
	_, err := r.MarshalBinary()
	require.NoError(t, err)
}

type cachedAny[T any] struct {
	clock.Timestamp
	Cache T
}

func (c *cachedAny[T]) AppendBinary(b []byte) ([]byte, error) { return c.Timestamp.AppendBinary(b) }

func TestOnlyAnInheritedEncodingMustKeepAllFields(t *testing.T) {
	type event struct {
		clock.Timestamp
		Text string
	}
	var inherited crdt.LWWRegister[event]
	inherited.Set(at(1, "a"), event{at(1, "a"), ""})
	_, err := inherited.MarshalBinary()
	require.NoError(t, err)
	inherited.Set(at(2, "a"), event{at(1, "a"), "x"})
	_, err = inherited.MarshalBinary()
	require.ErrorContains(t, err, "would change Text")

	type outer struct {
		event
		cache int
	}
	var deeper crdt.LWWRegister[outer]
	for i, text := range []string{"", "x"} {
		deeper.Set(at(i+1, "a"), outer{event{at(1, "a"), text}, 1})
		_, err = deeper.MarshalBinary()
		require.Equal(t, text != "", err != nil, err)
	}

	var own crdt.LWWRegister[cachedAny[int]]
	own.Set(at(1, "a"), cachedAny[int]{at(1, "a"), 1})
	_, err = own.MarshalBinary()
	require.NoError(t, err)
}
