package merkle

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/bits"

	"github.com/cespare/xxhash/v2"
)

// Hash selects the hash function for digests. The choice matters if untrusted clients choose keys or versions:
//   - XXHash does not resist such a client.
//   - SHA256 without a secret does not resist a determined client either. Among many digests, two sets have the same
//     sum, and a fingerprint that fits in a tree node is too short to prevent this. Wagner's algorithm finds such sets
//     among digests of b bits in about 2^(2 sqrt b) steps. That is 2^22 for the 122 bits of this package, and still
//     2^32 for 256 bits.
//   - With Config.Secret, a client cannot compute digests, and must find such sets by trial. This holds only while the
//     client cannot see the digests in messages, so encrypt the link.
//   - [Tree.Place] always uses XXHash. Keys crafted to collide there slow the tree down, as they would a hash table,
//     and have no other effect.
type Hash uint8

const (
	// XXHash is fast, and protects against accidents only: a client that chooses keys or versions can make different
	// contents look equal.
	XXHash Hash = iota
	// SHA256 with Config.Secret also protects against a client that chooses keys and versions but does not know the
	// secret.
	SHA256
)

// String returns "xxhash" or "sha256".
func (h Hash) String() string {
	switch h {
	case XXHash:
		return "xxhash"
	case SHA256:
		return "sha256"
	}
	return fmt.Sprintf("hash(%d)", uint8(h))
}

// Digest identifies one version of one key: 61 bits, never zero.
type Digest uint64

// placeBits is how many bits a place has, and places how many places there are: places fit into the field of sums.
const (
	placeBits = 60
	places    = 1 << placeBits
)

// hasher makes places and digests.
type hasher struct {
	hash   Hash
	secret [16]byte // the key for SHA256; short, so that secret, key and version often fit into one block
}

func newHasher(cfg Config) hasher {
	h := hasher{hash: cfg.Hash}
	if cfg.Hash == SHA256 {
		sum := sha256.Sum256(append([]byte("coterie merkle secret\x00"), cfg.Secret...))
		copy(h.secret[:], sum[:])
	}
	return h
}

// id distinguishes hashers that give different digests. It does not help to find the secret, unless the secret can be
// guessed.
func (h *hasher) id() uint32 {
	if h.hash == XXHash {
		return uint32(XXHash)
	}
	sum := sha256.Sum256(append([]byte("coterie merkle id\x00"), h.secret[:]...))
	return binary.BigEndian.Uint32(sum[:]) | 1<<31
}

// place is the position of a key in the order of a tree. Keys may share a place.
func (h *hasher) place(key string) uint64 { return xxhash.Sum64String(key) >> (64 - placeBits) }

// both returns a key's place and the digest of one of its versions.
func (h *hasher) both(key string, version []byte) (place uint64, digest Digest) {
	x := xxhash.Sum64String(key)
	if h.hash == SHA256 {
		return x >> (64 - placeBits), h.strong(key, version)
	}
	return x >> (64 - placeBits), toDigest(mix(x*0x9e3779b97f4a7c15 + xxhash.Sum64(version)))
}

// strong hashes secret, length of the key, key and version.
func (h *hasher) strong(key string, version []byte) Digest {
	var block [160]byte // spares short ones an allocation
	b := append(block[:0], h.secret[:]...)
	b = binary.AppendUvarint(b, uint64(len(key)))
	b = append(b, key...)
	b = append(b, version...)
	sum := sha256.Sum256(b)
	return toDigest(binary.BigEndian.Uint64(sum[:]))
}

// toDigest makes 64 random bits a residue other than 0.
func toDigest(x uint64) Digest {
	hi, _ := bits.Mul64(x, prime-1)
	return Digest(hi + 1)
}

// mix is the finalizer of splitmix64 (Steele, Lea and Flood, "Fast Splittable Pseudorandom Number Generators", 2014):
// a bijection each of whose output bits depends on all input bits.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
