package greeting

import (
	"fmt"
	"math/rand/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	recordMark   = 0xe9 // the first byte: no record of a protocol begins so
	recordFormat = 1
)

// IsRecord reports whether a record of a journal is a [Record]. A Core that runs without a Gate passes over such records.
func IsRecord(record []byte) bool { return len(record) > 0 && record[0] == recordMark }

// Record is the durable state of a Gate, for a protocol whose own records have no place for it. Each Record in a journal
// replaces the earlier ones.
type Record struct {
	owner     coterie.NodeID
	directory Directory
	lost      bool
	confirmed bool   // a peer has accepted the directory since mark was taken
	mark      uint64 // the protocol's progress before it did anything that its peers may not have seen
	agreed    uint64 // the checksum of the settings that a peer has last accepted; 0 for none
	memory    Memory

	dirty bool // the journal lacks a change
}

// NewRecord returns the Record of an empty directory.
func NewRecord(owner coterie.NodeID) Record { return Record{owner: owner} }

// Start begins an incarnation after the replay, and restores the Gate. The function say must call [Gate.Say] with the new Directory.
func (s *Record) Start(g *Gate, source rand.Source, say func()) {
	s.BeginIncarnation(source)
	say()
	g.Restore(s.memory)
	for _, q := range g.peers {
		g.expectGate(q)
	}
}

// StartPassing takes the place of Start for a directory without an identity that needs none yet. Nothing is saved before BeginIncarnation.
func (s *Record) StartPassing(source rand.Source) { s.directory = Passing(source) }

// BeginIncarnation is [Directory.Start]. It gives a Passing directory its identity.
func (s *Record) BeginIncarnation(source rand.Source) {
	s.directory.Start(source)
	s.dirty = true
}

// Directory returns this node's directory.
func (s *Record) Directory() Directory { return s.directory }

// HasIdentity reports whether the directory has an identity. Before Start, that says whether the journal had a Record.
func (s *Record) HasIdentity() bool { return s.directory.Disk != 0 }

// Remember takes the results of [Gate.Flush].
func (s *Record) Remember(m Memory, changed bool) {
	// Without the record, this node would accept a wiped peer after its next restart.
	// That peer would vote without the writes that it has acknowledged.
	if changed {
		s.memory = m
		s.dirty = true
	}
}

// KnownPeers lists the peers whose directories the Record has.
func (s *Record) KnownPeers() (ids []coterie.NodeID) {
	for _, p := range s.memory.peers {
		ids = append(ids, p.id)
	}
	return ids
}

// Lost reports whether the node is Recovering.
// Until EndLoss, its vote could elect a leader without an acknowledged write.
func (s *Record) Lost() bool { return s.lost }

// BeginLoss notes that the disk does not count, and gives it another identity of the same lineage. Call BeginIncarnation next.
func (s *Record) BeginLoss(source rand.Source) {
	s.lost = true
	s.confirmed = false
	// The first Start keeps the incarnation. If that were BeginIncarnation, the promises from before the loss would share the new tag.
	// They could count later, and hide an acknowledged write.
	if !s.HasIdentity() {
		s.directory.Start(source) // this keeps the incarnation
	}
	s.directory.Disk = s.directory.Disk.lineage() | max(Draw(source)>>branchBits, 1)
}

// EndLoss notes that the disk counts again. Call BeginIncarnation next.
func (s *Record) EndLoss() { s.lost = false }

// Mark returns the argument of the last SetMark.
func (s *Record) Mark() uint64 { return s.mark }

// SetMark notes the protocol's progress. It is saved with the next incarnation.
func (s *Record) SetMark(mark uint64) {
	s.mark = mark
	s.confirmed = false
}

// Confirm notes that a peer has accepted the directory, and the settings with that checksum.
func (s *Record) Confirm(settings uint64) {
	s.agreed = settings
	s.confirmed = true
	s.dirty = true
}

// Confirmed reports whether a peer has accepted the directory since the last SetMark or BeginLoss.
// An unconfirmed mark must stay. A new mark could count work on an older copy, and so hide the loss of acknowledged changes.
func (s *Record) Confirmed() bool { return s.confirmed }

// Agreed returns the argument of the last Confirm, or 0.
func (s *Record) Agreed() uint64 { return s.agreed }

// Unsaved reports whether this batch must save the Record.
// A restart would otherwise forget a loss or a known directory, and a wiped disk could vote.
func (s *Record) Unsaved() bool { return s.dirty && s.HasIdentity() }

// Take is Encode, and ends Unsaved.
func (s *Record) Take() []byte {
	s.dirty = false
	return s.Encode()
}

// Encode returns the bytes for the journal.
func (s *Record) Encode() []byte {
	b := s.directory.Append(wire.AppendString([]byte{recordMark, recordFormat}, s.owner))
	b = wire.AppendBool(wire.AppendBool(b, s.lost), s.confirmed)
	return s.memory.Append(wire.AppendUint64(wire.AppendUvarint(b, s.mark), s.agreed))
}

func decodeRecord(record []byte) (s Record, err error) {
	// A record of a newer format, or a damaged record, could read as no loss and no known directories. A wiped disk would then vote.
	r := wire.NewReader(record[1:])
	if _, err := r.Format(recordFormat, "record of the directory"); err != nil {
		return s, err
	}
	s = Record{
		owner: coterie.NodeID(r.String()), directory: ReadDirectory(&r), lost: r.Bool(), confirmed: r.Bool(),
		mark: r.Uvarint(), agreed: r.Uint64(), memory: ReadMemory(&r),
	}
	if err := r.Done(); err != nil {
		return s, fmt.Errorf("record of the directory: %w", err)
	}
	return s, nil
}

// Replay takes a record for which [IsRecord] reports true. It rejects the record of another node.
func (s *Record) Replay(record []byte) error {
	saved, err := decodeRecord(record)
	switch {
	case err != nil:
		return err
	// On another node's journal, this node would lack its own promises, and could vote without the writes that it has acknowledged.
	case saved.owner != s.owner:
		return OtherNode(saved.owner, s.owner)
	}
	*s = saved
	return nil
}

// OtherNode returns the error for the journal of another node.
func OtherNode(owner, self coterie.NodeID) error {
	return fmt.Errorf("the journal belongs to node %q, not to %q: give each node its own", owner, self)
}
