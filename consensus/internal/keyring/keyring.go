// Package keyring holds the public keys of a Byzantine group, and signs and verifies for its replicas.
// It is apart from package signed, whose client and server link net/http.
package keyring

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// MaxReplicas is the size of the largest group.
const MaxReplicas = 256

// FaultyOf returns f, the number of Byzantine replicas that a group of this size tolerates.
func FaultyOf(replicas int) int { return (replicas - 1) / 3 }

// Signer makes and checks signatures in the place of Ed25519. Only tests supply one, because Ed25519 is too slow for many seeds.
// Its methods must be safe for concurrent use.
type Signer interface {
	Sign(key ed25519.PrivateKey, domain, text []byte) []byte
	Verify(key ed25519.PublicKey, domain, text, sig []byte) bool
}

// Group holds the names and public keys of the replicas. Its methods are safe for concurrent use.
type Group struct {
	IDs    []coterie.NodeID  // sorted; messages name a replica by its index
	Faulty int               // f, the number of replicas that may be Byzantine
	Quorum int               // any two quorums share a correct replica: 2f+1 of 3f+1
	Domain [sha256.Size]byte // precedes each signed text, so that no signature counts in another group
	Signer Signer            // nil for Ed25519

	keys    []ed25519.PublicKey
	mu      sync.Mutex
	valid   [][sha256.Size]byte // fingerprints of recent valid signatures; nil without a cache
	longest int                 // the bytes of the longest text in the cache
}

// NewGroup returns the group of the voters, which have passed [ValidateVoters]. The name may be empty.
func NewGroup(protocol, name string, voters map[coterie.NodeID]string, keys map[coterie.NodeID]ed25519.PublicKey) *Group {
	g := &Group{IDs: slices.Sorted(maps.Keys(voters)), Faulty: FaultyOf(len(voters))}
	g.Quorum = (len(voters)+g.Faulty)/2 + 1
	b := []byte("coterie " + protocol + " 1\x00")
	for _, id := range g.IDs {
		g.keys = append(g.keys, keys[id])
		b = wire.AppendBytes(wire.AppendString(b, id), keys[id])
	}
	if name != "" { // stored signatures of a group without a name cover no such field
		b = wire.AppendString(b, name)
	}
	g.Domain = sha256.Sum256(b)
	return g
}

// EnableCache makes the group remember recent signatures that it made or verified. A vote that returns in a certificate
// then costs only a hash. Call it before any other method.
func (g *Group) EnableCache() {
	g.valid, g.longest = make([][sha256.Size]byte, 128*len(g.IDs)), math.MaxInt
}

// CacheVotes is EnableCache for a protocol whose messages repeat so many votes of each replica. Long texts are not votes, and are
// not worth their hashes.
func (g *Group) CacheVotes(votes int) {
	g.valid, g.longest = make([][sha256.Size]byte, min(8*votes*len(g.IDs), 1<<16)), 256
}

// Sign returns the signature of a text.
func (g *Group) Sign(key ed25519.PrivateKey, text []byte) []byte {
	if g.Signer != nil {
		return g.Signer.Sign(key, g.Domain[:], text)
	}
	sig := ed25519.Sign(key, slices.Concat(g.Domain[:], text))
	g.remember(key[ed25519.SeedSize:], text, sig)
	return sig
}

// Verify returns an error unless the replica of an index has signed the text.
func (g *Group) Verify(from int, text, sig []byte) error {
	if from >= len(g.IDs) {
		return fmt.Errorf("replica %d of %d", from, len(g.IDs))
	}
	if !g.verify(g.keys[from], text, sig) {
		return fmt.Errorf("not the signature of %s", g.IDs[from])
	}
	return nil
}

func (g *Group) verify(key ed25519.PublicKey, text, sig []byte) bool {
	switch {
	case g.Signer != nil:
		return g.Signer.Verify(key, g.Domain[:], text, sig)
	case g.remembers(key, text, sig):
		return true
	case !ed25519.Verify(key, append(append(make([]byte, 0, 512), g.Domain[:]...), text...), sig):
		return false
	}
	g.remember(key, text, sig)
	return true
}

func (g *Group) fingerprint(key, text, sig []byte) (sum [sha256.Size]byte, slot int) {
	sum = sha256.Sum256(append(wire.AppendBytes(append(make([]byte, 0, 256), key...), sig), text...))
	return sum, (int(sum[0])<<8 | int(sum[1])) % len(g.valid)
}

func (g *Group) remember(key, text, sig []byte) {
	if g.valid == nil || len(text) > g.longest {
		return
	}
	sum, slot := g.fingerprint(key, text, sig)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.valid[slot] = sum
}

func (g *Group) remembers(key, text, sig []byte) bool {
	if g.valid == nil || len(text) > g.longest {
		return false
	}
	sum, slot := g.fingerprint(key, text, sig)
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.valid[slot] == sum
}

// ValidateVoters calls bad for each fault of the fields Voters and Keys of a Config.
func ValidateVoters(voters map[coterie.NodeID]string, keys map[coterie.NodeID]ed25519.PublicKey, bad func(string, ...any)) {
	if len(voters) == 0 {
		bad("Voters is empty")
	}
	if len(voters) > MaxReplicas {
		bad("Voters has %d replicas, over %d", len(voters), MaxReplicas)
	}
	for _, id := range slices.Sorted(maps.Keys(voters)) {
		if id == "" {
			bad("Voters names a replica \"\"")
		}
		if len(keys[id]) != ed25519.PublicKeySize {
			bad("Keys has %d bytes for %q, not %d", len(keys[id]), id, ed25519.PublicKeySize)
		}
	}
}

// ValidateKey calls bad if the field Key of a Config is not the private key of the replica.
func ValidateKey(id coterie.NodeID, key ed25519.PrivateKey, keys map[coterie.NodeID]ed25519.PublicKey, bad func(string, ...any)) {
	if len(key) != ed25519.PrivateKeySize {
		bad("Key has %d bytes, not %d", len(key), ed25519.PrivateKeySize)
	} else if !keys[id].Equal(key.Public()) {
		bad("Key is not the one whose public half Keys names for %q", id)
	}
}
