package ot

import (
	"fmt"
	"hash/crc32"
)

// sum returns the identity of a text, for Edit.BaseSum. It adds 1 because 0 means no sum, and the CRC of the empty text is 0.
//
// A random identity for each Server would not do. A Server that starts from an older snapshot would keep that identity,
// and still give the same revisions to other texts.
func sum(text []byte) uint64 { return uint64(crc32.ChecksumIEEE(text)) + 1 }

// checkBase rejects an edit that was made for another text than the text with the sum base. A missing sum passes.
func (e *Edit) checkBase(base uint64) error {
	if e.BaseSum == 0 || base == 0 || e.BaseSum == base {
		return nil
	}
	return fmt.Errorf("%w: edit %s is for another text: its baseSum is %d, and revision %d has %d here; load the whole text",
		ErrBehind, e.ID, e.BaseSum, e.Rev, base)
}
