package hashring

import "math"

// slots holds the owners of the partitions: ranks in the sorted members, Replicas for each partition, in columns. The
// first column determines the speed of a lookup, so it uses the smallest possible integer type. Published slots never change.
type slots struct {
	narrow []uint8  // up to 256 nodes
	wide   []uint16 // up to 65,536 nodes
	full   []uint32
	shift  uint
	more   []uint32 // the other columns; the entries of one partition are adjacent
	depth  int      // the number of columns in more

	// cutoffs has, for each partition, the time at which its last replica picked it. A node that picks the partition
	// later cannot become a replica.
	cutoffs []coarseTime
}

// coarseTime is the time of a pick, rounded down by less than 1%. Rounding keeps the order of times, but may make two
// times equal.
type coarseTime uint16

func coarse(at float64) coarseTime { return coarseTime(math.Float32bits(float32(at)) >> 16) }

// newSlots returns 2^bits partitions, in which rank 0 has every place.
func newSlots(bits uint, nodes, replicas int) *slots {
	n := 1 << bits
	s := &slots{shift: 63 - bits}
	switch {
	case nodes <= 1<<8:
		s.narrow = make([]uint8, n)
	case nodes <= 1<<16:
		s.wide = make([]uint16, n)
	default:
		s.full = make([]uint32, n)
	}
	if nodes > 0 {
		s.depth = min(replicas, nodes) - 1
		s.more = make([]uint32, n*s.depth)
		s.cutoffs = make([]coarseTime, n)
	}
	return s
}

func (s *slots) partitions() int { return 1 << (63 - s.shift) }

// owner returns the rank of the node that owns a hash.
func (s *slots) owner(hash uint64) uint32 { return s.first(hash >> 1 >> s.shift) }

// first returns the rank of the node that owns a partition.
func (s *slots) first(partition uint64) uint32 {
	switch {
	case s.narrow != nil:
		return uint32(s.narrow[partition])
	case s.wide != nil:
		return uint32(s.wide[partition])
	}
	return s.full[partition]
}

func (s *slots) setFirst(partition uint64, rank uint32) {
	switch {
	case s.narrow != nil:
		s.narrow[partition] = uint8(rank)
	case s.wide != nil:
		s.wide[partition] = uint16(rank)
	default:
		s.full[partition] = rank
	}
}
