package mvcc

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/txn"
)

// A journal's record begins with the format byte and its kind. Records need no order, except that a decision follows
// its promise. If a key has two values, the value with the later time counts. A checkpoint may therefore be written
// between commits, and replaying old records again changes nothing.
const (
	format = 1

	kindCommit   = 1 // time, writes
	kindPrepared = 2 // id, writes, keys read, ranges read
	kindDecided  = 3 // id, time; 0 is an abort
	kindState    = 4 // in a checkpoint: key, time, value
)

// logged is a record on its way to the journal.
type logged struct {
	record  []byte // nil if the item only starts a checkpoint
	time    uint64 // the commit time that becomes visible with the record; 0 if none
	decides *Tx    // the transaction that the record commits, or nil; the record depends on that transaction's promise
}

// awaitDurable returns when the batch of a change is durable. A nil batch means that there is nothing to wait for.
func awaitDurable(ctx context.Context, batch *groupcommit.Batch) error {
	err := batch.Wait(ctx)
	if err != nil && err == ctx.Err() { //nolint:errorlint // an error of the journal is wrapped, and must not match
		return fmt.Errorf("mvcc: %w", errkind.Unknown(err))
	}
	return err
}

// enqueue passes a record to the journal. The caller holds mu, so that the records have the order of their commit times.
func (s *Store) enqueue(l logged) *groupcommit.Batch {
	s.growth.Add(len(l.record))
	return s.log.Add(l)
}

// write makes a batch durable, and then visible. The caller holds mu.
//
// If a checkpoint has written since a promise, the promise is repeated before its decision. The journal may begin at any
// record up to the start of the last checkpoint, and a replay ignores a decision without its promise. It could then miss
// the writes, or keep a key from that checkpoint which the transaction has deleted.
func (s *Store) write(batch []logged) error {
	records := make([][]byte, 0, len(batch))
	visible := s.visible.Load()
	for _, l := range batch {
		if l.decides != nil && l.decides.chunks != s.chunks.Load() {
			records = append(records, encodePrepared(l.decides))
		}
		if l.record != nil {
			records = append(records, l.record)
		}
		visible = max(visible, l.time)
	}
	for len(records) > 0 {
		n := 0
		for size := 0; n < len(records) && size < groupcommit.MaxAppendBytes; n++ { // a restore is one long batch
			size += len(records[n])
		}
		if err := s.log.Append(records[:n], 0); err != nil {
			return err
		}
		records = records[n:]
	}
	s.visible.Store(visible)
	if s.checkpointDue() {
		s.log.Add(logged{}) // the next commit may never come
	}
	return nil
}

// fail ends the store for an error of its journal. The caller holds mu.
func (s *Store) fail(err error) error {
	s.failure = fmt.Errorf("mvcc: journal: %w", err)
	s.history.wakeReaders()
	return s.failure
}

func (s *Store) checkpointDue() bool {
	s.growth.State = int64(s.live) + s.copied
	return s.failure == nil && s.growth.Due(compaction.Spacing{Bytes: int64(s.cfg.CheckpointBytes)})
}

// checkpoint begins to write the whole state again if that is due, prepared transactions first. The caller holds mu.
func (s *Store) checkpoint() groupcommit.State {
	if !s.checkpointDue() {
		return nil
	}
	before := s.growth.Bytes
	for _, p := range s.known {
		if p.state.load() == statePrepared {
			s.enqueue(logged{record: encodePrepared(p)})
		}
	}
	s.saveAborted(true)
	s.reserve(max(s.history.reserved, s.last)) // keeps the newest time, and gives an empty store a record to keep
	s.copied = s.growth.Bytes - before
	s.growth = compaction.Growth{}
	return func(yield func([][]byte) bool) [][]byte {
		var chunk [][]byte // the first is empty, and only lets the records above pass
		for next := &s.index.first; ; chunk, next = s.stateAfter(next) {
			s.chunks.Add(1)
			if !yield(chunk) || next == nil {
				return nil
			}
		}
	}
}

// stateAfter returns a record with the keys that follow a key, and the last of these keys, or nil at the end of the index.
//
// The record has the state that is durable now, not the state at the start of the checkpoint. Otherwise a deleted key
// could return, because a journal may keep more than requested. It could begin between the deletion and an older value.
func (s *Store) stateAfter(last *record) ([][]byte, *record) {
	const size = 256 << 10
	var chunk []byte
	for r := last.next[0].Load(); r != nil; last, r = r, r.next[0].Load() {
		v := r.at(s.visible.Load()) // only this goroutine changes visible
		if v == nil {
			continue
		}
		item := len(r.key) + len(v.value) + 32
		if chunk == nil {
			chunk = append(make([]byte, 0, max(size, item)), format, kindState)
		} else if len(chunk)+item > size { // a large item gets a record of its own
			return [][]byte{chunk}, last
		}
		chunk = wire.AppendString(chunk, r.key)
		chunk = wire.AppendUvarint(chunk, v.time)
		chunk = wire.AppendBytes(chunk, v.value)
	}
	if chunk == nil {
		return nil, nil
	}
	return [][]byte{chunk}, nil
}

func appendWrites(b []byte, writes map[string]write) []byte {
	b = wire.AppendUvarint(b, uint64(len(writes)))
	for key, w := range writes {
		b = wire.AppendString(b, key)
		if b = wire.AppendBool(b, w.deleted); !w.deleted {
			b = wire.AppendBytes(b, w.value)
		}
	}
	return b
}

func encodeCommit(time uint64, writes map[string]write) []byte {
	b := []byte{format, kindCommit}
	b = wire.AppendUvarint(b, time)
	return appendWrites(b, writes)
}

func encodePrepared(tx *Tx) []byte {
	b := []byte{format, kindPrepared}
	b = wire.AppendString(b, tx.id)
	b = appendWrites(b, tx.writes)
	b = wire.AppendUvarint(b, uint64(len(tx.reads)))
	for r := range tx.reads {
		b = wire.AppendString(b, r.key)
	}
	b = wire.AppendUvarint(b, uint64(len(tx.ranges)))
	for _, span := range tx.ranges {
		b = wire.AppendString(b, span.from)
		b = wire.AppendString(b, span.to)
		b = wire.AppendBool(b, span.open)
	}
	return b
}

func encodeDecided(id txn.ID, time uint64) []byte {
	b := []byte{format, kindDecided}
	b = wire.AppendString(b, id)
	return wire.AppendUvarint(b, time)
}

func readWrites(r *wire.Reader) map[string]write {
	n := r.Count(2)
	writes := make(map[string]write, n)
	for range n {
		key := r.String()
		w := write{deleted: r.Bool()}
		if !w.deleted {
			w.value = r.Bytes()
		}
		if _, twice := writes[key]; twice {
			r.Fail("key %q twice", key)
		}
		if r.Err() != nil {
			return nil
		}
		writes[key] = w
	}
	return writes
}

// replay restores one record. It is decoded wholly before anything changes.
func (s *Store) replay(record []byte) error {
	r := wire.NewReader(record)
	if _, err := r.Format(format, "mvcc record"); err != nil {
		return err
	}
	kind := r.Byte()
	if kind != kindState {
		s.growth.Add(len(record))
	}
	switch kind {
	case kindCommit:
		return s.replayCommit(&r)
	case kindPrepared:
		return s.replayPrepared(&r)
	case kindDecided:
		return s.replayDecided(&r)
	case kindState:
		return s.replayState(&r)
	default:
		r.Fail("kind %d", kind)
	}
	return r.Done()
}

func (s *Store) replayCommit(r *wire.Reader) error {
	time := r.Uvarint()
	writes := readWrites(r)
	if err := r.Done(); err != nil {
		return err
	}
	s.replayWrites(time, writes)
	return nil
}

func (s *Store) replayWrites(time uint64, writes map[string]write) {
	s.last = max(s.last, time)
	for key, w := range writes {
		if old := s.index.insert(key).head.Load(); old == nil || old.time < time {
			s.put(key, &version{time: time, stamp: time, value: w.value, deleted: w.deleted}, time)
		}
	}
}

func (s *Store) replayState(r *wire.Reader) error {
	type item struct {
		key   string
		time  uint64
		value []byte
	}
	var items []item
	for r.Len() > 0 {
		items = append(items, item{r.String(), r.Uvarint(), r.Bytes()})
	}
	if err := r.Done(); err != nil {
		return err
	}
	for _, i := range items {
		s.replayWrites(i.time, map[string]write{i.key: {value: i.value}})
	}
	return nil
}

func (s *Store) replayPrepared(r *wire.Reader) error {
	tx := &Tx{store: s, id: txn.ID(r.String())}
	tx.writes = readWrites(r)
	for range r.Count(1) { // a key read is a range of one: its record may not be there yet, or any more
		key := r.String()
		tx.ranges = append(tx.ranges, span{from: key, to: key})
	}
	for range r.Count(3) {
		tx.ranges = append(tx.ranges, span{from: r.String(), to: r.String(), open: r.Bool()})
	}
	if tx.id == "" {
		r.Fail("prepared without an id")
	}
	if err := r.Done(); err != nil {
		return err
	}
	if s.known[tx.id] != nil { // said again by a checkpoint
		return nil
	}
	tx.ranges = merge(tx.ranges)
	foot := &footprint{distributed: true, writes: slices.Sorted(maps.Keys(tx.writes)), ranges: tx.ranges}
	if s.cfg.Level == Snapshot {
		foot = nil
	}
	s.promise(tx, foot)
	s.known[tx.id] = tx
	return nil
}

func (s *Store) replayDecided(r *wire.Reader) error {
	id, time := txn.ID(r.String()), r.Uvarint()
	if err := r.Done(); err != nil {
		return err
	}
	if time == 0 {
		s.aborted.Add(id, true)
	}
	tx := s.known[id]
	if tx == nil { // never prepared, or prepared before the first record that the journal kept
		return nil
	}
	if time > 0 {
		s.replayWrites(time, tx.writes)
	}
	s.release(tx)
	return nil
}
