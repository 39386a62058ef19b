package testsize

import (
	"iter"
	"math"
	"os"
	"strconv"
)

// FirstSeedVariable is the environment variable that moves every loop over seeds to other seeds.
const FirstSeedVariable = "COTERIE_FIRST_SEED"

// SeedVariable is the environment variable that selects one seed of a test kit.
const SeedVariable = "COTERIE_SEED"

// Reporter is the part of testing.TB that FirstSeed and Seeds need.
type Reporter interface {
	Helper()
	Logf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// FirstSeed returns the value of COTERIE_FIRST_SEED, or usual if the variable is not set.
func FirstSeed(t Reporter, usual uint64) uint64 {
	t.Helper()
	text := os.Getenv(FirstSeedVariable)
	if text == "" {
		return usual
	}
	first, err := strconv.ParseInt(text, 10, 64) // 63 bits, so that the last seed does not overflow
	if err != nil || first < 1 {
		t.Fatalf("%s=%q is not a seed: it must be a decimal number from 1 to %d", FirstSeedVariable, text, int64(math.MaxInt64))
	}
	t.Logf("the seeds begin at %s=%d", FirstSeedVariable, first) // .ci/search recognizes a seeded test by this line
	return uint64(first)
}

// Seeds yields N(usual, soak) consecutive seeds, from 0 or from COTERIE_FIRST_SEED. It is for cases that are too cheap for a
// subtest each; simulations use simtest.Seeds. A test that needs particular seeds, such as a search for a known bug, uses neither.
func Seeds(t Reporter, usual, soak int) iter.Seq[uint64] {
	t.Helper()
	return consecutive(FirstSeed(t, 0), N(usual, soak))
}

// KitSeeds yields the seeds of a public test kit, whose number is never reduced. These are n consecutive seeds, from 1 or from
// COTERIE_FIRST_SEED, or else COTERIE_SEED alone.
func KitSeeds(t Reporter, n int) iter.Seq[uint64] {
	t.Helper()
	text := os.Getenv(SeedVariable)
	if text == "" {
		return consecutive(FirstSeed(t, 1), n)
	}
	seed, err := strconv.ParseUint(text, 0, 64)
	if err != nil || seed == 0 {
		t.Fatalf("%s=%q is not a seed: it must be a number from 1", SeedVariable, text)
	}
	return consecutive(seed, 1)
}

func consecutive(first uint64, n int) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := range n {
			if !yield(first + uint64(i)) {
				return
			}
		}
	}
}

// FixedSample reports whether the loops over seeds run all their usual seeds. Only then may a test make a claim about the sample,
// such as "some run has a crash". Fewer seeds, or fresh ones, may miss such a case by chance.
func FixedSample() bool {
	return !Reduced() && os.Getenv(FirstSeedVariable) == "" && os.Getenv(SeedVariable) == ""
}
