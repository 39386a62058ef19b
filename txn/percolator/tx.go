package percolator

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
)

// Tx is a transaction. It reads the snapshot of its begin, and its own writes. One goroutine at a time may use it.
type Tx struct {
	db       *DB
	start    uint64
	readOnly bool
	ended    bool
	writes   map[string]write
	reads    map[string]struct{} // at the level Serializable
}

func (tx *Tx) check(key string) error {
	switch {
	case tx.ended:
		return ErrEnded
	case tx.db.readers.closed.Load():
		return errClosed
	case len(key) > MaxKeyBytes:
		return fmt.Errorf("percolator: key of %d bytes is %w: the limit is %d", len(key), coterie.ErrTooLarge, MaxKeyBytes)
	}
	return nil
}

// Get returns a copy of the value of a key, or [ErrNotFound]. It waits while an earlier transaction commits the key.
// After the LockTTL of that transaction, Get rolls it back.
func (tx *Tx) Get(ctx context.Context, key string) (value []byte, err error) {
	if err := tx.check(key); err != nil {
		return nil, err
	}
	if w, ok := tx.writes[key]; ok {
		return w.result()
	}
	if tx.db.cfg.Level == Serializable && !tx.readOnly {
		if tx.reads == nil {
			tx.reads = make(map[string]struct{})
		}
		tx.reads[key] = struct{}{}
	}
	for try := 0; err == nil; try++ {
		var held lock
		var missing error
		err = tx.db.withRow(ctx, key, func(r *row) bool {
			held = r.lock
			value, missing = r.at(tx.start)
			return false
		})
		if err != nil || held.start == 0 || held.start > tx.start {
			return value, cmp.Or(err, missing)
		}
		if err = tx.db.resolve(ctx, key, held); errors.Is(err, ErrConflict) {
			err = backOff(ctx, try)
		}
	}
	return nil, notCommitted(err)
}

// Put sets a key to a copy of the value, at the commit. Errors: [ErrEnded], [ErrReadOnly], coterie.ErrTooLarge.
func (tx *Tx) Put(key string, value []byte) error {
	if len(value) > MaxValueBytes {
		return fmt.Errorf("percolator: value of %d bytes is %w: the limit is %d", len(value), coterie.ErrTooLarge, MaxValueBytes)
	}
	return tx.buffer(key, write{value: bytes.Clone(value)})
}

// Delete removes a key at the commit. A missing key is not an error.
func (tx *Tx) Delete(key string) error { return tx.buffer(key, write{deleted: true}) }

func (tx *Tx) buffer(key string, w write) error {
	if err := tx.check(key); err != nil {
		return err
	}
	if tx.readOnly {
		return ErrReadOnly
	}
	if _, again := tx.writes[key]; !again && len(tx.writes) == MaxWrites {
		return fmt.Errorf("percolator: transaction is %w: the limit is %d written keys", coterie.ErrTooLarge, MaxWrites)
	}
	if tx.writes == nil {
		tx.writes = make(map[string]write)
	}
	tx.writes[key] = w
	return nil
}

// Abort ends the transaction without effect. After Commit it does nothing.
func (tx *Tx) Abort() {
	if !tx.ended {
		tx.ended = true
		tx.db.readers.end(tx)
	}
}
