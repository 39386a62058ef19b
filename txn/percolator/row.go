package percolator

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

// format is the first byte of every stored value and of the oracle's commands.
const format = 1

// row is the stored state of one key. It joins the paper's columns data, lock and write, so that one Swap changes all.
type row struct {
	created    uint64    // time of the first commit; 0 if there was none
	rolledBack uint64    // the mark of rollbacks: transactions with this start time or an earlier one get no lock
	lock       lock      // its start is 0 if the key is free
	versions   []version // oldest first
	decisions  []decision
}

type write struct {
	value   []byte
	deleted bool
}

// version is the value of a key for the snapshots between commit and until.
type version struct {
	commit, until uint64 // until is 0 for the newest version
	write
}

type lock struct {
	start   uint64 // names the transaction
	primary string
	lease   lease
	write
}

// decision records a commit in the row of its primary. It stays until no secondary is locked, even if the version goes.
type decision struct {
	start, commit uint64
	lease         lease // afterwards other clients finish the secondaries
	secondaries   []string
}

// lease is the period in which a client counts as alive, in nanoseconds of its wall clock.
type lease struct{ since, length int64 }

func newLease(length time.Duration) lease { return lease{time.Now().UnixNano(), int64(length)} }

// expired also holds for a lease from the far future, so that a wrong clock blocks others for a bounded time.
func (l lease) expired() bool { return l.left() < 0 }

func (l lease) left() time.Duration {
	return time.Duration(max(l.length, 0)) - time.Since(time.Unix(0, l.since)).Abs()
}

func (l lease) append(b []byte) []byte {
	return wire.AppendVarint(wire.AppendVarint(b, l.since), l.length)
}
func readLease(r *wire.Reader) lease { return lease{r.Varint(), r.Varint()} }
func (w write) append(b []byte) []byte {
	return wire.AppendBool(wire.AppendBytes(b, w.value), w.deleted)
}
func readWrite(r *wire.Reader) write { return write{r.Bytes(), r.Bool()} }

func (w write) result() ([]byte, error) {
	if w.deleted {
		return nil, ErrNotFound
	}
	return bytes.Clone(w.value), nil
}

// at returns the value in a snapshot.
func (r *row) at(start uint64) ([]byte, error) {
	if r.created == 0 || start < r.created {
		return nil, ErrNotFound
	}
	for _, v := range slices.Backward(r.versions) {
		if v.commit < start && (v.until == 0 || start < v.until) {
			return v.result()
		}
	}
	return nil, fmt.Errorf("%w: the snapshot is gone, because this client was silent for Config.ReaderTTL", ErrConflict)
}

func (r *row) writtenSince(start uint64) bool {
	return len(r.versions) > 0 && r.versions[len(r.versions)-1].commit > start
}

// commitTime returns the commit time of a transaction whose primary is this row, or 0 if the row has no such decision.
func (r *row) commitTime(start uint64) uint64 {
	for _, d := range r.decisions {
		if d.start == start {
			return d.commit
		}
	}
	return 0
}

// commit turns the lock of a transaction into a version, and reports whether the lock was there.
func (r *row) commit(start, commit uint64) bool {
	if r.lock.start != start {
		return false
	}
	if n := len(r.versions); n > 0 {
		r.versions[n-1].until = commit
	}
	r.versions = append(r.versions, version{commit: commit, write: r.lock.write})
	r.created, r.lock = cmp.Or(r.created, commit), lock{}
	return true
}

// rollBack removes the lock of a transaction and leaves the mark. It reports whether the row changed.
func (r *row) rollBack(start uint64) bool {
	changed := r.rolledBack < start
	r.rolledBack = max(r.rolledBack, start)
	if r.lock.start == start {
		r.lock, changed = lock{}, true
	}
	return changed
}

// trim removes the versions that none of the snapshots sees, and reports whether the row changed.
func (r *row) trim(needed *snapshots) bool {
	before := len(r.versions)
	r.versions = slices.DeleteFunc(r.versions, needed.excludes)
	return len(r.versions) < before
}

// waste returns the largest old version, without its value, if the old versions are worth a Swap of their own. That is
// so if the key is deleted, or if they are much larger than its value. Other rows wait for their next write.
func (r *row) waste() (largest version, ok bool) {
	if len(r.versions) < 2 {
		return version{}, false
	}
	newest, size := r.versions[len(r.versions)-1], 0
	for _, v := range r.versions[:len(r.versions)-1] {
		if size += versionOverhead + len(v.value); len(v.value) >= len(largest.value) {
			largest = v
		}
	}
	return version{commit: largest.commit, until: largest.until}, newest.deleted || size > 2*len(newest.value)+1<<10
}

const versionOverhead = 24

// size is at least the length of the encoding.
func (r *row) size() int {
	n := 64 + len(r.lock.primary) + len(r.lock.value)
	for _, v := range r.versions {
		n += versionOverhead + len(v.value)
	}
	for _, d := range r.decisions {
		n += 44
		for _, key := range d.secondaries {
			n += 2 + len(key)
		}
	}
	return n
}

func (r *row) encode() []byte {
	b := append(make([]byte, 0, r.size()), format)
	b = wire.AppendUvarint(wire.AppendUvarint(b, r.created), r.rolledBack)
	if b = wire.AppendUvarint(b, r.lock.start); r.lock.start != 0 {
		b = r.lock.append(r.lock.lease.append(wire.AppendString(b, r.lock.primary)))
	}
	b = wire.AppendUvarint(b, uint64(len(r.versions)))
	for _, v := range r.versions {
		b = v.append(wire.AppendUvarint(wire.AppendUvarint(b, v.commit), v.until))
	}
	b = wire.AppendUvarint(b, uint64(len(r.decisions)))
	for _, d := range r.decisions {
		b = d.lease.append(wire.AppendUvarint(wire.AppendUvarint(b, d.start), d.commit))
		b = wire.AppendUvarint(b, uint64(len(d.secondaries)))
		for _, key := range d.secondaries {
			b = wire.AppendString(b, key)
		}
	}
	return b
}

// decode replaces the row, and reuses its slices.
func (r *row) decode(data []byte) error {
	in := wire.NewReader(data)
	if _, err := in.Format(format, "percolator row"); err != nil {
		return err
	}
	*r = row{created: in.Uvarint(), rolledBack: in.Uvarint(), versions: r.versions[:0], decisions: r.decisions[:0]}
	if start := in.Uvarint(); start != 0 {
		r.lock = lock{start, in.String(), readLease(&in), readWrite(&in)}
	}
	for range in.Count(4) {
		r.versions = append(r.versions, version{in.Uvarint(), in.Uvarint(), readWrite(&in)})
	}
	for range in.Count(5) {
		d := decision{start: in.Uvarint(), commit: in.Uvarint(), lease: readLease(&in)}
		for range in.Count(1) {
			d.secondaries = append(d.secondaries, in.String())
		}
		r.decisions = append(r.decisions, d)
	}
	return in.Done()
}
