package evict

// ticksPerTurn is the resolution of a recency: its clock ticks so often while a cache of n nodes gets n requests.
const ticksPerTurn = 32

// recency remembers when evicted keys were last requested. Its clock counts requests. A time has 16 bits, so an age wraps
// round after 2,048 requests for each node, which can cost one wrong choice. The zero value is ready to use.
type recency struct {
	now      uint16
	requests int      // since the last tick
	slots    []uint32 // 16 bits of a hash, and a time; a newer key replaces an older key
}

func (r *recency) advance(nodes int) {
	if r.requests++; r.requests >= nodes/ticksPerTurn {
		r.now, r.requests = r.now+1, 0
	}
}

func (r *recency) age(at uint16) int64 { return int64(r.now - at) }

func (r *recency) slot(hash uint32) (slot *uint32, mark uint32) {
	return &r.slots[uint64(hash)*uint64(len(r.slots))>>32], (hash*0x9e3779b1 | 1<<16) &^ 0xffff
}

// remember notes the time of a key. The table has two slots for each node, and starts empty when it must grow.
func (r *recency) remember(hash uint32, at uint16, nodes int) {
	if len(r.slots) <= 2*nodes {
		r.slots = make([]uint32, 2*nodes+nodes/4+1)
	}
	slot, mark := r.slot(hash)
	*slot = mark | uint32(at)
}

// gap returns the ticks since the last request of an evicted key, rounded up.
func (r *recency) gap(hash uint32) (ticks int64, known bool) {
	if r.slots == nil {
		return 0, false
	}
	slot, mark := r.slot(hash)
	return r.age(uint16(*slot)) + 1, *slot&^0xffff == mark
}
