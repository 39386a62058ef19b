package greeting

import (
	"math/rand/v2"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
)

// Folder is the identity that a node stores with its data, in a record of its protocol. A node also stores the Folder of
// each peer, to recognise the peer after a restart. The zero value is an empty folder.
type Folder struct {
	Group        ID     // 0 until the group has one
	Disk         ID     // drawn once for each folder; 0 for a folder of release 1
	Starts       uint64 // how often a node was started on the folder
	Incarnations []ID   // the newest ones, the newest first, at most 8
}

// remembered is the number of incarnations that a Folder lists. An older copy is not recognised if it was started more
// often than that without meeting a peer.
const remembered = 8

// Start begins an incarnation. If the folder has no identity yet, for example after Passing, Start draws one. Save the
// Folder in the same batch: Peers.Ready sends greetings when the records of their batch are durable.
func (f *Folder) Start(source rand.Source) {
	// The peers cannot remember a folder without an identity, so they would not notice a later wipe.
	// The wiped node would vote without the writes that it has acknowledged.
	if f.Disk == 0 {
		f.Disk = Draw(source)
	}
	// Without a new incarnation, a copy from before this start would pass for the present folder; see compare.
	if f.Starts > 0 || len(f.Incarnations) == 0 {
		f.Incarnations = slices.Insert(slices.Clone(f.Incarnations), 0, Draw(source))
		f.Incarnations = f.Incarnations[:min(len(f.Incarnations), remembered)]
	}
	f.Starts++
}

// Incarnation returns the present incarnation.
func (f *Folder) Incarnation() ID {
	if len(f.Incarnations) == 0 {
		return 0
	}
	return f.Incarnations[0]
}

// Append appends the encoded Folder to a record.
func (f *Folder) Append(b []byte) []byte {
	b = wire.AppendUint64(b, uint64(f.Group))
	b = wire.AppendUint64(b, uint64(f.Disk))
	b = wire.AppendUvarint(b, f.Starts)
	b = wire.AppendUvarint(b, uint64(len(f.Incarnations)))
	for _, id := range f.Incarnations {
		b = wire.AppendUint64(b, uint64(id))
	}
	return b
}

// ReadFolder reads the output of Append. If it is malformed, the Reader has the error.
func ReadFolder(r *wire.Reader) Folder {
	f := Folder{Group: ID(r.Uint64()), Disk: ID(r.Uint64()), Starts: r.Uvarint()}
	n := r.Count(8)
	if n > remembered {
		r.Fail("%d incarnations", n)
		return Folder{}
	}
	for range n {
		f.Incarnations = append(f.Incarnations, ID(r.Uint64()))
	}
	return f
}

// Disk is the result of comparing a peer's folder with its previous folder.
type Disk uint8

// The possible results. Only OtherDisk and OlderDisk mean that the peer may have lost data.
const (
	UnknownDisk Disk = iota // the peer has not greeted, or its folder has no identity
	FirstDisk               // the first folder that was seen under this name
	SameDisk                // the folder that was known
	OtherDisk               // another folder: the disk was wiped or replaced, or two nodes have one name
	OlderDisk               // an older copy of the known folder, or a second copy that runs beside the first
)

// String returns "unknown", "first", "same", "other" or "older".
func (d Disk) String() string {
	if names := [...]string{"unknown", "first", "same", "other", "older"}; int(d) < len(names) {
		return names[d]
	}
	return "invalid"
}

// Lost reports whether the peer may have lost data that it acknowledged.
// Its vote could then elect a leader without that data, see Folder.compare.
func (d Disk) Lost() bool { return d == OtherDisk || d == OlderDisk }

// precedes reports whether the incarnation of f is an earlier incarnation of newer. A node that gets the same seed at each start
// repeats its incarnations, so the starts decide too.
// A wrong result drops the newest greeting, or takes an outdated one. Either could let a lost disk vote, see Peers.late.
func (f *Folder) precedes(newer *Folder) bool {
	return f.Starts < newer.Starts && len(newer.Incarnations) > 0 && slices.Contains(newer.Incarnations[1:], f.Incarnation())
}

// compare compares the known folder f with next, the folder of a new incarnation.
//
// Suppose that b's folder is copied, and b restarts and acknowledges entry 7. On the copy, b would vote without entry 7. The copy
// names the same disk, so only the missing incarnation shows its age. A wiped folder names another disk.
func (f *Folder) compare(next *Folder) Disk {
	switch {
	case next.Disk == 0:
		return UnknownDisk
	case f.Disk == 0:
		return FirstDisk
	case f.Disk != next.Disk:
		return OtherDisk
	case f.Incarnation() == next.Incarnation(), slices.Contains(next.Incarnations, f.Incarnation()):
		return SameDisk
	case next.Starts >= f.Starts+remembered:
		return SameDisk // too long ago to be in its list
	}
	return OlderDisk
}

// branchBits is the number of low bits of Folder.Disk that a node draws again when it learns of its loss. The folder that it has lost
// may return later, and the number of starts cannot tell the two apart.
const branchBits = 32

// lineage returns the part of Folder.Disk that all copies of a folder keep.
func (id ID) lineage() ID { return id >> branchBits << branchBits }

// sameStart reports whether two folders name the same group, disk and incarnation.
// Any other folder must be saved and dated, or an older copy could pass for it; see Gate.judgeMember.
func (f *Folder) sameStart(other *Folder) bool {
	return f.Incarnation() == other.Incarnation() && f.Disk == other.Disk && f.Group == other.Group
}
