package crdt

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

// index maps a key to its live dots. Almost every key has one dot, and only concurrent operations create several, so
// the further dots are stored separately. A few keys need no map: a search through the kernel is enough for deltas.
// The map is built when more than smallIndex dots are live.
type index[K comparable] struct {
	first map[K]ref
	more  map[K][]ref // beyond the first; nil until there are any
}

// smallIndex is the number of live dots up to which a search needs no map.
const smallIndex = 8

func (x *index[K]) add(key K, r ref) {
	if _, found := x.first[key]; !found {
		x.first[key] = r
		return
	}
	if x.more == nil {
		x.more = make(map[K][]ref)
	}
	x.more[key] = append(x.more[key], r)
}

func (x *index[K]) drop(key K, r ref) {
	rest := x.more[key]
	last := len(rest) - 1
	switch {
	case last < 0:
		delete(x.first, key)
		return
	case x.first[key] == r:
		x.first[key] = rest[last]
	default:
		rest[slices.Index(rest, r)] = rest[last]
	}
	if last == 0 {
		delete(x.more, key)
	} else {
		x.more[key] = rest[:last]
	}
}

// appendRefs appends the dots of a key.
func (x *index[K]) appendRefs(refs []ref, key K) []ref {
	if r, found := x.first[key]; found {
		refs = append(refs, r)
		if x.more != nil {
			refs = append(refs, x.more[key]...)
		}
	}
	return refs
}

// keyed is a kernel whose payloads belong to keys. It is the store of an ORSet, and most of the store of an RWSet.
type keyed[K, P comparable] struct {
	kernel kernel[P]
	index  index[K]
	small  int // live dots while there is no index.first
}

// keyOf returns the key of a payload. The payload of an ORSet is the bare element, so that sets, registers and maps share the
// code of their kernels.
func keyOf[K, P comparable](payload P) K {
	if key, bare := any(&payload).(*K); bare {
		return *key
	}
	return any(&payload).(*rwMember[K]).e
}

func (s *keyed[K, P]) added(r ref, payload P) {
	if s.index.first != nil {
		s.index.add(keyOf[K](payload), r)
		return
	}
	s.small++
	if s.small > smallIndex {
		s.reindex()
	}
}

func (s *keyed[K, P]) removed(r ref, payload P) {
	if s.index.first != nil {
		s.index.drop(keyOf[K](payload), r)
		return
	}
	s.small--
}

// reindex builds the map, if there are enough live dots for one.
func (s *keyed[K, P]) reindex() {
	s.index = index[K]{}
	s.small = s.kernel.count()
	if s.small <= smallIndex {
		return
	}
	s.index.first = make(map[K]ref, s.small)
	for r, payload := range s.kernel.all {
		s.index.add(keyOf[K](payload), r)
	}
}

// refs appends the live dots of a key.
func (s *keyed[K, P]) refs(refs []ref, key K) []ref {
	if s.index.first != nil {
		return s.index.appendRefs(refs, key)
	}
	for r, payload := range s.kernel.all {
		if keyOf[K](payload) == key {
			refs = append(refs, r)
		}
	}
	return refs
}

// join merges o and updates the index.
func (s *keyed[K, P]) join(o *keyed[K, P]) { s.kernel.merge(&o.kernel, s.added, s.removed) }

// supersede removes the live dots refs, and adds them to the context of a delta.
func (s *keyed[K, P]) supersede(refs []ref, delta *clock.DotSet) {
	s.kernel.ownContext()
	for _, r := range refs {
		payload, _ := s.kernel.get(r)
		delta.Add(s.kernel.dot(r))
		s.removed(r, payload)
		s.kernel.remove(r)
	}
}

// put makes a new dot of replica id the only live dot of a key. It adds the replaced dots to the context of a delta.
func (s *keyed[K, P]) put(id coterie.NodeID, key K, payload P, delta *clock.DotSet) clock.Dot {
	var room [4]ref
	old := s.refs(room[:0], key)
	if s.index.first == nil {
		s.supersede(old, delta)
		d, r := s.kernel.add(id, payload)
		s.added(r, payload)
		return d
	}
	// The key stays in the map. A running loop could meet a deleted and inserted key a second time.
	d, added := s.kernel.add(id, payload)
	s.index.first[key] = added
	for _, r := range old {
		delta.Add(s.kernel.dot(r))
		s.kernel.remove(r)
	}
	if len(old) > 1 {
		delete(s.index.more, key)
	}
	return d
}

// has reports whether a key has a live dot.
func (s *keyed[K, P]) has(key K) bool {
	if s.index.first != nil {
		_, found := s.index.first[key]
		return found
	}
	for _, payload := range s.kernel.all {
		if keyOf[K](payload) == key {
			return true
		}
	}
	return false
}

// keys returns the number of different keys with a live dot.
func (s *keyed[K, P]) keys() int {
	if s.index.first != nil {
		return len(s.index.first)
	}
	return len(s.appendFewKeys(make([]K, 0, smallIndex)))
}

// appendFewKeys appends the different keys of a set without a map.
func (s *keyed[K, P]) appendFewKeys(keys []K) []K {
	for _, payload := range s.kernel.all {
		if key := keyOf[K](payload); !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// allKeys yields each key with a live dot once, in no particular order. The loop may change the set, as with a Go map.
func (s *keyed[K, P]) allKeys(yield func(K) bool) {
	if s.index.first != nil {
		for key := range s.index.first {
			if !yield(key) {
				return
			}
		}
		return
	}
	for _, key := range s.appendFewKeys(make([]K, 0, smallIndex)) { // a copy, because a change moves the entries
		isNaN := key != key //nolint:gocritic // has cannot find such a key
		if (isNaN || s.has(key)) && !yield(key) {
			return
		}
	}
}

// setKernel replaces the content of s.
func (s *keyed[K, P]) setKernel(k kernel[P]) {
	s.kernel = k
	s.reindex()
}

func (s *keyed[K, P]) core() core { return &s.kernel }

func (s *keyed[K, P]) clone() store {
	c := &keyed[K, P]{}
	c.setKernel(s.kernel.clone())
	return c
}

func (s *keyed[K, P]) adopt(d clock.Dot, from store) {
	k := from.core().(*kernel[P])
	if _, p, found := k.at(d); found {
		s.take(d, p, k.forms.get(d))
	}
}

func (s *keyed[K, P]) take(d clock.Dot, p P, f form) {
	s.added(s.kernel.insert(d, p), p)
	s.kernel.forms.set(d, f)
}

func (s *keyed[K, P]) discard(d clock.Dot) {
	if r, p, found := s.kernel.at(d); found {
		s.removed(r, p)
		s.kernel.remove(r)
	}
}

func (s *keyed[K, P]) appendDot(b []byte, d clock.Dot) ([]byte, error) {
	_, p, _ := s.kernel.at(d)
	return appendKey(b, p, s.kernel.forms.get(d))
}

func (s *keyed[K, P]) takeDot(d clock.Dot, b []byte) error {
	p, f, err := receive[P](b)
	if err == nil {
		s.take(d, p, f)
	}
	return err
}

func (s *keyed[K, P]) collect(stable, func(clock.Dot)) int { return 0 }
