package kv

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/wire"
)

// A snapshot is: format | the log's clock | sequence | oldest revision | its keys | later revisions | leases | bounds.
// Each later revision is the list of its events. Format 1 has no bounds. A list is its length and its elements.
// As long as the log has no bounds a snapshot has format 1, for nodes of release 1.
// During a restore it has format 3, which ends with: leases | upload | whether bounds follow | bounds.
const snapshotFormat = 3

// Snapshot freezes the state and its history, in time that grows with the number of revisions and leases only.
func (s *Store) Snapshot() (func(io.Writer) error, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	frozen := s.state
	frozen.history = slices.Clone(s.history)
	if s.bug == bugForgetfulSnapshot {
		frozen.sequence, frozen.history = 0, []revision{{root: s.root}}
	}
	var leases []byte
	leases = wire.AppendUvarint(leases, uint64(len(s.leases.byID)))
	for _, id := range slices.Sorted(maps.Keys(s.leases.byID)) {
		l := s.leases.byID[id]
		leases = wire.AppendVarint(wire.AppendUvarint(leases, id), int64(l.ttl))
		leases = wire.AppendVarint(leases, l.expires.UnixNano())
	}
	var upload io.Reader
	if !s.upload.Idle() {
		upload, _ = s.upload.Encoding()
	}
	frozen.leases, frozen.upload = newLeases(), dump.Upload{} // those of s go on
	return func(w io.Writer) error { return frozen.write(w, leases, upload) }, nil
}

func (s *state) write(w io.Writer, leases []byte, upload io.Reader) error {
	out := bufio.NewWriter(w)
	var b []byte
	flush := func() {
		_, _ = out.Write(b) // the first error stays until Flush
		b = b[:0]
	}
	switch {
	case upload != nil:
		b = append(b, 3)
	case s.settled:
		b = append(b, 2)
	default:
		b = append(b, 1)
	}
	b = wire.AppendVarint(b, nanos(s.now))
	b = wire.AppendUvarint(b, s.sequence)
	oldest := s.history[0]
	b = wire.AppendUvarint(b, oldest.number)
	b = wire.AppendUvarint(b, uint64(oldest.root.len()))
	for k := range oldest.root.all(Span{}, false) {
		b = appendKV(b, k)
		flush()
	}
	b = wire.AppendUvarint(b, uint64(len(s.history)-1))
	for _, r := range s.history[1:] {
		b = wire.AppendUvarint(b, uint64(r.len()))
		for e := range r.all(r.number, Span{}, 0) {
			b = appendKV(b, &e.KV)
			flush()
		}
	}
	b = append(b, leases...)
	if upload != nil {
		flush()
		_, _ = io.Copy(out, upload)
		b = wire.AppendBool(b, s.settled)
	}
	if s.settled {
		b = s.bounds.append(b)
	}
	flush()
	return out.Flush()
}

// nanos is a time as it is stored; the zero time, at which no entry was, is 0.
func nanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

// Restore replaces the state by the state in a snapshot. On an error nothing has changed.
func (s *Store) Restore(from io.Reader) error {
	restored, err := readState(from, s.priorities)
	if err != nil {
		return fmt.Errorf("kv: snapshot: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state = *restored
	if !s.settled {
		s.bounds = s.cfg.bounds()
	}
	s.forgotten, s.late, s.origin = forgotten{floor: s.oldest()}, nil, 0
	s.trim()
	s.news.AllChanged()
	return nil
}

// streamKV is readKV for a snapshot. It copies the value, which would pin the buffer.
func streamKV(r *wire.Stream) KV {
	return KV{Key: r.String(), Value: slices.Clone(r.Bytes()), Create: r.Uvarint(), Mod: r.Uvarint(), Version: r.Uvarint(), Lease: r.Uvarint()}
}

func readState(from io.Reader, p priorities) (*state, error) {
	r := wire.NewStream(nil, from)
	f, err := r.Ahead(1).Format(snapshotFormat, "kv snapshot")
	if err != nil {
		return nil, err
	}
	s := emptyState()
	if n := r.Varint(); n != 0 {
		s.now = time.Unix(0, n)
	}
	s.sequence, s.revision = r.Uvarint(), r.Uvarint()
	for range r.Count(minKV) {
		k := streamKV(&r)
		if k.Version == 0 {
			r.Fail("key without a version")
		}
		s.root = s.root.put(p, &k)
	}
	s.history = []revision{{number: s.revision, root: s.root}}
	for range r.Count(1) {
		s.readRevision(&r, p)
	}
	for range r.Count(3) {
		l := lease{id: r.Uvarint(), ttl: time.Duration(r.Varint()), expires: time.Unix(0, r.Varint())}
		if l.ttl <= 0 || s.leases.has(l.id) {
			r.Fail("lease %d of %v", l.id, l.ttl)
		}
		s.leases.add(&l)
	}
	if f == 3 {
		s.upload = dump.ReadUpload(&r)
	}
	if f == 2 || f == 3 && r.Bool() {
		s.bounds, s.settled = readBounds(r.Ahead(3*binary.MaxVarintLen64)), true
	}
	if err := r.Done(); err != nil {
		return nil, err
	}
	return &s, s.attachKeys(p)
}

// attachKeys counts the bytes of the keys, and gives each lease its keys.
func (s *state) attachKeys(p priorities) error {
	for k := range s.root.all(Span{}, false) {
		s.bytes += k.size()
		if k.Lease != 0 && !s.leases.has(k.Lease) {
			return fmt.Errorf("%w: key %q has lease %d, which is not there", wire.ErrMalformed, k.Key, k.Lease)
		}
		s.leases.move(p, move{key: k.Key, item: k})
	}
	return nil
}

func (s *state) readRevision(r *wire.Stream, p priorities) {
	s.revision++
	next := revision{number: s.revision}
	for range r.Count(minKV) {
		e := Event{KV: streamKV(r)}
		if e.Deleted() {
			next.deletes++
			s.root = s.root.remove(e.KV.Key)
		} else {
			s.root = s.root.put(p, &e.KV)
		}
		next.events = append(next.events, e)
		next.bytes += e.KV.size()
	}
	next.root = s.root
	s.history = append(s.history, next)
	s.past += next.bytes
}
