package kv

import (
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/wire"
)

// Query answers from the state as it is, without waiting.
func (s *Store) Query(b []byte) ([]byte, error) {
	q, err := readQuery(b)
	if err != nil {
		return appendFault(0, err), nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	a, _ := s.answer(&q)
	return a, nil
}

// answer answers a query, and reports whether that is worth the end of a wait: a fault is.
func (s *Store) answer(q *query) (b []byte, final bool) {
	b = answer(s.revision)
	switch q.kind {
	case queryGet:
		p, err := s.at(q.get.Revision)
		if err != nil {
			return appendFault(s.revision, err), true
		}
		if q.brief {
			res, withheld := p.readBriefly(&q.get)
			return wire.AppendBool(appendResult(b, &res), withheld), true
		}
		budget := maxResponse
		res := p.read(&q.get, &budget)
		return appendResult(b, &res), true
	case queryFollow:
		return s.answerWatch(b, q)
	case queryTurn:
		if s.revision < q.turn.Revision { // it is there, as far as the asker knows, and not at its turn, as far as is known
			return wire.AppendBool(wire.AppendBool(b, true), false), false
		}
		there, blockers := s.ahead(&q.turn)
		turn := len(blockers) == 0
		return wire.AppendBool(wire.AppendBool(b, there), there && turn), turn
	case queryLease:
		l := s.leases.byID[q.lease]
		if l == nil {
			return appendFault(s.revision, ErrNoLease), true
		}
		b = wire.AppendVarint(wire.AppendVarint(b, int64(l.ttl)), int64(l.expires.Sub(s.now)))
		return wire.AppendUvarint(b, uint64(l.keys.len())), true
	case queryLeaseKeys:
		return s.leases.byID[q.lease].appendKeys(b), true
	case queryPin, queryPage, queryUnpin:
		return s.answerBackup(b, q), true
	case queryStatus:
		b = wire.AppendUvarint(b, s.oldest())
		b = wire.AppendUvarint(wire.AppendUvarint(b, uint64(s.root.len())), uint64(s.root.size()))
		return wire.AppendUvarint(b, uint64(len(s.leases.byID))), true
	}
	return b, true
}

// batch is the response to one query of a watch.
type batch struct {
	events   []Event
	next     position
	digest   digest // the digest of the span before next
	withheld bool   // see briefFlag
}

// nextBatch reports whether the batch is worth the end of a wait. The events share the memory of the store.
func (s *Store) nextBatch(q *query, limit batchLimit) (b batch, final bool, err error) {
	own := s.digestFor(q, q.from)
	if own != 0 && q.digest != 0 && own != q.digest {
		return batch{}, true, ErrReplaced
	}
	if b.events, b.next, err = s.since(q.span, q.from, limit); err != nil {
		return batch{}, true, err
	}
	b.digest = s.digestFor(q, b.next)
	// A watcher without a digest needs one now. A watcher that is ahead of this replica must find out why.
	return b, own != q.digest || len(b.events) > 0, nil
}

// answerWatch appends: next revision | skip | digest | events | withheld, only if brief.
func (s *Store) answerWatch(to []byte, q *query) (_ []byte, final bool) {
	limit := fullBatch
	if q.brief {
		limit.bytes = callopt.SmallResponseBytes
	}
	b, final, err := s.nextBatch(q, limit)
	if err != nil {
		return appendFault(s.revision, err), true
	}
	if q.brief {
		s.withholdLarge(&b, q)
	}
	to = wire.AppendUvarint(to, b.next.revision)
	to = wire.AppendUvarint(to, uint64(b.next.skip))
	to = wire.AppendUint64(to, uint64(b.digest))
	to = appendEvents(to, b.events)
	if q.brief {
		to = wire.AppendBool(to, b.withheld)
	}
	return to, final
}

// readBatch takes the response of answerWatch.
func readBatch(r *wire.Reader, q *query) (b batch, _ error) {
	b.next.revision = r.Uvarint()
	b.next.skip = r.Int(wire.MaxCount)
	b.digest = digest(r.Uint64())
	b.events = readEvents(r)
	b.withheld = q.brief && r.Bool()
	return b, wrong(r.Done())
}

// Ask takes a query that can wait: see consensus.Waitable.
func (s *Store) Ask(b []byte) consensus.Question {
	q, err := readQuery(b)
	if err != nil || q.wait == 0 {
		return nil
	}
	switch q.kind {
	case queryFollow, queryTurn:
		return &question{s: s, query: q}
	}
	return nil
}

// News reports every change.
func (s *Store) News() *consensus.News { return &s.news }

// question is a query that can wait. It answers from the state of this replica, without asking the others. The response about a
// revision stays true, but other replicas may have newer revisions.
type question struct {
	s *Store
	query
}

// Patience is how long the client wants to wait.
func (q *question) Patience() time.Duration { return q.wait }

// Look answers from the state of this replica.
func (q *question) Look() (b []byte, done bool, keys []consensus.Span) {
	q.s.mu.LockBehind()
	defer q.s.mu.Unlock()
	if b, done = q.s.answer(&q.query); done {
		return b, true, nil
	}
	if q.kind != queryTurn {
		q.from = q.from.after(q.s.revision) // there was nothing up to here
		return nil, false, []consensus.Span{consensus.Span(q.span)}
	}
	_, blockers := q.s.ahead(&q.turn)
	for _, key := range append(blockers, q.turn.Key) {
		keys = append(keys, consensus.Span{From: key, To: key + "\x00"})
	}
	return nil, false, keys
}

// Query returns the query for the replica itself, if no key has changed since the last Look.
func (q *question) Query() []byte {
	rest := q.query
	rest.wait = 0
	if q.kind != queryTurn {
		rest.from = q.from.after(q.s.View().Revision())
	}
	return rest.encode()
}

// Watchable is a replica whose Read waits: see consensus.Watchable. Give it to Client on the node itself, and to
// consensus.Serve for clients far away. store must be the state machine of the replica.
func Watchable(replica consensus.Replica, store *Store) consensus.Replica {
	if g, ok := replica.(*guard); ok { // else watches would pass it by
		return Guard(Watchable(g.replica, store), g.check)
	}
	return lending{consensus.Watchable(replica, store), store}
}
