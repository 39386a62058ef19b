package ledger

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

// Four times in a timeout each replica sends its status to one helper, which answers with the missing blocks. The helpers
// take turns, because some may not answer. A replica that has committed nothing meanwhile tells all peers, and they repeat
// their votes.
//
// A position counts the helper's committed blocks from 1, and then its certified blocks that are not yet committed.

type catchUp struct {
	statusAt time.Time
	reported uint64 // the height in the last status
	helper   int
	peers    []peer
}

type peer struct {
	heard    time.Time // when the peer's last message came, or this replica started
	asked    time.Time // the last Fetch from it
	repeated time.Time // the last Repeat for it
	helped   time.Time // the last reply with blocks
	position uint64    // the position after that reply
	reading  []askedChunk
	faulty   bool // it has sent a false snapshot
}

// allow limits the rate of an action, whose last time is in last.
func (r *Replica) allow(last *time.Time) bool {
	if r.Now.Sub(*last) < r.Timeout/16 {
		return false
	}
	*last = r.Now
	return true
}

// sendStatus asks for the blocks from a position on. The position 0 asks for none.
func (r *Replica) sendStatus(to int, position uint64) {
	round, _ := r.protocol.Position()
	b, l := []byte{format, kindStatus}, r.limits
	for _, n := range []uint64{
		r.tip.Height, round, position, uint64(l.SnapshotBytes), uint64(l.MaxCommandBytes), uint64(l.MaxBatchBytes),
	} {
		b = wire.AppendUvarint(b, n)
	}
	r.send(to, b)
}

func (r *Replica) reportStatus() {
	c := &r.catchUp
	if c.helper = (c.helper + 1) % len(r.IDs); c.helper == r.Me {
		c.helper = (c.helper + 1) % len(r.IDs)
	}
	for i := range r.IDs {
		switch {
		case i == r.Me:
		case i == c.helper:
			r.sendStatus(i, r.tip.Height+1)
		case c.reported == r.tip.Height:
			r.sendStatus(i, 0)
		}
	}
	c.reported = r.tip.Height
}

// Fetch asks a replica for its certified blocks, unless that replica was asked a moment ago.
func (r *Replica) Fetch(from int) {
	if r.allow(&r.catchUp.peers[from].asked) {
		r.FetchNow(from)
	}
}

// FetchNow is Fetch without a limit on the rate. The caller must bound its calls.
func (r *Replica) FetchNow(from int) {
	if from != r.Me {
		r.sendStatus(from, r.tip.Height+1)
	}
}

func (r *Replica) handleStatus(s *packet) {
	p := &r.catchUp.peers[s.sender]
	if s.position > 0 && (r.allow(&p.helped) || s.position >= p.position) {
		p.position = r.help(s.sender, s.position)
	}
	if r.allow(&p.repeated) {
		r.protocol.Repeat(s.sender, s.height, s.round)
	}
}

// logAfter returns the committed blocks above a height, as far as they are in memory.
func (r *Replica) logAfter(height uint64) []*Block {
	count := min(r.tip.Height-min(height, r.tip.Height), uint64(len(r.log)))
	return r.log[len(r.log)-int(count):]
}

// help sends the blocks from a position on, or offers the snapshot that has replaced them. It returns the next position.
func (r *Replica) help(to int, position uint64) uint64 {
	if position+uint64(len(r.log)) <= r.tip.Height {
		r.offer(to)
		return r.snap.base.state.height + 1
	}
	tail := slices.DeleteFunc(slices.Clone(r.held), func(b *Block) bool { return b.Certificate.Phase == 0 })
	end := r.tip.Height + uint64(len(tail))
	var body []byte
	for ; position <= end && len(body) < chunkBytes; position++ {
		var b *Block
		if position <= r.tip.Height {
			b = r.logAfter(position - 1)[0]
		} else {
			b = tail[position-r.tip.Height-1]
		}
		certified := b.Certificate.Encode(body)
		if body != nil && len(certified)+len(b.raw) > r.fit.Bytes(to, maxPayload) {
			break
		}
		body = wire.AppendBytes(certified, b.raw)
	}
	more := position
	if position > end {
		more = 0
	}
	if body != nil {
		r.send(to, append(wire.AppendUvarint([]byte{format, kindBlocks}, more), body...))
	}
	return position
}

func (r *Replica) handleBlocks(p *packet) {
	useful := false
	for _, m := range p.blocks {
		if useful = r.Connects(m.Block); !useful {
			continue
		}
		b := r.Block(m.Block.Digest)
		if b == nil { // a copy, so that a small block does not pin the whole reply
			in := wire.NewReader(wire.AppendBytes(nil, m.Block.raw))
			b = r.readBlock(&in)
			r.Counts.Fetched++
		}
		r.protocol.Learn(b, m.Certificate)
	}
	if useful && p.position > 0 {
		r.sendStatus(p.sender, p.position)
	}
}
