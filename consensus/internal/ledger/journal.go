package ledger

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// journal is the state of saving and replaying.
type journal struct {
	lazy     [][]byte  // records on which no message rests yet
	protocol []byte    // the Protocol's last record
	replayed *replayed // nil after the first Tick
}

// replayed collects the records. A replay may begin anywhere before the last checkpoint, and may repeat records.
type replayed struct {
	blocks  map[Digest]*Block
	commits map[uint64]Digest // by height
}

func blockRecord(b *Block) []byte { return wire.AppendBytes([]byte{format, recordBlock}, b.raw) }

func certificateRecord(b *Block) []byte {
	return b.Certificate.Encode([]byte{format, recordCertificate})
}

func commitRecord(b *Block) []byte { return append([]byte{format, recordCommit}, b.Digest[:]...) }

func (r *Replica) saveLater(record []byte) { r.journal.lazy = append(r.journal.lazy, record) }

func (r *Replica) flush() {
	for _, record := range r.journal.lazy {
		r.out.Save(record)
	}
	r.journal.lazy = nil
}

// Save replaces the Protocol's record. The record, the held blocks and all commits are durable before the next message leaves.
func (r *Replica) Save(record []byte) {
	r.journal.protocol = append([]byte{format, recordProtocol}, record...)
	r.flush()
	r.out.Save(r.journal.protocol)
}

func (r *Replica) incarnationRecord() []byte {
	b := append([]byte{format, recordIncarnation, byte(r.Me)}, r.Domain[:]...)
	return wire.AppendUvarint(b, r.own.last.incarnation)
}

func (r *Replica) beginIncarnation(incarnation uint64) {
	r.own.last = serial{incarnation: incarnation}
	r.out.Save(r.incarnationRecord())
}

// rewrite saves a new checkpoint and all later state, and releases the older records.
func (r *Replica) rewrite() {
	r.flush() // a crash may keep any prefix of the following records
	base := &r.snap.base
	r.out.Save(r.incarnationRecord())
	r.out.Keep(1)
	r.terms.Save()
	r.out.Save(wire.AppendString(base.append([]byte{format, recordCheckpoint}), base.file.Name))
	for _, b := range slices.Concat(r.logAfter(base.state.height), r.held) {
		r.out.Save(blockRecord(b))
		if b.Certificate.Phase != 0 {
			r.out.Save(certificateRecord(b))
		}
		if b.Height <= r.tip.Height {
			r.out.Save(commitRecord(b))
		}
	}
	if r.journal.protocol != nil {
		r.out.Save(r.journal.protocol)
	}
}

// Replay takes back one record.
func (r *Replica) Replay(record []byte) error {
	if greeting.IsRecord(record) {
		return r.terms.Restore(record)
	}
	in, kind, err := r.open(record, "record")
	if err != nil {
		return err
	}
	found := r.journal.replayed
	switch kind {
	case recordIncarnation:
		owner, domain := in.Byte(), readDigest(&in)
		if in.Err() == nil && (int(owner) != r.Me || domain != r.Domain) {
			return fmt.Errorf("%s: the journal belongs to another replica or group; check Config.Dir, ID, Voters, Keys and Group",
				r.rules.Name)
		}
		r.own.last.incarnation = ReadNumber(&in)
	case recordBlock:
		if b := r.readBlock(&in); b != nil && found.blocks[b.Digest] == nil {
			found.blocks[b.Digest] = b
		}
	case recordCertificate:
		if c := r.ReadCertificate(&in); found.blocks[c.Digest] != nil {
			found.blocks[c.Digest].Certificate = c
		}
	case recordCommit:
		if b := found.blocks[readDigest(&in)]; b != nil {
			found.commits[b.Height] = b.Digest
		}
	case recordCheckpoint:
		r.snap.base = r.readCheckpoint(&in)
		r.snap.base.file.Name = in.String()
	case recordProtocol:
		r.journal.protocol = record
		r.protocol.Restore(&in)
	default:
		in.Fail("kind %d", kind)
	}
	if err := in.Done(); err != nil {
		return fmt.Errorf("%s: record: %w", r.rules.Name, err)
	}
	return nil
}

// boot executes the replayed blocks.
func (r *Replica) boot() {
	found := r.journal.replayed
	r.journal.replayed = nil
	// The clock keeps the number new after a lost disk. Otherwise an old request in the log could answer a new read.
	r.beginIncarnation(max(r.own.last.incarnation+1, uint64(max(r.Now.UnixMilli(), 0))))
	r.terms.Start(r.own.last.incarnation)
	if r.snap.base.state.height > 0 {
		r.restore(r.snap.base)
	}
	for {
		b := found.blocks[found.commits[r.state.height+1]]
		if b == nil {
			break
		}
		r.execute(b)
	}
	r.held = slices.SortedFunc(maps.Values(found.blocks), func(a, b *Block) int {
		return cmp.Or(cmp.Compare(a.Height, b.Height), bytes.Compare(a.Digest[:], b.Digest[:]))
	})
	r.prune()
	for i := range r.catchUp.peers {
		r.catchUp.peers[i].heard = r.Now
	}
	r.catchUp.statusAt, r.catchUp.reported = r.Now, r.tip.Height
	r.protocol.Resume()
}
