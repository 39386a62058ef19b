package snap

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Sender is the sending end of all transfers of a node. It knows the pieces that are being read, and the limit of the
// transport to each peer. A protocol either lets the receiver ask for each piece (Serve), or pushes them (Begin and Next).
// The zero value is ready for use.
type Sender struct {
	Fit[coterie.NodeID]
	lastID uint64
	reads  []Piece
}

// Piece is a part of a snapshot that is read for a peer.
type Piece struct {
	ID     uint64 // names the answer to the read
	To     coterie.NodeID
	File   File
	Offset int64
	Length int
}

// maxServed is how many pieces Serve has read at a time. A peer that asks for more must ask again.
const maxServed = 64

// Serve returns the piece to read for a request. It returns false beyond the end of the file, for a piece that is being
// read already, and while too many are.
func (s *Sender) Serve(to coterie.NodeID, file File, offset int64, length int) (Piece, bool) {
	again := s.Reading(func(p Piece) bool { return p.To == to && p.File == file && p.Offset == offset })
	if again || offset < 0 || offset >= file.Size || len(s.reads) >= maxServed {
		return Piece{}, false
	}
	return s.read(to, file, offset, int(min(int64(length), file.Size-offset))), true
}

func (s *Sender) read(to coterie.NodeID, file File, offset int64, length int) Piece {
	s.lastID++
	s.reads = append(s.reads, Piece{s.lastID, to, file, offset, length})
	return s.reads[len(s.reads)-1]
}

// Reading reports whether a piece that matches is being read.
func (s *Sender) Reading(match func(Piece) bool) bool { return slices.ContainsFunc(s.reads, match) }

// Done ends the read of a piece. It returns false if a newer Begin has made the piece needless.
func (s *Sender) Done(id uint64) (p Piece, ok bool) {
	if i := slices.IndexFunc(s.reads, func(p Piece) bool { return p.ID == id }); i >= 0 {
		p, ok = s.reads[i], true
		s.reads = slices.Delete(s.reads, i, i+1)
	}
	return p, ok
}

// Push is a snapshot that a Sender pushes to a peer. Call Arrived with the offset of each answer.
type Push struct {
	Window
	to   coterie.NodeID
	file File
}

// Begin replaces the Push to a peer. Its pieces fit the transport; see [NewWindow] for the other arguments.
func (s *Sender) Begin(now time.Duration, to coterie.NodeID, file File, piece, most int, patience time.Duration) Push {
	s.reads = slices.DeleteFunc(s.reads, func(p Piece) bool { return p.To == to })
	return Push{NewWindow(now, file.Size, s.Bytes(to, piece), most, patience), to, file}
}

// Next returns the pieces to read now. Call it after Begin, after each answer, and at Due. Call Sent for each piece that was
// read.
func (s *Sender) Next(now time.Duration, p *Push) (pieces []Piece) {
	p.Expired(now)
	for offset, length, ok := p.Next(now); ok; offset, length, ok = p.Next(now) {
		p.unread++
		pieces = append(pieces, s.read(p.to, p.file, offset, length))
	}
	return pieces
}
