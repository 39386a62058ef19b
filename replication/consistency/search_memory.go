package consistency

import (
	"reflect"
	"slices"
)

// memory is the set of nodes seen: an open hash table of positions, masks and states.
type memory[S any] struct {
	words int
	equal func(a, b S) bool
	hash  func(S) uint64

	table  []int32 // index of a node + 1
	sums   []uint32
	keys   []uint64 // words+1 of each node: position, then mask
	states []S

	bytes  int // the total size, with an estimate of the memory that the states refer to
	extent int // the estimate for one state
}

// sampleStates is how many states share one measurement.
const sampleStates = 64

// measure estimates the bytes of a node.
func (t *memory[S]) measure(state S) int {
	if len(t.states)%sampleStates == 0 {
		t.extent = int(reflect.TypeFor[S]().Size()) + referred(reflect.ValueOf(&state).Elem())
	}
	const perNode = 3*4 + 8 // sum, two slots of the table, position
	return perNode + 8*t.words + t.extent
}

// referred estimates the bytes that a state refers to.
func referred(v reflect.Value) int {
	if k := v.Kind(); (k == reflect.Pointer || k == reflect.Interface) && !v.IsNil() {
		return int(v.Elem().Type().Size()) + referred(v.Elem())
	}
	return contents(v)
}

// contents estimates the bytes of the strings, slices and maps in a value. It follows no pointer, because states
// usually share the targets of their pointers.
func contents(v reflect.Value) (n int) {
	switch v.Kind() {
	case reflect.String:
		return v.Len()
	case reflect.Struct:
		for _, field := range v.Fields() {
			n += contents(field)
		}
	case reflect.Slice:
		n = v.Len() * int(v.Type().Elem().Size())
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			n += contents(v.Index(i))
		}
	case reflect.Map:
		n = 2 * v.Len() * int(v.Type().Elem().Size()+v.Type().Key().Size())
		for _, elem := range v.Seq2() {
			n += contents(elem)
		}
	default:
	}
	return n
}

func (t *memory[S]) init(words int, equal func(a, b S) bool, hash func(S) uint64) {
	t.words, t.equal, t.hash = words, equal, hash
}

// add reports whether the node was new.
func (t *memory[S]) add(pos int32, mask []uint64, state S) bool {
	sum := uint64(pos)*0x9e3779b97f4a7c15 + 1
	for _, w := range mask {
		sum = (sum ^ w ^ sum>>29) * 0xbf58476d1ce4e5b9
	}
	if t.hash != nil {
		sum = (sum ^ t.hash(state)) * 0x94d049bb133111eb
	}
	// Twice, for a high bit of the mask must reach the low bits, which choose the place in the table.
	sum = (sum ^ sum>>32) * 0xbf58476d1ce4e5b9
	sum ^= sum >> 32
	if len(t.states)*2 >= len(t.table) {
		t.grow()
	}
	short := uint32(sum)
	i := int(short) & (len(t.table) - 1)
	for ; t.table[i] != 0; i = (i + 1) & (len(t.table) - 1) {
		n := int(t.table[i] - 1)
		if t.sums[n] != short {
			continue
		}
		key := t.keys[n*(t.words+1) : (n+1)*(t.words+1)]
		if key[0] == uint64(pos) && slices.Equal(key[1:], mask) && t.equal(t.states[n], state) {
			return false
		}
	}
	t.bytes += t.measure(state)
	t.table[i] = int32(len(t.states) + 1)
	t.sums = append(t.sums, short)
	t.keys = append(append(t.keys, uint64(pos)), mask...)
	t.states = append(t.states, state)
	return true
}

// grow doubles the table.
func (t *memory[S]) grow() {
	t.table = make([]int32, max(16, 2*len(t.table)))
	for n, sum := range t.sums {
		i := int(sum) & (len(t.table) - 1)
		for t.table[i] != 0 {
			i = (i + 1) & (len(t.table) - 1)
		}
		t.table[i] = int32(n + 1)
	}
}
