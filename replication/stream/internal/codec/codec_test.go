package codec

import (
	"math"
	"math/big"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/wire"
)

func TestValuesComeBackEqual(t *testing.T) {
	type sample struct {
		A int8
		B uint64
		C float32
		D [2]string
		E map[int16][]byte
		F []*bool
		G []struct{}
	}
	rapid.Check(t, func(t *rapid.T) {
		value := rapid.Make[sample]().Draw(t, "value")
		clone, err := Clone(For[sample](""), value)
		require.NoError(t, err)
		require.Equal(t, value, clone)
	})
}

// awkward has values that gob or JSON would change.
type awkward struct {
	time.Time
	text        string
	zero        *int
	none, empty []int
	infinite    float64
	address     netip.Addr
	large       *big.Int
	set         map[[1]uint]bool
	next        *awkward
}

func TestFormat1KeepsAwkwardValues(t *testing.T) {
	value := awkward{time.Unix(1, 2).UTC(), "\xff", new(0), nil, []int{}, math.Inf(1), netip.IPv6Loopback(), big.NewInt(-5), map[[1]uint]bool{{3}: true}, new(awkward)}
	c, w, got := For[awkward](""), Writer{}, awkward{none: []int{1}}
	c.Write(&w, &value)
	testkit.EqualGolden(t, "format-1.golden", w.Bytes)
	r := wire.NewReader(w.Bytes)
	c.Read(&r, &got)
	require.NoError(t, r.Done())
	require.Equal(t, value, got)
	for n := range w.Bytes {
		r := wire.NewReader(w.Bytes[:n])
		c.Read(&r, &got)
		require.ErrorIs(t, r.Done(), wire.ErrMalformed)
	}
}

func TestCyclesAndInterfacesAreErrors(t *testing.T) {
	var value awkward
	value.next = &value
	_, err := Clone(For[awkward](""), value)
	require.ErrorContains(t, err, "cycle")
	require.ErrorContains(t, For[map[*int]int]("value").Err, "its keys hold a pointer")
	require.ErrorContains(t, For[struct{ errs []error }]("value").Err, "value.errs#0[] has the type error")
}

func TestTimesKeepTheirOffsets(t *testing.T) {
	times := []time.Time{{}, time.Unix(5, 6), time.Unix(-5, 0).In(time.FixedZone("", -60))}
	clone, err := Clone(For[[]time.Time](""), times)
	require.NoError(t, err)
	require.Equal(t, times, clone)
}
