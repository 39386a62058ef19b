// Package seed has the randomness that no Config can fix.
package seed

import (
	"crypto/rand"
	"encoding/binary"
)

// Random returns a number other than 0. A Start must mix one into its identities; see greeting.Salted.
//
// Suppose that a node is wiped, and restarts with the same seed. It would generate the identity of its previous disk, and its
// peers would count its votes.
func Random() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails
	return binary.LittleEndian.Uint64(b[:]) | 1
}
