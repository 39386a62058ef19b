package mvcc

import (
	"slices"
)

// Old versions go in three ways:
//
//   - A write cuts off the versions of its key that are older than every snapshot.
//   - A write thins out the versions between the snapshots, if its key has many.
//   - Each commit frees the old versions of some keys that rest.

// put adds a version to a key and removes versions that no transaction can see any more. The caller holds mu.
func (s *Store) put(key string, v *version, oldest uint64) {
	// All readers share the value. With spare capacity, one reader's append would overwrite the bytes that another has committed.
	v.value = slices.Clip(v.value)
	r := s.index.insert(key)
	old := r.head.Load()
	if old != nil {
		v.writers.add(old.writers)
	}
	v.next.Store(old)
	r.head.Store(v)
	if s.changes != nil {
		s.changes.add(r.key, v)
	}
	if old != nil && !old.deleted {
		s.live -= len(key) + len(old.value)
	}
	if v.deleted {
		s.deleted = append(s.deleted, tombstone{r, v.time})
	} else {
		s.live += len(key) + len(v.value)
	}
	r.versions++
	if r.cut != oldest {
		r.cut = oldest
		r.versions = 0
		for kept := v; kept != nil; kept = kept.next.Load() {
			r.versions++
			if kept.time <= oldest {
				kept.next.Store(nil)
				break
			}
		}
	}
	if v.next.Load() != nil {
		s.overwritten.moveToEnd(r)
	}
	if r.versions > max(r.sparse, s.sparse) {
		s.thin(r)
	}
}

// thin drops the versions that no transaction sees or may see from now on. It runs when their number has doubled, so
// that a write costs little, and a reader that stays long does not walk all newer versions. The caller holds mu.
func (s *Store) thin(r *record) {
	times, next := s.active.snapshots(&s.visible)
	stamps := s.history.readTimes()
	next = min(next, s.history.horizon)
	newer := r.head.Load()
	r.versions = 1
	for v := newer.next.Load(); v != nil; v = v.next.Load() {
		// A transaction sees v if its snapshot is at the time of v or later, and before the next version.
		seen := newer.time > next || anyBetween(times, v.time, newer.time) || anyBetween(stamps, v.stamp, newer.stamp)
		if seen || s.cfg.Level == Serializable && v.followsAny(times) {
			r.versions++
			newer = v
			continue
		}
		newer.next.Store(v.next.Load())
	}
	r.sparse = 2*r.versions + len(times)/4
}

// followsAny reports whether v is the first version after one of the sorted snapshots. Validation needs that version.
func (v *version) followsAny(snapshots []uint64) bool {
	var from uint64
	if older := v.next.Load(); older != nil {
		from = older.time
	}
	return anyBetween(snapshots, from, v.time)
}

// anyBetween reports whether one of the sorted times is at least from and less than to.
func anyBetween(times []uint64, from, to uint64) bool {
	i, _ := slices.BinarySearch(times, from)
	return i < len(times) && times[i] < to
}

// freedPerCommit is how many keys a commit frees, in addition to one for each of its own writes. So the backlog behind a
// long transaction shrinks under any load, and no commit holds the lock for all of it.
const freedPerCommit = 256

// overwritten lists the records that may have old versions, in the order of their newest versions. The links stand in the
// records, so a write allocates nothing. The zero value is an empty list. Store.mu guards it.
type overwritten struct{ first, last *record }

// free drops the old versions of at most limit records whose newest version every transaction sees.
func (o *overwritten) free(oldest uint64, limit int) {
	for ; limit > 0 && o.first != nil; limit-- {
		r := o.first
		newest := r.head.Load()
		if newest.time > oldest {
			return
		}
		newest.next.Store(nil)
		r.versions = 1
		o.remove(r)
	}
}

func (o *overwritten) moveToEnd(r *record) {
	if r.earlier != nil || o.first == r {
		o.remove(r)
	}
	if o.last == nil {
		o.first = r
	} else {
		o.last.later = r
	}
	r.earlier = o.last
	o.last = r
}

func (o *overwritten) remove(r *record) {
	if r.earlier == nil {
		o.first = r.later
	} else {
		r.earlier.later = r.later
	}
	if r.later == nil {
		o.last = r.earlier
	} else {
		r.later.earlier = r.earlier
	}
	r.earlier, r.later = nil, nil
}
