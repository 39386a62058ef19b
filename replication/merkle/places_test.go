package merkle

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/bits"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// The constants of XXH64.
const (
	xx1 = 0x9e3779b185ebca87
	xx2 = 0xc2b2ae3d27d4eb4f
	xx3 = 0x165667b19e3779f9
	xx4 = 0x85ebca77c2b2ae63
	xx5 = 0x27d4eb2f165667c5
)

// keyAt makes the nth key of 16 bytes that stands at a place, by undoing XXH64 from its end: what an attacker can do.
func keyAt(place uint64, nth int) string {
	odd := func(p uint64) uint64 { // 1/p modulo 2^64, by Newton
		x := p
		for range 6 {
			x *= 2 - p*x
		}
		return x
	}
	h := place<<(64-placeBits) | uint64(nth&15)
	h ^= h >> 32
	h *= odd(xx3)
	h ^= h>>29 ^ h>>58
	h *= odd(xx2)
	h ^= h >> 33
	h = bits.RotateLeft64((h-xx4)*odd(xx1), -27)
	first := uint64(nth)
	before := bits.RotateLeft64(xx5+16^bits.RotateLeft64(first*xx2, 31)*xx1, 27)*xx1 + xx4
	second := bits.RotateLeft64((h^before)*odd(xx1), -31) * odd(xx2)
	key := binary.LittleEndian.AppendUint64(nil, first)
	return string(binary.LittleEndian.AppendUint64(key, second))
}

func TestKeyAt(t *testing.T) {
	for _, place := range []uint64{0, 1, 1 << 59, places - 1, 0x123456789abcdef} {
		for nth := range 40 {
			require.Equal(t, place, xxhash.Sum64String(keyAt(place, nth))>>(64-placeBits))
		}
	}
}

// drawCrowded draws two contents whose keys were chosen to stand at few places, near each other.
func drawCrowded(t *rapid.T) (a, b map[string]string) {
	a, b = map[string]string{}, map[string]string{}
	base := rapid.SampledFrom([]uint64{0, places - 4, 1 << 58}).Draw(t, "base")
	apart := rapid.SampledFrom([]uint64{0, 1, 3}).Draw(t, "apart")
	n := rapid.SampledFrom([]int{1, 2, 20, 300}).Draw(t, "keys")
	for i := range n {
		k := keyAt(base+apart*uint64(i%2), i)
		switch v := rapid.SampledFrom([]string{"same", "same", "left", "right", "both"}).Draw(t, "kind"); v {
		case "same":
			a[k], b[k] = v, v
		case "left":
			a[k] = v
		case "right":
			b[k] = v
		default:
			a[k], b[k] = "1", "2"
		}
	}
	return a, b
}

// Keys that share a place, or all bits of it but the last, are found to differ like any others.
func TestCrowdedPlaces(t *testing.T) {
	testsize.Checks(t, 150, 5000)
	rapid.Check(t, func(t *rapid.T) {
		a, b := drawCrowded(t)
		left, err := New(Config{})
		require.NoError(t, err)
		for k, v := range a {
			left.Set(k, []byte(v))
		}
		right, err := Build(Config{}, bytesOf(b))
		require.NoError(t, err)
		check(t, left, a)
		check(t, right, b)
		want := naive(a, b)
		require.Equal(t, want, maps.Collect(Diff(left, right)))
		got, _ := exchange(t, left, right)
		require.Equal(t, want, got)
		for k := range a {
			require.True(t, left.Delete(k))
		}
		check(t, left, nil)
		require.Nil(t, left.root().node)
	})
}

// The keys of one place are listed in one message, were it longer than others.
func TestListOfACrowdedPlace(t *testing.T) {
	b := map[string]string{"x": "1", "y": "1"}
	for i := range 4000 {
		b[keyAt(1<<58, i)] = "1"
		b[keyAt(1<<57+uint64(i), i)] = "1"
	}
	left, right := build(t, Config{}, nil), build(t, Config{}, b)
	left.Set("x", []byte("1"))
	delete(b, "x")
	x := NewExchange(left, 1)
	got := map[string]Side{}
	for !x.Done() {
		reply, err := Answer(right, x.Request())
		require.NoError(t, err)
		_, err = x.Receive(reply)
		require.NoError(t, err)
		for k, side := range x.Differences() {
			_, twice := got[k]
			require.False(t, twice)
			got[k] = side
		}
	}
	require.Equal(t, naive(nil, b), got)
}

// A million keys are built in another way than a few, and chosen ones lie unevenly in it.
func TestBuildOfMany(t *testing.T) {
	testsize.Long(t)
	for _, n := range []int{bucketItems - 1, bucketItems, bucketItems + 1, 30_000} {
		contents := map[string]string{}
		for i := range n {
			contents[fmt.Sprint(i)] = fmt.Sprint(i % 7)
		}
		check(t, build(t, Config{}, contents), contents)
		for i := range n {
			delete(contents, fmt.Sprint(i))
			contents[keyAt(uint64(i%3), i)] = "1"
		}
		contents[keyAt(places-1, 0)] = "1"
		check(t, build(t, Config{}, contents), contents)
	}
	_, err := Build(Config{}, func(yield func(string, []byte) bool) {
		_ = yield("x", nil) && yield("y", nil) && yield("x", []byte("1"))
	})
	require.ErrorContains(t, err, `duplicate key "x"`)
	_, err = Build(Config{Hash: 9}, bytesOf(nil))
	require.ErrorContains(t, err, "Config.Hash")
}

func bytesOf(contents map[string]string) func(func(string, []byte) bool) {
	return func(yield func(string, []byte) bool) {
		for k, v := range contents {
			if !yield(k, []byte(v)) {
				return
			}
		}
	}
}

// Both sides change while the names of a guessed place are in flight.
func TestGuessMeetsChangedTrees(t *testing.T) {
	guessed, neighbour := keyAt(7, 0), keyAt(7, 1)
	for _, crowd := range []bool{false, true} {
		a, b := build(t, Config{}, map[string]string{guessed: "1"}), build(t, Config{}, map[string]string{guessed: "2"})
		x, want := NewExchange(a, 1), map[string]Side{guessed: Left}
		for !x.Done() {
			reply, err := Answer(b, x.Request())
			require.NoError(t, err)
			_, err = x.Receive(reply)
			require.NoError(t, err)
			b.Delete(guessed)
			if crowd {
				a.Set(neighbour, nil)
				want[neighbour] = Left
			}
		}
		require.Equal(t, want, maps.Collect(x.Differences()))
		require.Equal(t, 1+len(want), x.Stats().Rounds)
	}
}
