package hashring

import (
	"errors"
	"iter"
	"math"
	"math/bits"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/valid"
)

// Table splits the hash space into a fixed number of partitions and stores the owner of each in a table. A lookup is
// one hash and one load for any number of nodes. The owner of a partition is found by weighted rendezvous hashing
// (Thaler and Ravishankar, 1998), without comparing every node for every partition. Each node draws partitions in its
// own endless random sequence, at a pace in proportion to its weight. The node that draws a partition first owns it.
// The time of a node's first draw of a partition depends only on the node and the partition. This has these effects:
//
//   - The owner depends on the set of nodes and weights, never on their history.
//   - A node that joins takes partitions from the others and moves none between them. When a node leaves, only its own
//     partitions move.
//   - The second node of LocateN becomes the owner when the first leaves, and so on for Config.Replicas nodes. The
//     nodes after them come in plain rendezvous order.
//
// A node's share of the partitions is in proportion to its weight, with a relative error of about 1/sqrt(partitions per
// node). With the default number, the fullest of 100 nodes is about 5% above the mean, and the fullest of 1,000 about
// 20%. Set Config.Partitions to a power of two near 1,000 times the expected number of nodes, such as 8,192 for 8 nodes. Set it
// once, because another number gives another placement.
//
// A change rebuilds the table. This takes about 0.5 us per partition for any number of changed nodes. It takes 9 to 12
// bytes per partition, or 1 to 4 with Config.Replicas 1.
//
// A Table is safe for concurrent use.
type Table[N comparable] struct {
	set[N, slots]
	bits     uint // the base-2 logarithm of the number of partitions
	replicas int
}

// slots holds the owners of the partitions: ranks in the sorted members, Replicas for each partition, in columns. The
// first column determines the speed of a lookup, so it uses the smallest possible integer type.
type slots struct {
	narrow []uint8  // up to 256 nodes
	wide   []uint16 // up to 65,536 nodes
	full   []uint32
	shift  uint
	more   []uint32 // the other columns; the entries of one partition are adjacent
	depth  int      // the number of columns in more
}

// NewTable returns a Table with the given nodes. The error names the wrong field of Config, or is ErrDuplicate.
func NewTable[N comparable](cfg Config[N], nodes ...N) (*Table[N], error) {
	n, err := cfg.naming()
	t := &Table[N]{}
	if err := errors.Join(err, t.size(cfg.Partitions, cfg.Replicas)); err != nil {
		return nil, err
	}
	return t, t.init(n, nodes, t.fill)
}

// Clone returns a Table with the same placement, without copying it. Later changes of one do not affect the other. Use
// it to keep the old placement for [Diff].
func (t *Table[N]) Clone() *Table[N] {
	c := &Table[N]{bits: t.bits, replicas: t.replicas}
	p := t.placed.Load()
	c.naming, c.build, c.members = t.naming, c.fill, p.members
	c.placed.Store(p)
	return c
}

func (t *Table[N]) size(partitions, replicas int) error {
	const defaultPartitions, defaultReplicas = 1 << 18, 3
	if partitions == 0 {
		partitions = defaultPartitions
	}
	if replicas == 0 {
		replicas = defaultReplicas
	}
	v := valid.New("hashring: Config.")
	v.Refuse(partitions < 1 || partitions > 1<<28 || bits.OnesCount(uint(partitions)) != 1,
		"Partitions %d is not a power of two up to 2^28", partitions)
	v.Refuse(replicas < 1 || replicas > 16, "Replicas %d is not within 1 and 16", replicas)
	if err := v.Err(); err != nil {
		return err
	}
	t.bits, t.replicas = uint(bits.TrailingZeros(uint(partitions))), replicas
	return nil
}

// Partitions returns the number of partitions.
func (t *Table[N]) Partitions() int { return 1 << t.bits }

// Partition returns the partition of a hash, counted from 0.
func (t *Table[N]) Partition(hash uint64) int { return int(hash >> 1 >> (63 - t.bits)) }

// Owner returns the node that owns a partition, or the zero N if there is no node or no such partition.
func (t *Table[N]) Owner(partition int) (owner N) {
	if partition < 0 || partition >= t.Partitions() {
		return owner
	}
	return t.LocateHash(uint64(partition) << (63 - t.bits) << 1)
}

// Locate returns the node that owns a key.
func (t *Table[N]) Locate(key string) N { return t.LocateHash(xxhash.Sum64String(key)) }

// LocateHash returns the node that owns a hash.
func (t *Table[N]) LocateHash(hash uint64) N {
	p := t.placed.Load()
	return p.nodes[p.place.owner(hash)]
}

func (s *slots) owner(hash uint64) uint32 {
	i := hash >> 1 >> s.shift
	switch {
	case s.narrow != nil:
		return uint32(s.narrow[i])
	case s.wide != nil:
		return uint32(s.wide[i])
	}
	return s.full[i]
}

// LocateN returns n nodes for a key, spread over the failure domains.
func (t *Table[N]) LocateN(key string, n int) []N {
	return spread(t.Order(xxhash.Sum64String(key)), n, t.naming.spreads(t.Domains))
}

// spreads returns domains if Config.Domains is set, and nil otherwise.
func (n naming[N]) spreads(domains func(N) []string) func(N) []string {
	if n.domains == nil {
		return nil
	}
	return domains
}

// Order yields all nodes in a hash's order of preference.
func (t *Table[N]) Order(hash uint64) iter.Seq[N] {
	p := t.placed.Load()
	return func(yield func(N) bool) {
		if len(p.members) == 0 {
			return
		}
		s := p.place
		first := int(s.owner(hash))
		slot := int(hash >> 1 >> s.shift)
		more := s.more[slot*s.depth : (slot+1)*s.depth]
		if !yield(p.nodes[first]) {
			return
		}
		for _, i := range more {
			if !yield(p.nodes[i]) {
				return
			}
		}
		taken := func(i int) bool {
			for _, m := range more {
				if int(m) == i {
					return true
				}
			}
			return i == first
		}
		for i := range rank(p.members, uint64(slot)) {
			if !taken(i) && !yield(p.nodes[i]) {
				return
			}
		}
	}
}

// draw is the state while the nodes draw partitions.
type draw struct {
	depth int
	shift uint
	when  []float64 // the first draws of each partition, sorted, depth side by side
	who   []uint32
	last  []float64 // the latest of when for each partition; apart, for it is all that most draws look at
	open  int       // partitions that lack a draw
}

// fill lets the nodes draw until no later draw can change the result.
func (t *Table[N]) fill(_ *placed[N, slots], members []member[N]) (*slots, error) {
	n := 1 << t.bits
	d := &draw{depth: max(min(t.replicas, len(members)), 1), shift: 63 - t.bits, open: n, last: make([]float64, n)}
	if len(members) > 0 {
		d.when, d.who = make([]float64, n*d.depth), make([]uint32, n*d.depth)
		for i := range d.when {
			d.when[i] = math.Inf(1)
		}
		for i := range d.last {
			d.last[i] = math.Inf(1)
		}
		run(d, members)
	}
	return d.columns(len(members)), nil
}

func run[N comparable](d *draw, members []member[N]) {
	streams := make([]stream, len(members))
	for i := range members {
		streams[i] = stream{hash: members[i].hash, weight: members[i].weight}
	}
	now := 0.0
	for d.open > 0 {
		pace := 0.0
		for i := range streams {
			if !streams[i].over() {
				pace += streams[i].weight
			}
		}
		now += float64(len(d.last)) / pace / 2
		for i := range streams {
			streams[i].until(d, uint32(i), uint64(streams[i].weight*now))
		}
	}
	latest := 0.0
	for _, t := range d.last {
		latest = max(latest, t)
	}
	for i := range streams {
		streams[i].until(d, uint32(i), uint64(streams[i].weight*latest)+1)
	}
}

// stream is one node's sequence of draws. Draw j comes at a random time within [j, j+1) of the node's own pace.
type stream struct {
	hash   uint64
	weight float64
	next   uint64

	// Only a node's first draw of a partition counts. A heavy node, or one of few nodes, can draw as often as there are
	// partitions. From then on it marks each partition that it draws, with one bit, and stops when all are marked.
	// Otherwise it would continue, with a million draws for each draw of a node with a millionth of its weight.
	seen []uint64
	left int // partitions not marked
}

func (s *stream) over() bool { return s.seen != nil && s.left == 0 }

func (s *stream) until(d *draw, node uint32, end uint64) {
	for ; s.next < end && !s.over(); s.next++ {
		x := mix(s.hash ^ mix(s.next))
		slot := x >> 1 >> d.shift
		if s.next >= uint64(len(d.last)) {
			if s.seen == nil {
				s.seen, s.left = make([]uint64, (len(d.last)+63)/64), len(d.last)
			}
			bit := uint64(1) << (slot & 63)
			if s.seen[slot>>6]&bit != 0 {
				continue
			}
			s.seen[slot>>6] |= bit
			s.left--
		}
		at := (float64(s.next) + float64(uint32(x))/(1<<32)) / s.weight
		if at <= d.last[slot] {
			d.take(int(slot), at, node)
		}
	}
}

// take records a draw among the first draws of its partition. If two draws have the same time, the lower rank comes
// first.
func (d *draw) take(slot int, at float64, node uint32) {
	when, who := d.when[slot*d.depth:(slot+1)*d.depth], d.who[slot*d.depth:(slot+1)*d.depth]
	i := 0
	for ; i < d.depth && (when[i] < at || when[i] == at && who[i] <= node); i++ {
		if who[i] == node {
			return // it has drawn this one before
		}
	}
	if i == d.depth {
		return
	}
	lacked := math.IsInf(when[d.depth-1], 1)
	copy(when[i+1:], when[i:])
	copy(who[i+1:], who[i:])
	when[i], who[i] = at, node
	d.last[slot] = when[d.depth-1]
	if lacked && !math.IsInf(d.last[slot], 1) {
		d.open--
	}
}

// columns converts the result into the layout for lookups.
func (d *draw) columns(nodes int) *slots {
	n := len(d.last)
	s := &slots{shift: d.shift}
	owner := func(i int) uint32 {
		if nodes == 0 {
			return 0
		}
		return d.who[i*d.depth]
	}
	switch {
	case nodes <= 1<<8:
		s.narrow = make([]uint8, n)
		for i := range n {
			s.narrow[i] = uint8(owner(i))
		}
	case nodes <= 1<<16:
		s.wide = make([]uint16, n)
		for i := range n {
			s.wide[i] = uint16(owner(i))
		}
	default:
		s.full = make([]uint32, n)
		for i := range n {
			s.full[i] = owner(i)
		}
	}
	if nodes > 0 {
		s.depth = d.depth - 1
		s.more = make([]uint32, 0, n*s.depth)
		for i := range n {
			s.more = append(s.more, d.who[i*d.depth+1:(i+1)*d.depth]...)
		}
	}
	return s
}
