package gossip

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/internal/iblt"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// agedSet has enough past writers for sketches of the details 1 and 2. The first writer has several ranges.
func agedSet() (s crdt.ORSet[string]) {
	for n := range 1200 {
		s.Add(pastWriter(n%2*n), fmt.Sprint(n%900))
	}
	return s
}

// Lost deltas leave gaps in the contexts, removals that no context shows, and writers that only one side knows.
func TestSketchGivesTheResultOfTheDigest(t *testing.T) {
	testsize.OneGoroutine(t)
	testsize.Checks(t, 100, 1000)
	aged := agedSet()
	rapid.Check(t, func(t *rapid.T) {
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		sets := [2]crdt.ORSet[string]{aged.Clone(), aged.Clone()}
		changes := rapid.SampledFrom([]int{0, 1, 2, 20, 200}).Draw(t, "changes")
		for range changes {
			i, element := rng.IntN(2), fmt.Sprint(rng.IntN(1500))
			delta := sets[i].Remove(element)
			if rng.IntN(2) == 0 {
				delta.Merge(sets[i].Add(pastWriter(i+2*rng.IntN(3)), element))
			}
			if rng.IntN(3) == 0 {
				sets[1-i].Merge(delta)
			}
		}
		from, to := newSummaries(State(&sets[0])), newSummaries(State(&sets[1]))
		digest, err := to.digest()
		require.NoError(t, err)
		want, wantSame, err := from.compareDigest(digest)
		require.NoError(t, err)
		var sent int
		for detail := uint64(1); detail != 0; {
			sketch, err := to.sketch(detail)
			require.NoError(t, err)
			sent += len(sketch)
			got, same, more, err := from.missing(sketch)
			require.NoError(t, err)
			require.True(t, more > detail || (more == 0 && same == wantSame && bytes.Equal(want, got)))
			detail = more
		}
		require.Less(t, sent, len(digest)*4/3)
		require.True(t, changes > 2 || sent < len(digest)/3)
	})
}

func TestSketchAtOtherStates(t *testing.T) {
	sketch, err := newSummaries(State(new(agedSet()))).sketch(1)
	require.NoError(t, err)
	require.Equal(t, uint64(0xa8f84ce769e7d226), xxhash.Sum64(sketch), "nodes of different releases must fill tables alike")
	var young crdt.ORSet[string]
	young.Add("a", "x")
	for want, state := range map[uint64]Replicated{0: State(new(crdt.ORSet[string])), 4: State(&young), lastDetail: opaqueState{State(&young)}} {
		diff, same, more, err := newSummaries(state).missing(sketch)
		require.NoError(t, err)
		require.Empty(t, diff)
		require.False(t, same)
		require.Equal(t, want, more)
	}
}

// The fuzzer could not guess a checksum, so it chooses the numbers of one record of a known writer.
func FuzzSketch(f *testing.F) {
	s := newSummaries(State(new(agedSet())))
	f.Add([]byte{})
	f.Add(bytes.Repeat([]byte{0xff}, 16))
	f.Add(bytes.Repeat([]byte{0x7f}, 16))
	f.Fuzz(func(t *testing.T, numbers []byte) {
		sketch, err := s.sketch(1)
		require.NoError(t, err)
		var record iblt.Record
		binary.BigEndian.PutUint64(record[:], xxhash.Sum64String(string(pastWriter(0))))
		copy(record[8:], numbers)
		iblt.RecordTable(sketch[len(sketch)-int(cellsAt(1))*iblt.RecordCellBytes:]).Toggle(record)
		for _, summary := range [][]byte{sketch, append([]byte{summarySketch}, numbers...)} {
			diff, same, _, err := s.missing(summary)
			require.False(t, same)
			if err == nil && len(diff) > 0 {
				require.NoError(t, s.state.(checker).CheckBinary(diff))
			}
		}
	})
}
