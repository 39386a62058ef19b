package catalog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/internal/follow"
	"github.com/coterie-go/coterie/membership/registry"
)

// errConflict is a conditional write that came too late.
var errConflict = errors.New("catalog: the entry has changed meanwhile")

// entry is the registry.Entry of one registration.
type entry struct {
	origin *Catalog // of the call of Register
	token  uint64

	at      place
	key     string
	lease   *lease // of the last attempt to write; nil before the first
	rank    uint64 // 0 until the first write has succeeded
	written uint64 // the revision of the last write
}

func (e *entry) Write(ctx context.Context, in registry.Instance) (err error) {
	var conditions []kv.Compare
	if e.rank == 0 { // the first write has no condition, so that no old entry blocks it
		if e.at, _, err = e.origin.resolve(ctx, in.Service); err != nil {
			return err
		}
		e.key = e.at.key(in.ID)
	} else if conditions, err = e.checkOwner(ctx, in.ID); err != nil {
		return err
	}
	in.Service = e.at.service
	encoded, _ := in.MarshalBinary()
	defer e.origin.forgetViewsOf(e.at)
	if err = e.put(ctx, conditions, encoded); errors.Is(err, kv.ErrNoLease) {
		_ = e.lease.close(ctx) // the store has ended the lease, and no renewal has noticed that yet
		err = e.put(ctx, conditions, encoded)
	}
	return err
}

// checkOwner returns the conditions under which the registration may write its key again.
func (e *entry) checkOwner(ctx context.Context, id string) ([]kv.Compare, error) {
	stored, err := e.at.client().Get(ctx, e.key)
	if err != nil && !errors.Is(err, kv.ErrNotFound) {
		return nil, err
	}
	removal, err := e.at.client().Get(ctx, e.at.removedKey(id))
	if err != nil && !errors.Is(err, kv.ErrNotFound) {
		return nil, err
	}
	r, err := decodeRecord(stored)
	newerFormat := errors.As(err, new(*coterie.FormatError))
	if newerFormat || removal.Mod > e.rank || r.rank > e.rank || r.token == e.token && r.isTombstone() {
		return nil, registry.ErrRemoved
	}
	return []kv.Compare{kv.Unchanged(e.key, stored.Mod), kv.Unchanged(e.at.removedKey(id), removal.Mod)}, nil
}

func (e *entry) put(ctx context.Context, conditions []kv.Compare, instance []byte) error {
	l, err := e.at.catalog.sharedLease(ctx)
	if err != nil {
		return err
	}
	e.lease = l
	e.written, err = e.at.write(ctx, conditions, kv.Put{Key: e.key, Value: record{e.token, e.rank, instance}.encode(), Lease: l.ID()})
	if err == nil && (e.rank == 0 || e.written < e.rank) { // as in decodeRecord
		e.rank = e.written
	}
	return err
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
	_ = follow.Next(ctx, e.at.client(), kv.Key(e.key), e.written) // the next Write finds the reason
}

// Delete writes a tombstone before it deletes the key. Watches could not tell a deletion alone from the end of a lease.
func (e *entry) Delete(ctx context.Context) error {
	if e.lease == nil || e.lease.Err() != nil {
		return nil // the key does not exist, or goes with its lease
	}
	defer e.origin.forgetViewsOf(e.at)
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
	_, err = e.at.write(ctx, []kv.Compare{kv.Unchanged(e.key, stored.Mod)}, kv.Delete{Span: kv.Key(e.key)})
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
		stored, err := at.client().Get(ctx, at.key(id))
		if err != nil && !errors.Is(err, kv.ErrNotFound) {
			return err
		}
		r, malformed := decodeRecord(stored)
		absent := err != nil || malformed == nil && r.isTombstone()
		if absent && len(id) > maxID {
			return notFound // no process can hold the id
		}
		if lease == 0 {
			if lease, err = at.client().Grant(ctx, tombstoneTTL); err != nil {
				return err
			}
		}
		// The next holder of the id overwrites the tombstone, so a second key keeps the removal.
		stored.Key = at.key(id)
		switch _, err = at.putTombstone(ctx, stored, lease, kv.Put{Key: at.removedKey(id), Lease: lease}); {
		case err == nil && absent:
			return notFound
		case !errors.Is(err, errConflict):
			return err
		}
	}
}
