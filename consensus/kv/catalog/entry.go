package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/membership/registry"
)

// errConflict is a conditional write that came too late.
var errConflict = errors.New("catalog: the entry has changed meanwhile")

// entry is the registry.Entry of one registration.
type entry struct {
	catalog *Catalog // the Catalog whose Register was called
	origin

	at      place
	id      string
	key     string
	lease   *lease   // the lease of the last attempt to write; nil before the first attempt
	last    identity // the store that the last Write has met
	written uint64   // the revision of the last write
}

func (e *entry) Write(ctx context.Context, in registry.Instance) (err error) {
	first := e.rank == 0
	if first {
		if e.at, _, err = e.catalog.resolve(ctx, in.Service); err != nil {
			return err
		}
		e.id, e.key = in.ID, e.at.key(in.ID)
	}
	s, err := e.enter(ctx)
	if err != nil {
		return err
	}
	var conditions []kv.Compare
	if !first { // no old entry blocks the first write
		if conditions, err = e.checkOwner(ctx, s); err != nil {
			return err
		}
	}
	if s.identity != "" {
		conditions = append(conditions, kv.ValueIs(e.at.identityKey(), []byte(s.identity)))
	}
	in.Service = e.at.service
	encoded, _ := in.MarshalBinary()
	defer e.catalog.forgetViewsOf(e.at)
	if err = e.put(ctx, s, conditions, encoded); errors.Is(err, kv.ErrNoLease) {
		_ = e.lease.close(ctx) // the store has ended the lease, and no renewal has noticed that yet
		err = e.put(ctx, s, conditions, encoded)
	}
	return err
}

// enter returns the current store. Before the first write it becomes the origin.
func (e *entry) enter(ctx context.Context) (store, error) {
	s, err := e.at.identify(ctx)
	switch {
	case err != nil:
		return store{}, err
	case e.rank == 0:
		e.store = s.identity
	case s.identity != e.last:
		e.catalog.cfg.Log.Warn("catalog: the store was replaced; the instance registers again, unless a later registration has its id",
			"service", e.at.service, "id", e.id, "old", fmt.Sprintf("%x", e.last), "new", fmt.Sprintf("%x", s.identity))
	}
	e.last = s.identity
	return s, nil
}

// checkOwner returns the conditions under which the registration may write its key again.
func (e *entry) checkOwner(ctx context.Context, s store) ([]kv.Compare, error) {
	stored, err := e.at.get(ctx, e.key)
	if err != nil {
		return nil, err
	}
	removal, err := e.at.get(ctx, e.at.removedKey(e.id))
	if err != nil {
		return nil, err
	}
	r, err := decodeRecord(stored)
	newerFormat := errors.As(err, new(*coterie.FormatError))
	if newerFormat || removal.Mod > e.rankBeside(s, removal) || r.token == e.token && r.isTombstone() {
		return nil, registry.ErrRemoved
	}
	if replaced, err := e.yields(ctx, s, stored, r); err != nil || replaced {
		return nil, cmp.Or(err, registry.ErrRemoved)
	}
	return []kv.Compare{kv.Unchanged(e.key, stored.Mod), kv.Unchanged(e.at.removedKey(e.id), removal.Mod)}, nil
}

func (e *entry) put(ctx context.Context, s store, conditions []kv.Compare, instance []byte) error {
	l, err := e.at.catalog.sharedLease(ctx)
	if err != nil {
		return err
	}
	e.lease = l
	ops := []kv.Op{kv.Put{Key: e.key, Value: record{e.token, e.rankIn(s), instance}.encode(), Lease: l.ID()}}
	if s.identity != e.store {
		ops = append(ops, kv.Put{Key: e.at.originKey(e.id), Value: e.encode(), Lease: l.ID()})
	}
	e.written, err = e.at.write(ctx, conditions, ops...)
	if err == nil && s.identity == e.store && (e.rank == 0 || e.written < e.rank) { // as in decodeRecord
		e.rank = e.written
	}
	return err
}

// get returns a key. Its Version is 0 if it is absent.
func (p place) get(ctx context.Context, key string) (kv.KV, error) {
	stored, err := p.client().Get(ctx, key)
	if errors.Is(err, kv.ErrNotFound) {
		return kv.KV{Key: key}, nil
	}
	return stored, err
}

// write makes one conditional change, and returns its revision.
func (p place) write(ctx context.Context, conditions []kv.Compare, ops ...kv.Op) (uint64, error) {
	result, err := p.client().Txn(ctx, kv.Txn{If: conditions, Then: ops})
	switch {
	case err != nil:
		return 0, fmt.Errorf("catalog: write an instance of %q: %w", p.service, err)
	case !result.Succeeded:
		return 0, errConflict
	}
	return result.Revision, nil
}

func (e *entry) Wait(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.lease.ctx, cancel)()
	first := func(kv.Event, error) bool { return false } // the next Write finds the reason
	e.at.client().Watch(ctx, kv.Key(e.key), e.written+1)(first)
}

// Delete writes a tombstone before it deletes the key. Watches could not tell a deletion alone from the end of a lease.
func (e *entry) Delete(ctx context.Context) error {
	if e.lease == nil || e.lease.Err() != nil {
		return nil // the key does not exist, or goes with its lease
	}
	defer e.catalog.forgetViewsOf(e.at)
	// This read goes through the log, so that it queues behind a write whose outcome is unknown.
	read, err := e.at.client().Txn(ctx, kv.Txn{Then: []kv.Op{kv.Get{Span: kv.Key(e.key)}}})
	if err != nil || len(read.Results[0].KVs) == 0 {
		return err
	}
	stored := read.Results[0].KVs[0]
	r, _ := decodeRecord(stored)
	if r.token != e.token {
		return nil
	}
	if !r.isTombstone() {
		if stored.Mod, err = e.at.putTombstone(ctx, stored, stored.Lease); err != nil {
			return err
		}
	}
	_, err = e.at.write(ctx, []kv.Compare{kv.Unchanged(e.key, stored.Mod)},
		kv.Delete{Span: kv.Key(e.key)}, kv.Delete{Span: kv.Key(e.at.originKey(e.id))})
	return err
}

// putTombstone replaces a stored record, even a malformed or absent one. Further operations join the same write.
func (p place) putTombstone(ctx context.Context, stored kv.KV, lease uint64, more ...kv.Op) (uint64, error) {
	r, _ := decodeRecord(stored)
	put := kv.Put{Key: stored.Key, Value: r.tombstone().encode(), Lease: lease}
	return p.write(ctx, []kv.Compare{kv.Unchanged(stored.Key, stored.Mod)}, append(more, put)...)
}

// tombstoneTTL is how long a removal waits for the instance's process to notice it.
const tombstoneTTL = 30 * 24 * time.Hour

// Remove removes an instance of any process. The instance stays removed until its process calls Register again, and its
// Registration ends with registry.ErrRemoved. Only a process that stays cut off from the store for 30 days misses the
// removal.
//
// The error is registry.ErrNotFound if the instance is not registered now. The removal holds even then, because the lease of
// a process that is cut off may have ended.
func Remove(ctx context.Context, c *Catalog, service, id string) error {
	if err := registry.CheckName(service); err != nil {
		return err
	}
	at, _, err := c.resolve(ctx, service)
	if err != nil {
		return err
	}
	defer c.forgetViewsOf(at)
	notFound := fmt.Errorf("%w: %.80q of %q", registry.ErrNotFound, id, service)
	for lease := uint64(0); ; {
		stored, err := at.get(ctx, at.key(id))
		if err != nil {
			return err
		}
		r, malformed := decodeRecord(stored)
		absent := stored.Version == 0 || malformed == nil && r.isTombstone()
		if absent && len(id) > maxID {
			return notFound // no process can hold the id
		}
		if lease == 0 {
			if _, err = at.identify(ctx); err != nil { // so that the removal does not look like a key of a backup
				return err
			}
			if lease, err = at.client().Grant(ctx, tombstoneTTL); err != nil {
				return err
			}
		}
		// The next holder of the id overwrites the tombstone, so a second key keeps the removal.
		switch _, err = at.putTombstone(ctx, stored, lease, kv.Put{Key: at.removedKey(id), Lease: lease}); {
		case err == nil && absent:
			return notFound
		case !errors.Is(err, errConflict):
			return err
		}
	}
}
