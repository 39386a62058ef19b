package wal

import (
	"encoding/binary"
	"runtime"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

// batch holds the records that a single write and sync make durable. Its buffer starts with space for a mark, so that
// the usual batch is written from where it was gathered.
type batch struct {
	number  uint64
	buf     []byte
	last    int // where the last record begins in buf; 0 if there is none
	touched []touch

	out   []byte // as written: buf, its first bytes replaced by a mark and notes, or left out
	chain uint32 // crc of the record before out
}

// touch is a stream's part of a batch.
type touch struct {
	s     *stream
	first uint64 // sequence number of its first record in the batch
	low   uint64 // the stream's low when the batch was gathered
	count uint64
	bytes int64
	keep  bool // the disk does not know low yet

	// Offsets in the batch's buf.
	before int // the start of the record that precedes the stream's first record; 0 if that is the first of the batch
	from   int // the start of its first record
	to     int // the end of its last record
}

// maxSpareBuffer is the largest buffer that is kept for the next batch.
const maxSpareBuffer = 4 << 20

func newBatch(number uint64) *batch {
	return &batch{number: number, buf: make([]byte, markSize, 4<<10)}
}

// reset makes the batch ready to gather again, but for its number.
func (b *batch) reset() *batch {
	if cap(b.buf) > maxSpareBuffer {
		return newBatch(0)
	}
	clear(b.touched)
	b.buf, b.touched, b.last, b.out = b.buf[:markSize], b.touched[:0], 0, nil
	return b
}

// gather puts records into the pending batch, mu held, and returns the batch's number.
func (l *Log) gather(s *stream, records [][]byte) uint64 {
	b := l.pending
	if s.batch != b.number {
		s.batch, s.touch = b.number, len(b.touched)
		b.touched = append(b.touched, touch{
			s: s, first: s.next, low: s.low, keep: s.low > s.savedLow, before: b.last, from: len(b.buf),
		})
	}
	t := &b.touched[s.touch]
	for _, r := range records {
		b.last = len(b.buf)
		b.buf = append(startRecord(b.buf, kindData, s.id, len(r)), r...)
		t.bytes += int64(headSize + len(r))
		l.metrics.Bytes += uint64(len(r))
	}
	t.to = len(b.buf)
	t.count += uint64(len(records))
	s.next += uint64(len(records))
	l.metrics.Records += uint64(len(records))
	return b.number
}

// commit returns when a batch is written, mu held on call and return. The first caller that finds no leader leads, for
// all records gathered by then. Records that are gathered while it writes make the next batch.
func (l *Log) commit(number uint64) error {
	for l.done < number {
		if l.err != nil {
			return l.err
		}
		if l.busy {
			l.alone = 0
			l.turn[number&1].Wait()
			continue
		}
		l.lead()
	}
	return nil
}

// yieldEvery is the number of batches after which a lone appender looks for others again. A yield wakes a thread, which
// costs several percent of a fast sync.
const yieldEvery = 16

// lead writes the pending batch, mu held on call and return.
func (l *Log) lead() {
	l.busy = true
	l.alone++
	if !l.cfg.NoSync && l.alone%yieldEvery == 1 {
		// Goroutines that are ready to run share this sync. While the sync blocks a thread, the runtime may leave its
		// processor idle for a while, and the next batch would be as small.
		l.mu.Unlock()
		runtime.Gosched()
		l.mu.Lock()
	}
	b := l.pending
	l.pending, l.spare = l.spare, nil
	l.pending.number = b.number + 1
	l.mu.Unlock()
	err := l.write(b)
	l.mu.Lock()
	l.busy = false
	if err != nil {
		l.poison(err)
	} else {
		l.account(b)
		l.done = b.number
		l.turn[b.number&1].Broadcast()
		l.turn[l.pending.number&1].Signal()
	}
	l.spare = b.reset()
	l.idle.Broadcast()
}

// account notes where the batch's records stand, mu held.
func (l *Log) account(b *batch) {
	seg := l.head.seg
	seg.end = l.head.off
	for i := range b.touched {
		t := &b.touched[i]
		end := l.head.off - int64(len(b.buf)-t.to)
		t.s.wrote(seg, b.place(t, l.head.off), t.first+t.count-1, t.bytes, end)
		t.s.savedLow = max(t.s.savedLow, t.low)
	}
	l.metrics.Batches++
}

// place tells where a touched stream's records begin, for a batch whose end is at an offset of the segment.
// A reader that begins there needs the crc of the record before, because each crc continues from that crc.
func (b *batch) place(t *touch, end int64) place {
	start := end - int64(len(b.out))
	// No gathered record precedes the stream's records, so the reader begins with the mark and the notes.
	if t.before == 0 {
		return place{first: t.first, off: start, chain: b.chain, id: t.s.id}
	}
	// Only out is sure to be sealed. If the batch has notes, out is a copy, and the CRCs in buf are still zero.
	before := b.out[b.inOut(t.before):]
	return place{first: t.first, off: start + int64(b.inOut(t.from)), chain: crcOf(before), id: t.s.id}
}

// inOut converts the offset of a gathered record in buf to its offset in out.
// The two differ by the mark and the notes at their start. Both end with the gathered records, so the distance from the end is equal.
func (b *batch) inOut(offset int) int { return len(b.out) - (len(b.buf) - offset) }

// wrote notes that the records from a place on up to a sequence number stand in the segment, and where the last one ends.
func (s *stream) wrote(seg *segment, at place, last uint64, bytes, end int64) {
	if n := len(s.spans); n == 0 || s.spans[n-1].seg != seg {
		s.spans = append(s.spans, span{seg: seg, first: at.first})
		seg.refs++
	}
	sp := &s.spans[len(s.spans)-1]
	if len(sp.places) == 0 || at.off-sp.end > nearby {
		sp.places = append(sp.places, at)
	}
	sp.last, sp.end = last, end
	sp.bytes += bytes
}

// write puts a batch behind the head's records and syncs it, in a new segment if this one is full. Only the leader
// calls it, without mu.
func (l *Log) write(b *batch) error {
	for rolled := false; ; rolled = true {
		need := int64(len(b.buf) + len(l.notes(b)))
		if l.head.off+need <= l.head.seg.size {
			break
		}
		if err := l.roll(need + maxNotes(b)); err != nil {
			return err
		}
		if rolled {
			continue // the moved records took the room
		}
		if err := l.moveQuiet(); err != nil {
			return err
		}
	}
	if err := l.put(b); err != nil {
		return err
	}
	for i := range b.touched {
		b.touched[i].s.named = l.head.seg.number
	}
	if l.cfg.NoSync {
		return nil
	}
	if err := l.head.zeroAhead(len(b.out)); err != nil {
		return err
	}
	return l.syncHead()
}

// zeros is a chunk of a segment without records. It never changes.
var zeros [64 << 10]byte

// zeroAhead writes zeros over the zeros behind a small batch. The first write to a reserved block changes the file's
// metadata, which the sync must write too. This way one sync pays for the blocks of many batches. A large batch shares
// that cost among its own blocks, and would only be written twice.
func (h *head) zeroAhead(batchBytes int) error {
	if h.off <= h.zeroed || batchBytes > len(zeros)/4 {
		return nil
	}
	h.zeroed = min(h.off+int64(len(zeros)), h.seg.size)
	_, err := h.f.WriteAt(zeros[:h.zeroed-h.off], h.off)
	return err
}

// put writes a batch into the head. It starts with a mark if all before it is durable.
func (l *Log) put(b *batch) error {
	out := b.buf
	if notes := l.notes(b); len(notes) > 0 {
		out = append(make([]byte, markSize, len(b.buf)+len(notes)), notes...)
		out = append(out, b.buf[markSize:]...)
	}
	h := &l.head
	b.chain = h.chain
	if h.durable {
		h.chain = seal(out[markSize:], putMark(out, h.seg.salt, h.off))
	} else {
		out = out[markSize:]
		h.chain = seal(out, h.chain)
	}
	if _, err := h.f.WriteAt(out, h.off); err != nil {
		return err
	}
	b.out = out
	h.off += int64(len(out))
	h.marked, h.durable = len(out) == markSize, false
	return nil
}

// notes returns the records that must stand before a batch's own records. They name the streams that are new to the
// segment, and hold the Keep calls that the disk does not have yet.
func (l *Log) notes(b *batch) []byte {
	var notes []byte
	for i := range b.touched {
		t := &b.touched[i]
		switch {
		case t.s.named != l.head.seg.number:
			notes = appendNote(notes, kindName, t.s.id, naming{t.first, t.low, t.s.name}.append)
		case t.keep:
			notes = appendNote(notes, kindKeep, t.s.id, func(b []byte) []byte { return wire.AppendUvarint(b, t.low) })
		}
	}
	return notes
}

// maxNotes bounds the bytes of notes of a batch.
func maxNotes(b *batch) int64 {
	return int64(len(b.touched)) * (headSize + 2*binary.MaxVarintLen64 + maxName)
}

// appendNote appends a record whose body is appended by a function.
func appendNote(b []byte, kind byte, stream uint32, body func([]byte) []byte) []byte {
	at := len(b)
	b = body(startRecord(b, kind, stream, 0))
	binary.LittleEndian.PutUint32(b[at+lengthAt:], uint32(len(b)-at-headSize))
	return b
}

// syncHead makes the head durable. Only the leader calls it.
func (l *Log) syncHead() error {
	if l.head.durable {
		return nil
	}
	began := time.Now()
	if err := l.head.f.Sync(); err != nil {
		return err
	}
	l.head.durable = true
	l.syncLatency.Record(time.Since(began))
	return nil
}
