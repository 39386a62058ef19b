package locking

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/sorted"
)

// Tx is a transaction. It holds its locks until its end. One goroutine at a time may use it.
//
// Each read and write may wait for a lock, and may return [ErrConflict]. If ctx is done during a wait, the transaction
// is aborted. The store shares values with its callers, so no caller may change a value. An append is safe, because it copies.
type Tx struct {
	store    *Store
	id       txn.ID // empty unless it is from Join
	born     int64
	readOnly bool

	err               error      // why the transaction takes no more work; nil while it is open
	locks             []*request // only the last request can be waiting
	writes            map[string]write
	written           *sorted.Keys  // the keys of writes; nil before the first scan
	emptied           sorted.Ranges // the transaction sees no key here; scans note these ranges at its own deletions
	shared, exclusive sorted.Ranges // the ranges that it has locked at least in this mode
	bytes             int
	prepared          bool
	decision          *record            // set while the end of the transaction waits for the journal
	saving            *groupcommit.Batch // holds its newest record

	wanted     map[string]write // the keys that earlier tries wrote, or tried to write
	released   chan struct{}    // closed when the locks go; nil unless another transaction waits for that
	retryAfter <-chan struct{}  // the channel released of the transaction that won
}

type write struct {
	value   []byte
	deleted bool
	place   int // the number of keys that the transaction wrote before its first write of this key
}

// Err returns nil while the transaction is open, and otherwise the error that its reads and writes return.
func (tx *Tx) Err() error {
	tx.store.mu.Lock()
	defer tx.store.mu.Unlock()
	return cmp.Or(tx.err, tx.store.failure)
}

// lock takes a lock, and checks that more bytes fit into the transaction. The caller holds Store.mu.
func (tx *Tx) lock(ctx context.Context, c claim, more int) error {
	s := tx.store
	cost, longest := 64+len(c.from)+len(c.to), max(len(c.from), len(c.to))
	switch {
	case tx.err != nil || s.failure != nil:
		return cmp.Or(tx.err, s.failure)
	case tx.readOnly && c.exclusive:
		return ErrReadOnly
	case longest > MaxKeyBytes:
		return fmt.Errorf("locking: key of %d bytes is %w: the limit is %d", longest, coterie.ErrTooLarge, MaxKeyBytes)
	case tx.bytes+cost+more > MaxTxBytes:
		return fmt.Errorf("locking: transaction of %d bytes is %w: the limit is %d", tx.bytes+cost+more, coterie.ErrTooLarge, MaxTxBytes)
	}
	c, needed := tx.unlocked(c)
	if !needed {
		return nil
	}
	r := s.locks.add(tx, c)
	if r == nil {
		return nil
	}
	tx.bytes += cost
	if !r.granted {
		s.applyPolicy(r)
	}
	if !r.granted && tx.err == nil {
		s.metrics.Waits++
		r.wake = make(chan struct{})
		if err := s.await(ctx, r.wake); err != nil && tx.err == nil {
			s.release(tx, fmt.Errorf("locking: wait for %q: %w: %w", c.from, txn.ErrAborted, err))
		}
	}
	if c.ranged && tx.err == nil {
		if tx.shared.Add(c.from, c.end()); c.exclusive {
			tx.exclusive.Add(c.from, c.end())
		}
	}
	return tx.err
}

// unlocked cuts the ranges that the transaction holds from both sides of a claim, and reports whether a key is left.
// Otherwise each request for a growing range would visit all earlier locks and writes of the transaction.
func (tx *Tx) unlocked(c claim) (claim, bool) {
	if !c.ranged {
		return c, true
	}
	held := &tx.shared
	if c.exclusive {
		held = &tx.exclusive
	}
	from, to := held.Trim(c.from, c.end())
	if c.from = from; to != noEnd {
		c.to = to
	}
	return c, from < to
}

// Get takes a shared lock on a key, and returns its value and whether there is one. If an earlier try of the
// transaction wanted to write the key, the lock is exclusive.
func (tx *Tx) Get(ctx context.Context, key string) ([]byte, bool, error) {
	_, exclusive := tx.wanted[key]
	return tx.get(ctx, claim{from: key, exclusive: exclusive && !tx.readOnly})
}

// GetForUpdate is Get with an exclusive lock. Of two transactions that Get a key and then write it, one is aborted.
// With GetForUpdate the second transaction waits before its work.
func (tx *Tx) GetForUpdate(ctx context.Context, key string) ([]byte, bool, error) {
	return tx.get(ctx, claim{from: key, exclusive: true})
}

func (tx *Tx) get(ctx context.Context, c claim) ([]byte, bool, error) {
	tx.store.mu.Lock()
	defer tx.store.mu.Unlock()
	if err := tx.lock(ctx, c, 0); err != nil {
		return nil, false, err
	}
	value, found := tx.lookup(c.from)
	return value, found, nil
}

func (tx *Tx) lookup(key string) ([]byte, bool) {
	if w, ok := tx.writes[key]; ok {
		return w.value, !w.deleted
	}
	value, found := tx.store.data.values[key]
	return value, found
}

// Put takes an exclusive lock on a key, and sets the key at the commit.
func (tx *Tx) Put(ctx context.Context, key string, value []byte) error {
	return tx.write(ctx, key, write{value: slices.Clip(value)}) // the transaction reads its own writes
}

// Delete takes an exclusive lock on a key, and removes the key at the commit. A missing key is not an error.
func (tx *Tx) Delete(ctx context.Context, key string) error {
	return tx.write(ctx, key, write{deleted: true})
}

func (tx *Tx) write(ctx context.Context, key string, w write) error {
	tx.store.mu.Lock()
	defer tx.store.mu.Unlock()
	old, again := tx.writes[key]
	more := len(w.value) - len(old.value)
	if !again {
		more, old.place = more+len(key), len(tx.writes)
	}
	if err := tx.lock(ctx, claim{from: key, exclusive: true}, more); err != nil {
		if errors.Is(err, ErrConflict) {
			tx.wanted = with(tx.wanted, key, write{})
		}
		return err
	}
	if w.place = old.place; tx.written != nil {
		tx.written.Insert(key)
	}
	if !w.deleted {
		tx.emptied.Remove(key)
	}
	tx.writes, tx.bytes = with(tx.writes, key, w), tx.bytes+more
	return nil
}

func with(writes map[string]write, key string, w write) map[string]write {
	if writes == nil {
		writes = make(map[string]write)
	}
	writes[key] = w
	return writes
}

// Scan takes a shared lock on the keys from from and below to, present or not. An empty to means no end. The result
// yields the keys in order, with the transaction's own earlier writes. It stops early if the transaction loses a
// conflict; [Tx.Err] and Commit then return the error.
func (tx *Tx) Scan(ctx context.Context, from, to string) (iter.Seq2[string, []byte], error) {
	return tx.scan(ctx, claim{from: from, to: to, ranged: true})
}

// ScanForUpdate is Scan with an exclusive lock.
func (tx *Tx) ScanForUpdate(ctx context.Context, from, to string) (iter.Seq2[string, []byte], error) {
	return tx.scan(ctx, claim{from: from, to: to, ranged: true, exclusive: true})
}

func (tx *Tx) scan(ctx context.Context, c claim) (iter.Seq2[string, []byte], error) {
	tx.store.mu.Lock()
	defer tx.store.mu.Unlock()
	if err := tx.lock(ctx, c, 0); err != nil {
		return nil, err
	}
	if tx.written == nil {
		tx.written = sorted.Of(tx.writes)
	}
	own := len(tx.writes)
	return func(yield func(string, []byte) bool) {
		for rest := c; ; {
			key, value, ok := tx.first(rest, own)
			if !ok || !yield(key, value) {
				return
			}
			rest.from = key + "\x00"
		}
	}, nil
}

// first returns the first entry of a range, among the committed keys and the first own keys that the transaction wrote.
func (tx *Tx) first(c claim, own int) (string, []byte, bool) {
	tx.store.mu.Lock()
	defer tx.store.mu.Unlock()
	for tx.err == nil {
		key, ok := tx.store.data.keys.Seek(c.from)
		later := false // the key is new since the call of Scan
		if written, more := tx.written.Seek(c.from); more && (!ok || written < key) {
			key, ok, later = written, true, tx.writes[written].place >= own
		}
		if !ok || !c.contains(key) {
			break
		}
		switch value, found := tx.lookup(key); {
		case !found:
			c.from = tx.emptied.Add(c.from, key+"\x00")
		case later:
			c.from = key + "\x00"
		default:
			return key, value, true
		}
	}
	return "", nil, false
}

// Commit makes the writes durable and visible, and releases the locks. The error is coterie.ErrUnknownOutcome if the
// journal fails, or if ctx is done during the write. After any other error the transaction has not committed.
// A transaction of Join is committed by its coordinator instead.
func (tx *Tx) Commit(ctx context.Context) error {
	s := tx.store
	s.mu.Lock()
	defer s.mu.Unlock()
	if tx.err != nil {
		return tx.err
	}
	if tx.id != "" {
		return fmt.Errorf("locking: only the coordinator can commit %q: %w", tx.id, txn.ErrContradiction)
	}
	if err := cmp.Or(s.failure, ctx.Err()); err != nil || len(tx.writes) == 0 {
		s.release(tx, ErrEnded)
		return err
	}
	return s.decide(ctx, tx, tx.writes)
}

// Abort ends an open transaction without effect. It does nothing to a transaction that is prepared or has ended.
func (tx *Tx) Abort() {
	tx.store.mu.Lock()
	defer tx.store.mu.Unlock()
	if tx.err == nil {
		tx.store.release(tx, ErrEnded)
	}
}

// Retry opens a transaction of Begin again after [ErrConflict], empty and with its first age. Under [WaitDie] it first
// waits for the end of the transaction that won. For any other transaction it returns an error.
func (tx *Tx) Retry(ctx context.Context) error {
	s := tx.store
	s.mu.Lock()
	defer s.mu.Unlock()
	if tx.id != "" || !errors.Is(tx.err, ErrConflict) {
		return errors.New("locking: Retry needs a transaction of Begin that has lost a conflict")
	}
	err := ctx.Err()
	if tx.retryAfter != nil {
		err = s.await(ctx, tx.retryAfter)
	}
	if err != nil {
		return fmt.Errorf("%w, after %w", err, tx.err)
	}
	for key := range tx.writes {
		tx.wanted = with(tx.wanted, key, write{})
	}
	tx.err, tx.writes, tx.bytes, tx.retryAfter = nil, nil, 0, nil
	tx.emptied, tx.shared, tx.exclusive = sorted.Ranges{}, sorted.Ranges{}, sorted.Ranges{}
	if tx.written != nil {
		*tx.written = sorted.Keys{}
	}
	return nil
}
