package locking

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/txn"
)

const (
	format     = 1
	chunkBytes = 1 << 20 // the approximate size of one record of a checkpoint
)

// record is a promise if it has locks. Otherwise it applies its writes and ends the promise of its ID.
// No record depends on an earlier record, so the replay may begin anywhere before a checkpoint.
type record struct {
	id     txn.ID
	writes map[string]write
	locks  []claim
}

func (rec *record) encode() []byte {
	b := wire.AppendUvarint(wire.AppendString([]byte{format}, rec.id), uint64(len(rec.writes)))
	for key, w := range rec.writes {
		b = wire.AppendBool(wire.AppendBytes(wire.AppendString(b, key), w.value), w.deleted)
	}
	b = wire.AppendUvarint(b, uint64(len(rec.locks)))
	for _, c := range rec.locks {
		b = wire.AppendString(wire.AppendString(b, c.from), c.to)
		b = wire.AppendBool(wire.AppendBool(b, c.ranged), c.exclusive)
	}
	return b
}

func decodeRecord(data []byte) (*record, error) {
	r := wire.NewReader(data)
	if _, err := r.Format(format, "locking record"); err != nil {
		return nil, err
	}
	rec := &record{id: txn.ID(r.String())}
	for range r.Count(3) {
		rec.writes = with(rec.writes, r.String(), write{value: bytes.Clone(r.Bytes()), deleted: r.Bool()})
	}
	for range r.Count(4) {
		rec.locks = append(rec.locks, claim{r.String(), r.String(), r.Bool(), r.Bool()})
	}
	return rec, r.Done()
}

// journal is the state of the goroutine that writes the records.
type journal struct {
	writer  sync.WaitGroup
	running bool   // guarded by Store.mu
	next    *batch // guarded by Store.mu

	promises map[txn.ID]*record // durable and undecided
	appended int                // bytes since the last checkpoint
	err      error
}

// batch is the records of one sync.
type batch struct {
	records []*record
	decided []*Tx
	err     error
	done    chan struct{}
}

func (j *journal) track(rec *record, size int) {
	j.appended += size
	if len(rec.locks) > 0 {
		j.promises[rec.id] = rec
	} else {
		delete(j.promises, rec.id)
	}
}

func (s *Store) replay() error {
	if s.cfg.Journal == nil {
		return nil
	}
	s.journal.promises = make(map[txn.ID]*record)
	err := s.cfg.Journal.Replay(func(data []byte) error {
		rec, err := decodeRecord(data)
		if err != nil {
			return err
		}
		s.journal.track(rec, len(data))
		if len(rec.writes) == 0 {
			s.aborted.Add(rec.id, true)
		} else if len(rec.locks) == 0 {
			s.data.apply(rec.writes)
		}
		return nil
	})
	for id, rec := range s.journal.promises {
		s.joined[id] = &Tx{store: s, id: id, writes: rec.writes, prepared: true, err: ErrPrepared}
		for _, c := range rec.locks {
			s.locks.add(s.joined[id], c)
		}
	}
	return err
}

// save queues a record of a transaction. The caller holds mu.
func (s *Store) save(tx *Tx, rec *record) {
	if s.cfg.Journal == nil {
		return
	}
	j := &s.journal
	if j.next == nil {
		j.next = &batch{done: make(chan struct{})}
	}
	tx.saving, j.next.records = j.next, append(j.next.records, rec)
	if rec == tx.decision {
		j.next.decided = append(j.next.decided, tx)
	}
	if !j.running {
		j.running = true
		j.writer.Go(s.writeBatches)
	}
}

// awaitSaved releases mu until the newest record of a transaction is durable.
func (s *Store) awaitSaved(ctx context.Context, tx *Tx) (err error) {
	b := tx.saving
	if b == nil {
		return nil
	}
	s.mu.Unlock()
	defer s.mu.Lock()
	select {
	case <-b.done:
		err = b.err
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("locking: %w: %w", coterie.ErrUnknownOutcome, err)
	}
	return nil
}

func (s *Store) writeBatches() {
	j := &s.journal
	s.mu.Lock()
	defer s.mu.Unlock()
	for b := j.next; b != nil; b = j.next {
		j.next = nil
		s.mu.Unlock()
		if j.err == nil {
			j.err = s.append(b.records)
		}
		s.mu.Lock()
		if b.err = j.err; b.err != nil {
			s.stop(fmt.Errorf("locking: journal: %w", b.err))
		} else {
			for _, tx := range b.decided {
				s.finish(tx, tx.decision.writes)
			}
		}
		close(b.done)
	}
	j.running = false
}

func (s *Store) append(records []*record) error {
	if s.journal.appended > max(s.cfg.CheckpointBytes, s.data.bytes) {
		if err := s.checkpoint(); err != nil {
			return err
		}
	}
	encoded := make([][]byte, len(records))
	for i, rec := range records {
		encoded[i] = rec.encode()
		s.journal.track(rec, len(encoded[i]))
	}
	return s.cfg.Journal.Append(encoded...)
}

// checkpoint writes the whole state and releases the older records. It reads the data without the lock, because only
// its own goroutine changes the data.
func (s *Store) checkpoint() error {
	var chunk record
	size, written := 0, 0
	for key, value := range s.data.values {
		chunk.writes = with(chunk.writes, key, write{value: value})
		if size += len(key) + len(value); size >= chunkBytes {
			if err := s.cfg.Journal.Append(chunk.encode()); err != nil {
				return err
			}
			chunk, size, written = record{}, 0, written+1
		}
	}
	rest := [][]byte{chunk.encode()}
	s.mu.Lock()
	for _, id := range s.aborted.Save(true) {
		rest = append(rest, (&record{id: id}).encode())
	}
	s.mu.Unlock()
	for _, promise := range s.journal.promises {
		rest = append(rest, promise.encode())
	}
	if err := s.cfg.Journal.Append(rest...); err != nil {
		return err
	}
	s.journal.appended = 0
	return s.cfg.Journal.Keep(written + len(rest))
}
