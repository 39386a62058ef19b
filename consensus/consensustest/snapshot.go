package consensustest

import (
	"bytes"
	"fmt"
	"io"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
)

// The mistakes that snapshots show.
const (
	snapshotChanges = "Snapshot changes the state. Snapshot and its function must only read"
	losesState      = "Snapshot and Restore lose a part of the state. Write and read each field; encoding/json and gob skip unexported fields"
	notFrozen       = "the snapshot is not frozen: it shares memory with the live state. " +
		"Copy the state before Snapshot returns, with each map, slice and pointer in it; maps.Clone and slices.Clone are shallow"
	keepsOldState = "Restore keeps a part of the old state. Decode into new, empty values, and then replace each field and cache"
	needsFullRead = "Restore expects that one Read fills its buffer. Use io.ReadFull or io.ReadAll"
	needsLateEOF  = "Restore fails if Read returns the last bytes together with io.EOF. Use io.ReadFull or io.ReadAll"
)

// writeDelay is the number of entries between Snapshot and the call of its function. One entry is too few for a shared
// slice: the first entry shortens it, and only a later entry overwrites the element.
const writeDelay = 4

// source is a replica that takes snapshots.
type source struct {
	machine coterie.StateMachine
	applied int // entries
}

// trial is one Restore.
type trial struct {
	snapshot []byte
	after    int  // the entries in the snapshot
	old      int  // the entries that the replica applies before Restore
	oneByte  bool // each Read returns one byte
	earlyEOF bool // the last bytes come together with io.EOF
}

// snapshots takes a snapshot after each entry, and has other replicas go on from there.
func (c *check) snapshots() {
	c.t.Helper()
	// The sources take turns, so that no machine has two open snapshots.
	var sources [writeDelay]source
	for i := range len(c.entries) + 1 {
		snapshot := c.snapshot(&sources[i%writeDelay], i, writeDelay)
		c.try(trial{snapshot: snapshot, after: i, oneByte: true})
		// This replica still has the keys that entry i deletes.
		c.try(trial{snapshot: snapshot, after: i, old: max(i-1, 0), earlyEOF: true})
		// This replica has keys from later entries. The indexes of a Batcher never go back.
		if ahead := min(len(c.entries), 3); i < ahead && !c.batches {
			c.try(trial{snapshot: snapshot, after: i, old: ahead})
		}
	}
}

// snapshot calls Snapshot after a number of entries, and writes the snapshot some entries later.
func (c *check) snapshot(s *source, after, delay int) []byte {
	c.t.Helper()
	const who = "a replica that takes snapshots"
	if s.machine == nil {
		s.machine = c.cfg.New()
	}
	c.reject(snapshotChanges, c.advance(who, s.machine, s.applied, after))
	write, err := replica.SnapshotOf(s.machine)
	c.must(err, "Snapshot after entry %d", after)
	s.applied = min(after+delay, len(c.entries))
	c.reject(snapshotChanges, c.advance(who, s.machine, after, s.applied))
	var snapshot bytes.Buffer
	c.must(write(&snapshot), "the snapshot after entry %d cannot be written", after)
	c.reject(snapshotChanges, c.answers(who, s.machine, s.applied))
	return snapshot.Bytes()
}

// try runs a trial, which combines several difficulties to save time. If the trial fails, try adds them one by one to name the mistake.
func (c *check) try(hard trial) {
	c.t.Helper()
	difference := c.restore(hard)
	if difference == nil {
		return
	}
	easy := trial{snapshot: c.snapshot(new(source), hard.after, 0), after: hard.after}
	c.reject(losesState, c.restore(easy))
	easy.snapshot = hard.snapshot
	c.reject(notFrozen, c.restore(easy))
	easy.old = hard.old
	c.reject(keepsOldState, c.restore(easy))
	switch {
	case hard.oneByte:
		c.reject(needsFullRead, difference)
	case hard.earlyEOF:
		c.reject(needsLateEOF, difference)
	default:
		c.reject(notDeterministic, difference)
	}
}

// restore returns the first difference between a restored replica and the first replica, or nil.
func (c *check) restore(t trial) error {
	c.t.Helper()
	m := c.cfg.New()
	c.reject(notDeterministic, c.advance("another replica", m, 0, t.old))
	if t.old > 0 {
		c.ask(m) // fills a cache of responses, which Restore must drop
	}
	if err := t.feed(m); err != nil {
		return fmt.Errorf("the snapshot after entry %d cannot be restored: %w", t.after, err)
	}
	who := fmt.Sprintf("a replica that was restored from the snapshot after entry %d", t.after)
	if t.after > 0 {
		c.endBatch(m, c.base+uint64(t.after))
	}
	// Later entries can overwrite a wrong value, so ask now. A Batcher gets no query between Restore and the end of a batch.
	if t.after > 0 || !c.batches {
		if difference := c.answers(who, m, t.after); difference != nil {
			return difference
		}
	}
	return c.follow(who, m, t.after)
}

// feed calls Restore.
func (t trial) feed(m coterie.StateMachine) (err error) {
	// After a short read, a decoder may panic on a wrong length. A panic with an ordinary reader keeps its stack trace.
	if t.oneByte || t.earlyEOF {
		defer func() {
			if v := recover(); v != nil {
				err = fmt.Errorf("panic: %v", v)
			}
		}()
	}
	return m.Restore(&reader{rest: t.snapshot, oneByte: t.oneByte, earlyEOF: t.earlyEOF})
}

// reader is an io.Reader and nothing more. It replaces iotest.DataErrReader, which loops forever on an empty buffer.
type reader struct {
	rest              []byte
	oneByte, earlyEOF bool
}

func (r *reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if r.oneByte {
		p = p[:1]
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	if n == 0 || r.earlyEOF && len(r.rest) == 0 {
		return n, io.EOF
	}
	return n, nil
}
