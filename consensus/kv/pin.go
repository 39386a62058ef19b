package kv

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

const (
	maxPins   = 8
	pinFor    = 10 * time.Minute
	pageBytes = 32 << 10 // writes wait while a page is filled
)

// pin is a revision that one replica keeps for a backup, beside the replicated state.
type pin struct {
	View
	id, origin, sequence uint64
	used                 time.Time // the time of the last use, by the log's clock
	leases               []pinnedLease
	forgotten            forgotten
	deleting             []pinnedRevision // the revisions of the history that have deleted keys
}

type pinnedRevision struct {
	revision
	number uint64
}

type pinnedLease struct {
	id  uint64
	ttl time.Duration
}

// page is a place in a backup. The sections are: leases, both trees of forgotten, each deleting revision, keys.
type page struct {
	pin, since    uint64
	section, skip int
	key           string // the next one, in a tree
}

func (p page) append(b []byte) []byte {
	for _, n := range [...]uint64{p.pin, p.since, uint64(p.section), uint64(p.skip)} {
		b = wire.AppendUvarint(b, n)
	}
	return wire.AppendString(b, p.key)
}

func readPage(r *wire.Reader) page {
	return page{r.Uvarint(), r.Uvarint(), r.Int(math.MaxInt32), r.Int(math.MaxInt32), r.String()}
}

func (s *Store) answerBackup(b []byte, q *query) []byte {
	i := slices.IndexFunc(s.pins, func(p *pin) bool { return p.id == q.page.pin })
	var p *pin
	switch {
	case i >= 0:
		p = s.pins[i]
		s.pins = slices.Delete(s.pins, i, i+1)
	case q.kind == queryPin:
		p = s.newPin(q.page.pin)
	default:
		return appendFault(s.revision, errors.New("kv: this replica does not have the frozen view; take the backup again"))
	}
	if q.kind == queryUnpin {
		return b
	}
	p.used, s.pins = time.Time{}, append(s.pins, p)
	if s.pins = slices.Delete(s.pins, 0, max(0, len(s.pins)-maxPins)); q.kind == queryPage {
		return p.appendPage(b, q.page)
	}
	return wire.AppendUvarint(wire.AppendUvarint(wire.AppendUvarint(b, p.origin), p.revision), p.forgotten.floor)
}

func (s *Store) newPin(id uint64) *pin {
	s.origin = cmp.Or(s.origin, id)
	p := &pin{View: s.view(), id: id, origin: s.origin, sequence: s.sequence, forgotten: s.forgotten}
	for _, l := range s.leases.heap {
		p.leases = append(p.leases, pinnedLease{l.id, l.ttl})
	}
	for i, r := range s.history.revisions {
		if r.gone() != nil || r.deletes() > 0 {
			p.deleting = append(p.deleting, pinnedRevision{r, s.oldest() + uint64(i) + 1})
		}
	}
	return p
}

// dropPins releases the abandoned pins. Their time runs from the first entry after their use, because the clock of an
// idle log stands still.
func (s *Store) dropPins() {
	s.pins = slices.DeleteFunc(s.pins, func(p *pin) bool {
		p.used = cmp.Or(p.used, s.now)
		return s.now.Sub(p.used) > pinFor
	})
}

// pageWriter fills a page. Its methods return false if the page is full, and have then noted the place of the next item.
type pageWriter struct {
	page
	b []byte
}

// appendPage appends: length (4 bytes) | frame | whether more follows | the next page.
func (p *pin) appendPage(b []byte, at page) []byte {
	w := pageWriter{at, wire.AppendUint32(slices.Grow(b, pageBytes), 0)}
	last := 3 + len(p.deleting)
	for w.section <= last && w.fill(p, last) {
		w.section, w.skip, w.key = w.section+1, 0, ""
	}
	binary.BigEndian.PutUint32(w.b[len(b):], uint32(len(w.b)-len(b)-4))
	return w.append(wire.AppendBool(w.b, w.section <= last))
}

// full leaves some room for the last item, so that the buffer rarely grows.
func (w *pageWriter) full() bool { return len(w.b) > pageBytes-pageBytes/16 }

func (w *pageWriter) fill(p *pin, last int) bool {
	switch {
	case w.section == 0:
		w.b = wire.AppendUvarint(append(w.b, tagSequence), p.sequence)
		for ; w.skip < len(p.leases) && !w.full(); w.skip++ {
			w.b = wire.AppendVarint(wire.AppendUvarint(append(w.b, tagLease), p.leases[w.skip].id), int64(p.leases[w.skip].ttl))
		}
		return w.skip >= len(p.leases)
	case w.section == last:
		return w.tree(p.root)
	case w.since == 0:
		return true
	case w.section == 1:
		return w.tree(p.forgotten.old)
	case w.section == 2:
		return w.tree(p.forgotten.young)
	}
	r := &p.deleting[w.section-3]
	return r.number <= w.since || w.deletions(r)
}

func (w *pageWriter) deletions(r *pinnedRevision) bool {
	for e := range r.all(r.number, Span{}, w.skip) {
		if e.Deleted() && !w.item(&e.KV) {
			return false
		}
		w.skip++
	}
	return true
}

// tree writes the items after the revision since.
func (w *pageWriter) tree(n *node) bool {
	return n.walk(scan{Span: Span{From: w.key}, after: w.since, through: math.MaxUint64}, func(it *item) bool {
		k := it.kv()
		return w.item(&k)
	})
}

func (w *pageWriter) item(k *KV) bool {
	switch {
	case w.full():
		w.key = k.Key
		return false
	case k.Version == 0:
		w.b = wire.AppendString(append(w.b, tagDeletion), k.Key)
	default:
		w.b = appendKV(append(w.b, tagKV), k)
	}
	return true
}
