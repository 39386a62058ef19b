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
	pieceBytes     = 256 << 10
	piecesInFlight = 16
)

// Transfer holds the snapshot of a node, and moves snapshots between the members of a Roster. The receiver asks for the
// pieces, several at a time. Transfer emits the events ReadChunk, WriteChunk and Superseded of package consensus.
type Transfer struct {
	Current    consensus.Snapshot // this node's snapshot; without a name if it has none
	PieceBytes int                // tests make it smaller
	Served     Instant            // when a member last asked for a piece

	roster   *Roster
	timeout  time.Duration
	lastID   uint64           // of a ReadChunk or WriteChunk
	reading  map[uint64]piece // by the id of the ReadChunk
	download *download
	fit      Fit
}

type piece struct {
	member   int
	checksum uint64 // names the snapshot
	offset   int64
}

func (p piece) header(kind byte) []byte {
	return wire.AppendUvarint(wire.AppendUint64([]byte{Format, kind}, p.checksum), uint64(p.offset))
}

type download struct {
	source   int
	file     consensus.Snapshot
	window   snap.Window
	intake   snap.Intake
	writing  uint64 // the id of the WriteChunk
	progress Instant
}

// NewTransfer returns a Transfer that gives up a download after three time-outs without progress.
func NewTransfer(roster *Roster, timeout time.Duration) *Transfer {
	return &Transfer{PieceBytes: pieceBytes, Served: Long, roster: roster, timeout: timeout, reading: map[uint64]piece{}}
}

// Replace makes a snapshot the current one. Save its record in the same batch.
func (t *Transfer) Replace(file consensus.Snapshot) {
	old := t.Current
	t.Current = file
	t.Discard(old)
}

// Discard has the file of a snapshot removed, unless it is the current one.
func (t *Transfer) Discard(file consensus.Snapshot) {
	if file.Name != "" && file.Name != t.Current.Name {
		t.roster.out.Emit(consensus.Superseded{Name: file.Name})
	}
}

// Begin begins to download the current snapshot of a member. The copy gets a name of its own.
func (t *Transfer) Begin(now Instant, source int, file consensus.Snapshot) {
	file.Name = fmt.Sprintf("received-%016x", t.roster.Rand.Uint64())
	window := snap.NewWindow(now, file.Size, t.PieceBytes, piecesInFlight*t.PieceBytes, t.timeout/2)
	t.download = &download{source: source, file: file, window: window, progress: now}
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
	return hasKind(payload, kindPull) || hasKind(payload, kindPiece)
}

// Step handles a piece, or the request for a piece.
func (t *Transfer) Step(now Instant, from int, payload []byte) error {
	r := wire.NewReader(payload[2:])
	p := piece{member: from, checksum: r.Uint64(), offset: int64(ReadNumber(&r))}
	if payload[1] == kindPull {
		length := r.Int(pieceBytes)
		if r.Done() == nil && p.checksum == t.Current.Checksum && p.offset < t.Current.Size && len(t.reading) < 4*piecesInFlight {
			t.lastID++
			t.reading[t.lastID], t.Served = p, now
			t.roster.out.Emit(consensus.ReadChunk{ID: t.lastID, Name: t.Current.Name, Offset: p.offset, Limit: length})
		}
		return r.Done()
	}
	data, d := r.Bytes(), t.download
	if r.Done() != nil || d == nil || p.checksum != d.file.Checksum || len(data) == 0 || p.offset+int64(len(data)) > d.file.Size {
		return r.Done()
	}
	if !d.intake.Add(p.offset, data, piecesInFlight*t.PieceBytes) {
		d.window.Arrived(now, d.intake.Written())
	}
	return nil
}

// ChunkRead sends the piece that was read.
func (t *Transfer) ChunkRead(id uint64, data []byte, err error) {
	if p, ok := t.reading[id]; ok && err == nil {
		for offset, short := range t.fit.Split(p.member, p.offset, data) {
			p.offset = offset
			t.roster.Send(p.member, wire.AppendBytes(p.header(kindPiece), short))
		}
	}
	delete(t.reading, id)
}

// TooLarge notes that the transport has refused a message, and reports whether pieces are shorter from now on.
func (t *Transfer) TooLarge(to coterie.NodeID, bytes int) (shorter bool) {
	return t.fit.Refused(slices.Index(t.roster.IDs, to), bytes)
}

// ChunkWritten returns the snapshot once it is whole and durable. Pass it to Replace or to Discard.
func (t *Transfer) ChunkWritten(now Instant, id uint64, err error) (file consensus.Snapshot, whole bool) {
	d := t.download
	if d == nil || d.writing != id {
		return file, false
	}
	if err != nil {
		t.Abort()
		return file, false
	}
	d.intake.Wrote(nil)
	d.window.Arrived(now, d.intake.Written())
	d.progress = now
	if d.intake.Written() < d.file.Size {
		return file, false
	}
	t.download = nil
	return d.file, true
}

// Ready writes and requests the next pieces. Call it in each Ready, and several times in each time-out.
func (t *Transfer) Ready(now Instant) {
	d := t.download
	if d == nil {
		return
	}
	if offset, data, ok := d.intake.Next(); ok {
		t.lastID++
		d.writing = t.lastID
		t.roster.out.Emit(consensus.WriteChunk{ID: t.lastID, Snapshot: d.file, Offset: offset, Data: data})
	}
	if !d.intake.Writing() && now-d.progress > 3*t.timeout {
		t.Abort()
		return
	}
	d.window.Expired(now)
	for offset, length, ok := d.window.Next(now); ok; offset, length, ok = d.window.Next(now) {
		p := piece{checksum: d.file.Checksum, offset: offset}
		t.roster.Send(d.source, wire.AppendUvarint(p.header(kindPull), uint64(length)))
	}
}
