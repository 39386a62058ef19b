package broadcast

import (
	"math/bits"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Each list of Config.FormerPeers, and then Config.Peers, is one generation of the group. A name keeps its place forever, and a new
// name gets a new place. An older record is thus read with zeros for the new places. The members still pass on the messages of a
// node that has left. Nodes of different generations reject each other, and a journal never goes back to an earlier generation.
//
// Only the total order needs majorities to intersect. The ballots of a generation are above all earlier ballots, and its first
// leader needs a promise from each majority that may have decided a round; see elected. This is Vertical Paxos (Lamport, Malkhi and
// Zhou 2009), with the operator as the master.

// generationShift is the position of the generation in a ballot.
const generationShift = 48

// generation is one list of members.
type generation struct {
	members uint64 // a bit for each place
	places  int    // the length of a vector: the places of this generation and all earlier generations
	sum     uint32 // checksum of the order and of all lists up to this one
}

// membership is the names that the group has ever had.
type membership struct {
	peers       []coterie.NodeID // by place: the new names of each generation, sorted
	generations []generation
	all         uint64 // a bit for each current member
	majority    int
	group       uint32 // the sum of the current generation
}

func newMembership(cfg Config) membership {
	var r membership
	names := []byte{byte(cfg.Order)}
	for _, list := range append(slices.Clip(cfg.FormerPeers), cfg.Peers) {
		r.all = 0
		for _, id := range slices.Sorted(slices.Values(list)) {
			if !slices.Contains(r.peers, id) {
				r.peers = append(r.peers, id)
			}
			r.all |= 1 << slices.Index(r.peers, id)
			names = wire.AppendString(names, id)
		}
		r.majority, r.group = len(list)/2+1, uint32(xxhash.Sum64(names))
		r.generations = append(r.generations, generation{r.all, len(r.peers), r.group})
		names = append(names, 0)
	}
	return r
}

func (r *membership) member(place int) bool { return place >= 0 && r.all&(1<<place) != 0 }

// origins has a bit for each place.
func (r *membership) origins() uint64 { return 1<<len(r.peers) - 1 }

// firstBallot is the lowest ballot of the current generation.
func (r *membership) firstBallot() uint64 { return uint64(len(r.generations)-1) << generationShift }

// elected reports whether promises suffice to lead. They must come from a majority, and meet each majority of the earlier
// generations. The leader of a reported proposal has done that for the generations before its own.
func (r *membership) elected(promises uint64, reports []accepted) bool {
	var newest uint64
	for _, a := range reports {
		newest = max(newest, a.ballot>>generationShift)
	}
	for i, g := range r.generations {
		if uint64(i) >= newest && bits.OnesCount64(g.members&^promises) > bits.OnesCount64(g.members)/2 {
			return false
		}
	}
	return bits.OnesCount64(promises) >= r.majority
}
