// Package seed gives each start of a node its seed.
package seed

import (
	"crypto/rand"
	"encoding/binary"
)

// Random returns a seed other than 0. A Start that derives identities from a seed must take it from here, and not from its Config.
//
// Suppose that a node is wiped, and restarts with the same seed. It would generate the identity of its previous disk, and its
// peers would count its votes.
func Random() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails
	return binary.LittleEndian.Uint64(b[:]) | 1
}
