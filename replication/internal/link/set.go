package link

import (
	"slices"
	"sort"

	"github.com/coterie-go/coterie/internal/wire"
)

// MaxNumber is the highest number that a Set holds. Sums of two such numbers do not overflow.
const MaxNumber = 1 << 62

// Range is the numbers from First to Last, both included.
type Range struct{ First, Last uint64 }

// Set holds message numbers from 1 to MaxNumber as sorted ranges with gaps between them. The zero value is empty.
type Set []Range

// find returns the index of the first range that ends at n or later.
func (s *Set) find(n uint64) int {
	return sort.Search(len(*s), func(i int) bool { return (*s)[i].Last >= n })
}

// Has reports whether the set holds n.
func (s *Set) Has(n uint64) bool {
	i := s.find(n)
	return i < len(*s) && (*s)[i].First <= n
}

// Floor returns the highest n for which the set holds all numbers from 1 to n.
func (s *Set) Floor() uint64 {
	if len(*s) == 0 || (*s)[0].First > 1 {
		return 0
	}
	return (*s)[0].Last
}

// Add adds n and reports whether it was new.
func (s *Set) Add(n uint64) bool {
	if s.Has(n) {
		return false
	}
	s.AddRange(Range{n, n})
	return true
}

// AddRange adds all numbers of a range.
func (s *Set) AddRange(r Range) {
	if n := len(*s); n > 0 && (*s)[n-1].Last+1 == r.First { // messages usually come in order
		(*s)[n-1].Last = r.Last
		return
	}
	from := s.find(r.First - 1)
	to := from
	for ; to < len(*s) && (*s)[to].First <= r.Last+1; to++ {
		r = Range{min(r.First, (*s)[to].First), max(r.Last, (*s)[to].Last)}
	}
	*s = slices.Replace(*s, from, to, r)
}

// Append appends the encoding that ReadSet reads.
func (s *Set) Append(b []byte) []byte {
	b = wire.AppendUvarint(b, uint64(len(*s)))
	for _, r := range *s {
		b = wire.AppendUvarint(wire.AppendUvarint(b, r.First), r.Last)
	}
	return b
}

// ReadSet reads a Set.
func ReadSet(r *wire.Reader) (s Set) {
	least := uint64(1)
	for range r.Count(2) {
		next := Range{r.Uvarint(), r.Uvarint()}
		if next.First < least || next.Last < next.First || next.Last > MaxNumber {
			r.Fail("range %v is out of order", next)
			return nil
		}
		s, least = append(s, next), next.Last+2
	}
	return s
}
