// For study: package dht has four distributed hash tables, which find the node of a key although each node knows few others.
// For a service with known members use membership/swim and hashring. For an open network use go-libp2p-kad-dht.
//
// Each protocol is a [Core] for transport/sim. It has one call, Lookup, and one event, [Found]. With n nodes:
//
//	          a key belongs to             a node knows              mean hops below
//	Chord     the next node on a ring      successors and fingers    log2(n)
//	Kademlia  the k closest nodes by XOR   k nodes for each bit      log2(n)
//	Pastry    the closest node on a ring   leaves and prefix rows    log2(n)
//	CAN       the node that has its zone   adjacent zones            d·n^(1/d) in d dimensions
//
// # Guarantees
//
//   - Some time after the last join or crash, every lookup is right. Until then a lookup may fail, or name a wrong or dead node.
//   - That holds if each node still knows a live successor or neighbour, and the survivors do not fall into groups that know only themselves.
//   - During a partition each side forms its own network, so each side of a Chord ring has its own leader.
//     A side without a bootstrap node may fall into such groups, and then has several leaders.
//   - Separate networks unite when they reach a common node of [Config].Bootstrap.
//
// # Limits
//
// The Cores store no values and keep no journal: after a restart a node joins again. A restarted bootstrap node answers at once,
// and may be alone for one Config.Refresh. The Cores trust all nodes, and take a silent node for dead.
// The asking node makes each hop itself, so it must reach every node. A lookup fails after 1,024 requests.
// Places have 64 bits, and two nodes must not have the same place.
//
// # Papers
//
//   - Zave, Reasoning about Identifier Spaces: How to Make Chord Correct, 2017.
//   - Maymounkov and Mazieres, Kademlia: A Peer-to-peer Information System Based on the XOR Metric, 2002.
//   - Rowstron and Druschel, Pastry: Scalable, Decentralized Object Location and Routing for Large-Scale Peer-to-Peer Systems, 2001.
//   - Ratnasamy et al., A Scalable Content-Addressable Network, 2001.
//
//nolint:revive,godoclint,staticcheck // the comment must begin with the warning, not with the name
package dht

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math/bits"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
)

// Key is a place in the space that keys and nodes share.
type Key uint64

// Hash returns the place of a key or of a node: the first 64 bits of the SHA-256 of its name.
func Hash[S ~string](name S) Key {
	sum := sha256.Sum256([]byte(name))
	return Key(binary.BigEndian.Uint64(sum[:]))
}

// shared returns the length of the common prefix in bits.
func shared(a, b Key) int { return bits.LeadingZeros64(uint64(a ^ b)) }

// Core is the common part of the four protocols.
type Core interface {
	coterie.Core
	// Lookup starts a lookup, which ends with one [Found]. The error is [ErrNotJoined], or [coterie.ErrOverloaded] at 256 open lookups.
	Lookup(now time.Time, key Key) (number uint64, err error)
	// Dropped counts the messages that were malformed, had too many contacts, or came from a node with other settings.
	Dropped() uint64
}

// Found is an event: a lookup has ended.
type Found struct {
	Number uint64           // the result of the call
	Key    Key              // the argument of the call
	Nodes  []coterie.NodeID // the node of the key; in Kademlia the k closest nodes in order; empty if the lookup has failed
	Hops   int              // the length of the chain of other nodes whose responses led to the result
}

// ErrNotJoined is returned by a node that is not yet part of a network. Try again later.
var ErrNotJoined = errors.New("dht: the node has not joined")

// Config describes one node. A node drops the messages of a node with another Size or other Dimensions.
type Config struct {
	ID         coterie.NodeID   // required; at most 255 bytes
	Bootstrap  []coterie.NodeID // required; these nodes found the network, and the other nodes join through them
	Size       int              // Chord's successors, and Pastry's leaves on each side, default 8; Kademlia's k, default 20; at most 64
	Dimensions int              // CAN's d, from 1 to 8; default 2
	Interval   time.Duration    // between two checks of the direct neighbours, and two tries to join; default 1 s
	Refresh    time.Duration    // between two repairs of the whole table; default 30 s
	Timeout    time.Duration    // a request goes out 8 times in this time, and then its receiver counts as dead; default 4 s
	Seed       uint64           // the source of all random numbers, together with ID and the time of the start
}

func (c *Config) complete(size int) error {
	c.Size, c.Dimensions = cmp.Or(c.Size, size), cmp.Or(c.Dimensions, 2)
	c.Interval, c.Refresh, c.Timeout = cmp.Or(c.Interval, time.Second), cmp.Or(c.Refresh, 30*time.Second), cmp.Or(c.Timeout, 4*time.Second)
	v := valid.New("dht: Config.")
	v.Refuse(badName(c.ID), "ID needs 1 to 255 bytes")
	v.Refuse(len(c.Bootstrap) == 0 || slices.ContainsFunc(c.Bootstrap, badName), "Bootstrap needs nodes with names of 1 to 255 bytes")
	v.Refuse(c.Size < 1 || c.Size > 64, "Size %d is not from 1 to 64", c.Size)
	v.Refuse(c.Dimensions < 1 || c.Dimensions > 8, "Dimensions %d is not from 1 to 8", c.Dimensions)
	v.Refuse(min(c.Interval, c.Refresh, c.Timeout) < 0, "Interval, Refresh and Timeout must not be negative")
	v.Unit("Interval", c.Interval)
	v.Unit("Refresh", c.Refresh)
	v.Unit("Timeout", c.Timeout)
	return v.Err()
}

func badName(id coterie.NodeID) bool { return id == "" || len(id) > 255 }

// contact is a node with its place.
type contact struct {
	id    coterie.NodeID
	place Key
}

func contactOf(id coterie.NodeID) contact { return contact{id, Hash(id)} }

// nearest sorts the contacts by a distance, removes repeated ones, and returns the first n.
func nearest(contacts []contact, n int, distance func(Key) Key) []contact {
	slices.SortFunc(contacts, func(a, b contact) int { return cmp.Compare(distance(a.place), distance(b.place)) })
	contacts = slices.Compact(contacts)
	return contacts[:min(n, len(contacts))]
}

func remove(contacts []contact, c contact) []contact {
	return slices.DeleteFunc(contacts, func(other contact) bool { return other == c })
}
