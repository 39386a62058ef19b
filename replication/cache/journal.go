package cache

import (
	"errors"
	"fmt"
	"math"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	journalFormat  = 1
	maxRecordBytes = 8 << 20
)

// The kinds of record.
const (
	recordSet        = iota + 1 // key, value
	recordDelete                // key
	recordCheckpoint            // number of the newest writes that the store still lacks
)

// encode returns the record of a write, or nil without a journal. It rejects a write that a replay could not restore.
func (b *writeBehind[K, V]) encode(w *dirty[K, V]) ([]byte, error) {
	cfg := &b.cache.cfg
	if cfg.Journal == nil {
		return nil, nil
	}
	key, err := cfg.KeyCodec.Marshal(w.key)
	if err != nil {
		return nil, fmt.Errorf("cache: Config.KeyCodec: %w", err)
	}
	kind, value := byte(recordDelete), []byte(nil)
	if !w.absent {
		kind = recordSet
		if value, err = cfg.ValueCodec.Marshal(w.value); err != nil {
			return nil, fmt.Errorf("cache: Config.ValueCodec: %w", err)
		}
	}
	if size := len(key) + len(value); size > maxRecordBytes {
		return nil, fmt.Errorf("cache: a write of %d bytes is %w for the journal; the limit is %d",
			size, coterie.ErrTooLarge, maxRecordBytes)
	}
	if restored, err := b.decode(key, value, w.absent); err != nil {
		return nil, fmt.Errorf("cache: a codec cannot read its own output: %w", err)
	} else if restored.key != w.key {
		return nil, fmt.Errorf("cache: Config.KeyCodec turns the key %v into %v", w.key, restored.key)
	}
	return wire.AppendBytes(wire.AppendBytes([]byte{journalFormat, kind}, key), value), nil
}

func (b *writeBehind[K, V]) decode(key, value []byte, absent bool) (u update[K, V], err error) {
	var valueErr error
	u.key, err = b.cache.cfg.KeyCodec.Unmarshal(key)
	if u.absent = absent; !absent {
		u.value, valueErr = b.cache.cfg.ValueCodec.Unmarshal(value)
	}
	return u, errors.Join(err, valueErr)
}

func (b *writeBehind[K, V]) replay(record []byte) error {
	r := wire.NewReader(record)
	if _, err := r.Format(journalFormat, "cache journal record"); err != nil {
		return err
	}
	kind := r.Byte()
	if kind == recordCheckpoint {
		b.pop(max(0, len(b.queue)-r.Int(math.MaxInt)))
		b.records++
		return r.Done()
	}
	if kind != recordSet && kind != recordDelete {
		r.Fail("record of kind %d", kind)
	}
	key, value := r.Bytes(), r.Bytes()
	if err := r.Done(); err != nil {
		return err
	}
	u, err := b.decode(key, value, kind == recordDelete)
	if err != nil {
		return err
	}
	u.weight = b.cache.cfg.weigh(u.key, u.value, u.absent)
	b.push(&dirty[K, V]{update: u})
	return nil
}

// checkpoint records the progress of the store. Keep alone is not enough: a journal may replay older records, and the store
// must not get their old values again.
func (b *writeBehind[K, V]) checkpoint() error {
	b.records++
	keep := 1
	if len(b.queue) > 0 {
		keep = int(b.records - b.queue[0].position)
	}
	return b.save(wire.AppendUvarint([]byte{journalFormat, recordCheckpoint}, uint64(len(b.queue))), keep)
}

// save appends a record, and truncates the journal if keep is positive. It releases Cache.mu while the disk works.
func (b *writeBehind[K, V]) save(record []byte, keep int) error {
	journal := b.cache.cfg.Journal
	if journal == nil {
		return nil
	}
	b.cache.mu.Unlock()
	defer b.cache.mu.Lock()
	err := journal.Append(record)
	if err == nil && keep > 0 {
		err = journal.Keep(keep)
	}
	if err != nil {
		return fmt.Errorf("write to Config.Journal: %w", err)
	}
	return nil
}
