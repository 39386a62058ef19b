package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Replay calls f with each record of the stream that was durable when it was called, oldest first, and stops at f's
// first error, which it returns. It holds one chunk of 64 KiB of the log in memory, or one record if that is larger;
// a record that f keeps holds its chunk. Every record's checksum is tested again (*CorruptionError).
//
// It may also be called after appends, and beside them. f must not close the log.
func (s *Stream) Replay(f func(record []byte) error) error {
	l := s.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := s.usable(); err != nil {
		return err
	}
	if len(s.s.spans) == 0 {
		return nil
	}
	p := replayer{name: s.s.name, next: s.s.low, f: f}
	var parts []part
	parts, p.end = s.s.parts()
	return l.whileReading(func() error { return p.run(l, parts) })
}

// whileReading calls read without mu, and keeps all segments meanwhile; mu held on call and return.
func (l *Log) whileReading(read func() error) (err error) {
	l.reading++
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		l.reading--
		l.idle.Broadcast()
		err = cmp.Or(err, l.removeUnneeded())
	}()
	return read()
}

// part is the part of one segment that is to be read.
type part struct {
	path   string
	salt   uint64
	end    int64
	last   uint64  // sequence number of the stream's newest record in it
	places []place // where its records begin
}

// parts lists where the stream's records stand, and the sequence number after the last; log.mu held.
func (s *stream) parts() (parts []part, end uint64) {
	for _, sp := range s.spans {
		parts = append(parts, part{sp.seg.path, sp.seg.salt, sp.seg.end, sp.last, sp.places})
		end = sp.last + 1
	}
	return parts, end
}

// replayer picks one stream's records out of segments.
type replayer struct {
	name string
	f    func([]byte) error
	next uint64 // sequence number of the next record for f
	end  uint64 // where to stop

	read uint64 // sequence number after the record read last
	id   uint32 // the stream's number at this place of the segment; 0 is none
	data uint64 // sequence number of the next data record
	copy uint64 // sequence number of the next copy
}

func (p *replayer) run(l *Log, parts []part) error {
	for _, part := range parts {
		if err := p.file(l, part); err != nil {
			return err // as it is, if it is f's
		}
	}
	if p.next != p.end {
		last := parts[len(parts)-1]
		return &CorruptionError{last.path, last.end, fmt.Sprintf("stream %q ends before record %d", p.name, p.next)}
	}
	return nil
}

func (p *replayer) file(l *Log, part part) (err error) {
	file, err := l.fs.Open(part.path)
	if err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	defer func() { err = cmp.Or(err, file.Close()) }()
	err = p.segment(newReader(file, part.salt, part.end, true), part)
	if _, ok := errors.AsType[*recordError](err); ok {
		return corrupt(part.path, err)
	}
	return err
}

func (p *replayer) segment(r *reader, part part) error {
	places := part.places
	for len(places) > 1 && places[1].first <= p.next {
		places = places[1:]
	}
	p.read = places[0].first
	for p.next <= part.last {
		if len(places) > 0 && p.read == places[0].first {
			r.jump(places[0])
			p.id, p.data = places[0].id, places[0].first
			places = places[1:]
		}
		rec, err := r.next()
		if errors.Is(err, io.EOF) {
			if r.off != r.end {
				return &recordError{r.off, "zeros where records were durable"}
			}
			return nil
		}
		if err != nil {
			return err
		}
		if err := p.take(rec); err != nil {
			return err
		}
		if rec.kind == kindData && rec.stream == p.id && p.data == p.next {
			if err := p.giveMore(r, part.last); err != nil {
				return err
			}
		}
	}
	return nil
}

// giveMore hands f the stream's records that directly follow the record that f had last, up to a sequence number.
func (p *replayer) giveMore(r *reader, last uint64) error {
	run, _ := r.more(p.id)
	for ; len(run) > 0 && p.next <= last; p.next++ {
		size := headSize + int(binary.LittleEndian.Uint32(run[lengthAt:]))
		if err := p.f(run[headSize:size:size]); err != nil {
			return err
		}
		run = run[size:]
	}
	p.read, p.data = p.next, p.next
	return nil
}

func (p *replayer) take(rec record) error {
	switch {
	case rec.kind == kindName:
		n, err := decodeNaming(rec.body)
		if err != nil {
			return &recordError{rec.offset, err.Error()}
		}
		if n.name == p.name {
			p.id, p.data = rec.stream, n.next
		} else if rec.stream == p.id {
			p.id = 0
		}
	case rec.stream != p.id || p.id == 0:
	case rec.kind == kindData:
		p.data++
		return p.give(p.data-1, rec)
	case rec.kind == kindCopy:
		p.copy++
		return p.give(p.copy-1, rec)
	case rec.kind == kindMove:
		m, err := decodeMoving(rec.body)
		if err != nil {
			return &recordError{rec.offset, err.Error()}
		}
		p.copy, p.data = m.first, m.first+m.count
	}
	return nil
}

// give hands a record to f, unless f had it from another place or does not need it.
func (p *replayer) give(number uint64, rec record) error {
	p.read = number + 1
	if number < p.next {
		return nil
	}
	if number > p.next {
		return &recordError{rec.offset, fmt.Sprintf("stream %q lacks records from %d up to this, %d", p.name, p.next, number)}
	}
	p.next++
	return p.f(rec.body)
}
