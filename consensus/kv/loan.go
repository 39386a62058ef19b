package kv

import (
	"cmp"
	"context"
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/callopt"
)

// This file serves a callopt.Loan. The client sends a brief query, and the store withholds the response if it is large. The client
// then waits for its admission, and reads the store itself. Items never change, so that read copies no value.

// briefFlag is added to the kind of a brief queryGet or queryFollow. The response then ends with a byte that says whether the keys
// or events were withheld. Only the store's own process sets the flag.
const briefFlag = 0x80

// readBriefly is past.read for a brief query. It stops at the first key beyond a small response.
func (p *past) readBriefly(g *Get) (res Result, withheld bool) {
	res = p.read(g, new(callopt.SmallResponseBytes))
	cut := res.More && len(res.KVs) != g.Limit
	if cut || res.size() >= callopt.SmallResponseBytes {
		return Result{}, true
	}
	return res, false
}

// withholdLarge drops the events of a large batch. The batch then ends before its first event, so that the watch keeps the
// progress that it has made while it waited.
func (s *Store) withholdLarge(b *batch, q *query) {
	if responseBytesOf(b.events) < callopt.SmallResponseBytes {
		return
	}
	b.next = q.from
	if first := b.events[0].Revision(); first != q.from.revision {
		b.next = position{revision: first}
	}
	b.events, b.withheld = nil, true
	b.digest = s.digestFor(q, b.next)
}

// spanAt names the keys of a span before a revision.
type spanAt struct {
	span     Span
	revision uint64
}

const maxCachedDigests = 256

// digestFor is digestBefore, with a cache for brief queries. The digest of a past revision may undo thousands of events, and a
// watch with small batches would ask for it several times in each batch.
func (s *Store) digestFor(q *query, at position) digest {
	if !q.brief || at.revision <= s.oldest() || at.revision > s.revision {
		return s.digestBefore(q.span, at)
	}
	h, key := &s.history, spanAt{q.span, at.revision}
	if d, ok := h.digests[key]; ok {
		return d
	}
	if h.digests == nil || len(h.digests) >= maxCachedDigests {
		h.digests = map[spanAt]digest{}
	}
	d := s.digestBefore(q.span, at)
	h.digests[key] = d
	return d
}

// borrowRange is Client.Range after a withheld response. The store has only advanced since then, so the read stays linearizable.
func borrowRange(loan *callopt.Loan, g Get) (_ Result, revision uint64, _ error) {
	if err := loan.Admit(); err != nil {
		return Result{}, 0, err
	}
	s := loan.Store.(*Store)
	s.mu.Lock()
	defer s.mu.Unlock()
	p, err := s.at(g.Revision)
	if err != nil {
		return Result{}, 0, err
	}
	return p.read(&g, new(maxResponse)), p.number, nil
}

// maxBorrowedEvents bounds the memory of a slow watcher. The values of its events belong to the store, but the list does not.
const maxBorrowedEvents = 1024

// borrow returns the events that the store has withheld.
func (w *watcher) borrow() ([]Event, error) {
	if err := w.loan.Admit(); err != nil {
		return nil, err
	}
	s := w.loan.Store.(*Store)
	s.mu.LockBehind()
	defer s.mu.Unlock()
	// After an error the next query gets the same error through the replica, where it has its usual treatment.
	if b, _, err := s.nextBatch(&w.query, batchLimit{maxResponse, maxBorrowedEvents}); err == nil {
		w.advance(&b, s.revision)
		return b.events, nil
	}
	return nil, nil
}

// lending applies a Loan to the queries of a remote client, which knows no brief queries.
type lending struct {
	consensus.Waiter
	store *Store
}

func (l lending) Wait(ctx context.Context, b []byte, _ time.Duration) ([]byte, error) {
	return l.Read(ctx, b)
}

func (l lending) Read(ctx context.Context, b []byte) ([]byte, error) {
	ctx, loan := callopt.TakeLoan(ctx)
	if loan == nil {
		return l.Waiter.Read(ctx, b)
	}
	q, err := readQuery(b)
	if err != nil || (q.kind != queryGet && q.kind != queryFollow) {
		return l.Waiter.Read(ctx, b)
	}
	q.brief = true
	response, err := l.Waiter.Read(ctx, q.encode())
	if err != nil {
		return nil, err
	}
	r, _, fault := readReply(response)
	if fault != nil {
		return response, nil //nolint:nilerr // the client reads the fault
	}
	last := len(response) - 1
	if withheld := response[last] != 0; !withheld {
		return response[:last], nil
	}
	if q.kind == queryFollow { // the watch keeps the progress of its wait; see withholdLarge
		before, err := readBatch(&r, &q)
		if err != nil {
			return nil, err
		}
		q.from = before.next
		q.digest = cmp.Or(before.digest, q.digest)
	}
	if err := loan.Admit(); err != nil {
		return nil, err
	}
	q.brief = false
	l.store.mu.LockBehind()
	defer l.store.mu.Unlock()
	response, _ = l.store.answer(&q) // see borrowRange for the linearizability
	return response, nil
}
