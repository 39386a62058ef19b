package greeting

import (
	"math/rand/v2"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
)

// Directory is the identity that a node stores with its data, in a record of its protocol. A node also stores the Directory of
// each peer, to recognise the peer after a restart. The zero value is an empty directory.
type Directory struct {
	Group        ID     // 0 until the group has one
	Disk         ID     // generated once for each directory; 0 until the directory has an identity
	Starts       uint64 // how often a node was started on the directory
	Incarnations []ID   // the newest ones, the newest first, at most 8
}

// remembered is the number of incarnations that a Directory lists. An older copy is not recognised if it was started more
// often than that without meeting a peer.
const remembered = 8

// Start begins an incarnation. If the directory has no identity yet, for example after Passing, Start generates one. Save the
// Directory in the same batch: Peers.Ready sends handshakes when the records of their batch are durable.
func (f *Directory) Start(source rand.Source) {
	// The peers cannot remember a directory without an identity, so they would not notice a later wipe.
	// The wiped node would vote without the writes that it has acknowledged.
	if f.Disk == 0 {
		f.Disk = Draw(source)
	}
	// Without a new incarnation, a copy from before this start would pass for the current directory; see compare.
	if f.Starts > 0 || len(f.Incarnations) == 0 {
		f.Incarnations = slices.Insert(slices.Clone(f.Incarnations), 0, Draw(source))
		f.Incarnations = f.Incarnations[:min(len(f.Incarnations), remembered)]
	}
	f.Starts++
}

// Incarnation returns the current incarnation.
func (f *Directory) Incarnation() ID {
	if len(f.Incarnations) == 0 {
		return 0
	}
	return f.Incarnations[0]
}

// Append appends the encoded Directory to a record.
func (f *Directory) Append(b []byte) []byte {
	b = wire.AppendUint64(b, uint64(f.Group))
	b = wire.AppendUint64(b, uint64(f.Disk))
	b = wire.AppendUvarint(b, f.Starts)
	b = wire.AppendUvarint(b, uint64(len(f.Incarnations)))
	for _, id := range f.Incarnations {
		b = wire.AppendUint64(b, uint64(id))
	}
	return b
}

// ReadDirectory reads the output of Append. If it is malformed, the Reader has the error.
func ReadDirectory(r *wire.Reader) Directory {
	f := Directory{Group: ID(r.Uint64()), Disk: ID(r.Uint64()), Starts: r.Uvarint()}
	n := r.Count(8)
	if n > remembered {
		r.Fail("%d incarnations", n)
		return Directory{}
	}
	for range n {
		f.Incarnations = append(f.Incarnations, ID(r.Uint64()))
	}
	return f
}

// Disk is the result of comparing a peer's directory with its previous directory.
type Disk uint8

// The possible results. Only OtherDisk and OlderDisk mean that the peer may have lost data.
const (
	UnknownDisk Disk = iota // the peer has not sent a handshake, or its directory has no identity
	FirstDisk               // the first directory that was seen under this name
	SameDisk                // the directory that was known
	OtherDisk               // another directory: the disk was wiped or replaced, or two nodes have one name
	OlderDisk               // an older copy of the known directory, or a second copy that runs beside the first
)

// String returns "unknown", "first", "same", "other" or "older".
func (d Disk) String() string {
	if names := [...]string{"unknown", "first", "same", "other", "older"}; int(d) < len(names) {
		return names[d]
	}
	return "invalid"
}

// Lost reports whether the peer may have lost data that it acknowledged.
// Its vote could then elect a leader without that data, see Directory.compare.
func (d Disk) Lost() bool { return d == OtherDisk || d == OlderDisk }

// precedes reports whether the incarnation of f is an earlier incarnation of newer. A node that gets the same seed at each start
// repeats its incarnations, so the starts decide too.
// A wrong result drops the newest handshake, or takes an outdated one. Either could let a lost disk vote, see Peers.late.
func (f *Directory) precedes(newer *Directory) bool {
	return f.Starts < newer.Starts && len(newer.Incarnations) > 0 && slices.Contains(newer.Incarnations[1:], f.Incarnation())
}

// compare compares the known directory f with next, the directory of a new incarnation.
//
// Suppose that b's directory is copied, and b restarts and acknowledges entry 7. On the copy, b would vote without entry 7. The copy
// names the same disk, so only the missing incarnation shows its age. A wiped directory names another disk.
func (f *Directory) compare(next *Directory) Disk {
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

// branchBits is the number of low bits of Directory.Disk that a node generates again when it learns of its loss. The directory that it has lost
// may return later, and the number of starts cannot tell the two apart.
const branchBits = 32

// lineage returns the part of Directory.Disk that all copies of a directory keep.
func (id ID) lineage() ID { return id >> branchBits << branchBits }

// sameStart reports whether two directories name the same group, disk and incarnation.
// Any other directory must be saved and dated, or an older copy could pass for it; see Gate.judgeMember.
func (f *Directory) sameStart(other *Directory) bool {
	return f.Incarnation() == other.Incarnation() && f.Disk == other.Disk && f.Group == other.Group
}
