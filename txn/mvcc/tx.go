package mvcc

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"strings"
	"sync/atomic"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/sorted"
)

// Tx is a transaction: it reads the state as of its begin, and its own writes. Its writes become visible to others all
// at once when it commits, or never. It is a txn.Participant for its own ID. A Tx is used by one goroutine at a time.
type Tx struct {
	store       *Store
	id          txn.ID // empty for a transaction of this store alone
	snapshot    uint64
	turn        uint64 // how many transactions had begun, this transaction included
	readOnly    bool
	distributed bool // it was asked to prepare, so it may have a part in another store
	historic    bool // set by ReadAt: the snapshot is compared with the stamps of versions
	state       progress

	proposal uint64 // the result of ProposeTime; guarded by Store.mu
	stamp    uint64 // the commit time, once it is known; guarded by Store.mu

	writes  map[string]write
	written *sorted.Keys         // the keys of writes; nil before the first scan
	emptied sorted.Ranges        // the transaction sees no key here; scans note these ranges at its own deletions
	scans   []*ownView           // the views of the scans in progress
	reads   map[*record]struct{} // in a Serializable store, the records that reads have found
	ranges  []span               // the scanned ranges, and the keys that reads have not found
	foot    *footprint           // set since the transaction was prepared

	commits uint64     // the store's count of commits at the begin
	looked  uint64     // commits up to this time were checked for overwrites of the reads; 0 for none
	found   overwrites // the result of that check

	promise *groupcommit.Batch // the journal record of the preparation
	chunks  uint64             // Store.chunks at the preparation; 0 if that was replayed

	before, after *Tx // the neighbours in the list of active transactions
}

var _ txn.Participant = (*Tx)(nil)

type state uint8

const (
	stateOpen state = iota
	statePrepared
	stateEnded
)

// progress is a state that a coordinator's Abort may end while the transaction is being worked in.
type progress struct{ state atomic.Uint32 }

func (p *progress) load() state    { return state(p.state.Load()) }
func (p *progress) become(s state) { p.state.Store(uint32(s)) }

type write struct {
	value   []byte
	deleted bool
}

// span is a range of keys, both ends included; without an end if open.
type span struct {
	from, to string
	open     bool
}

func (s span) contains(key string) bool { return s.from <= key && !s.below(key) }
func (s span) below(key string) bool    { return !s.open && s.to < key }

// merge sorts ranges and joins overlapping ones. It uses the same array.
func merge(ranges []span) []span {
	slices.SortFunc(ranges, func(a, b span) int { return strings.Compare(a.from, b.from) })
	merged := ranges[:0]
	for _, s := range ranges {
		if n := len(merged); n > 0 && merged[n-1].contains(s.from) {
			last := &merged[n-1]
			last.to, last.open = max(last.to, s.to), last.open || s.open
			continue
		}
		merged = append(merged, s)
	}
	return merged
}

// meet reports whether one of the keys lies in one of the merged ranges. It skips the elements between two candidates
// of either list, so that the shorter one bounds the time.
func meet(ranges []span, keys []string) bool {
	for len(ranges) > 0 && len(keys) > 0 {
		i, _ := slices.BinarySearch(keys, ranges[0].from)
		if keys = keys[i:]; len(keys) == 0 {
			return false
		}
		ranges = ranges[sort.Search(len(ranges), func(i int) bool { return !ranges[i].below(keys[0]) }):]
		if len(ranges) > 0 && ranges[0].contains(keys[0]) {
			return true
		}
	}
	return false
}

// ID returns the transaction's ID. It is empty for a transaction of Begin, Update or View.
func (tx *Tx) ID() txn.ID { return tx.id }

// Snapshot is the time as of which the transaction reads.
func (tx *Tx) Snapshot() clock.Timestamp { return clock.Timestamp{Time: tx.snapshot} }

// Get returns a key's value, and whether there is one. The caller must not change the value, but may append to it.
// After the end of the transaction Get returns no value.
func (tx *Tx) Get(key string) ([]byte, bool) {
	if tx.state.load() != stateOpen {
		return nil, false
	}
	if w, ok := tx.writes[key]; ok {
		return w.value, !w.deleted
	}
	r := tx.store.index.find(key)
	var v *version
	if r != nil {
		v = tx.version(r)
	}
	if tx.tracksReads() {
		if v == nil {
			tx.ranges = append(tx.ranges, span{from: key, to: key}) // the record may go, and another one come
		} else {
			if tx.reads == nil {
				tx.reads = make(map[*record]struct{})
			}
			tx.reads[r] = struct{}{}
		}
	}
	if v == nil {
		return nil, false
	}
	return v.value, true
}

// tracksReads reports whether the end of the transaction validates its reads.
func (tx *Tx) tracksReads() bool { return tx.store.cfg.Level == Serializable && !tx.historic }

// Put sets a key. The store keeps the value, and the caller must not change it afterwards. The error is ErrReadOnly,
// ErrPrepared or ErrEnded.
func (tx *Tx) Put(key string, value []byte) error { return tx.write(key, write{value: value}) }

// Delete removes a key. A missing key is not an error. The error is ErrReadOnly, ErrPrepared or ErrEnded.
func (tx *Tx) Delete(key string) error { return tx.write(key, write{deleted: true}) }

func (tx *Tx) write(key string, w write) error {
	switch {
	case tx.readOnly:
		return ErrReadOnly
	case tx.state.load() == statePrepared:
		return ErrPrepared
	case tx.state.load() == stateEnded:
		return ErrEnded
	}
	if tx.writes == nil {
		tx.writes = make(map[string]write)
	}
	for _, v := range tx.scans {
		v.preserve(key)
	}
	if tx.written != nil {
		tx.written.Insert(key)
	}
	if !w.deleted {
		tx.emptied.Remove(key)
	}
	w.value = slices.Clip(w.value) // the transaction reads its own writes; see put
	tx.writes[key] = w
	return nil
}

// Prepare promises that the transaction can be committed: no other transaction can make it fail any more. If the store
// has a Journal, the promise is durable. It votes ReadOnly, and ends the transaction, if the transaction has written
// nothing. It votes No with ErrConflict if another transaction was first. Other transactions that write its keys get
// ErrConflict until it ends. A store with a Config.History votes Yes instead of ReadOnly, because it needs the commit time.
func (tx *Tx) Prepare(ctx context.Context, id txn.ID) (txn.Vote, error) {
	if err := tx.own(id); err != nil {
		return txn.No, err
	}
	return tx.store.Prepare(ctx, id)
}

// Commit makes the transaction's writes visible, prepared or not; id is its ID. The error is ErrConflict, ErrEnded, or
// the store's. If ctx is done while the journal is being written, the error is joined with coterie.ErrUnknownOutcome.
func (tx *Tx) Commit(ctx context.Context, id txn.ID) error {
	if err := tx.own(id); err != nil {
		return err
	}
	if tx.state.load() == statePrepared {
		return tx.store.Commit(ctx, id)
	}
	return tx.store.commit(ctx, tx)
}

// Abort ends the transaction without effect; id is its ID. It does nothing to a transaction that has already ended.
func (tx *Tx) Abort(ctx context.Context, id txn.ID) error {
	if err := tx.own(id); err != nil {
		return err
	}
	if tx.id != "" {
		return tx.store.Abort(ctx, id)
	}
	tx.drop()
	return nil
}

func (tx *Tx) own(id txn.ID) error {
	if id != tx.id {
		return fmt.Errorf("mvcc: transaction %q is not %q: %w", tx.id, id, txn.ErrUnknown)
	}
	return nil
}

// drop ends a transaction that is not prepared.
func (tx *Tx) drop() {
	tx.state.become(stateEnded)
	if tx.historic {
		tx.store.history.readers.end(tx)
		return
	}
	tx.store.active.end(tx)
}
