package wal

import (
	"errors"
	"fmt"

	"github.com/coterie-go/coterie/internal/valid"
)

// A stream that keeps a few records and goes quiet would hold its old segment forever. Segments go oldest first, so
// that it would hold all later segments too. The log therefore copies the records of such streams into a new segment: a
// move record, then copies with the same sequence numbers. It does so when it starts a segment, has grown to more than
// twice the size that its streams need, and each stream in the oldest segment needs little. The move counts when its
// last copy is there. Until then Replay gives the originals, which go only after a sync of the copies. Each byte of a
// copy is paid for by bytes of garbage. A log with one stream never copies, because it needs everything behind its
// oldest segment.

// moveLimit is how many bytes may be moved into a segment.
func moveLimit(seg *segment) int64 { return seg.size / 4 }

var errTooMuch = errors.New("more to move than estimated")

// live estimates the bytes of a span that the stream still needs, by the share of its records.
func (sp span) live(low uint64) int64 {
	if low <= sp.first {
		return sp.bytes
	}
	return int64(float64(sp.bytes) * float64(sp.last+1-low) / float64(sp.last+1-sp.first))
}

func (s *stream) live() (bytes int64) {
	for _, sp := range s.spans {
		bytes += sp.live(s.low)
	}
	return bytes
}

// move is the records of one stream that are to be copied.
type move struct {
	s     *stream
	r     replayer
	parts []part

	before, from, to int // where, in the batch's buf, the name record begins, the move record, and the last copy ends
}

// moveQuiet moves the streams that hold the oldest segment into the head, which is new and empty. Only the leader
// calls it, without mu.
func (l *Log) moveQuiet() error {
	l.mu.Lock()
	moves := l.quiet()
	if len(moves) == 0 {
		l.mu.Unlock()
		return nil
	}
	l.reading++ // no segment goes
	l.mu.Unlock()
	b, err := l.copies(moves)
	if err == nil {
		err = l.put(b)
	}
	if err == nil {
		err = l.syncHead() // also where appends are not: the originals go
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reading--
	l.idle.Broadcast()
	if errors.Is(err, errTooMuch) {
		return nil
	}
	if err != nil {
		return err
	}
	l.head.seg.end = l.head.off
	for i := range moves {
		l.accountMove(b, &moves[i])
	}
	return l.removeUnneeded()
}

// accountMove notes where a stream stands now, mu held.
func (l *Log) accountMove(b *batch, m *move) {
	s, low := m.s, m.s.low // Keep may have dropped more meanwhile
	start := l.head.off - int64(len(b.buf))
	// This batch has no notes apart from those in buf, so put has sealed buf itself.
	at := place{m.r.next, start + int64(m.from), crcOf(b.buf[m.before:]), s.id}
	count := m.r.end - m.r.next
	var bytes int64
	for _, sp := range s.spans {
		bytes += sp.live(m.r.next)
	}
	s.moved(l.head.seg, at, count, bytes, start+int64(m.to))
	s.named = l.head.seg.number
	s.savedLow = max(s.savedLow, s.low)
	s.low = max(s.low, low)
	s.release()
	l.metrics.Moved += count
	l.cfg.Log.Info("wal: moved a quiet stream", "stream", s.name, "records", count)
}

// quiet picks the streams to move, mu held. It picks streams that need the oldest segment, as many as may be moved at a
// time. It picks none if one of them holds too much, because the segment would then stay.
func (l *Log) quiet() (moves []move) {
	disk, live := l.sizes()
	if disk <= 2*(live+valid.Clamp(l.cfg.SegmentSize, 4)) {
		return nil
	}
	var bytes int64
	for _, s := range l.streams {
		if len(s.spans) == 0 || s.spans[0].seg != l.segments[0] {
			continue
		}
		live, limit := s.live(), moveLimit(l.head.seg)
		if live > limit {
			return nil
		}
		if bytes+live > limit {
			continue // the next segment takes it
		}
		bytes += live
		m := move{s: s, r: replayer{name: s.name, next: s.low}}
		m.parts, m.r.end = s.parts()
		m.r.next = max(m.r.next, s.spans[0].first)
		moves = append(moves, m)
	}
	return moves
}

// copies reads the records of the moves into a batch, with all the names it needs.
func (l *Log) copies(moves []move) (*batch, error) {
	b := newBatch(0)
	for i := range moves {
		m := &moves[i]
		r, id := m.r, m.s.id
		m.before = len(b.buf)
		b.buf = appendNote(b.buf, kindName, id, naming{r.end, r.next, m.s.name}.append)
		m.from = len(b.buf)
		b.buf = appendNote(b.buf, kindMove, id, moving{r.next, r.end - r.next}.append)
		r.f = func(record []byte) error {
			b.buf = append(startRecord(b.buf, kindCopy, id, len(record)), record...)
			if int64(len(b.buf)) > 2*moveLimit(l.head.seg) {
				return errTooMuch
			}
			return nil
		}
		if err := r.run(l, m.parts); err != nil {
			return nil, fmt.Errorf("move of stream %q: %w", m.s.name, err)
		}
		m.to = len(b.buf)
	}
	return b, nil
}
