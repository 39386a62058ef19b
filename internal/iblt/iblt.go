// Package iblt finds the difference of two sets of hashes, in space proportional to that difference.
//
// It is the invertible Bloom lookup table of Goodrich and Mitzenmacher (2011), without counts. One side toggles its
// hashes and sends the table. The other side toggles its own hashes, which cancels the common ones, and peels the rest.
package iblt

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"
)

const (
	// CellBytes is the size of a cell: 8 bytes for the XOR of its hashes, and 4 for the XOR of their checksums.
	CellBytes = 12
	// parts is the number of equal parts of a table. A hash has one cell in each part.
	parts = 4
)

// Table is a sequence of cells, and is its own encoding. The number of cells must be a positive multiple of 4. A table
// of zeros is empty.
type Table []byte

// Toggle adds a hash, or removes it if the table has it.
func (t Table) Toggle(hash uint64) {
	check := checksum(hash)
	for _, i := range t.cellsOf(hash) {
		hashes, checks := t.cell(i)
		binary.BigEndian.PutUint64(t[i*CellBytes:], hashes^hash)
		binary.BigEndian.PutUint32(t[i*CellBytes+8:], checks^check)
	}
}

// Peel removes the hashes from the table and returns them. The result complete is false if some hashes remain. That is
// rare with two cells for each hash.
func (t Table) Peel() (hashes map[uint64]bool, complete bool) {
	hashes = make(map[uint64]bool)
	pending := make([]int, t.cells())
	for i := range pending {
		pending[i] = i
	}
	for len(pending) > 0 {
		hash, check := t.cell(pending[0])
		pending = pending[1:]
		if check != checksum(hash) { // the cell has no hash, or several
			continue
		}
		// Suppose that a damaged table has a hash in only one of its cells. Each removal would add it to the others, forever.
		if hashes[hash] || len(hashes) == t.cells() {
			return hashes, false
		}
		hashes[hash] = true
		t.Toggle(hash)
		changed := t.cellsOf(hash)
		pending = append(pending, changed[:]...)
	}
	return hashes, !slices.ContainsFunc(t, func(b byte) bool { return b != 0 })
}

func (t Table) cells() int { return len(t) / CellBytes }

func (t Table) cell(i int) (hashes uint64, checks uint32) {
	return binary.BigEndian.Uint64(t[i*CellBytes:]), binary.BigEndian.Uint32(t[i*CellBytes+8:])
}

func (t Table) cellsOf(hash uint64) (cells [parts]int) {
	width := t.cells() / parts
	for part := range cells {
		cells[part] = part*width + int(rehash(hash, byte(part))%uint32(width))
	}
	return cells
}

func checksum(hash uint64) uint32 { return rehash(hash, parts) }

// rehash returns an independent hash for each salt.
func rehash(hash uint64, salt byte) uint32 {
	b := [9]byte{8: salt}
	binary.BigEndian.PutUint64(b[:], hash)
	return uint32(xxhash.Sum64(b[:]))
}
