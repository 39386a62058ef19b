package part

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	chunkBytes     = 256 << 10
	chunksInFlight = 16
)

// Transfer holds the snapshot of a node, and moves snapshots between the members of a Roster. The receiver asks for the
// chunks, several at a time. Transfer emits the events ReadChunk, WriteChunk and Superseded of package consensus.
type Transfer struct {
	Current    consensus.Snapshot // this node's snapshot; without a name if it has none
	ChunkBytes int                // tests make it smaller
	Served     Instant            // when a member last asked for a chunk
	Unreadable bool               // a chunk of Current could not be read, so a replacement is due

	roster   *Roster
	timeout  time.Duration
	sender   snap.Sender
	begun    uint64 // downloads so far
	download *download
}

type download struct {
	snap.Receiver
	source   int
	file     consensus.Snapshot
	progress Instant
}

// chunkHeader begins a chunk or its request. The checksum names the snapshot.
func chunkHeader(kind byte, checksum uint64, offset int64) []byte {
	return wire.AppendUvarint(wire.AppendUint64([]byte{Format, kind}, checksum), uint64(offset))
}

// NewTransfer returns a Transfer that gives up a download after three timeouts without progress.
func NewTransfer(roster *Roster, timeout time.Duration) *Transfer {
	return &Transfer{ChunkBytes: chunkBytes, Served: Long, roster: roster, timeout: timeout}
}

// Replace makes a snapshot the current one. Save its record in the same batch.
func (t *Transfer) Replace(file consensus.Snapshot) {
	old := t.Current
	t.Current, t.Unreadable = file, false
	t.Discard(old)
}

// Discard has the file of a snapshot removed, unless it is the current one.
// The journal names the current file, and lacks the entries in it. Without the file, a restart could not restore them.
func (t *Transfer) Discard(file consensus.Snapshot) {
	if file.Name != "" && file.Name != t.Current.Name {
		t.roster.out.Emit(consensus.Superseded{Name: file.Name})
	}
}

// Begin begins to download the current snapshot of a member. The copy gets a name of its own.
func (t *Transfer) Begin(now Instant, source int, file consensus.Snapshot) {
	file.Name = fmt.Sprintf("received-%016x", t.roster.Rand.Uint64())
	t.begun++
	t.download = &download{snap.Receiver{ID: t.begun, Size: file.Size, Most: chunksInFlight * t.ChunkBytes}, source, file, now}
	t.download.Pull(now, t.ChunkBytes, t.timeout/2)
}

// Active reports whether a download is in progress.
func (t *Transfer) Active() bool { return t.download != nil }

// Abort gives up the download, if there is one.
func (t *Transfer) Abort() {
	if t.download != nil {
		t.Discard(t.download.file)
		t.download = nil
	}
}

// IsTransfer reports whether a message belongs to Transfer.Step.
func IsTransfer(payload []byte) bool {
	return hasKind(payload, kindPull) || hasKind(payload, kindChunk)
}

// Step handles a chunk, or the request for a chunk.
func (t *Transfer) Step(now Instant, from int, payload []byte) error {
	r := wire.NewReader(payload[2:])
	checksum, offset := r.Uint64(), int64(ReadNumber(&r))
	if payload[1] == kindChunk {
		// Both sides compare the checksum. If the source has replaced its snapshot, the file would otherwise get chunks of two snapshots.
		if data, d := r.Bytes(), t.download; r.Done() == nil && d != nil && checksum == d.file.Checksum {
			d.Add(now, offset, data)
		}
	} else if length := r.Int(chunkBytes); r.Done() == nil && checksum == t.Current.Checksum {
		if p, ok := t.sender.Serve(t.roster.IDs[from], snap.File(t.Current), offset, length); ok {
			t.Served = now
			t.roster.out.Emit(consensus.ReadChunk{ID: p.ID, Name: p.File.Name, Offset: p.Offset, Limit: p.Length})
		}
	}
	return r.Done()
}

// ChunkRead sends the chunk that was read. The receiver has chosen its length, so it may take several messages.
func (t *Transfer) ChunkRead(id uint64, data []byte, err error) {
	switch p, ok := t.sender.Done(id); {
	case !ok:
	// The bytes of a failed read would corrupt the receiver's copy.
	case err != nil:
		t.Unreadable = t.Unreadable || p.File.Name == t.Current.Name
	default:
		for offset, short := range t.sender.Split(p.To, p.Offset, data) {
			t.roster.Send(slices.Index(t.roster.IDs, p.To), wire.AppendBytes(chunkHeader(kindChunk, p.File.Checksum, offset), short))
		}
	}
}

// TooLarge notes that the transport has rejected a message, and reports whether chunks are shorter from now on.
func (t *Transfer) TooLarge(to coterie.NodeID, bytes int) (shorter bool) {
	return t.sender.Refused(to, bytes)
}

// ChunkWritten returns the snapshot once it is whole and durable. Pass it to Replace or to Discard.
func (t *Transfer) ChunkWritten(now Instant, id uint64, err error) (file consensus.Snapshot, whole bool) {
	d := t.download
	// Each of these three checks keeps an incomplete file from replacing the log. A late response may belong to an aborted download.
	if d == nil || d.ID != id || !d.Writing() {
		return file, false
	}
	if err != nil {
		t.Abort()
		return file, false
	}
	if d.progress = now; !d.Wrote(now, nil) {
		return file, false
	}
	t.download = nil
	return d.file, true
}

// Ready writes and requests the next chunks. Call it in each Ready, and several times in each timeout.
func (t *Transfer) Ready(now Instant) {
	d := t.download
	if d == nil {
		return
	}
	if offset, data, ok := d.Next(); ok {
		t.roster.out.Emit(consensus.WriteChunk{ID: d.ID, Snapshot: d.file, Offset: offset, Data: data})
	}
	if !d.Writing() && now-d.progress > 3*t.timeout {
		t.Abort()
		return
	}
	for offset, length, ok := d.Ask(now); ok; offset, length, ok = d.Ask(now) {
		t.roster.Send(d.source, wire.AppendUvarint(chunkHeader(kindPull, d.file.Checksum, offset), uint64(length)))
	}
}
