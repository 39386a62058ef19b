package swim

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupname"
)

// Formats of a packet, its first byte.
const (
	formatPlain  = 1 // messages follow
	formatSealed = 2 // a nonce of 12 bytes and the messages under AES-GCM follow
	formatMax    = formatSealed
)

const nonceSize = 12

var (
	errUnsealed = errors.New("swim: packet is not encrypted, but this member has keys")
	errNoKey    = errors.New("swim: packet does not authenticate with any key")
)

// keyring seals with its first key and opens with any.
type keyring []cipher.AEAD

func newKeyring(keys [][]byte) (keyring, error) {
	var ring keyring
	for i, key := range keys {
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, fmt.Errorf("key %d of %d: %w", i+1, len(keys), err)
		}
		aead, err := cipher.NewGCM(block)
		if err != nil {
			return nil, fmt.Errorf("key %d of %d: %w", i+1, len(keys), err)
		}
		ring = append(ring, aead)
	}
	return ring, nil
}

// nonces makes the nonces of packets. A nonce is 8 bytes that are a one-to-one function of the seed, and a
// counter. The nonces of one seed never repeat. Nonces of two seeds collide only with the probability of 64 random bits.
// Random nonces of 96 bits would allow only 2^32 packets under one key, by all members together (NIST SP 800-38D,
// section 8.3).
type nonces struct {
	seed  uint64
	count uint64
}

func (n *nonces) next() (nonce [nonceSize]byte) {
	// Every 2^32 packets the salt moves on by an odd constant. A collision with another seed stays as unlikely as before.
	salt := mix(n.seed + (n.count>>32)*0x9e3779b97f4a7c15)
	binary.BigEndian.PutUint64(nonce[:8], salt)
	binary.BigEndian.PutUint32(nonce[8:], uint32(n.count))
	n.count++
	return nonce
}

// mix is the finalizer of SplitMix64, which is one-to-one.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// sealer frames packets, and encrypts them if it has keys. With keys it rejects unencrypted packets. It uses no nonce
// twice, also after a change of the keys.
type sealer struct {
	self   coterie.NodeID
	group  groupname.Filter // its prefix stands before the format byte
	keys   keyring
	nonces nonces
	bound  []byte // scratch space for appendBound
}

// overhead is how many bytes a packet has beside its messages.
func (s *sealer) overhead() int {
	if len(s.keys) > 0 {
		return len(s.group.Prefix) + 1 + nonceSize + s.keys[0].Overhead()
	}
	return len(s.group.Prefix) + 1
}

// seal makes a packet of messages.
func (s *sealer) seal(to coterie.NodeID, messages []byte) []byte {
	packet := make([]byte, 0, s.overhead()+len(messages))
	packet = append(packet, s.group.Prefix...)
	if len(s.keys) == 0 {
		return append(append(packet, formatPlain), messages...)
	}
	nonce := s.nonces.next()
	packet = append(append(packet, formatSealed), nonce[:]...)
	s.bound = appendBound(s.bound[:0], s.self, boundTo(to))
	return s.keys[0].Seal(packet, nonce[:], messages, s.bound)
}

// open returns the messages of a packet.
func (s *sealer) open(from coterie.NodeID, packet []byte) ([]byte, error) {
	packet, err := s.group.Cut(packet)
	if err != nil {
		return nil, fmt.Errorf("swim: %w", err)
	}
	if len(packet) == 0 {
		return nil, errors.New("swim: empty packet")
	}
	format, body := packet[0], packet[1:]
	switch {
	case format == 0 || format > formatMax:
		return nil, &coterie.FormatError{What: "swim packet", Got: format, Max: formatMax}
	case format == formatPlain && len(s.keys) > 0:
		return nil, errUnsealed
	case format == formatPlain:
		return body, nil
	case len(body) < nonceSize:
		return nil, errors.New("swim: encrypted packet is truncated")
	}
	for _, to := range [...]coterie.NodeID{s.self, ""} { // the sender may know this member by its address only
		s.bound = appendBound(s.bound[:0], from, to)
		for _, key := range s.keys {
			if messages, err := key.Open(nil, body[:nonceSize], body[nonceSize:], s.bound); err == nil {
				return messages, nil
			}
		}
	}
	return nil, errNoKey
}

// appendBound appends the data to which a sealed packet is bound: its sender and its receiver. So a packet cannot be
// turned against its sender or another member.
func appendBound(b []byte, from, to coterie.NodeID) []byte {
	b = append(b, formatSealed, byte(len(from)))
	return append(append(b, from...), to...)
}
