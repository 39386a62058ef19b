package percolator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// Store is a key-value store that is linearizable for each key. It must be safe for concurrent use, and hold values of
// [MaxRowBytes]. Neither side changes a value after passing it.
//
// Clients use the keys below "row/", and the keys "clients", "crowded", "probe", "shards" and "waste".
type Store interface {
	// Get returns the value of a key and its version. A missing key has the version 0, and is not an error.
	Get(ctx context.Context, key string) (value []byte, version uint64, err error)
	// Swap sets the value if the key still has the version. The key then gets a version that it never had before.
	// The result false must mean that the call changed nothing. If that is uncertain, Swap must return an error.
	Swap(ctx context.Context, key string, version uint64, value []byte) (bool, error)
}

// Scanner is a [Store] that can list its keys, which [DB.Freeze] and [DB.Restore] need. All stores of this package are Scanners.
// A backup has only the keys that Scan lists. So join several stores by [Shards], which notices a missing store.
type Scanner interface {
	// Scan calls f once for each key with the prefix, in any order and from one goroutine. It must not miss a key that
	// existed before the call. Each value must be at least as new as the call. An error of f ends the scan and is returned.
	Scan(ctx context.Context, prefix string, f func(key string, value []byte) error) error
}

func scan(ctx context.Context, s Store, prefix string, f func(key string, value []byte) error) error {
	scanner, ok := s.(Scanner)
	if !ok {
		return fmt.Errorf("percolator: the store %T has no method Scan: %w", s, errors.ErrUnsupported)
	}
	return scanner.Scan(ctx, prefix, f)
}

// The keys in the Store.
const (
	rowPrefix  = "row/"
	clientsKey = "clients"
	crowdedKey = "crowded"
	wasteKey   = "waste"
	labelKey   = "shards"
	probeKey   = "probe"
)

// MemoryStore is a [Store] in memory, for tests and examples. The zero value is an empty store.
type MemoryStore struct {
	mu    sync.Mutex
	cells map[string]cell
}

type cell struct {
	value   []byte
	version uint64
}

// Get implements [Store].
func (m *MemoryStore) Get(ctx context.Context, key string) ([]byte, uint64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.cells[key]
	return c.value, c.version, ctx.Err()
}

// Swap implements [Store].
func (m *MemoryStore) Swap(ctx context.Context, key string, version uint64, value []byte) (bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := ctx.Err(); err != nil || m.cells[key].version != version {
		return false, err
	}
	if m.cells == nil {
		m.cells = make(map[string]cell)
	}
	m.cells[key] = cell{slices.Clip(value), version + 1} // readers share the value, and may append to it
	return true, nil
}

// Scan implements [Scanner].
func (m *MemoryStore) Scan(ctx context.Context, prefix string, f func(key string, value []byte) error) error {
	m.mu.Lock()
	cells := maps.Clone(m.cells)
	m.mu.Unlock()
	for key, c := range cells {
		if !strings.HasPrefix(key, prefix) {
			continue
		}
		if err := cmp.Or(f(key, c.value), ctx.Err()); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// selfTest checks that Swap accepts the current version and rejects old versions. Other clients may run it at once.
func selfTest(ctx context.Context, s Store) error {
	value := []byte{format}
	_, version, err := s.Get(ctx, probeKey)
	for round := 0; round < 2 && err == nil; round++ { // the first round may find the key missing
		old := version
		if _, err = s.Swap(ctx, probeKey, old, value); err != nil { // rejected only if another client was first
			return err
		}
		for _, stale := range []uint64{0, old} {
			if ok, err := s.Swap(ctx, probeKey, stale, value); err != nil || ok {
				return cmp.Or(err, fmt.Errorf("%w: it accepted the old version %d", ErrBadStore, stale))
			}
		}
		if _, version, err = s.Get(ctx, probeKey); err == nil && version == old {
			return fmt.Errorf("%w: the version stayed at %d", ErrBadStore, old)
		}
	}
	return err
}
