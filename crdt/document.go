package crdt

import (
	"errors"
	"iter"
	"math"
	"reflect"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// A document is a record, or maps that end in records. It has its own encoding, because the encoding of an ORMap would repeat
// all keys and names for each dot:
//
//	document  format, kindRecord, shape, context with its length; for each replica of the context its dots, then 0
//	dot       distance from the previous dot, the steps of its path, payload with its length
//	step      2*length+1 and a key or label; or 2*n for an earlier key or label, where n = 0 is the latest new one
//	label     shape, three bytes of the hash of the field's layout, name
//	shape     2*number of nested maps, plus 1 if they end in a record
//
// With the shapes a replica can follow the path through a field that it does not know.
const (
	labelHead = 4   // bytes of a label before the name
	maxDepth  = 128 // steps of a path
	maxShared = 128 // bytes of a step that later steps may refer to; so a small input cannot fill much memory
)

// nesting describes a type down to its first record.
type nesting struct {
	maps   byte
	record reflect.Type // the record's struct; nil if the maps end in another type
}

func nestingOf(v shell) nesting {
	if n, ok := v.(interface{ nesting() nesting }); ok {
		return n.nesting()
	}
	return nesting{}
}

func (r Record[T]) nesting() nesting { return nesting{record: reflect.TypeFor[T]()} }

func (m ORMap[K, V]) nesting() nesting {
	n := nestingOf(*new(V))
	n.maps++
	return n
}

func (n nesting) shape() byte {
	if n.record != nil {
		return 2*n.maps + 1
	}
	return 2 * n.maps
}

// shapeOf panics for an invalid struct, also in an empty map. Otherwise the first delta of a peer would cause the panic.
func shapeOf(root shell) byte {
	n := nestingOf(root)
	schemaOf(n.record)
	return n.shape()
}

// Keys and labels have separate tables, so that references to the few labels stay short.
const (
	keyTable = iota
	labelTable
)

// walk follows the path of one dot in r. The function step reads the next key or label.
func walk(r *wire.Reader, shape byte, step func(table int) []byte) {
	for depth := 0; shape > 0 && r.Err() == nil; depth++ {
		if depth == maxDepth {
			r.Fail("more than %d nested records and maps", maxDepth)
		} else if shape > 1 {
			step(keyTable)
			shape -= 2
		} else if label := step(labelTable); len(label) > labelHead {
			shape = label[0]
		} else {
			r.Fail("a field without a name")
		}
	}
}

// replicasOf yields the replicas of a context, in the order of ids.
func replicasOf(seen clock.DotSet) iter.Seq[coterie.NodeID] {
	return func(yield func(coterie.NodeID) bool) {
		for first, last := range seen.Runs() {
			if last == seen.Max(first.Node) && !yield(first.Node) {
				return
			}
		}
	}
}

// appendDocument appends the encoding of v.
func appendDocument(b []byte, v shell) ([]byte, error) {
	root := storeOf(v)
	k, seen := root.core(), baseOf(root).seen
	if seen.IsEmpty() && !k.empty() {
		return b, errors.New("crdt: a part of a document has no encoding; encode the document, or a copy from Get or Value")
	}
	shape := shapeOf(v)
	b, err := appendSized(append(appendHead(b, kindRecord), shape), seen.AppendBinary)
	if err != nil {
		return b, err
	}
	var room struct { // one allocation, which is enough for most deltas
		plain [64]byte
		seqs  [4]uint64
	}
	tables, plain, seqs := [2]map[string]int{{}, {}}, room.plain[:], room.seqs[:]
	for id := range replicasOf(seen) {
		last := uint64(0)
		seqs = k.appendSeqs(seqs[:0], clock.Dot{Node: id})
		for _, seq := range seqs {
			if plain, err = root.appendDot(plain[:0], clock.Dot{Node: id, Seq: seq}); err == nil {
				b, err = pack(wire.AppendUvarint(b, seq-last), plain, shape, tables)
			}
			if err != nil {
				return b, decoded(kindRecord, err)
			}
			last = seq
		}
		b = append(b, 0)
	}
	return b, nil
}

// pack appends plain, a result of appendDot, with references in the place of known steps.
func pack(b, plain []byte, shape byte, tables [2]map[string]int) ([]byte, error) {
	r := wire.NewReader(plain)
	walk(&r, shape, func(table int) []byte {
		step, known := r.Bytes(), tables[table]
		if i, found := known[string(step)]; found {
			b = wire.AppendUvarint(b, uint64(2*(len(known)-1-i)))
			return step
		}
		if len(step) <= maxShared {
			known[string(step)] = len(known)
		}
		b = append(wire.AppendUvarint(b, uint64(2*len(step)+1)), step...)
		return step
	})
	return wire.AppendBytes(b, r.Rest()), r.Err()
}

// unpack is the reverse of pack.
func unpack(plain []byte, r *wire.Reader, shape byte, tables *[2][][]byte) []byte {
	walk(r, shape, func(table int) (step []byte) {
		switch code, known := r.Int(math.MaxInt), tables[table]; {
		case code%2 == 1:
			if step = r.Fixed(code / 2); len(step) <= maxShared {
				tables[table] = append(known, step)
			}
		case code/2 < len(known):
			step = known[len(known)-1-code/2]
		default:
			r.Fail("a reference to an unknown key or field")
		}
		plain = wire.AppendBytes(plain, step)
		return step
	})
	return append(plain, r.Bytes()...)
}

// readDocument is the reverse of appendDocument. It returns new memory for the type of v.
func readDocument(b []byte, v shell) (store, error) {
	r, root := wire.NewReader(b), v.fresh()
	if err := readHead(&r, kindRecord); err != nil {
		return nil, err
	}
	shape := shapeOf(v)
	if got := r.Byte(); got != shape {
		r.Fail("records inside %d maps, not %d", got/2, shape/2)
	}
	var seen clock.DotSet
	if p := r.Bytes(); r.Err() == nil {
		if err := seen.UnmarshalBinary(p); err != nil {
			return nil, decoded(kindRecord, err)
		}
	}
	tables, plain := [2][][]byte{}, make([]byte, 0, 64)
	for id := range replicasOf(seen) {
		d := clock.Dot{Node: id}
		for gap := r.Uvarint(); gap > 0; gap = r.Uvarint() {
			if d.Seq += gap; d.Seq < gap || !seen.Contains(d) {
				r.Fail("dot %v out of order or not in the context", d)
			}
			if plain = unpack(plain[:0], &r, shape, &tables); r.Err() != nil {
				break
			}
			if err := root.takeDot(d, plain); err != nil {
				return nil, decoded(kindRecord, err)
			}
		}
	}
	if err := r.Done(); err != nil {
		return nil, decoded(kindRecord, err)
	}
	baseOf(root).seen = seen
	return root, nil
}
