package crdt

import (
	"iter"
	"reflect"

	"github.com/coterie-go/coterie/clock"
)

// Causal is the constraint for the values of an ORMap and the fields of a Record. It contains the types of this package
// whose operations are dots, so that they can share the causal context of the map. They are ORSet, RWSet, EWFlag, DWFlag,
// MVRegister, CausalCounter, Record and ORMap itself.
//
// A dot names one operation, and the context lists all dots that a replica has seen. Here is a map of sets:
//
//	step                          value of "cart"       context of the map
//	a adds "book", b merges it    book a:1              a:1
//	a removes the key "cart"      none                  a:1
//	b adds "pen" meanwhile        book a:1, pen b:1     a:1, b:1
//	a and b merge                 pen b:1               a:1, b:1
//
// Replica a adopts the dot b:1, which is new to it. Replica b discards the dot a:1, which a has seen and no longer
// holds. The map decides both from its one context, and the value only stores the element of each dot.
type Causal[V any] interface {
	Clone() V
	// fresh returns an empty value.
	fresh() V
	// adopt makes a dot live if it is live in from. It leaves the context as it is.
	adopt(d clock.Dot, from V)
	store
}

// store is the part of Causal that is the same for all types.
type store interface {
	// asField describes the type.
	asField() field
	// void reports whether the value was never changed. Then only fresh, Clone and asField may be called, because it has no
	// memory.
	void() bool
	core() core
	// discard removes a dot from the live dots. It leaves the context as it is.
	discard(d clock.Dot)
	// appendDot appends the payload of a live dot; takeDot makes a dot live with an encoded payload.
	appendDot(b []byte, d clock.Dot) ([]byte, error)
	takeDot(d clock.Dot, p []byte) error
	// collect implements Stable, and reports the removed dots.
	collect(at stable, gone func(clock.Dot)) int
}

// core is the kernel of a value, without the type of its payloads.
type core interface {
	// holds reports whether a dot is live; dots yields all live dots.
	holds(d clock.Dot) bool
	dots() iter.Seq[clock.Dot]
	empty() bool
	// exchange sets the context and returns the previous one. A value inside a map has no context of its own.
	exchange(seen clock.DotSet) clock.DotSet
	attach(e *edit)
	setLoan(l *loan)
	clonedDuring(l *loan) bool
	copiedKey() *keyHash
	context() clock.DotSet
}

// stable is a frontier with the version of the state to collect, because a value in a map has no context of its own.
type stable struct{ frontier, own clock.Vector }

// standalone gives the copy of a nested value its live dots as its context. Without a context the copy would use a dot twice,
// and no decoder would accept its encoding.
func standalone[V store](v V) V {
	v.core().exchange(withDots(clock.DotSet{}, v.core().dots()))
	return v
}

// at returns the reference and the payload of a live dot.
func (k *kernel[P]) at(d clock.Dot) (r ref, payload P, found bool) {
	l := k.findLane(d.Node)
	if l < 0 {
		return r, payload, false
	}
	r = ref{uint32(l), d.Seq}
	payload, found = k.get(r)
	return r, payload, found
}

func (k *kernel[P]) holds(d clock.Dot) bool {
	_, _, found := k.at(d)
	return found
}

func (k *kernel[P]) exchange(seen clock.DotSet) (before clock.DotSet) {
	before, k.seen = k.seen, seen
	return before
}

func (s *keyed[K, P]) adopt(d clock.Dot, from *kernel[P]) {
	if _, p, found := from.at(d); found {
		s.take(d, p, from.forms.get(d))
	}
}

func (s *keyed[K, P]) take(d clock.Dot, p P, f form) {
	s.added(s.insert(d, p), p)
	s.forms.set(d, f)
}

func (s *keyed[K, P]) discard(d clock.Dot) {
	if r, p, found := s.at(d); found {
		s.removed(r, p)
		s.remove(r)
	}
}

func (s ORSet[E]) fresh() ORSet[E] {
	v := &singleORSet[E]{}
	v.set.live = v.mem.spare(v.mem.entries[:])
	return ORSet[E]{&v.set}
}

func (s ORSet[E]) adopt(d clock.Dot, from ORSet[E]) { s.s.adopt(d, &from.s.kernel) }

func (s ORSet[E]) discard(d clock.Dot) { s.s.discard(d) }

func (s ORSet[E]) appendDot(b []byte, d clock.Dot) ([]byte, error) {
	_, p, _ := s.s.at(d)
	if f := s.s.forms.get(d); f != ownForm {
		return f.append(b), nil
	}
	return appendMember(b, p)
}

func (s ORSet[E]) takeDot(d clock.Dot, b []byte) error {
	p, f, err := readMember[E](b)
	if err == nil {
		s.s.take(d, p, f)
	}
	return err
}

func (s RWSet[E]) fresh() RWSet[E] { return RWSet[E]{&rwset[E]{}} }

func (s RWSet[E]) adopt(d clock.Dot, from RWSet[E]) { s.s.adopt(d, &from.s.kernel) }

func (s RWSet[E]) discard(d clock.Dot) { s.s.discard(d) }

func (s RWSet[E]) appendDot(b []byte, d clock.Dot) ([]byte, error) {
	_, p, _ := s.s.at(d)
	if f := s.s.forms.get(d); f != ownForm {
		return f.append(b), nil
	}
	return appendRWMember(b, p)
}

func (s RWSet[E]) takeDot(d clock.Dot, b []byte) error {
	p, f, err := readRWMember[E](b)
	if err == nil {
		s.s.take(d, p, f)
	}
	return err
}

func (s ORSet[E]) collect(stable, func(clock.Dot)) int { return 0 }

func (f EWFlag) fresh() EWFlag { return EWFlag{f.s.fresh()} }

func (f EWFlag) adopt(d clock.Dot, from EWFlag) { f.s.adopt(d, from.s) }

func (f EWFlag) discard(d clock.Dot) { f.s.discard(d) }

func (f EWFlag) appendDot(b []byte, d clock.Dot) ([]byte, error) { return f.s.appendDot(b, d) }

func (f EWFlag) takeDot(d clock.Dot, b []byte) error { return f.s.takeDot(d, b) }

func (f EWFlag) collect(at stable, gone func(clock.Dot)) int {
	return f.s.collect(at, gone)
}

func (f DWFlag) fresh() DWFlag { return DWFlag{f.s.fresh()} }

func (f DWFlag) adopt(d clock.Dot, from DWFlag) { f.s.adopt(d, from.s) }

func (f DWFlag) discard(d clock.Dot) { f.s.discard(d) }

func (f DWFlag) appendDot(b []byte, d clock.Dot) ([]byte, error) { return f.s.appendDot(b, d) }

func (f DWFlag) takeDot(d clock.Dot, b []byte) error { return f.s.takeDot(d, b) }

func (f DWFlag) collect(at stable, gone func(clock.Dot)) int {
	return f.s.collect(at, gone)
}

func (s MVRegister[T]) fresh() MVRegister[T] {
	v := &struct { // embedded fields would get copies of their methods, for each T
		kernel kernel[T]
		mem    singleton[T]
	}{}
	v.kernel.live = v.mem.spare(v.mem.entries[:])
	return MVRegister[T]{&v.kernel}
}

func (s MVRegister[T]) adopt(d clock.Dot, from MVRegister[T]) {
	if _, v, found := from.s.at(d); found {
		s.s.insert(d, v)
		s.s.forms.set(d, from.s.forms.get(d))
	}
}

func (s MVRegister[T]) discard(d clock.Dot) { s.s.drop(d) }

func (s MVRegister[T]) appendDot(b []byte, d clock.Dot) ([]byte, error) {
	_, v, _ := s.s.at(d)
	return appendValue(b, v, s.s.forms.get(d))
}

func (s MVRegister[T]) takeDot(d clock.Dot, b []byte) error {
	v, f, err := receive[T](b)
	if err == nil {
		s.s.insert(d, v)
		s.s.forms.set(d, f)
	}
	return err
}

func (s MVRegister[T]) collect(stable, func(clock.Dot)) int { return 0 }

func (c CausalCounter) fresh() CausalCounter { return CausalCounter{c.s.fresh()} }

func (c CausalCounter) adopt(d clock.Dot, from CausalCounter) { c.s.adopt(d, from.s) }

func (c CausalCounter) discard(d clock.Dot) { c.s.discard(d) }

func (c CausalCounter) appendDot(b []byte, d clock.Dot) ([]byte, error) { return c.s.appendDot(b, d) }

func (c CausalCounter) takeDot(d clock.Dot, b []byte) error { return c.s.takeDot(d, b) }

func (c CausalCounter) collect(stable, func(clock.Dot)) int { return 0 }

func (s ORSet[E]) void() bool { return s.s == nil }

func (s RWSet[E]) void() bool { return s.s == nil }

func (s MVRegister[T]) void() bool { return s.s == nil }

func (c CausalCounter) void() bool { return c.s.s == nil }

func (f EWFlag) void() bool { return f.s.s == nil }

func (f DWFlag) void() bool { return f.s.s == nil }

func (s ORSet[E]) asField() field      { return fieldOf(s, kindORSet, layout[E]()) }
func (s RWSet[E]) asField() field      { return fieldOf(s, kindRWSet, layout[E]()) }
func (c CausalCounter) asField() field { return fieldOf(c, kindCausalCounter, "") }
func (f EWFlag) asField() field        { return fieldOf(f, kindEWFlag, "") }
func (f DWFlag) asField() field        { return fieldOf(f, kindDWFlag, "") }
func (r Record[T]) asField() field     { return fieldOf(r, kindRecord, "") }

func (s MVRegister[T]) asField() field {
	f := fieldOf(s, kindMVRegister, layout[T]())
	f.growth = growthOf(reflect.TypeFor[T](), layout[T]())
	return f
}

func (m ORMap[K, V]) asField() field {
	value := (*new(V)).asField()
	f := fieldOf(m, kindORMap, layout[K]()+" "+value.layout)
	f.growth = value.growth.inMap(layout[K](), value.layout)
	return f
}

func (s ORSet[E]) core() core      { return &s.s.kernel }
func (s RWSet[E]) core() core      { return &s.s.kernel }
func (s MVRegister[T]) core() core { return s.s }
func (c CausalCounter) core() core { return c.s.core() }
func (f EWFlag) core() core        { return f.s.core() }
func (f DWFlag) core() core        { return f.s.core() }
func (r Record[T]) core() core     { return &r.s.kernel }
func (m ORMap[K, V]) core() core   { return &m.s.kernel }
