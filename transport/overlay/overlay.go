// For study: package overlay has five protocols that search and route among nodes that know only their neighbours.
// For a service use membership/swim to find the nodes, and transport/rpc to reach them.
//
// Each protocol is a [coterie.Core] for transport/sim. With n nodes and e edges:
//
//	                finds                  messages
//	Flood           the holders of a name  2e queries, more if a longer path is faster
//	SuperPeer       the holders of a name  like Flood, but only on the edges between super-peers
//	BFS             a tree of fewest hops  4e, and 2n a level: probes and echoes
//	DistanceVector  the cheapest routes    2en vectors, from empty tables and in lock-step rounds
//	LinkState       the cheapest routes    2e copies of an advertisement
//
// These bounds leave out the messages of the link itself. Each end of a new link sends one hello. Each message gets
// an acknowledgement, and is repeated until that acknowledgement arrives.
//
// # Faults
//
// Links may lose, repeat and reorder messages. Nodes may restart with their journal; without it a node needs a new ID.
// No node is Byzantine. The Cores detect no failure: call SetLinks at the neighbours of a crashed node or a cut link.
// The two ends of a link may learn of a change at different times, but both must learn of it.
//
// # Limits
//
// A network has at most 1,024 IDs in its whole history. A node has at most 1,024 names. An ID or name has 1 to 255
// bytes. At most 4,096 messages wait for one neighbour. A Core drops and counts input beyond these limits.
//
//nolint:revive,godoclint,staticcheck // the comment must begin with the warning, not with the name
package overlay

import (
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	maxNodes     = 1024
	maxNames     = 1024
	maxNameBytes = 255
	maxPending   = 4096
	maxCost      = 1 << 20
	unreachable  = maxNodes * maxCost // above the cost of every path; one more link still fits into an int32
)

// Links maps each neighbour to the cost of sending to it, from 1 to 2^20. The two directions may differ in cost.
type Links map[coterie.NodeID]int

// Route is the way to one destination.
type Route struct {
	Next coterie.NodeID // the first hop
	Cost int            // the sum of the costs of all hops
}

// Config describes one node of any of the protocols.
type Config struct {
	ID     coterie.NodeID // required
	Links  Links          // the neighbours at this start; the journal does not keep the changes of SetLinks
	Resend time.Duration  // the wait for an acknowledgement, above the round trip; default 1 s

	Names      []string // Flood and SuperPeer: the names that this node holds
	Capacity   uint64   // SuperPeer: the strength of this node; the higher ID wins a tie
	SuperPeers int      // SuperPeer: a leaf needs so many stronger neighbours; default 2
	Plain      bool     // DistanceVector: leave out the feasibility condition; set it on all nodes or none
	Infinity   int      // DistanceVector with Plain: the least cost that means "unreachable"; default 1,024
}

func (c Config) validate() error {
	v := valid.New("overlay: Config.")
	v.Refuse(badName(c.ID), "ID has %d bytes, not 1 to %d", len(c.ID), maxNameBytes)
	v.Refuse(c.Resend < 0, "Resend %v is negative", c.Resend)
	v.Refuse(len(c.Names) > maxNames, "Names has %d names, over %d", len(c.Names), maxNames)
	v.Refuse(slices.ContainsFunc(c.Names, badName), "Names has a name that is empty or over %d bytes", maxNameBytes)
	v.Refuse(c.SuperPeers < 0, "SuperPeers %d is negative", c.SuperPeers)
	v.Refuse(c.Infinity < 0 || c.Infinity > unreachable, "Infinity is %d, not 0 to %d", c.Infinity, unreachable)
	return v.Err()
}

func sorted[V any](m map[coterie.NodeID]V) []coterie.NodeID { return slices.Sorted(maps.Keys(m)) }

func badName[S ~string](name S) bool { return name == "" || len(name) > maxNameBytes }

func readName(r *wire.Reader) string {
	name := r.String()
	if badName(name) {
		r.Fail("a name of %d bytes", len(name))
	}
	return name
}

func readID(r *wire.Reader) coterie.NodeID { return coterie.NodeID(readName(r)) }

// appendEntry appends a node and some numbers.
func appendEntry(b []byte, id coterie.NodeID, numbers ...uint64) []byte {
	b = wire.AppendString(b, id)
	for _, n := range numbers {
		b = wire.AppendUvarint(b, n)
	}
	return b
}

func appendLinks(b []byte, links Links) []byte {
	b = wire.AppendUvarint(b, uint64(len(links)))
	for _, id := range sorted(links) {
		b = appendEntry(b, id, uint64(links[id]))
	}
	return b
}

func readLinks(r *wire.Reader) Links {
	links := Links{}
	for range r.Int(maxNodes) {
		id := readID(r)
		if links[id] = r.Int(maxCost); links[id] == 0 {
			r.Fail("the link to %q has no cost", id)
		}
	}
	return links
}
