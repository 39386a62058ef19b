// Package quorumsum computes a checksum of a quorum system, by which nodes compare their systems.
package quorumsum

import (
	"math/rand/v2"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/quorum"
)

// exact is the number of members up to which a checksum covers every set of them. Beyond it, a checksum covers as many sets, drawn
// from a fixed seed.
const exact = 12

// Of returns a checksum of the sets of members that are quorums, never 0. Two ways to write one system have the same checksum. It
// depends on the order of the members, but not on their names. Nodes store it, so it must never change.
func Of(system quorum.ReadWrite, members []coterie.NodeID) uint64 {
	n, draw := len(members), rand.NewPCG(1, 1)
	read, write := system.Read(), system.Write()
	var answers []byte
	var ids []coterie.NodeID
	for set := range 1 << min(n, exact) {
		ids = ids[:0]
		for i, id := range members {
			if n <= exact && set>>i&1 == 1 || n > exact && int(draw.Uint64()%(1<<exact)) < set {
				ids = append(ids, id)
			}
		}
		answers = wire.AppendBool(wire.AppendBool(answers, read.IsQuorum(read.Set(ids...))), write.IsQuorum(write.Set(ids...)))
	}
	return max(xxhash.Sum64(answers), 1)
}
