package mvcc

import (
	"iter"
	"slices"

	"github.com/coterie-go/coterie/txn/internal/sorted"
)

// Scan yields the keys from from up to but not including to, and their values, in order. An empty to means no end. It
// sees the transaction's own writes as of the call. It yields nothing after the end of the transaction.
//
// A scan takes time for the keys that it yields, and for the deleted keys between them. It skips a run of the
// transaction's own deletions that an earlier scan has passed.
func (tx *Tx) Scan(from, to string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		if tx.state.load() != stateOpen || to != "" && to <= from {
			return
		}
		// The loop may commit the transaction, so the range that was read is noted before each round.
		note := tx.tracksReads()
		n := len(tx.ranges)
		if note {
			tx.ranges = append(tx.ranges, span{from: from, to: from})
		}
		whole := tx.scan(from, to, func(key string, value []byte) bool {
			if tx.state.load() != stateOpen {
				return false
			}
			if note {
				tx.ranges[n].to = key
			}
			return yield(key, value)
		})
		if note && whole && tx.state.load() == stateOpen {
			tx.ranges[n].to, tx.ranges[n].open = to, to == ""
		}
	}
}

// scan merges the store's keys with the transaction's own. It reports whether it came to the end.
func (tx *Tx) scan(from, to string, yield func(string, []byte) bool) (whole bool) {
	var own *ownView
	if len(tx.writes) > 0 {
		own = tx.viewOwn()
		defer own.close()
	}
	below := func(key string) bool { return to == "" || key < to }
	r := tx.store.index.seek(from)
	key, w, ok := own.seek(from)
	var last *record // yielded last, of the keys of the store
	for {
		ofStore, ofOwn := r != nil && below(r.key), ok && below(key)
		switch {
		case !ofStore && !ofOwn:
			return true
		case ofOwn && (!ofStore || key <= r.key) && w.deleted && own.before == nil: // the view has the current writes
			if last != nil {
				from = max(from, last.key+"\x00")
			}
			from = tx.emptied.Add(from, key+"\x00")
			r = tx.store.index.seek(from)
			key, w, ok = own.seek(from)
		case ofOwn && (!ofStore || key <= r.key):
			if ofStore && r.key == key {
				r = r.next[0].Load()
			}
			if !w.deleted && !yield(key, w.value) {
				return false
			}
			from = key + "\x00"
			key, w, ok = own.seek(from)
		default:
			if v := tx.version(r); v != nil {
				if last = r; !yield(r.key, v.value) {
					return false
				}
			}
			r = r.next[0].Load()
		}
	}
}

// ownView shows the writes of a transaction as of the begin of a scan, although the loop over the scan may write.
// A copy of the writes would cost too much for a loop that ends early. nil shows no write.
type ownView struct {
	tx     *Tx
	before map[string]*write // the earlier write of each key that the loop has written; nil for a key that had no write
}

func (tx *Tx) viewOwn() *ownView {
	if tx.written == nil {
		tx.written = sorted.Of(tx.writes)
	}
	v := &ownView{tx: tx}
	tx.scans = append(tx.scans, v)
	return v
}

func (v *ownView) close() {
	v.tx.scans = slices.DeleteFunc(v.tx.scans, func(other *ownView) bool { return other == v })
}

// preserve precedes each write of a key.
func (v *ownView) preserve(key string) {
	if _, done := v.before[key]; done {
		return
	}
	if v.before == nil {
		v.before = make(map[string]*write)
	}
	v.before[key] = nil
	if w, ok := v.tx.writes[key]; ok {
		v.before[key] = &w
	}
}

// seek returns the first write at or above a key.
func (v *ownView) seek(from string) (string, write, bool) {
	if v == nil {
		return "", write{}, false
	}
	for key := range v.tx.written.From(from) {
		if w, changed := v.before[key]; !changed {
			return key, v.tx.writes[key], true
		} else if w != nil {
			return key, *w, true
		}
	}
	return "", write{}, false
}
