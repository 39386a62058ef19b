package snap

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Sender is the sending end of all transfers of a node. It knows the chunks that are being read, and the limit of the
// transport to each peer. A protocol either lets the receiver ask for each chunk (Serve), or pushes them (Begin and Next).
// The zero value is ready for use.
type Sender struct {
	Fit[coterie.NodeID]
	lastID uint64
	reads  []Chunk
}

// Chunk is a part of a snapshot that is read for a peer.
type Chunk struct {
	ID     uint64 // names the response to the read
	To     coterie.NodeID
	File   File
	Offset int64
	Length int
}

// maxServed is how many chunks Serve has read at a time. A peer that asks for more must ask again.
const maxServed = 64

// Serve returns the chunk to read for a request. It returns false beyond the end of the file, for a chunk that is being
// read already, and while too many are.
func (s *Sender) Serve(to coterie.NodeID, file File, offset int64, length int) (Chunk, bool) {
	again := s.Reading(func(p Chunk) bool { return p.To == to && p.File == file && p.Offset == offset })
	if again || offset < 0 || offset >= file.Size || len(s.reads) >= maxServed {
		return Chunk{}, false
	}
	return s.read(to, file, offset, int(min(int64(length), file.Size-offset))), true
}

func (s *Sender) read(to coterie.NodeID, file File, offset int64, length int) Chunk {
	s.lastID++
	s.reads = append(s.reads, Chunk{s.lastID, to, file, offset, length})
	return s.reads[len(s.reads)-1]
}

// Reading reports whether a chunk that matches is being read.
func (s *Sender) Reading(match func(Chunk) bool) bool { return slices.ContainsFunc(s.reads, match) }

// Done ends the read of a chunk. It returns false if a newer Begin has made the chunk needless.
func (s *Sender) Done(id uint64) (p Chunk, ok bool) {
	if i := slices.IndexFunc(s.reads, func(p Chunk) bool { return p.ID == id }); i >= 0 {
		p, ok = s.reads[i], true
		s.reads = slices.Delete(s.reads, i, i+1)
	}
	return p, ok
}

// Push is a snapshot that a Sender pushes to a peer. Call Arrived with the offset of each response.
type Push struct {
	Window
	to   coterie.NodeID
	file File
}

// Begin replaces the Push to a peer. Its chunks fit the transport; see [NewWindow] for the other arguments.
func (s *Sender) Begin(now time.Duration, to coterie.NodeID, file File, chunk, most int, timeout time.Duration) Push {
	s.reads = slices.DeleteFunc(s.reads, func(p Chunk) bool { return p.To == to })
	return Push{NewWindow(now, file.Size, s.Bytes(to, chunk), most, timeout), to, file}
}

// Next returns the chunks to read now. Call it after Begin, after each response, and at Due. Call Sent for each chunk that was
// read.
func (s *Sender) Next(now time.Duration, p *Push) (chunks []Chunk) {
	p.Expired(now)
	for offset, length, ok := p.Next(now); ok; offset, length, ok = p.Next(now) {
		p.unread++
		chunks = append(chunks, s.read(p.to, p.file, offset, length))
	}
	return chunks
}
