package crdt

import (
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// ormap stores each live dot twice. The kernel has it with its key, to find the dots that a delta removes. The key's
// value has it with its payload. Invariant: a key has the same dots in the kernel and in its value, and every value has
// dots.
type ormap[K comparable] struct {
	kernel  kernel[K]
	values  map[K]store
	zero    shell // the zero value of the values' type
	editing editing
}

func newORMap[K comparable](zero shell) *ormap[K] {
	v := &struct {
		ormap ormap[K]
		mem   singleton[K]
	}{}
	s := &v.ormap
	s.values = make(map[K]store)
	s.zero = zero
	s.kernel.live = v.mem.room.spare(v.mem.entries[:])
	return s
}

// value returns the value of a key, or a new value if there is none.
func (s *ormap[K]) value(key K) store {
	v, found := s.values[key]
	if !found {
		v = s.zero.fresh()
		s.values[key] = v
	}
	return v
}

// copyOf copies a value. Only the copy of a document gets a context. Existing programs merge other copies, and a context
// would make such a merge remove dots.
func (s *ormap[K]) copyOf(key K, v store) store {
	v = v.clone()
	if nestingOf(s.zero).record != nil {
		return standalone(v)
	}
	baseOf(v).copyOf = hashKey(key)
	return v
}

// remove removes a key that exists, and adds its dots to the context of a delta.
func (s *ormap[K]) remove(key K, delta *clock.DotSet) {
	s.editing.reject()
	for d := range s.values[key].core().dots {
		delta.Add(d)
		s.kernel.drop(d)
	}
	delete(s.values, key)
}

func (s *ormap[K]) join(o *ormap[K]) {
	s.editing.reject()
	beforeMerge(s.kernel.base(), s, o, o.kernel.copyOf)
	s.kernel.merge(&o.kernel,
		func(r ref, key K) { s.value(key).adopt(s.kernel.dot(r), o.values[key]) },
		func(r ref, key K) { s.discardIn(key, s.kernel.dot(r)) })
}

// discardIn removes a dot from the value of its key. It leaves the kernel as it is.
func (s *ormap[K]) discardIn(key K, d clock.Dot) {
	v := s.values[key]
	v.discard(d)
	if v.core().empty() {
		delete(s.values, key)
	}
}

// tidy removes the value of a key without dots.
func (s *ormap[K]) tidy(key K) {
	if v, found := s.values[key]; found && v.core().empty() {
		delete(s.values, key)
	}
}

func (s *ormap[K]) core() core { return &s.kernel }

func (s *ormap[K]) clone() store {
	c := &ormap[K]{kernel: s.kernel.clone(), values: make(map[K]store, len(s.values)), zero: s.zero}
	for key, v := range s.values {
		c.values[key] = v.clone()
	}
	return c
}

func (s *ormap[K]) adopt(d clock.Dot, other store) {
	from := other.(*ormap[K])
	if _, key, found := from.kernel.at(d); found {
		s.value(key).adopt(d, from.values[key])
		s.kernel.insert(d, key)
		s.kernel.forms.set(d, from.kernel.forms.get(d))
	}
}

func (s *ormap[K]) discard(d clock.Dot) {
	if r, key, found := s.kernel.at(d); found {
		s.discardIn(key, d)
		s.kernel.remove(r)
	}
}

func (s *ormap[K]) collect(at stable, gone func(clock.Dot)) (n int) {
	drop := func(d clock.Dot) {
		gone(d)
		s.kernel.drop(d)
	}
	for key, v := range s.values {
		n += v.collect(at, drop)
		s.tidy(key)
	}
	return n
}

func (s *ormap[K]) appendDot(b []byte, d clock.Dot) ([]byte, error) {
	_, key, _ := s.kernel.at(d)
	return s.appendEntry(b, d, key)
}

// appendEntry appends a key with its length and the value's payload of one dot.
func (s *ormap[K]) appendEntry(b []byte, d clock.Dot, key K) ([]byte, error) {
	b, err := appendSized(b, func(b []byte) ([]byte, error) { return appendKey(b, key, s.kernel.forms.get(d)) })
	if err != nil {
		return b, err
	}
	return s.values[key].appendDot(b, d)
}

func (s *ormap[K]) takeDot(d clock.Dot, b []byte) error {
	r := wire.NewReader(b)
	p := r.Bytes()
	if err := r.Err(); err != nil {
		return err
	}
	key, f, err := receive[K](p)
	if err != nil {
		return err
	}
	if err := s.value(key).takeDot(d, r.Rest()); err != nil {
		s.tidy(key)
		return err
	}
	s.kernel.insert(d, key)
	s.kernel.forms.set(d, f)
	return nil
}

// readMap decodes a map of the same type as m.
func readMap(b []byte, m shell) (store, error) {
	if nestingOf(m).record != nil {
		return readDocument(b, m)
	}
	raw, err := readKernel(b, kindORMap, func(p []byte) ([]byte, form, error) { return p, ownForm, nil })
	if err != nil {
		return nil, err
	}
	read := m.fresh()
	for r, p := range raw.all {
		if err := read.takeDot(raw.dot(r), p); err != nil {
			return nil, decoded(kindORMap, err)
		}
	}
	baseOf(read).seen = raw.seen
	return read, nil
}
