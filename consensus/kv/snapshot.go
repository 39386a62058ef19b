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
// As long as the log has no bounds a snapshot has format 1, and then format 2.
// During a restore it has format 3, which ends with: leases | upload | whether bounds follow | bounds.
// With a grace for leases it has format 4. That is format 3 with a mark after each lease, and the grace after the leases.
// The choice of the format must not change, because the replicas of a Byzantine group compare their snapshots.
const snapshotFormat = 4

// Snapshot freezes the state and its history, in time that grows with the number of revisions and leases only.
func (s *Store) Snapshot() (func(io.Writer) error, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.freeze()
	frozen := s.state
	frozen.history.revisions, frozen.history.segments = slices.Clone(s.history.revisions), slices.Clone(s.history.segments)
	var leases []byte
	leases = wire.AppendUvarint(leases, uint64(len(s.leases.byID)))
	for _, id := range slices.Sorted(maps.Keys(s.leases.byID)) {
		l := s.leases.byID[id]
		leases = wire.AppendVarint(wire.AppendUvarint(leases, id), int64(l.ttl))
		leases = wire.AppendVarint(leases, l.expires.UnixNano())
		if s.grace > 0 {
			leases = wire.AppendBool(leases, l.graced)
		}
	}
	if s.grace > 0 {
		leases = wire.AppendVarint(leases, int64(s.grace))
	}
	var upload io.Reader
	if !s.upload.Idle() || s.grace > 0 {
		upload, _ = s.upload.Encoding()
	}
	frozen.leases, frozen.upload = newLeases(), dump.Upload{} // s goes on changing its leases and its upload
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
	case s.grace > 0:
		b = append(b, 4)
	case upload != nil:
		b = append(b, 3)
	case s.settled:
		b = append(b, 2)
	default:
		b = append(b, 1)
	}
	b = wire.AppendVarint(b, nanos(s.now))
	b = wire.AppendUvarint(b, s.sequence)
	oldest := s.past(s.oldest())
	b = wire.AppendUvarint(b, oldest.number)
	b = wire.AppendUvarint(b, uint64(oldest.count(Span{})))
	for it := range oldest.all(Span{}, false) {
		k := it.kv()
		b = appendKV(b, &k)
		flush()
	}
	b = wire.AppendUvarint(b, uint64(len(s.history.revisions)))
	for i, r := range s.history.revisions {
		b = wire.AppendUvarint(b, uint64(r.len()))
		for e := range r.all(oldest.number+uint64(i)+1, Span{}, 0) {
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
	restored, err := readState(from)
	if err != nil {
		return fmt.Errorf("kv: snapshot: %w", err)
	}
	restored.history.index(s.segment) // before the lock, which readers wait for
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

// streamKV is readKV for a snapshot.
func streamKV(r *wire.Stream) KV {
	k := KV{Key: r.String(), Value: r.Bytes(), Create: r.Uvarint(), Mod: r.Uvarint(), Version: r.Uvarint(), Lease: r.Uvarint()}
	if !k.fitsItem() {
		r.Fail("key of %d bytes with a value of %d bytes", len(k.Key), len(k.Value))
	}
	return k
}

func readState(from io.Reader) (*state, error) {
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
	s.root, s.history = readKeys(&r, s.revision), newHistory(s.revision)
	for range r.Count(1) {
		s.readRevision(&r)
	}
	for range r.Count(3) {
		l := lease{id: r.Uvarint(), ttl: time.Duration(r.Varint()), expires: time.Unix(0, r.Varint())}
		if l.ttl <= 0 || s.leases.has(l.id) {
			r.Fail("lease %d of %v", l.id, l.ttl)
		}
		l.graced = f == 4 && r.Bool()
		s.leases.add(&l)
	}
	if f == 4 {
		if s.grace = time.Duration(r.Varint()); s.grace <= 0 {
			r.Fail("grace of %v", s.grace)
		}
	}
	if f >= 3 {
		s.upload = dump.ReadUpload(&r)
	}
	if f == 2 || f >= 3 && r.Bool() {
		s.bounds, s.settled = readBounds(r.Ahead(3*binary.MaxVarintLen64)), true
	}
	if err := r.Done(); err != nil {
		return nil, err
	}
	return &s, s.attachKeys()
}

// readKeys reads the keys of the oldest revision.
func readKeys(r *wire.Stream, revision uint64) *node {
	n := r.Count(minKV)
	sorted := make([]*item, 0, n)
	for range n {
		switch k := streamKV(r); {
		case r.Err() != nil:
			return nil
		case k.Version == 0 || k.Mod == 0 || k.Mod > revision:
			r.Fail("key %.40q has version %d at revision %d", k.Key, k.Version, k.Mod)
		case !follows(sorted, k.Key):
			r.Fail("key %.40q is out of order", k.Key)
		default:
			sorted = append(sorted, newItem(&k))
		}
	}
	return build(sorted)
}

// follows reports whether a key is above all keys of a sorted list.
func follows(sorted []*item, key string) bool {
	return len(sorted) == 0 || sorted[len(sorted)-1].key() < key
}

// attachKeys gives each lease its keys.
func (s *state) attachKeys() error {
	for it := range s.root.all(Span{}, false) {
		switch k := it.kv(); {
		case k.Lease == 0:
		case !s.leases.has(k.Lease):
			return fmt.Errorf("%w: key %q has lease %d, which is not there", wire.ErrMalformed, k.Key, k.Lease)
		default:
			s.leases.move(loading, move{event: event{added: it}})
		}
	}
	return nil
}

func (s *state) readRevision(r *wire.Stream) {
	if s.revision++; s.revision == 0 {
		r.Fail("revision over 64 bits")
	}
	var next revision
	for range r.Count(minKV) {
		var e event
		switch k := streamKV(r); {
		case r.Err() != nil:
			return
		case k.Mod != s.revision:
			r.Fail("revision %d has an event of revision %d", s.revision, k.Mod)
			return
		case k.Version > 0:
			e.added = newItem(&k)
			s.root, e.removed = loading.put(s.root, e.added)
		default:
			if e.removed = s.root.get(k.Key); e.removed == nil {
				r.Fail("revision %d deletes key %.40q, which is not there", s.revision, k.Key)
				return
			}
			s.root = loading.remove(s.root, e.removed)
		}
		next.record(e)
	}
	s.history.add(next)
}
