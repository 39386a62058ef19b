// Package iblt finds the difference of two sets of short keys, in space proportional to that difference.
//
// It is the invertible Bloom lookup table of Goodrich and Mitzenmacher (2011), without counts. One side toggles its
// keys and sends the table. The other side toggles its own keys, which cancels the common ones, and peels the rest.
package iblt

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// A cell has the XOR of its keys, and then the XOR of their checksums.
const (
	CellBytes       = hashBytes + checkBytes   // the size of a cell of a Table
	RecordCellBytes = recordBytes + checkBytes // the size of a cell of a RecordTable

	hashBytes   = 8
	recordBytes = 24
	checkBytes  = 4
)

// parts is the number of equal parts of a table. A key has one cell in each part.
const parts = 4

// Table is a sequence of cells whose keys are hashes, and is its own encoding. The number of cells must be a positive
// multiple of 4. A table of zeros is empty.
type Table []byte

// Toggle adds a hash, or removes it if the table has it.
func (t Table) Toggle(hash uint64) {
	var key [hashBytes]byte
	binary.BigEndian.PutUint64(key[:], hash)
	toggle(t, key[:])
}

// Peel removes the hashes from the table and returns them. The result complete is false if some hashes remain. That is
// rare with two cells for each hash.
func (t Table) Peel() (hashes map[uint64]bool, complete bool) {
	return peel(t, hashBytes, binary.BigEndian.Uint64)
}

// Record is a key with room for data. The other side learns that data by peeling.
type Record [recordBytes]byte

// RecordTable is like Table, for records.
type RecordTable []byte

// Toggle adds a record, or removes it if the table has it.
func (t RecordTable) Toggle(r Record) { toggle(t, r[:]) }

// Peel is like Table.Peel.
func (t RecordTable) Peel() (records map[Record]bool, complete bool) {
	return peel(t, recordBytes, func(key []byte) Record { return Record(key) })
}

// toggle returns the numbers of the changed cells.
func toggle(table, key []byte) (changed [parts]int) {
	cellBytes := len(key) + checkBytes
	width := len(table) / cellBytes / parts
	check := checksum(key)
	for part := range changed {
		changed[part] = part*width + int(rehash(key, byte(part))%uint32(width))
		cell := table[changed[part]*cellBytes:]
		for i := 0; i < len(key); i += 8 {
			binary.BigEndian.PutUint64(cell[i:], binary.BigEndian.Uint64(cell[i:])^binary.BigEndian.Uint64(key[i:]))
		}
		checks := cell[len(key):]
		binary.BigEndian.PutUint32(checks, binary.BigEndian.Uint32(checks)^check)
	}
	return changed
}

func peel[K comparable](table []byte, keyBytes int, decode func([]byte) K) (keys map[K]bool, complete bool) {
	cellBytes := keyBytes + checkBytes
	cells := len(table) / cellBytes
	keys = make(map[K]bool)
	pending := make([]int, cells)
	for i := range pending {
		pending[i] = i
	}
	key := make([]byte, keyBytes)
	for len(pending) > 0 {
		cell := table[pending[0]*cellBytes:]
		pending = pending[1:]
		copy(key, cell)
		if binary.BigEndian.Uint32(cell[keyBytes:]) != checksum(key) { // the cell has no key, or several
			continue
		}
		// Suppose that a damaged table has a key in only one of its cells. Each removal would add it to the others, forever.
		if keys[decode(key)] || len(keys) == cells {
			return keys, false
		}
		keys[decode(key)] = true
		changed := toggle(table, key)
		pending = append(pending, changed[:]...)
	}
	return keys, !slices.ContainsFunc(table, func(b byte) bool { return b != 0 })
}

func checksum(key []byte) uint32 { return rehash(key, parts) }

// rehash returns an independent hash for each salt.
func rehash(key []byte, salt byte) uint32 {
	var b [recordBytes + 1]byte
	n := copy(b[:], key)
	b[n] = salt
	return uint32(xxhash.Sum64(b[:n+1]))
}
