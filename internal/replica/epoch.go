package replica

import (
	"cmp"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// NextEpoch begins another epoch. Its value comes from the last epoch and from facts of the present entry, which must be
// equal on all replicas. Two histories that part at an entry with different facts give different values of Entry.Unique.
func (m *Machine) NextEpoch(facts ...uint64) { m.Epoch = EpochAfter(m.Epoch, facts...) }

// EpochAfter returns the value of the next epoch. Before the first epoch, last is 0.
func EpochAfter(last uint64, facts ...uint64) uint64 {
	b := wire.AppendUint64(nil, last)
	for _, fact := range facts {
		b = wire.AppendUint64(b, fact)
	}
	return xxhash.Sum64(b)>>1 | 1 // with room for the index of every later entry, and never 0
}

// Unanimous is an event of a Byzantine group: all replicas have run this release at one moment. From then on the replica
// begins epochs, by [AlignedEpoch].
type Unanimous struct{}

const indexBits = 48

// AlignedEpoch makes an epoch for a Byzantine group of a random number. It returns an aligned epoch unchanged.
//
// A faulty replica may begin an epoch of its choice at any index. So the low bits of an epoch must be 0. They then hold the
// index in each Unique, and no sequence of epochs gives two of the first 2^48 entries the same Unique.
func AlignedEpoch(random uint64) uint64 { return max(random&(1<<63-1)>>indexBits, 1) << indexBits }

// Upgrade decides, inside a Core, when a leader appends the entry that starts epochs. After that entry, each entry has its
// Unique, and the limits of the application travel in the log. Nodes of release 2 cannot read it, so every member must
// first announce that it can.
//
// The zero value announces nothing, and is never due. It is for a Core that runs without an Applier.
type Upgrade struct {
	On      bool   // an Applier runs the Core; set it before the first Tick
	Ability string // the name that members announce; default "Epochs"

	renewed bool // the members were asked again in this term
	done    bool // the entry was appended in this term
}

func (u *Upgrade) setting() string { return cmp.Or(u.Ability, "Epochs") }

// Announce adds this node's ability to the settings of its greeting.
func (u *Upgrade) Announce(settings ...greeting.Setting) []greeting.Setting {
	if !u.On {
		return settings
	}
	return append(settings, greeting.Least(u.setting(), 1))
}

// NewTerm makes the entry due once more, because the last term may have lost it.
func (u *Upgrade) NewTerm() { u.renewed, u.done = false, false }

// Due reports whether the leader must append the entry now. It returns true once in a term.
func (u *Upgrade) Due(peers *greeting.Peers, self coterie.NodeID, members ...[]coterie.NodeID) bool {
	if !u.On || u.done || !peers.All(greeting.Version) {
		return false
	}
	for _, ids := range members {
		for _, id := range ids {
			g, _ := peers.Find(id)
			if id != self && !slices.ContainsFunc(g.Settings, func(s greeting.Setting) bool { return s.Name == u.setting() }) {
				return false
			}
		}
	}
	if !u.renewed { // a member may have gone back to the old version since its greeting
		u.renewed = true
		peers.Renew()
		if !peers.All(greeting.Version) {
			return false
		}
	}
	u.done = true
	return true
}
