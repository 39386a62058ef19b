package percolator

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie/internal/wire"
)

// Shards returns a [Store] that keeps each key in the shard with the number route(key). Route must be equal for all
// clients, and never change. Beside a few keys of this package, it gets each key of a transaction behind "row/".
//
// The first use needs all stores, and writes their list into the key "shards" of each store. That list is final: to get
// other shards, restore a backup. A later call returns [ErrShards] if its list is shorter, longer or in another order, or
// has a foreign or empty store. A call checks only the shard that it needs, and a backup checks all shards.
// [Open] rejects a single shard as the store of a DB. To undo a wrong first use, delete the key "shards" in each store.
func Shards(route func(key string) int, stores ...Store) Store {
	return &shards{route: route, stores: slices.Clone(stores), checked: make([]atomic.Bool, len(stores))}
}

type shards struct {
	route   func(key string) int
	stores  []Store
	checked []atomic.Bool            // by shard
	list    atomic.Pointer[[]uint64] // the list in the first label that was checked
}

// of returns the shard of a key, and the name of the key there. The label of a Shards as a whole gets a name of its own.
func (s *shards) of(ctx context.Context, key string) (Store, string, error) {
	routed := key
	if strings.HasPrefix(key, labelKey) {
		routed, key = probeKey, key+"+" // Open needs that shard anyway
	}
	i := s.route(routed)
	if i < 0 || i >= len(s.stores) {
		return nil, "", fmt.Errorf("percolator: the route of %q is %d, and there are %d shards", routed, i, len(s.stores))
	}
	if s.checked[i].Load() {
		return s.stores[i], key, nil
	}
	return s.stores[i], key, s.check(ctx, i)
}

func (s *shards) Get(ctx context.Context, key string) ([]byte, uint64, error) {
	shard, key, err := s.of(ctx, key)
	if err != nil {
		return nil, 0, err
	}
	return shard.Get(ctx, key)
}

func (s *shards) Swap(ctx context.Context, key string, version uint64, value []byte) (bool, error) {
	shard, key, err := s.of(ctx, key)
	if err != nil {
		return false, err
	}
	return shard.Swap(ctx, key, version, value)
}

func (s *shards) Scan(ctx context.Context, prefix string, f func(key string, value []byte) error) error {
	for i, shard := range s.stores {
		if err := s.check(ctx, i); err != nil { // again, because the shard may have lost its data since
			return err
		}
		err := scan(ctx, shard, prefix, func(key string, value []byte) error {
			switch {
			case strings.HasPrefix(key, labelKey):
				return nil
			case s.route(key) == i:
				return f(key, value)
			}
			// One store may serve as two shards. Otherwise a backup would lack the key, and report success.
			_, version, err := s.Get(ctx, key)
			if err == nil && version == 0 {
				err = fmt.Errorf("percolator: shard %d has %q, whose route is %d; give Shards the route of the writers", i, key, s.route(key))
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// check compares the label of a shard with its place, and with the labels of the shards that were checked before.
func (s *shards) check(ctx context.Context, i int) error {
	l, _, err := loadLabel(ctx, s.stores[i])
	if err == nil && l.list == nil {
		l, err = s.writeLabels(ctx, i)
	}
	if err != nil {
		return err
	}
	switch {
	case len(l.list) != len(s.stores):
		return fmt.Errorf("%w: the list has %d stores, and shard %d is one of %d", ErrShards, len(s.stores), i, len(l.list))
	case l.list[i] != l.id:
		return fmt.Errorf("%w: shard %d was written as shard %d", ErrShards, i, slices.Index(l.list, l.id))
	}
	if s.list.CompareAndSwap(nil, &l.list); !slices.Equal(*s.list.Load(), l.list) {
		return fmt.Errorf("%w: shard %d and another shard are of different databases", ErrShards, i)
	}
	s.checked[i].Store(true)
	return nil
}

// writeLabels gives each store an identity, and then the list of all identities. It returns the label of one shard.
// Clients may run it at once, and finish the work of a crashed client.
func (s *shards) writeLabels(ctx context.Context, shard int) (label, error) {
	labels, err := s.fillLabels(ctx, nil)
	if err != nil {
		return label{}, err
	}
	var list []uint64
	for _, l := range labels {
		list = append(list, l.id)
	}
	for i, l := range labels {
		if l.list != nil && !slices.Equal(l.list, list) {
			return l, fmt.Errorf("%w: shard %d is missing from the %d shards that shard %d names; it may be empty", ErrShards, shard, len(l.list), i)
		}
	}
	labels, err = s.fillLabels(ctx, list)
	return labels[shard], err
}

// fillLabels works on all stores at once, so that the first Open ends within Config.OpenTimeout.
func (s *shards) fillLabels(ctx context.Context, list []uint64) ([]label, error) {
	labels, errs := make([]label, len(s.stores)), make([]error, len(s.stores))
	var wg sync.WaitGroup
	for i, store := range s.stores {
		wg.Go(func() { labels[i], errs[i] = fillLabel(ctx, store, list) })
	}
	wg.Wait()
	return labels, cmp.Or(errs...)
}

// label is the value of labelKey in a shard. Each field is written once.
type label struct {
	id   uint64   // random
	list []uint64 // the identities of all shards, in their order; nil until all shards have an identity
}

func (l label) encode() []byte {
	b := wire.AppendUvarint(wire.AppendUint64([]byte{format}, l.id), uint64(len(l.list)))
	for _, id := range l.list {
		b = wire.AppendUint64(b, id)
	}
	return b
}

func loadLabel(ctx context.Context, s Store) (l label, version uint64, err error) {
	data, version, err := s.Get(ctx, labelKey)
	if err != nil || version == 0 {
		return l, 0, err
	}
	r := wire.NewReader(data)
	if _, err := r.Format(format, "percolator shard label"); err != nil {
		return l, 0, err
	}
	l.id = r.Uint64()
	for range r.Count(8) {
		l.list = append(l.list, r.Uint64())
	}
	return l, version, r.Done()
}

// fillLabel writes the missing fields of a label, and returns the stored label.
func fillLabel(ctx context.Context, s Store, list []uint64) (label, error) {
	for ctx.Err() == nil {
		l, version, err := loadLabel(ctx, s)
		if err != nil || version != 0 && (l.list != nil || list == nil) {
			return l, err
		}
		if l.list = list; version == 0 {
			l.id = rand.Uint64()
		}
		if ok, err := s.Swap(ctx, labelKey, version, l.encode()); ok || err != nil {
			return l, err
		}
	}
	return label{}, ctx.Err()
}

// checkWhole rejects a store that holds only a part of a database.
func checkWhole(ctx context.Context, s Store) error {
	l, _, err := loadLabel(ctx, s)
	if err == nil && slices.ContainsFunc(l.list, func(id uint64) bool { return id != l.id }) {
		return fmt.Errorf("%w: Config.Store is only shard %d of %d", ErrShards, slices.Index(l.list, l.id), len(l.list))
	}
	return err
}
