package explore

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
)

// visit encodes a reference, and reports whether the memory behind it is new. Addresses differ between two equal states,
// so a reference counts by the order in which the encoding has met its place.
func (f *fingerprint) visit(v reflect.Value, size uintptr) bool {
	if v.IsNil() {
		f.number(0)
		return false
	}
	f.visits++
	at := place{v.Pointer(), size, v.Type()}
	if n, ok := f.seen[at]; ok {
		f.number(n)
		return false
	}
	f.seen[at], f.places = uint64(len(f.places))+2, append(f.places, at)
	f.number(1)
	return true
}

// addOverlaps encodes which places share memory: a pointer to an element of a slice, or two parts of one array.
// A write through one of them changes the other.
func (f *fingerprint) addOverlaps() {
	order := make([]int, len(f.places))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Or(cmp.Compare(f.places[a].at, f.places[b].at), a-b) })
	var overlaps [][3]uint64 // a place, the lowest place of its block of memory, and the distance between them
	lowest, end := 0, uintptr(0)
	for _, i := range order {
		p := f.places[i]
		if p.at < end {
			overlaps = append(overlaps, [3]uint64{uint64(i), uint64(lowest), uint64(p.at - f.places[lowest].at)})
		} else {
			lowest = i
		}
		end = max(end, p.at+p.size)
	}
	slices.SortFunc(overlaps, func(a, b [3]uint64) int { return cmp.Compare(a[0], b[0]) })
	for _, o := range overlaps {
		for _, n := range o {
			f.number(n)
		}
	}
}

// entry is an entry of a map, with the text that gives it its rank.
type entry struct {
	rank       string
	key, value reflect.Value
}

// laterMap is a map that is encoded after all other values, when most of its keys have their numbers.
type laterMap struct {
	within  string
	entries []entry
}

// try returns the bytes that encode writes, and takes them back.
func (f *fingerprint) try(encode func()) string {
	buf, places, later := len(f.buf), len(f.places), len(f.later)
	encode()
	text := string(f.buf[buf:])
	for _, p := range f.places[places:] {
		delete(f.seen, p)
	}
	f.buf, f.places, f.later = f.buf[:buf], f.places[:places], f.later[:later]
	return text
}

// rank sorts entries by their trial encodings, and reports whether two of them are equal.
func (f *fingerprint) rank(entries []entry, encode func(entry)) (tie bool) {
	for i := range entries {
		entries[i].rank = f.try(func() { encode(entries[i]) })
	}
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.rank, b.rank) })
	for i := 1; i < len(entries) && !tie; i++ {
		tie = entries[i-1].rank == entries[i].rank
	}
	return tie
}

// addMap writes the entries in the order of their encoded keys. If the keys hold references, the map waits for addLater.
func (f *fingerprint) addMap(v reflect.Value) {
	if !f.visit(v, 1) {
		return
	}
	f.number(uint64(v.Len()))
	entries := make([]entry, 0, v.Len())
	for iter := v.MapRange(); iter.Next(); {
		entries = append(entries, entry{key: iter.Key(), value: iter.Value()})
	}
	visits := f.visits
	if f.rank(entries, func(e entry) { f.add(e.key) }) || f.visits > visits {
		f.number(1)
		f.later = append(f.later, laterMap{f.within, entries})
		return
	}
	f.number(0)
	for _, e := range entries {
		f.buf = append(f.buf, e.rank...)
		f.add(e.value)
	}
}

func (f *fingerprint) addEntry(e entry) {
	f.add(e.key)
	f.add(e.value)
}

// addLater writes the entries of a waiting map in the order of their encodings. Equal entries are ranked by the part that
// they play in the waiting maps. Entries that are still equal come in any order: two equal states may then count as two.
func (f *fingerprint) addLater(i int) {
	entries := f.later[i].entries
	f.within = f.later[i].within
	if f.rank(entries, f.addEntry) && f.rank(entries, func(e entry) { f.addEntry(e); f.addRanks(f.later[i:]) }) {
		f.ambiguous = true
	}
	for _, e := range entries {
		f.addEntry(e)
	}
}

func (f *fingerprint) addRanks(waiting []laterMap) {
	outer := f.within
	for _, m := range waiting {
		entries := slices.Clone(m.entries)
		f.within = m.within
		f.rank(entries, f.addEntry)
		for _, e := range entries {
			f.buf = append(f.buf, e.rank...)
		}
	}
	f.within = outer
}
