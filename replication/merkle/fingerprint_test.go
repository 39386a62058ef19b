package merkle

import (
	"math/big"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func drawResidue(t *rapid.T, name string) uint64 {
	return rapid.OneOf(rapid.Uint64Range(0, prime-1), rapid.SampledFrom([]uint64{0, 1, 2, prime - 2, prime - 1})).Draw(t, name)
}

// The field's operations are those of math/big.
func TestField(t *testing.T) {
	testsize.Checks(t, 2000, 100_000)
	p := new(big.Int).SetUint64(prime)
	require.True(t, p.ProbablyPrime(20))
	rapid.Check(t, func(t *rapid.T) {
		a, b := drawResidue(t, "a"), drawResidue(t, "b")
		x, y := new(big.Int).SetUint64(a), new(big.Int).SetUint64(b)
		mod := func(z *big.Int) uint64 { return z.Mod(z, p).Uint64() }
		require.Equal(t, mod(new(big.Int).Add(x, y)), addMod(a, b))
		require.Equal(t, mod(new(big.Int).Sub(x, y)), subMod(a, b))
		require.Equal(t, mod(new(big.Int).Mul(x, y)), mulMod(a, b))
		if a != 0 {
			require.Equal(t, uint64(1), mulMod(a, inverse(a)))
		}
	})
}

// The place of a single differing key is the quotient of the sums, whichever way it differs.
func TestPlaceOfASingleKey(t *testing.T) {
	testsize.Checks(t, 1000, 50_000)
	rapid.Check(t, func(t *rapid.T) {
		place := rapid.Uint64Range(0, places-1).Draw(t, "place")
		a, b := Digest(rapid.Uint64Range(1, prime-1).Draw(t, "a")), Digest(rapid.Uint64Range(1, prime-1).Draw(t, "b"))
		for _, d := range []Fingerprint{
			one(place, a), Fingerprint{}.minus(one(place, a)), one(place, a).minus(one(place, b)),
		} {
			got, ok := d.place()
			require.Equal(t, a != b || d.Count != 0, ok)
			if ok {
				require.Equal(t, place, got)
			}
		}
	})
}

func TestDigestsAreResidues(t *testing.T) {
	require.Equal(t, Digest(1), toDigest(0))
	require.Equal(t, Digest(prime-1), toDigest(1<<64-1))
}
