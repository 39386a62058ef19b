package explore

import "slices"

// state is a cell for each node, then the budgets that are spent, then the turns for retries that have passed.
type state [maxNodes + 2]uint32

const chunkStates = 1 << 14

// states is the set of all states of the run, numbered in the order in which they were found. Each has the number of the
// state that it was found from. A first state has its own number there.
type states struct {
	width   int        // words that a state uses
	chunks  [][]uint32 // width+1 words a state, the last is the parent
	table   []uint32   // open addressing: a state's number + 1, or 0; the unused upper bits hold bits of the hash
	n       int
	fetched uint32 // keeps the compiler from removing the loads of prefetch
}

func newStates(width int) *states { return &states{width: width, table: make([]uint32, 1<<10)} }

func (s *states) words(i int) []uint32 {
	at := i % chunkStates * (s.width + 1)
	return s.chunks[i/chunkStates][at : at+s.width+1]
}

func (s *states) at(i int) (st state) {
	copy(st[:], s.words(i)[:s.width])
	return st
}

func (s *states) parent(i int) int { return int(s.words(i)[s.width]) }

// bytes is the memory in use.
func (s *states) bytes() int64 {
	return int64(len(s.table))*4 + int64(len(s.chunks))*chunkStates*int64(s.width+1)*4
}

// slot returns the first place of a state in the table. The tag spares most probes a look at the state itself.
func slot(words []uint32, mask uint64) (place uint64, tag uint32) {
	h := uint64(len(words))
	for _, w := range words {
		h = (h ^ uint64(w)) * 0x9e3779b97f4a7c15
		h ^= h >> 29
	}
	return h & mask, uint32(h >> 32 &^ mask)
}

// prefetch loads the places of several states. The processor then waits for these loads at once, not one by one.
func (s *states) prefetch(next []successor) {
	for i := range next {
		place, _ := slot(next[i].state[:s.width], uint64(len(s.table)-1))
		s.fetched += s.table[place]
	}
}

// find returns the number of a state. For a new state it returns -1, with a free place and the tag for that place.
func (s *states) find(st *state) (number int, place uint64, tag uint32) {
	words := st[:s.width]
	mask := uint64(len(s.table) - 1)
	for place, tag = slot(words, mask); s.table[place] != 0; place = (place + 1) & mask {
		if n := s.table[place] ^ tag; uint64(n) <= mask && slices.Equal(s.words(int(n) - 1)[:s.width], words) {
			return int(n) - 1, place, tag
		}
	}
	return -1, place, tag
}

// add reports whether a state is new.
func (s *states) add(st *state, parent int) bool {
	known, i, tag := s.find(st)
	if known >= 0 {
		return false
	}
	if s.n%chunkStates == 0 {
		s.chunks = append(s.chunks, make([]uint32, chunkStates*(s.width+1)))
	}
	s.n++
	s.table[i] = tag | uint32(s.n)
	to := s.words(s.n - 1)
	copy(to, st[:s.width])
	to[s.width] = uint32(parent)
	if s.n > len(s.table)/4*3 {
		s.grow()
	}
	return true
}

// grow makes the table again from the states, so that the old one and the new one need not exist together.
func (s *states) grow() {
	size := 2 * len(s.table)
	s.table = nil
	s.table = make([]uint32, size)
	mask := uint64(size - 1)
	for n := range s.n {
		i, tag := slot(s.words(n)[:s.width], mask)
		for s.table[i] != 0 {
			i = (i + 1) & mask
		}
		s.table[i] = tag | uint32(n+1)
	}
}
