package replica

import (
	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/wire"
)

// NextEpoch begins another epoch. Its value comes from the last epoch and from facts of the current entry, which must be
// equal on all replicas. Two histories that part at an entry with different facts give different values of Entry.Unique.
func (m *Machine) NextEpoch(facts ...uint64) { m.Epoch = EpochAfter(m.Epoch, facts...) }

// EpochAfter returns the value of the next epoch. Before the first epoch, last is 0.
func EpochAfter(last uint64, facts ...uint64) uint64 {
	b := wire.AppendUint64(nil, last)
	for _, fact := range facts {
		b = wire.AppendUint64(b, fact)
	}
	return xxhash.Sum64(b)>>1 | 1 // with room for the index of every later entry, and never 0
}

// Unanimous is an event of a Byzantine group: all replicas have run this release at one moment. From then on the replica
// begins epochs, by [AlignedEpoch].
type Unanimous struct{}

const indexBits = 48

// AlignedEpoch makes an epoch for a Byzantine group of a random number. It returns an aligned epoch unchanged.
//
// A faulty replica may begin an epoch of its choice at any index. So the low bits of an epoch must be 0. They then hold the
// index in each Unique, and no sequence of epochs gives two of the first 2^48 entries the same Unique.
//
// The result is never 0, which means no epoch. Entries would then have no Unique, and ids could repeat after a restore.
func AlignedEpoch(random uint64) uint64 { return max(random&(1<<63-1)>>indexBits, 1) << indexBits }
