package hashring

import (
	"iter"
	"math"
	"math/bits"
	"slices"
)

// Range is a part of the hash space, both ends included.
type Range struct{ First, Last uint64 }

// Move describes the keys that pass from one node to another. From is the zero N if there was no node before. To is the
// zero N if there is no node now.
type Move[N comparable] struct {
	From, To   N
	Share      float64 // the share of the hash space that moves
	Ranges     []Range // the ranges of hashes that move, ascending; nil if the plan is not exact
	Partitions []int   // for two Tables of the same size: the partitions that move, ascending
}

// Plan lists the moves that turn one placement into another.
type Plan[N comparable] struct {
	Moves []Move[N] // sorted by the lowest hash of each move
	// Exact is true for Table, Ring and Maglev, because their owners change at known points of the hash space. It is
	// false for a Ring with a node whose weight is too small for one point. For the other schemes, shares are measured
	// on 2^20 hashes spread over the space. A share p has an error of about sqrt(p)/1000.
	Exact bool
}

// Share returns the part of the hash space that moves.
func (p Plan[N]) Share() (total float64) {
	for _, m := range p.Moves {
		total += m.Share
	}
	return total
}

// segmented is a placement whose nodes are constant within ranges of hashes.
type segmented interface {
	// segments yields each range's last hash, in rising order, up to the greatest hash. It is nil if the first n nodes change
	// within the ranges.
	segments(n int) iter.Seq[uint64]
}

// Diff returns the parts of the hash space that change their owner between two placements, with the old and the new
// owner. Both placements may use any scheme, and must not change during the call. To keep the old placement, use
// Table.Clone, or make a second Locator with the old nodes.
//
// If you keep several copies of each key, use [DiffN].
func Diff[N comparable](before, after Locator[N]) Plan[N] { return DiffN(before, after, 1) }

// DiffN is [Diff] for the n copies of LocateN. In each Move, To needs a new copy, and From no longer needs its copy. Take the data
// from any node of before.LocateN, and delete it at From after all new copies are complete.
//
// A key is in one Move for each copy that changes its node, so the Share of the plan is at most n. A new order of the same nodes
// is not a move. If a placement has fewer than n nodes, From or To may be the zero N.
//
// For n > 1 only Table and Ring give an exact plan. The other schemes are measured on 2^16 hashes, which can miss a small Move:
// to move their data, compare LocateN of each key. The plan is empty if n < 1.
//
// It costs two calls of LocateN for each partition, point or measured hash.
func DiffN[N comparable](before, after Locator[N], n int) Plan[N] {
	d := differ[N]{index: make(map[[2]N]int), before: holders(before, n), after: holders(after, n)}
	a, b := boundaries(before, n), boundaries(after, n)
	if a == nil || b == nil {
		d.sample(n)
		return Plan[N]{Moves: d.moves}
	}
	d.merge(a, b)
	one, ok := before.(*Table[N])
	two, ok2 := after.(*Table[N])
	if ok && ok2 && one.bits == two.bits {
		for i := range d.moves {
			d.moves[i].partitions(one)
		}
	}
	return Plan[N]{Moves: d.moves, Exact: true}
}

// boundaries returns the segments of a placement, or nil if it has none.
func boundaries[N comparable](l Locator[N], n int) iter.Seq[uint64] {
	if s, ok := l.(segmented); ok {
		return s.segments(n)
	}
	return nil
}

// holders returns LocateN as a function of the hash. A result is valid until the next call.
func holders[N comparable](l Locator[N], n int) func(hash uint64) []N {
	if n == 1 {
		owner := make([]N, 1)
		return func(hash uint64) []N {
			owner[0] = l.LocateHash(hash)
			return owner
		}
	}
	var members []member[N]
	for node := range l.Nodes() {
		members = append(members, member[N]{node: node, domains: l.Domains(node)})
	}
	var domains *topology[N]
	if slices.ContainsFunc(members, func(m member[N]) bool { return len(m.domains) > 0 }) {
		domains = newTopology(members)
	}
	return func(hash uint64) []N { return spread(l.Order(hash), n, domains) }
}

type differ[N comparable] struct {
	before, after func(hash uint64) []N
	index         map[[2]N]int
	moves         []Move[N]
}

// changes pairs the nodes that lose their copy of a hash with the nodes that gain one. It calls each with the Move of each pair.
func (d *differ[N]) changes(hash uint64, each func(*Move[N])) {
	before, after := d.before(hash), d.after(hash)
	if slices.Equal(before, after) {
		return
	}
	var none N
	lost := slices.DeleteFunc(slices.Clone(before), func(node N) bool { return slices.Contains(after, node) })
	for _, to := range after {
		switch {
		case slices.Contains(before, to):
		case len(lost) == 0:
			each(d.move(none, to))
		default:
			each(d.move(lost[0], to))
			lost = lost[1:]
		}
	}
	for _, from := range lost {
		each(d.move(from, none))
	}
}

// sample measures the shares on evenly spread hashes.
func (d *differ[N]) sample(n int) {
	width := 20
	if n != 1 { // the further nodes of a hash cost a pass over all nodes
		width = 16
	}
	samples := uint64(1) << width
	for i := range samples {
		d.changes(i<<(64-width)+mix(i)>>width, func(m *Move[N]) { m.Share += 1 / float64(samples) })
	}
}

func (d *differ[N]) move(from, to N) *Move[N] {
	i, ok := d.index[[2]N{from, to}]
	if !ok {
		i = len(d.moves)
		d.index[[2]N{from, to}] = i
		d.moves = append(d.moves, Move[N]{From: from, To: to})
	}
	return &d.moves[i]
}

// merge walks over both placements at once, from boundary to boundary.
func (d *differ[N]) merge(before, after iter.Seq[uint64]) {
	nextA, stopA := iter.Pull(before)
	defer stopA()
	nextB, stopB := iter.Pull(after)
	defer stopB()
	lastA, _ := nextA()
	lastB, _ := nextB()
	for first := uint64(0); ; {
		last := min(lastA, lastB)
		d.changes(last, func(m *Move[N]) { m.add(Range{first, last}) })
		if last == math.MaxUint64 {
			return
		}
		first = last + 1
		if lastA == last {
			lastA, _ = nextA()
		}
		if lastB == last {
			lastB, _ = nextB()
		}
	}
}

func (m *Move[N]) add(r Range) {
	m.Share += (float64(r.Last-r.First) + 1) / (1 << 63) / 2
	if n := len(m.Ranges); n > 0 && m.Ranges[n-1].Last+1 == r.First {
		m.Ranges[n-1].Last = r.Last
		return
	}
	m.Ranges = append(m.Ranges, r)
}

func (m *Move[N]) partitions(t *Table[N]) {
	for _, r := range m.Ranges {
		for p := t.Partition(r.First); p <= t.Partition(r.Last); p++ {
			m.Partitions = append(m.Partitions, p)
		}
	}
}

func (t *Table[N]) segments(int) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := range uint64(1) << t.bits {
			last := (i+1)<<(63-t.bits)<<1 - 1
			if !yield(last) {
				return
			}
		}
	}
}

func (r *Ring[N]) segments(int) iter.Seq[uint64] {
	p := r.placed.Load()
	if p.place.light != nil {
		return nil
	}
	return func(yield func(uint64) bool) {
		points := p.place.points
		place := uint64(math.MaxUint64)
		for _, point := range points {
			if at := point | (1<<rankBits - 1); at != place {
				place = at
				if !yield(place) {
					return
				}
			}
		}
		if len(points) == 0 || place != math.MaxUint64 {
			yield(math.MaxUint64)
		}
	}
}

func (m *Maglev[N]) segments(n int) iter.Seq[uint64] {
	if n > 1 { // its table has only the owners
		return nil
	}
	p := m.placed.Load()
	return func(yield func(uint64) bool) {
		for i := range p.place.owner {
			last := uint64(math.MaxUint64)
			if next := uint64(i) + 1; next < p.place.prime {
				quo, rem := bits.Div64(next, 0, p.place.prime) // next * 2^64 / prime
				last = quo
				if rem == 0 {
					last--
				}
			}
			if !yield(last) {
				return
			}
		}
	}
}
