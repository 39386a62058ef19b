package kvtest

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/coterie-go/coterie/consensus/kv"
)

const (
	ttl  = 2 * time.Second // the TTL of a lease whose end a check waits for
	long = 24 * time.Hour  // the TTL of other leases; on a shared cluster their end would take a revision in a later check
)

func (s *suite) grant(ttl time.Duration) (id uint64) {
	id, err := s.Grant(s.ctx, ttl)
	s.is(err, nil)
	return id
}

// ephemeral writes the keys "a" and "b" with a new lease, and watches the later changes. The lease lasts at least until end.
func (s *suite) ephemeral(ttl time.Duration) (id uint64, end time.Time, events feed) {
	for {
		end = time.Now().Add(ttl)
		id = s.grant(ttl)
		res, err := s.Txn(s.ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: "a", Lease: id}, kv.Put{Key: "b", Lease: id}}})
		if errors.Is(err, kv.ErrNoLease) && time.Now().After(end) {
			continue // the machine is busy
		}
		s.is(err, nil)
		return id, end, s.follow(s.Watch(s.ctx, kv.Span{}, res.Revision+1))
	}
}

// ends requires that the keys of a lease go at one revision, not before a time, and that the lease does not come back.
func (s *suite) ends(id uint64, notBefore time.Time, events feed) {
	s.t.Helper()
	a, err, _ := events.pull()
	s.NotErrorIs(err, context.DeadlineExceeded, "the lease has not ended")
	s.is(err, nil)
	b := events.next(nil)
	s.False(time.Now().Before(notBefore), "the lease has ended early")
	s.Equal([]any{"a", "b", true, true, a.Revision()}, []any{a.KV.Key, b.KV.Key, a.Deleted(), b.Deleted(), b.Revision()})
	s.txn(kv.Txn{Then: []kv.Op{kv.Put{Key: "a", Lease: id}}}, kv.ErrNoLease)
	s.is(s.Renew(s.ctx, id), kv.ErrNoLease)
	s.is(s.Revoke(s.ctx, id), kv.ErrNoLease)
	_, err = s.Lease(s.ctx, id)
	s.is(err, kv.ErrNoLease)
}

// leaseExpiry checks the end of a lease in an idle store.
func leaseExpiry(s *suite) { s.ends(s.ephemeral(ttl)) }

// shortLease checks a TTL below a second.
func shortLease(s *suite) { s.ends(s.ephemeral(ttl / 8)) }

func leaseRenewal(s *suite) {
	id, end, events := s.ephemeral(ttl)
	time.Sleep(ttl / 2) // so that the renewal moves the end
	sent := time.Now()
	if err := s.Renew(s.ctx, id); !errors.Is(err, kv.ErrNoLease) || time.Now().Before(end) { // else the machine is busy
		s.is(err, nil)
		end = sent.Add(ttl)
	}
	s.ends(id, end, events)
}

func leaseRevoke(s *suite) {
	id, _, _ := s.ephemeral(long)
	s.do(kv.Put{Key: "c", Lease: id})
	detached := s.put("c", "stays")
	info, err := s.Lease(s.ctx, id)
	s.is(err, nil)
	s.Equal([]any{long, 2}, []any{info.TTL, info.Keys})
	s.InDelta(long-timeout, info.Left, float64(timeout))
	s.is(s.Revoke(s.ctx, id), nil)
	s.ends(id, time.Time{}, s.follow(s.Watch(s.ctx, kv.Span{}, detached+1)))
	s.holds("c=stays")
}

// leaseFailover checks that a new leader keeps a long lease, and ends a short one.
func leaseFailover(s *suite) {
	s.needs(s.store.StopLeader, "StopLeader")
	kept := s.grant(long)
	s.do(kv.Put{Key: "c", Lease: kept})
	id, end, events := s.ephemeral(ttl)
	s.store.StopLeader()
	s.is(s.Renew(s.ctx, kept), nil)
	s.ends(id, end, events)
	s.holds("c=")
}

// restore checks that a restored store has the keys and the leases, and gives no id again.
func restore(s *suite) {
	kept := s.grant(long)
	s.do(kv.Put{Key: "a", Value: []byte("1"), Lease: kept})
	view, err := s.Freeze(s.ctx)
	s.is(err, nil)
	var saved bytes.Buffer
	_, err = view.Write(s.ctx, 0, &saved)
	s.is(errors.Join(err, view.Close()), nil)
	const grants = 20
	given := []uint64{kept}
	for range grants {
		given = append(given, s.grant(long))
	}
	s.open(kv.Config{})
	s.is(s.Restore(s.ctx, &saved, 1_000_000), nil)
	s.holds("a=1")
	s.is(s.Renew(s.ctx, kept), nil)
	for range 2 * grants {
		s.NotContains(given, s.grant(long), "the restored store has given the id of a lease again")
	}
}
