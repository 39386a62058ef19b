package crdt

import (
	"reflect"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt/internal/crdtview"
	"github.com/coterie-go/coterie/internal/wire"
)

//nolint:gochecknoinits // the alternative is an exported function that only package gossip could use
func init() { crdtview.Of = viewOf }

// entryFilter reports whether an entry belongs in a delta.
type entryFilter = func(crdtview.Entry) bool

func viewOf(state any) (view crdtview.View, ok bool) {
	// Suppose that a user's struct embeds a GCounter beside other fields. It inherits the methods below, but they would
	// miss each change of the other fields.
	if reflect.TypeOf(state).Elem().PkgPath() != reflect.TypeFor[GCounter]().PkgPath() {
		return view, false
	}
	if s, ok := state.(interface {
		selectEntries(keep entryFilter) ([]byte, error)
	}); ok {
		view.Select = s.selectEntries
	}
	if s, ok := state.(interface{ changesOf(coterie.NodeID) uint64 }); ok {
		view.Changes = s.changesOf
	}
	if s, ok := state.(interface{ changesExcept(coterie.NodeID) uint64 }); ok {
		view.ChangesExcept = s.changesExcept
	}
	if s, ok := state.(interface{ viewCollected(*crdtview.View) }); ok {
		s.viewCollected(&view)
	}
	if seen := contextReader(state); seen != nil {
		view.Changes = func(id coterie.NodeID) uint64 { return seen().Contiguous(id) }
		view.ChangesExcept = func(id coterie.NodeID) uint64 { return eventsExcept(seen(), id) }
	}
	if _, ok := state.(interface{ AppendDigest([]byte) ([]byte, error) }); ok {
		view.DigestRecords = digestRecords
		view.AmendDigest = amendDigest
	}
	return view, true
}

// The encoding of an entry begins with its half, because both halves of a PNCounter or TwoPhaseSet may hold equal bytes.
const (
	firstHalf  = 0
	secondHalf = 1
)

func entryOf(encoding []byte) crdtview.Entry {
	return crdtview.Entry{Hash: xxhash.Sum64(encoding), Bytes: len(encoding)}
}

func (c *GCounter) changesOf(id coterie.NodeID) uint64 { return min(c.Get(id), clock.MaxTime-1) }

func (c *PNCounter) changesOf(id coterie.NodeID) uint64 {
	return min(addUint64(c.up.Get(id), c.down.Get(id)), clock.MaxTime-1)
}

func (c *GCounter) changesExcept(id coterie.NodeID) (sum uint64) {
	for _, n := range c.All() {
		sum += n
	}
	return sum - c.Get(id)
}

func (c *PNCounter) changesExcept(id coterie.NodeID) uint64 {
	return c.up.changesExcept(id) + c.down.changesExcept(id)
}

func (c *BoundedCounter) changesExcept(id coterie.NodeID) uint64 {
	s := c.read()
	sum := s.used.changesExcept(id)
	for _, m := range s.moved {
		if m.from != id {
			sum += m.n
		}
	}
	return sum
}

// eventsExcept counts the events of all replicas but one.
func eventsExcept(seen clock.DotSet, id coterie.NodeID) (sum uint64) {
	if own := seen.Contiguous(id); own == seen.Max(id) { // the usual case; Len is much faster than Runs
		return seen.Len() - own
	}
	for first, last := range seen.Runs() {
		if first.Node != id {
			sum += last - first.Seq + 1
		}
	}
	return sum
}

// contextReader returns a function that is the state's Context without the copy. It returns nil for a state without dots.
func contextReader(state any) func() clock.DotSet {
	switch s := state.(type) {
	case shell:
		return func() clock.DotSet { return baseOf(storeOf(s)).seen }
	case interface{ seenDots() clock.DotSet }:
		return s.seenDots
	}
	return nil
}

func (l *List[T]) seenDots() clock.DotSet {
	if l.s == nil {
		return clock.DotSet{}
	}
	return l.s.seen
}

func (c *GCounter) selectEntries(keep entryFilter) ([]byte, error) {
	return c.filter(firstHalf, keep).MarshalBinary()
}

func (c *PNCounter) selectEntries(keep entryFilter) ([]byte, error) {
	return PNCounter{c.up.filter(firstHalf, keep), c.down.filter(secondHalf, keep)}.MarshalBinary()
}

func (c *GCounter) filter(half byte, keep entryFilter) (delta GCounter) {
	b := []byte{half}
	for id, n := range c.All() {
		b = wire.AppendUvarint(wire.AppendString(b[:1], id), n)
		if keep(entryOf(b)) {
			delta.raise(count{id, n})
		}
	}
	return delta
}

func (s *GSet[E]) selectEntries(keep entryFilter) ([]byte, error) {
	return s.appendKept(appendHead(nil, kindGSet), firstHalf, keep)
}

func (s *TwoPhaseSet[E]) selectEntries(keep entryFilter) ([]byte, error) {
	b, err := s.added.appendKept(appendHead(nil, kindTwoPhaseSet), firstHalf, keep)
	if err != nil {
		return nil, err
	}
	return s.removed.appendKept(b, secondHalf, keep)
}

func (s *GSet[E]) appendKept(b []byte, half byte, keep entryFilter) (_ []byte, err error) {
	var delta GSet[E]
	encoding := []byte{half}
	for v := range s.variants {
		if encoding, err = v.append(encoding[:1]); err != nil {
			return nil, err
		}
		if keep(entryOf(encoding)) {
			delta.put(v.key, formSet{v.form: {}})
		}
	}
	return delta.appendElems(b)
}

func (m *LWWMap[K, V]) selectEntries(keep entryFilter) ([]byte, error) {
	return m.selectKind(kindLWWMap, keep)
}

func (s *LWWSet[E]) selectEntries(keep entryFilter) ([]byte, error) {
	return s.m.selectKind(kindLWWSet, keep)
}

func (m *LWWMap[K, V]) viewCollected(view *crdtview.View) { m.viewKind(kindLWWMap, view) }

func (s *LWWSet[E]) viewCollected(view *crdtview.View) { s.m.viewKind(kindLWWSet, view) }

func (m *LWWMap[K, V]) viewKind(kind kind, view *crdtview.View) {
	view.AppendEntries = func(b []byte) ([]byte, error) {
		return appendSorted(appendHead(b, kind), m.writes, appendWrite[K, V])
	}
	view.Collected = func() []byte {
		v, s, ok := m.keptDeletion()
		if !ok {
			return nil
		}
		var delta LWWMap[K, V]
		delta.init().take(v, s)
		b, _ := delta.appendKind(nil, kind) // lastDeletion.offer has encoded the key before
		return b
	}
	view.MergeTime = func(b []byte) error {
		var delta LWWMap[K, V]
		if err := delta.unmarshalKind(b, kind); err != nil {
			return err
		}
		delta.Stable(delta.Context())
		clear(delta.entries())
		m.Merge(delta)
		return nil
	}
}

// selectKind encodes only the kept writes, and the writes that are new since its last call.
func (m *LWWMap[K, V]) selectKind(kind kind, keep entryFilter) (_ []byte, err error) {
	var delta LWWMap[K, V]
	var encoding []byte
	for v, e := range m.hashes() {
		if e == (crdtview.Entry{}) {
			if encoding, err = appendWrite(encoding[:0], v, m.s.writeOf(v)); err != nil {
				return nil, err
			}
			e = entryOf(encoding)
			m.s.hashes[v] = e
		}
		if keep(e) {
			delta.init().take(v, m.s.writeOf(v))
		}
	}
	return delta.appendKind(nil, kind)
}

// hashes returns the cached hashes, and creates the cache at the first use. So a map without gossip does not pay for it.
func (m *LWWMap[K, V]) hashes() map[variant[K]]crdtview.Entry {
	if m.s == nil {
		return nil
	}
	if m.s.hashes == nil {
		m.s.hashes = make(map[variant[K]]crdtview.Entry, len(m.s.entries))
		for v := range m.writes {
			m.s.invalidate(v)
		}
	}
	return m.s.hashes
}

// invalidate records that the write of a variant needs a new hash.
func (m *lwwmap[K, V]) invalidate(v variant[K]) {
	if m.hashes != nil {
		m.hashes[v] = crdtview.Entry{}
	}
}

// writeOf returns the latest write of a variant.
func (m *lwwmap[K, V]) writeOf(v variant[K]) stamped[V] {
	if forms := m.variants[v.key]; forms != nil {
		return forms[v.form]
	}
	return m.entries[v.key]
}
