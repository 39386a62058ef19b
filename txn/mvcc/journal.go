package mvcc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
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
	record  []byte // nil if the caller only waits for the earlier records
	time    uint64 // the commit time that becomes visible with the record; 0 if none
	decides *Tx    // the transaction that the record commits, or nil; the record depends on that transaction's promise
	err     error  // written before done is closed
	done    chan struct{}
}

// wait returns when the record is durable. A nil logged is: there is no journal.
func (l *logged) wait(ctx context.Context) error {
	if l == nil {
		return nil
	}
	select {
	case <-l.done:
		return l.err
	case <-ctx.Done():
		return fmt.Errorf("mvcc: %w: %w", coterie.ErrUnknownOutcome, ctx.Err())
	}
}

// enqueue passes a record to the journal's goroutine. The caller holds mu, so that the records have the order of their
// commit times.
func (s *Store) enqueue(record []byte, time uint64) *logged {
	l := &logged{record: record, time: time, done: make(chan struct{})}
	s.queue = append(s.queue, l)
	s.appended += len(record)
	select {
	case s.wake <- struct{}{}:
	default:
	}
	return l
}

// log is the journal's goroutine: all that waits goes in with one sync, and is seen after it.
func (s *Store) log() {
	defer close(s.ended)
	for range s.wake {
		for s.flush() {
		}
		s.mu.Lock()
		closing, due := s.closing, s.appended > max(s.cfg.CheckpointBytes, s.live)
		s.mu.Unlock()
		if closing {
			for s.flush() {
			}
			return
		}
		if due {
			s.checkpoint()
		}
	}
}

// maxAppendBytes divides a long queue, such as the records of a restore. A journal may copy a whole Append into one buffer.
const maxAppendBytes = 2 << 20

// flush appends the waiting records, and returns false if there are none.
func (s *Store) flush() bool {
	s.mu.Lock()
	queue, failure := s.queue, s.failure
	s.queue = nil
	s.mu.Unlock()
	if len(queue) == 0 {
		return false
	}
	records := make([][]byte, 0, len(queue))
	for _, l := range queue {
		if l.record != nil {
			records = append(records, l.record)
		}
	}
	err := failure
	if errors.Is(failure, errClosed) { // records accepted before Close are still written
		err = nil
	}
	for err == nil && len(records) > 0 {
		n := 0
		for size := 0; n < len(records) && size < maxAppendBytes; n++ {
			size += len(records[n])
		}
		err, records = s.append(records[:n]), records[n:]
	}
	for _, l := range queue {
		if l.err = err; err == nil && l.time > 0 {
			s.visible.Store(l.time)
		}
	}
	for _, l := range queue {
		close(l.done)
	}
	return true
}

// append makes records durable; an error is the end of the store.
func (s *Store) append(records [][]byte) error {
	err := s.cfg.Journal.Append(records...)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept += len(records)
	if err != nil {
		err = fmt.Errorf("mvcc: journal: %w", err)
		s.failure = err
		s.history.wakeReaders()
	}
	return err
}

// checkpoint writes the whole state again, prepared transactions first, and releases the older records. Commits
// continue between its records.
//
// Each record contains the state that is durable when the record is written, not the state at the begin of the
// checkpoint. Otherwise a deleted key could return, because a journal may keep more than requested: it could begin
// between the deletion and an older value of the key.
func (s *Store) checkpoint() {
	s.mu.Lock()
	s.appended, s.kept = 0, 0
	for _, p := range s.known {
		if p.state.load() == statePrepared {
			s.enqueue(encodePrepared(p), 0)
		}
	}
	s.saveAborted(true)
	s.appended = -s.appended // the copies are state, and must not make the next checkpoint due
	if s.cfg.History > 0 {
		s.reserve(max(s.history.reserved, s.last))
	}
	s.repeatPromises()
	s.mu.Unlock()
	s.flush()
	const size = 256 << 10
	var chunk []byte
	write := func() bool {
		if chunk != nil && s.append([][]byte{chunk}) != nil {
			return false
		}
		chunk = nil
		s.flush()
		return true
	}
	for r := s.index.first.next[0].Load(); r != nil; r = r.next[0].Load() {
		v := r.at(s.visible.Load()) // which changes in flush alone
		if v == nil {
			continue
		}
		item := len(r.key) + len(v.value) + 32
		if len(chunk)+item > size && !write() { // a large item gets a record of its own
			return
		}
		if chunk == nil {
			chunk = append(make([]byte, 0, max(size, item)), format, kindState)
		}
		chunk = wire.AppendString(chunk, r.key)
		chunk = wire.AppendUvarint(chunk, v.time)
		chunk = wire.AppendBytes(chunk, v.value)
	}
	if !write() {
		return
	}
	s.mu.Lock()
	kept := s.kept
	s.mu.Unlock()
	if kept == 0 {
		return
	}
	if err := s.cfg.Journal.Keep(kept); err != nil {
		s.mu.Lock()
		s.failure = fmt.Errorf("mvcc: journal: %w", err)
		s.history.wakeReaders()
		s.mu.Unlock()
	}
}

// repeatPromises queues copies of some promises, because the checkpoint releases the originals. It puts each copy
// before the waiting decision that needs it. The caller holds mu.
func (s *Store) repeatPromises() {
	var again []*logged
	for _, l := range s.queue {
		if l.decides != nil {
			again = append(again, &logged{record: encodePrepared(l.decides), done: make(chan struct{})})
		}
	}
	s.queue = append(again, s.queue...)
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
	s.appended += len(record)
	switch kind := r.Byte(); kind {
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
