package greeting

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	recordMark   = 0xe9 // the first byte: no record of a protocol begins so
	recordFormat = 1
)

// IsRecord reports whether a Guard or a Jury has saved the record. A Core that runs without them passes over such records.
func IsRecord(record []byte) bool { return len(record) > 0 && record[0] == recordMark }

// guardRecord is the durable state of a Guard or a Jury. Each record replaces the earlier ones.
type guardRecord struct {
	owner     coterie.NodeID
	folder    Folder
	lost      bool
	confirmed bool   // a peer has accepted the folder since mark was taken
	mark      uint64 // the argument own of Mender.Mend
	agreed    uint64 // the checksum of the settings that a peer has last accepted; 0 for none
	memory    Memory
}

func (s *guardRecord) encode() []byte {
	b := s.folder.Append(wire.AppendString([]byte{recordMark, recordFormat}, s.owner))
	b = wire.AppendBool(wire.AppendBool(b, s.lost), s.confirmed)
	return s.memory.Append(wire.AppendUint64(wire.AppendUvarint(b, s.mark), s.agreed))
}

func decodeGuardRecord(record []byte) (s guardRecord, err error) {
	r := wire.NewReader(record[1:])
	if _, err := r.Format(recordFormat, "record of the folder"); err != nil {
		return s, err
	}
	s = guardRecord{coterie.NodeID(r.String()), ReadFolder(&r), r.Bool(), r.Bool(), r.Uvarint(), r.Uint64(), ReadMemory(&r)}
	if err := r.Done(); err != nil {
		return s, fmt.Errorf("record of the folder: %w", err)
	}
	return s, nil
}

// replay takes a record of the node self.
func (s *guardRecord) replay(record []byte, self coterie.NodeID) error {
	saved, err := decodeGuardRecord(record)
	switch {
	case err != nil:
		return err
	case saved.owner != self:
		return OtherNode(saved.owner, self)
	}
	*s = saved
	return nil
}

// interleaving knows where the records of a Guard stand among the records of its Core. The Core counts only its own in Keep.
type interleaving struct {
	records int   // the Core's records since the start of the replay
	places  []int // for each record of the Guard in the journal, the number of the Core's records before it
}

// own notes a record of the Guard at the end of the journal.
func (j *interleaving) own() { j.places = append(j.places, j.records) }

// pass notes the records of a batch of the Core, and corrects its Keep. It reports whether Keep releases all records of the Guard.
func (j *interleaving) pass(r *coterie.Ready) (cut bool) {
	j.records += len(r.Save)
	if r.Keep == 0 {
		return false
	}
	released, _ := slices.BinarySearch(j.places, j.records-r.Keep+1)
	j.places = j.places[released:]
	r.Keep += len(j.places)
	return len(j.places) == 0
}

// add puts a record of the Guard behind the records of a batch, so that it is never durable without them.
func (j *interleaving) add(r *coterie.Ready, record []byte) {
	j.own()
	r.Save = append(slices.Clip(r.Save), record)
	if r.Keep > 0 {
		r.Keep++
	}
}
