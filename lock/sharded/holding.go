package sharded

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/lock"
)

// holding joins the lease of a primary to the lease that the caller gets.
type holding struct {
	primary      string
	inner, outer *lock.Lease
	released     chan struct{} // closed when the caller calls Release
	over         chan struct{} // closed when the caller no longer holds the name
}

// acquire locks a name by this view's list. It fails when the view ends.
func (v *view) acquire(ctx context.Context, name string, o lock.Options, wait bool) (*lock.Lease, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(v.ctx, cancel)()
	primary := v.locator.Locate(name)
	locker, err := v.client.cfg.Locker(primary)
	if err != nil {
		return nil, fmt.Errorf("sharded: primary %q of %q: %w", primary, name, err)
	}
	handover, acquire := v.awaitHandover, locker.Acquire
	if !wait {
		handover, acquire = v.checkHandover, locker.TryAcquire
	}
	if !v.settled.Load() {
		if err := handover(ctx, v.movedPrefix(name)); err != nil {
			return nil, err
		}
	}
	inner, err := acquire(ctx, name, o)
	if err != nil {
		return nil, err
	}
	outer, err := v.grant(primary, inner)
	if err != nil {
		_ = inner.Release(ctx) // continues in the background if ctx is done
	}
	return outer, err
}

// checkHandover returns lock.ErrBusy where awaitHandover would wait. It reads the keys in the order in which they
// cover a holder.
func (v *view) checkHandover(ctx context.Context, moved string) error {
	for _, span := range []kv.Span{v.olderClients(), kv.Prefix(moved)} {
		result, _, err := v.client.cfg.Store.Range(ctx, kv.Get{Span: span, CountOnly: true})
		if err != nil {
			return err
		}
		if result.Count > 0 {
			return fmt.Errorf("%w: the name may be held at a former primary", lock.ErrBusy)
		}
	}
	return nil
}

// grant makes the caller's lease, unless the view has ended meanwhile.
func (v *view) grant(primary string, inner *lock.Lease) (*lock.Lease, error) {
	if inner.Token() >= 1<<tokenBits {
		return nil, fmt.Errorf("sharded: token %d of primary %q is not below 2^%d", inner.Token(), primary, tokenBits)
	}
	if err := v.lease.Err(); err != nil {
		v.end(err)
	}
	v.client.mu.Lock()
	defer v.client.mu.Unlock()
	if v.client.view != v || v.ctx.Err() != nil {
		<-v.ctx.Done() // follows at once, and tells the caller to try again
		return nil, v.ctx.Err()
	}
	h := &holding{primary: primary, inner: inner, released: make(chan struct{}), over: make(chan struct{})}
	noteRelease := sync.OnceFunc(func() { close(h.released) })
	h.outer = lock.NewLease(lock.LeaseConfig{
		Name: inner.Name(), Token: v.epoch<<tokenBits | inner.Token(), Expires: h.expires(v.session),
		Release: func(ctx context.Context) error {
			noteRelease()
			return inner.Release(ctx)
		},
	})
	v.holders.Add(1)
	v.work.Go(func() { h.renew(v.session) })
	v.work.Go(func() { h.cover(v) })
	return h.outer, nil
}

// expires returns the earlier end of the primary's lease and the session's lease.
func (h *holding) expires(s *session) time.Time {
	inner, session := h.inner.Expires(), s.lease.Expires()
	if !inner.IsZero() && inner.Before(session) {
		return inner
	}
	return session
}

// renew passes renewals and losses on to the caller's lease. It polls, because a Lease does not report its renewals.
func (h *holding) renew(s *session) {
	for h.outer.Extend(h.expires(s)) {
		select {
		case <-time.After(max(time.Until(h.outer.Expires())/2, time.Millisecond)):
		case <-h.released:
		case <-h.inner.Lost():
			h.outer.Lose()
		case <-s.ctx.Done():
			h.outer.Lose()
		}
	}
	close(h.over)
	select {
	case <-h.outer.Lost():
		s.cleanUp(h.inner.Release)
	default:
	}
}

// cover keeps other Clients from granting the name at another primary until the holding is over.
func (h *holding) cover(v *view) {
	for {
		select {
		case <-h.over:
		case <-v.ctx.Done():
		}
		next := v.next.Load()
		if next == nil || h.outer.Err() != nil {
			v.holders.Done()
			return
		}
		// A list that this Client has skipped may have placed the name elsewhere.
		if next.epoch > v.epoch+1 || next.locator.Locate(h.outer.Name()) != h.primary {
			h.markMoved(v)
			return
		}
		next.holders.Add(1)
		v.holders.Done()
		v = next
	}
}

// markMoved keeps a key in the store until the holding is over. An error ends the session, which removes the key.
func (h *holding) markMoved(v *view) {
	store, ctx := v.client.cfg.Store, v.session.ctx
	mark := kv.Put{Key: v.movedPrefix(h.outer.Name()), Lease: v.lease.ID(), Sequential: true}
	result, err := store.Txn(ctx, kv.Txn{Then: []kv.Op{mark}})
	if err != nil {
		h.outer.Lose()
	}
	v.holders.Done()
	if err == nil {
		<-h.over
		// A store that has lost its data gives the same sequential key to another Client.
		key := result.Results[0].Key
		own := kv.Compare{Key: key, Field: kv.FieldLease, Is: kv.Equal, Number: mark.Lease}
		_, err = store.Txn(ctx, kv.Txn{If: []kv.Compare{own}, Then: []kv.Op{kv.Delete{Span: kv.Key(key)}}})
	}
	if err != nil {
		v.end(err)
	}
}
