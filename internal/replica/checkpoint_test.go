package replica

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/compaction"
)

// snapshotsAt returns the numbers of the checkpoints at which a state of a size takes snapshots. The replica has missed the
// checkpoints before first. Each gap is the number of entries before a checkpoint.
func snapshotsAt(size int64, gaps []uint64, first int) (taken []int) {
	m := &Machine{Methods: Methods{CheckpointBytes: 1}, Epoch: 1, growth: compaction.Growth{State: size}}
	for i, gap := range gaps {
		if m.Index += gap; i < first {
			m.checkpoints.last = m.Index
		} else if m.Checkpoint() {
			m.checkpoints.skipped = 0
			taken = append(taken, i)
		}
	}
	return taken
}

func TestCheckpointsBoundTheLogWhateverTheEntries(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		size, gaps := rapid.Int64Range(1, 20).Draw(t, "size"), rapid.SliceOfN(rapid.Uint64Range(1, 1<<20), 100, 100).Draw(t, "gaps")
		last := -1
		for _, i := range append(snapshotsAt(size, gaps, 0), len(gaps)) {
			require.LessOrEqual(t, int64(i-last), 2*size)
			last = i
		}
	})
}

func TestReplicasMeetAtSnapshotsWhateverTheyHaveMissed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		size, gaps := rapid.Int64Range(2, 20).Draw(t, "size"), make([]uint64, 200)
		gap := rapid.Uint64Range(1, 1<<20).Draw(t, "gap")
		for i := range gaps {
			gaps[i] = gap
		}
		others := snapshotsAt(size, gaps, 0)
		require.LessOrEqual(t, int64(len(others)), 2*int64(len(gaps))/size+1, "the snapshots write at most twice as much as the log")
		first := rapid.IntRange(0, others[0]).Draw(t, "first")
		require.Subset(t, snapshotsAt(rapid.Int64Range(0, size).Draw(t, "known size"), gaps, first), others)
	})
}

func TestCheckpointAfterLargeEntriesIsNotSkipped(t *testing.T) {
	m := &Machine{Methods: Methods{CheckpointBytes: 1}, Epoch: 1, growth: compaction.Growth{State: 1000}}
	for range 10 {
		require.NoError(t, m.Advance(m.Index+1, 1, func(int) (int, error) { return 1000, nil }))
		require.True(t, m.Checkpoint())
		m.checkpoints.skipped = 0
	}
}
