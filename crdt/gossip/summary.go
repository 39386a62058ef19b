package gossip

import (
	"bytes"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/crdt/internal/crdtview"
	"github.com/coterie-go/coterie/crdt/internal/iblt"
	"github.com/coterie-go/coterie/internal/wire"
)

// Kinds of summary, by the first byte. Each node handles all kinds, because a peer may wrap the same CRDT in a type of
// its own.
const (
	summaryDigest  = 1 // the digest
	summaryHash    = 2 // the hash of the digest
	summaryEntries = 3 // the detail, the sum of the entries' hashes, their number, and an iblt.Table of them
	summarySketch  = 4 // the detail, the number of the digest's records, and an iblt.RecordTable of them
)

const (
	// lastDetail asks for the digest, which always decides a comparison. The largest table, one detail before, has 524,288 cells.
	lastDetail = 9
	// shortDigest is the size in bytes up to which a digest is sent instead of its hash.
	shortDigest = 16
	// maxCellsPerEntry limits the table that a peer can ask for. A difference that needs more is most of the peer's state.
	maxCellsPerEntry = 32
)

// cellsAt returns the size of the table for a detail up to lastDetail: 0, 32, 128, 512 and so on.
func cellsAt(detail uint64) uint64 {
	if detail == 0 {
		return 0
	}
	return 8 << (2 * detail)
}

// summaries compares the local state with the states of peers. A comparison begins with a hash, and asks for more
// detail only if the states differ. Each summary stands alone, so both states may change between the rounds.
//
// A state that consists of independent entries sends ever larger tables of their hashes, until one shows the
// difference. All other states send their digest, or sketches of it; see sketch.go.
type summaries struct {
	state   Replicated
	view    crdtview.View
	builtin bool // the state is a type of package crdt; other states may change without a call of changed

	cachedDigest []byte // nil if unknown
	cachedTotal  *total // nil if unknown
}

// total sums up the entries of a state.
type total struct{ hash, entries, bytes uint64 }

func newSummaries(state Replicated) *summaries {
	view, builtin := inspect(state)
	return &summaries{state: state, view: view, builtin: builtin}
}

// changed must follow each change of the state.
func (s *summaries) changed() {
	s.cachedDigest = nil
	s.cachedTotal = nil
}

// digest returns the result of the state's AppendDigest. The caller must not modify it.
func (s *summaries) digest() ([]byte, error) {
	if s.cachedDigest != nil {
		return s.cachedDigest, nil
	}
	digest, err := s.state.AppendDigest(nil)
	if err == nil && s.builtin {
		s.cachedDigest = digest
	}
	return digest, err
}

func (s *summaries) total() (total, error) {
	if s.cachedTotal != nil {
		return *s.cachedTotal, nil
	}
	var t total
	err := s.eachEntry(func(e crdtview.Entry) {
		t.hash += e.Hash
		t.entries++
		t.bytes += uint64(e.Bytes)
	})
	if err == nil {
		s.cachedTotal = &t
	}
	return t, err
}

func (s *summaries) eachEntry(visit func(crdtview.Entry)) error {
	_, err := s.view.Select(func(e crdtview.Entry) bool {
		visit(e)
		return false
	})
	return err
}

// toggleEntries toggles the hash of each local entry in a table, which may have no cells.
func (s *summaries) toggleEntries(table iblt.Table) error {
	if len(table) == 0 {
		return nil
	}
	return s.eachEntry(func(e crdtview.Entry) { table.Toggle(e.Hash) })
}

// appendSummary appends a summary of the state, for a peer's call of missing. Detail 0 takes at most 20 bytes. Every
// detail is valid.
func (s *summaries) appendSummary(b []byte, detail uint64) ([]byte, error) {
	if s.view.Select == nil || detail >= lastDetail {
		return s.appendDigestSummary(b, detail)
	}
	own, err := s.total()
	if err != nil {
		return b, err
	}
	if cellsAt(detail) > maxCellsPerEntry*own.entries {
		return s.appendDigestSummary(b, detail)
	}
	table := make(iblt.Table, cellsAt(detail)*iblt.CellBytes)
	if err := s.toggleEntries(table); err != nil {
		return b, err
	}
	b = wire.AppendUvarint(append(b, summaryEntries), detail)
	b = wire.AppendUvarint(wire.AppendUint64(b, own.hash), own.entries)
	return append(b, table...), nil
}

func (s *summaries) appendDigestSummary(b []byte, detail uint64) ([]byte, error) {
	digest, err := s.digest()
	if err != nil {
		return b, err
	}
	if detail == 0 && len(digest) > shortDigest {
		return wire.AppendUint64(append(b, summaryHash), xxhash.Sum64(digest)), nil
	}
	return append(append(b, summaryDigest), digest...), nil
}

// missing compares the state with a peer's summary. It has one of three results:
//   - If same is true, the states are equal.
//   - If more is not 0, the comparison needs the peer's summary of that detail. The detail grows with each round.
//   - Otherwise diff has all changes that the peer lacks. It may be empty, and may have changes that the peer knows.
//
// It returns an error for a malformed summary, and the errors of the state, such as crdt.ErrBehind.
func (s *summaries) missing(summary []byte) (diff []byte, same bool, more uint64, err error) {
	r := wire.NewReader(summary)
	switch kind := r.Byte(); kind {
	case summaryDigest:
		diff, same, err = s.compareDigest(r.Rest())
		return diff, same, 0, err
	case summaryHash:
		hash := r.Uint64()
		if r.Done() == nil {
			return s.compareHash(hash)
		}
	case summaryEntries:
		detail := uint64(r.Int(lastDetail - 1))
		theirs := total{hash: r.Uint64(), entries: r.Uvarint()}
		table := r.Fixed(int(cellsAt(detail)) * iblt.CellBytes)
		if r.Done() == nil {
			return s.compareEntries(detail, theirs, table)
		}
	case summarySketch:
		detail, records := uint64(r.Int(lastDetail-1)), r.Uvarint()
		table := r.Fixed(int(cellsAt(detail)) * iblt.RecordCellBytes)
		if r.Done() == nil {
			return s.compareSketch(detail, records, table)
		}
	default:
		r.Fail("unknown kind %d", kind)
	}
	return nil, false, 0, fmt.Errorf("summary: %w", r.Done())
}

func (s *summaries) compareDigest(theirs []byte) (diff []byte, same bool, err error) {
	own, err := s.digest()
	if err != nil {
		return nil, false, err
	}
	equal := bytes.Equal(own, theirs)
	// Suppose that a user's type has a constant digest, and sends its whole state as the difference. Replicated allows
	// that, so equal digests prove equal states only for the types of package crdt.
	if equal && s.builtin {
		return nil, true, nil
	}
	if diff, err = s.state.AppendDiff(nil, theirs); err != nil {
		return nil, false, err
	}
	return diff, equal && len(diff) == 0, nil
}

func (s *summaries) compareHash(theirs uint64) (diff []byte, same bool, more uint64, err error) {
	own, err := s.digest()
	if err != nil {
		return nil, false, 0, err
	}
	if xxhash.Sum64(own) != theirs {
		return nil, false, 1, nil
	}
	diff, same, err = s.compareDigest(own)
	return diff, same, 0, err
}

func (s *summaries) compareEntries(detail uint64, theirs total, table []byte) (diff []byte, same bool, more uint64, err error) {
	if s.view.Select == nil {
		return nil, false, lastDetail, nil
	}
	own, err := s.total()
	if err != nil {
		return nil, false, 0, err
	}
	same = own.hash == theirs.hash && own.entries == theirs.entries
	if same || own.entries == 0 {
		return nil, same, 0, nil
	}
	if detail > 0 {
		if diff, found, err := s.subtract(bytes.Clone(table)); found || err != nil {
			return diff, false, 0, err
		}
	}
	if more = nextDetail(detail, own, theirs); more > 0 {
		return nil, false, more, nil
	}
	diff, err = appendEntries(nil, s.state)
	return diff, false, 0, err
}

// subtract returns the local entries that a peer's table lacks, and overwrites the table. The result found is false if
// the table is too small for the difference.
func (s *summaries) subtract(table iblt.Table) (diff []byte, found bool, err error) {
	if err := s.toggleEntries(table); err != nil {
		return nil, false, err
	}
	differing, complete := table.Peel()
	if !complete {
		return nil, false, nil
	}
	lacks := false
	diff, err = s.view.Select(func(e crdtview.Entry) bool {
		lacks = lacks || differing[e.Hash]
		return differing[e.Hash]
	})
	if !lacks {
		diff = nil
	}
	return diff, true, err
}

// nextDetail returns the detail to ask for after a summary that was too small. It returns 0 if the whole state is
// about as cheap.
func nextDetail(detail uint64, own, theirs total) uint64 {
	if theirs.entries <= own.entries/2 {
		return 0
	}
	if next := detailFor(detail, own.entries, theirs.entries); next < lastDetail && cellsAt(next)*iblt.CellBytes < own.bytes {
		return next
	}
	return 0
}

// detailFor returns the next detail whose table may hold the difference of two sets with the given sizes, or lastDetail.
func detailFor(failed, own, theirs uint64) uint64 {
	leastDifference := max(own, theirs) - min(own, theirs)
	next := failed + 1
	for next < lastDetail && cellsAt(next)*3/4 < leastDifference { // a fuller table cannot be peeled
		next++
	}
	return next
}
