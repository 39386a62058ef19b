package ledger

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/wire"
)

// download is an incoming snapshot. All its bytes come from one replica, so that a false digest convicts that replica.
type download struct {
	scan
	from    int
	moved   time.Time
	arrived map[int64][]byte        // by offset, the chunks that wait to be written
	partial map[int64]*partialChunk // by offset, the chunks that come in several messages
}

// partialChunk collects the parts of a chunk, in any order.
type partialChunk struct {
	data    []byte
	has     []bool // for each byte
	missing int
}

// assemble adds a part to the chunk at an offset, and returns the chunk once it is whole.
func (d *download) assemble(offset int64, within int, part []byte) (whole []byte) {
	size, c := chunkAt(d.file, offset), d.partial[offset]
	if len(part) < size {
		if c == nil {
			c = &partialChunk{make([]byte, size), make([]bool, size), size}
			d.partial[offset] = c
		}
		for i := range copy(c.data[within:], part) {
			if !c.has[within+i] {
				c.has[within+i] = true
				c.missing--
			}
		}
		if c.missing > 0 {
			return nil
		}
		part = c.data
	}
	delete(d.partial, offset)
	return part
}

// chunkWindow is the number of chunks in flight. The receiver asks for each chunk, so a Byzantine sender cannot push more.
const chunkWindow = 8

// askedChunk is a chunk that is being read for a peer.
type askedChunk struct{ id, height, offset uint64 }

func (r *Replica) offer(to int) {
	if base := &r.snap.base; base.proof.Phase != 0 {
		r.send(to, base.append([]byte{format, kindOffer}))
	}
}

// handleOffer takes the proof for this replica's own candidate, or begins a download.
func (r *Replica) handleOffer(from int, offered checkpoint) {
	s := &r.snap
	if c := s.candidate; c != nil && c.statement() == offered.proof.Statement {
		c.proof = offered.proof
		r.promote()
	}
	if offered.state.height <= r.tip.Height || r.catchUp.peers[from].faulty {
		return
	}
	// A stalled sender cannot renew its turn by another offer, or it could keep all other senders out.
	if d := s.download; d != nil && (d.pending != 0 || d.from == from || r.Now.Sub(d.moved) < r.Timeout) {
		return
	}
	s.lastID++
	offered.file.Name = fmt.Sprintf("received-%x-%x-%x", offered.state.height, r.own.last.incarnation, s.lastID)
	s.download = &download{scan{checkpoint: offered, sum: sha256.New()}, from, r.Now, map[int64][]byte{}, map[int64]*partialChunk{}}
	r.askChunks(0)
}

func chunkPayload(kind byte, height, offset uint64, data []byte) []byte {
	return wire.AppendBytes(wire.AppendUvarint(wire.AppendUvarint([]byte{format, kind}, height), offset), data)
}

// askChunks asks for the missing chunks of the window, from a place of the window on.
func (r *Replica) askChunks(place int64) {
	d := r.snap.download
	for ; place < chunkWindow; place++ {
		if offset := d.offset + place*chunkBytes; offset < d.file.Size && d.arrived[offset] == nil {
			r.send(d.from, chunkPayload(kindAskChunk, d.state.height, uint64(offset), nil))
		}
	}
}

// tickDownload asks for lost chunks again. It gives the download up after all other helpers had their turn to offer.
func (r *Replica) tickDownload() {
	d := r.snap.download
	if d == nil || d.pending != 0 {
		return
	}
	switch stalled := r.Now.Sub(d.moved); {
	case d.state.height <= r.tip.Height || stalled > r.Backoff(uint64(len(r.IDs))):
		r.snap.download = nil
	case stalled >= r.Timeout/2:
		r.askChunks(0)
	}
}

// handleAskChunk reads a chunk of the base, at most a window at a time for each peer.
func (r *Replica) handleAskChunk(ask *packet) {
	p, base := &r.catchUp.peers[ask.sender], &r.snap.base
	if len(p.reading) < chunkWindow && ask.height == base.state.height && int64(ask.position) < base.file.Size {
		r.snap.served = r.Now
		p.reading = append(p.reading, askedChunk{r.readChunk(base.file, int64(ask.position)), ask.height, ask.position})
	}
}

func (r *Replica) serveChunk(id uint64, data []byte, err error) {
	for to := range r.catchUp.peers {
		p := &r.catchUp.peers[to]
		if i := slices.IndexFunc(p.reading, func(c askedChunk) bool { return c.id == id }); i >= 0 {
			if asked := p.reading[i]; err == nil {
				for offset, short := range r.fit.Split(to, int64(asked.offset), data) {
					r.send(to, chunkPayload(kindChunk, asked.height, uint64(offset), short))
				}
			} else if asked.height == r.snap.base.state.height {
				r.baseUnreadable()
			}
			p.reading = slices.Delete(p.reading, i, i+1)
		}
	}
}

// baseUnreadable notes that a peer could not get a chunk of the base.
func (r *Replica) baseUnreadable() {
	s := &r.snap
	s.served = time.Time{} // that download cannot end, so no candidate waits for it
	if s.candidate == nil {
		s.filling.Repair(r.Now, r.Timeout)
	}
}

// handleChunk takes a chunk of the window, or a part of a chunk. Only a whole chunk counts as progress, so that a Byzantine
// sender cannot keep its turn with single bytes.
func (r *Replica) handleChunk(p *packet) {
	d, within := r.snap.download, int(p.position%chunkBytes)
	offset := int64(p.position) - int64(within)
	if d == nil || d.from != p.sender || d.state.height != p.height || d.arrived[offset] != nil {
		return
	}
	inWindow := offset >= d.offset && offset < min(d.offset+chunkWindow*chunkBytes, d.file.Size)
	if !inWindow || within+len(p.data) > chunkAt(d.file, offset) {
		return
	}
	if chunk := d.assemble(offset, within, p.data); chunk != nil {
		d.arrived[offset], d.moved = chunk, r.Now
		r.writeChunk()
	}
}

// writeChunk writes the next chunk, if it has come. The last chunk makes the file durable, so the digest is compared before.
func (r *Replica) writeChunk() {
	d := r.snap.download
	offset, data := d.offset, d.arrived[d.offset]
	if d.pending != 0 || data == nil {
		return
	}
	delete(d.arrived, offset)
	if d.add(data) && Digest(d.sum.Sum(nil)) != d.content {
		r.Counts.BadSnapshots++
		r.catchUp.peers[d.from].faulty, r.snap.download = true, nil
		return
	}
	r.snap.lastID++
	d.pending = r.snap.lastID
	r.out.Emit(consensus.WriteChunk{ID: d.pending, Snapshot: d.file, Offset: offset, Data: data})
	r.askChunks(chunkWindow - 1)
}

// ChunkWritten continues the download, or installs the snapshot.
func (r *Replica) ChunkWritten(now time.Time, id uint64, err error) {
	r.enter(now)
	d := r.snap.download
	switch {
	case d == nil || d.pending != id:
	case err != nil:
		r.snap.download = nil
	case d.offset < d.file.Size:
		d.pending, d.moved = 0, r.Now
		r.writeChunk()
	default:
		r.snap.download = nil
		r.install(d)
	}
}

func (r *Replica) install(d *download) {
	if d.state.height <= r.tip.Height {
		r.discard(d.file)
		return
	}
	r.Counts.Installs++
	r.dropCandidate()
	r.snap.filling.End(r.Now)
	r.restore(d.checkpoint)
	r.prune()
	r.rebase(d.checkpoint)
	r.settlePools(0)
	r.settleOwn()
	r.protocol.Resume()
	r.sendStatus(d.from, r.tip.Height+1)
}
