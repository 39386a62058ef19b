package locking

import (
	"bytes"
	"context"
	"fmt"

	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/groupcommit"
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

// journal is the state of a durable store's journal.
type journal struct {
	*groupcommit.Writer[logged]

	// After the replay, only the Writer's goroutine uses these fields.
	promises map[txn.ID]*record // durable and undecided
	growth   compaction.Growth
	extra    int // the bytes of the aborted IDs and the promises in the last checkpoint
}

// logged is a record of a transaction on its way to the journal.
type logged struct {
	tx     *Tx
	record *record
}

func (j *journal) track(rec *record, size int) {
	j.growth.Add(size)
	if len(rec.locks) > 0 {
		j.promises[rec.id] = rec
	} else {
		delete(j.promises, rec.id)
	}
}

func (s *Store) replay() error {
	s.journal.Writer = groupcommit.New(groupcommit.Config[logged]{
		Journal: s.cfg.Journal, Mutex: &s.mu, Write: s.write, Checkpoint: s.checkpoint, Fail: s.fail,
	})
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
	s.journal.growth.Replayed(s.data.bytes)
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
	if s.cfg.Journal != nil {
		tx.saving = s.journal.Add(logged{tx, rec})
	}
}

// awaitSaved releases mu until the newest record of a transaction is durable.
func (s *Store) awaitSaved(ctx context.Context, tx *Tx) error {
	batch := tx.saving
	if batch == nil {
		return nil
	}
	s.mu.Unlock()
	defer s.mu.Lock()
	if err := batch.Wait(ctx); err != nil {
		return fmt.Errorf("locking: %w", errkind.Unknown(err))
	}
	return nil
}

// write makes a batch durable, and finishes the transactions that it decides. The caller holds mu.
func (s *Store) write(batch []logged) error {
	s.mu.Unlock() // a large transaction takes long to encode
	records := make([][]byte, len(batch))
	for i, l := range batch {
		records[i] = l.record.encode()
		s.journal.track(l.record, len(records[i]))
	}
	s.mu.Lock()
	if err := s.journal.Append(records, 0); err != nil {
		return err
	}
	for _, l := range batch {
		if l.record == l.tx.decision {
			s.finish(l.tx, l.record.writes)
		}
	}
	return nil
}

// fail stops the store for an error of its journal. The caller holds mu.
func (s *Store) fail(err error) error {
	s.stop(fmt.Errorf("locking: journal: %w", err))
	return err
}

// checkpoint returns the whole state if a checkpoint is due. The caller holds mu.
func (s *Store) checkpoint() groupcommit.State {
	j := &s.journal
	j.growth.State = int64(s.data.bytes + j.extra)
	if !j.growth.Due(compaction.Spacing{Bytes: int64(s.cfg.CheckpointBytes)}) {
		return nil
	}
	j.growth = compaction.Growth{}
	return s.state
}

// state yields the data, and then the aborted IDs and the promises. It reads the data without the lock, because only its
// own goroutine changes the data: between two chunks. The loop may miss a key that is added then, but its commit is kept.
func (s *Store) state(yield func([][]byte) bool) [][]byte {
	var chunk record
	size := 0
	for key, value := range s.data.values {
		chunk.writes = with(chunk.writes, key, write{value: value})
		if size += len(key) + len(value); size >= chunkBytes {
			if !yield([][]byte{chunk.encode()}) {
				return nil
			}
			chunk, size = record{}, 0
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
	s.journal.extra = groupcommit.Size(rest[1:])
	return rest
}
