package crdt

import (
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
	// wrap returns the value that has the memory s.
	wrap(s store) V
	shell
}

// Each causal type has three levels: the exported shell, its store, and the kernel inside the store. Maps and records hold only
// stores, so their code does not depend on the types of their values.
//
// That matters because Go compiles all methods of a generic type again in each package that uses it, for each type argument.
// It also compiles a copy of each promoted method. So shells have few methods, and a generic store does not embed its kernel.

// shell is the part of Causal that is the same for all types.
type shell interface {
	// unwrap returns the memory of the value, or nil for a zero value.
	unwrap() store
	// fresh returns the memory of a new, empty value.
	fresh() store
	// asField describes the type.
	asField() field
}

// store is the memory of a causal value.
type store interface {
	core() core
	clone() store
	// adopt makes a dot live if it is live in from, which has the same type. It leaves the context as it is.
	adopt(d clock.Dot, from store)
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
	base() *kernelBase
	// holds reports whether a dot is live; dots yields all live dots.
	holds(d clock.Dot) bool
	dots(yield func(clock.Dot) bool)
	appendSeqs(seqs []uint64, after clock.Dot) []uint64
	empty() bool
	context() clock.DotSet
	hashes() []rangeHash
}

// baseOf returns the context and the other untyped fields of a value. A value inside a map has no context of its own.
func baseOf(v store) *kernelBase { return v.core().base() }

// storeOf returns the memory of v. For a zero value it returns new memory, which v does not keep.
func storeOf(v shell) store {
	if s := v.unwrap(); s != nil {
		return s
	}
	return v.fresh()
}

// stable is a frontier with the version of the state to collect, because a value in a map has no context of its own.
type stable struct{ frontier, own clock.Vector }

// collectStable implements the method Stable of v.
func collectStable(v shell, frontier clock.Vector) int {
	s := storeOf(v)
	return s.collect(stable{frontier, baseOf(s).seen.Vector()}, func(clock.Dot) {})
}

// standalone gives the copy of a nested value its live dots as its context. Without a context the copy would use a dot twice,
// and no decoder would accept its encoding.
func standalone(v store) store {
	baseOf(v).seen = withDots(clock.DotSet{}, v.core())
	return v
}

func (s ORSet[E]) wrap(v store) ORSet[E]           { return ORSet[E]{v.(*orset[E])} }
func (s RWSet[E]) wrap(v store) RWSet[E]           { return RWSet[E]{v.(*rwset[E])} }
func (s MVRegister[T]) wrap(v store) MVRegister[T] { return MVRegister[T]{v.(*register[T])} }
func (m ORMap[K, V]) wrap(v store) ORMap[K, V]     { return ORMap[K, V]{v.(*ormap[K])} }
func (r Record[T]) wrap(v store) Record[T]         { return Record[T]{v.(*record)} }
func (c CausalCounter) wrap(v store) CausalCounter { return CausalCounter{c.s.wrap(v)} }
func (f EWFlag) wrap(v store) EWFlag               { return EWFlag{f.s.wrap(v)} }
func (f DWFlag) wrap(v store) DWFlag               { return DWFlag{f.s.wrap(v)} }

// storeIf keeps a nil pointer out of the interface.
func storeIf(exists bool, v store) store {
	if !exists {
		return nil
	}
	return v
}

func (s ORSet[E]) unwrap() store      { return storeIf(s.s != nil, s.s) }
func (s RWSet[E]) unwrap() store      { return storeIf(s.s != nil, s.s) }
func (s MVRegister[T]) unwrap() store { return storeIf(s.s != nil, s.s) }
func (m ORMap[K, V]) unwrap() store   { return storeIf(m.s != nil, m.s) }
func (r Record[T]) unwrap() store     { return storeIf(r.s != nil, r.s) }
func (c CausalCounter) unwrap() store { return c.s.unwrap() }
func (f EWFlag) unwrap() store        { return f.s.unwrap() }
func (f DWFlag) unwrap() store        { return f.s.unwrap() }

func (s ORSet[E]) fresh() store      { return newORSet[E]() }
func (s RWSet[E]) fresh() store      { return &rwset[E]{} }
func (s MVRegister[T]) fresh() store { return newRegister[T]() }
func (m ORMap[K, V]) fresh() store   { return newORMap[K](*new(V)) }
func (r Record[T]) fresh() store     { return newRecord(schemaOf(reflect.TypeFor[T]())) }
func (c CausalCounter) fresh() store { return c.s.fresh() }
func (f EWFlag) fresh() store        { return f.s.fresh() }
func (f DWFlag) fresh() store        { return f.s.fresh() }

func (s ORSet[E]) asField() field      { return fieldOf(s, kindORSet, layout(reflect.TypeFor[E]())) }
func (s RWSet[E]) asField() field      { return fieldOf(s, kindRWSet, layout(reflect.TypeFor[E]())) }
func (c CausalCounter) asField() field { return fieldOf(c, kindCausalCounter, "") }
func (f EWFlag) asField() field        { return fieldOf(f, kindEWFlag, "") }
func (f DWFlag) asField() field        { return fieldOf(f, kindDWFlag, "") }
func (r Record[T]) asField() field     { return fieldOf(r, kindRecord, "") }

func (s MVRegister[T]) asField() field {
	element := reflect.TypeFor[T]()
	f := fieldOf(s, kindMVRegister, layout(element))
	f.growth = growthOf(element, layout(element))
	return f
}

func (m ORMap[K, V]) asField() field {
	key, value := layout(reflect.TypeFor[K]()), (*new(V)).asField()
	f := fieldOf(m, kindORMap, key+" "+value.layout)
	f.growth = value.growth.inMap(key, value.layout)
	return f
}
