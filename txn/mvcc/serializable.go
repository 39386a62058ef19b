package mvcc

import (
	"maps"
	"slices"
	"sort"
)

// An antidependency leads from a transaction to a concurrent transaction that overwrote a value read by the first. A
// pivot is a transaction with an antidependency in and one out. By Cahill et al. (section 3.2), every execution that is
// not serializable contains a pivot. Of the three transactions, the one at the end of the second antidependency is the
// first to commit. Two checks at the end of a transaction are therefore sufficient:
//
//   - The transaction is not a pivot, with regard to the transactions that ended before.
//   - No antidependency leads from it to a pivot that has committed.
//
// The second check is narrower for a transaction that only reads, as in PostgreSQL (Ports and Grittner, README-SSI). A cycle
// can enter such a reader only from a commit that the reader sees. The transaction behind the pivot is the first of the cycle
// to commit, so the reader sees that commit too. Therefore a pivot is harmless if all its antidependencies lead to commits
// after the reader's snapshot.
//
// A distributed transaction may have one antidependency here and the other one in another store, so that no store sees both. So
// no antidependency to or from such a transaction is allowed. Then a transaction that follows it in one store has begun after
// the end there, hence after the begin everywhere, and no other store can order the two differently. There is one exception:
// a transaction that only reads, in this store alone, may come before it. Otherwise it would have to wait for the decision.
//
// The time under the lock does not depend on how many transactions have committed since the begin. Each key and each gap
// between keys knows its newest readers, and each version knows the newest pivot among the writers of its key. The first
// version after each open snapshot stays, however many follow it.

// role is the kind of a reader. It decides whether a later writer of the same key may commit.
type role int

const (
	localWriter       role = iota // it has written too, in this store alone
	localReader                   // it has only read, in this store alone
	distributedWriter             // it may have another part in another store
	distributedReader             // the same, and it has only read here
	roles
)

// marks are the ends of the newest readers, by role. The end of a reader that wrote is its commit time. The end of another
// reader is the number of transactions that had begun until then.
type marks [roles]uint64

// role returns the role of the transaction among the readers.
func (tx *Tx) role() role {
	switch wrote := len(tx.writes) > 0; {
	case tx.distributed && wrote:
		return distributedWriter
	case tx.distributed:
		return distributedReader
	case wrote:
		return localWriter
	}
	return localReader
}

func (r role) readOnly() bool    { return r == localReader || r == distributedReader }
func (r role) distributed() bool { return r == distributedWriter || r == distributedReader }

// concurrent reports whether a reader that ended at a mark is concurrent with the transaction.
func (tx *Tx) concurrent(r role, mark uint64) bool {
	if r.readOnly() {
		return mark >= tx.turn
	}
	return mark > tx.snapshot
}

// footprint is the information that concurrent transactions need after the end of a transaction. It does not change after the
// commit.
type footprint struct {
	commit      uint64
	distributed bool
	precedes    uint64   // the earliest commit to which an antidependency leads from this transaction; 0 if it is not a pivot
	writes      []string // in order
	ranges      []span   // for a prepared transaction: its ranges in order, with gaps between them
}

// writers has the newest commit times of the two kinds of writer to which no antidependency may lead. A time is 0 if
// there was no such writer.
type writers struct{ pivot, distributed uint64 }

func (w *writers) add(other writers) {
	w.pivot, w.distributed = max(w.pivot, other.pivot), max(w.distributed, other.distributed)
}

// asWriter describes the transaction as the only writer, at a commit time.
func (f *footprint) asWriter(commit uint64) (w writers) {
	if f.precedes > 0 {
		w.pivot = commit
	}
	if f.distributed {
		w.distributed = commit
	}
	return w
}

// overwrites sums up the commits that overwrote the reads of one transaction. The zero value has no commit.
type overwrites struct {
	first    uint64 // the earliest of the commits
	precedes uint64 // the earliest commit that a pivot among them precedes; 0 if there is no pivot
	writers  writers
}

func (o *overwrites) add(commit, precedes uint64, by writers) {
	o.first = earliest(o.first, commit)
	o.precedes = earliest(o.precedes, precedes)
	o.writers.add(by)
}

// addKey adds the commits of a key after a time. Only the first writer after a snapshot can precede a commit within the
// snapshot, because the later writers of the key began after the first had committed.
func (o *overwrites) addKey(r *record, since uint64) {
	if v := r.after(since); v != nil {
		o.add(v.time, v.precedes, r.head.Load().writers)
	}
}

func (o *overwrites) addRanges(x *index, ranges []span, since uint64) {
	for _, span := range ranges {
		for r := x.seek(span.from); r != nil && span.contains(r.key); r = r.next[0].Load() {
			o.addKey(r, since)
		}
	}
}

// earliest returns the earlier of two times, where 0 stands for none.
func earliest(a, b uint64) uint64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// edges collects the antidependencies of one transaction.
type edges struct {
	tx       *Tx
	in       bool
	out      overwrites
	rejected bool
}

// outForbidden reports whether an antidependency to a committed transaction rejects the transaction by itself.
func (e *edges) outForbidden() bool {
	since := e.tx.snapshot
	switch {
	case e.tx.distributed:
		return e.out.first > 0
	case e.tx.role() == localReader:
		return e.out.precedes > 0 && e.out.precedes <= since
	}
	return e.out.writers.pivot > since || e.out.writers.distributed > since
}

// toPrepared records that the transaction read a value that a prepared one will overwrite.
func (e *edges) toPrepared() {
	e.rejected = e.rejected || e.tx.role() != localReader
}

// from records that others read values that the transaction overwrites.
func (e *edges) from(m marks) {
	for r, mark := range m {
		if mark > 0 && e.tx.concurrent(role(r), mark) {
			e.in = true
			e.rejected = e.rejected || role(r).distributed() || e.tx.distributed && role(r) == localWriter
		}
	}
}

// antidependencies checks a transaction that ends, and returns its footprint, or false if it fits no serial order. The
// caller holds mu.
func (s *Store) antidependencies(tx *Tx) (*footprint, bool) {
	foot := &footprint{distributed: tx.distributed, writes: slices.Sorted(maps.Keys(tx.writes)), ranges: tx.ranges}
	e := edges{tx: tx, out: tx.found}
	for r := range tx.reads {
		e.out.addKey(r, tx.unchecked())
		if r.prepared != nil {
			e.toPrepared()
		}
	}
	for _, key := range foot.writes {
		e.from(s.gaps.at(key))
		if r := s.index.find(key); r != nil {
			e.from(r.readers)
			e.rejected = e.rejected || r.waiting > 0
		}
	}
	s.rangesWritten(&e)
	s.rangesPrepared(&e, foot)
	foot.precedes = e.out.first
	pivot := e.in && e.out.first > 0
	return foot, !e.rejected && !pivot && !e.outForbidden()
}

// rangesWritten looks for those that have written into the ranges that the transaction read.
func (s *Store) rangesWritten(e *edges) {
	tx := e.tx
	if len(tx.ranges) == 0 {
		return
	}
	since := tx.unchecked()
	if s.dropped > since { // so many have committed since that they are not remembered
		e.out.addRanges(&s.index, tx.ranges, since)
		return
	}
	first := sort.Search(len(s.recent), func(i int) bool { return s.recent[i].commit > since })
	for _, f := range s.recent[first:] {
		if meet(tx.ranges, f.writes) {
			e.out.add(f.commit, f.precedes, f.asWriter(f.commit))
		}
	}
}

// lookAhead looks at the keys and ranges that a transaction read, without the lock, if many others have committed since
// its begin. Later commits are checked under the lock.
func (s *Store) lookAhead(tx *Tx) {
	if s.cfg.Level == Snapshot || tx.state.load() != stateOpen {
		return
	}
	tx.ranges = merge(tx.ranges)
	if s.commits.Load()-tx.commits <= uint64(s.few) {
		return
	}
	installed := s.installed.Load()
	for r := range tx.reads {
		tx.found.addKey(r, tx.snapshot)
	}
	tx.found.addRanges(&s.index, tx.ranges, tx.snapshot)
	tx.looked = installed
}

// unchecked returns the time after which lookAhead has not checked the commits.
func (tx *Tx) unchecked() uint64 { return max(tx.snapshot, tx.looked) }

// rangesPrepared looks for antidependencies between a transaction and the prepared ones, through ranges that either has read.
func (s *Store) rangesPrepared(e *edges, foot *footprint) {
	check := func(other *Tx) {
		if meet(foot.ranges, other.foot.writes) {
			e.toPrepared()
		}
		e.rejected = e.rejected || meet(other.foot.ranges, foot.writes)
	}
	if len(foot.ranges) == 0 {
		for other := range s.ranged {
			check(other)
		}
		return
	}
	for _, other := range s.known {
		if other.state.load() == statePrepared {
			check(other)
		}
	}
}

// remember keeps the reads and writes of a transaction for the concurrent ones. The caller holds mu.
func (s *Store) remember(foot *footprint, commit uint64, tx *Tx) {
	if foot == nil {
		return
	}
	r, mark := tx.role(), commit
	if len(tx.writes) == 0 {
		if mark = s.active.started(); s.active.len() == 1 {
			return // a transaction that begins now is not concurrent
		}
	} else {
		foot.commit, foot.ranges = commit, nil
		s.recent = append(s.recent, foot)
		if len(s.recent) > s.bounds.recent {
			s.dropped = s.recent[0].commit
			s.recent[0] = nil
			s.recent = s.recent[1:]
		}
	}
	// A concurrent writer of a key that this transaction has written fails anyway.
	for rec := range tx.reads {
		if _, own := tx.writes[rec.key]; !own {
			rec.readers[r] = mark
		}
	}
	for _, span := range tx.ranges {
		if _, own := tx.writes[span.from]; !own || span.open || span.from != span.to {
			s.gaps.paint(r, span, mark)
		}
	}
}
