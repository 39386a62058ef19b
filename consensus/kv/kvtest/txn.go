package kvtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/coterie-go/coterie/consensus/kv"
)

// serializable runs concurrent transactions. Their results must be the results of a serial run in the order of their revisions.
func serializable(s *suite) {
	const writers, rounds, seats = 4, 20, 2
	room, results := kv.Prefix("seat/"), make([]kv.TxnResult, writers*rounds)
	before := s.revision()
	s.together(writers, func(writer int) (err error) {
		turn, count := put("turn", ""), kv.Get{Span: room, CountOnly: true}
		for i := writer * rounds; i < (writer+1)*rounds && err == nil; i++ {
			results[i], err = s.Txn(s.ctx, kv.Txn{
				If:   []kv.Compare{{Span: room, Field: kv.FieldCount, Is: kv.Less, Number: seats}},
				Then: []kv.Op{count, turn, put(fmt.Sprint("seat/", i), "")},
				Else: []kv.Op{count, turn, kv.Delete{Span: room}},
			})
		}
		return err
	})
	slices.SortFunc(results, byRevision)
	for i, res := range results {
		taken := i % (seats + 1)
		s.Equal([]any{before + uint64(i) + 1, taken, taken < seats}, []any{res.Revision, res.Results[0].Count, res.Succeeded},
			"the results differ from a serial run")
	}
}

func byRevision(a, b kv.TxnResult) int { return cmp.Compare(a.Revision, b.Revision) }

// linearizable checks that each read sees every write that had returned, and every write that an earlier read has seen.
func linearizable(s *suite) {
	const callers, rounds = 4, 25
	var known atomic.Uint64 // a revision that has been returned
	s.together(callers, func(int) error {
		for range rounds {
			written, err := s.Put(s.ctx, "a", nil)
			if err != nil {
				return err
			}
			least := max(written, known.Swap(written))
			k, err := s.Get(s.ctx, "a")
			if err != nil || k.Mod < least {
				return errors.Join(err, fmt.Errorf("a read has found revision %d after revision %d", k.Mod, least))
			}
			known.Store(k.Mod)
		}
		return nil
	})
}

func validate(s *suite) {
	s.open(kv.Config{Validate: func(before, after kv.View, changes []kv.Event) error {
		if after.Len(kv.Span{}) > 1 {
			return fmt.Errorf("%d keys and %d changes", before.Len(kv.Span{}), len(changes))
		}
		return nil
	}})
	s.put("a", "1")
	two := kv.Txn{Then: []kv.Op{put("a", "2"), put("b", "2")}}
	s.txn(two, kv.ErrInvalid)
	_, err := s.Txn(s.ctx, two)
	s.ErrorContains(err, "1 keys and 2 changes")
	s.holds("a=1")
}

func full(s *suite) {
	s.open(kv.Config{MaxBytes: 1000})
	large := strings.Repeat("v", 600)
	s.put("a", large)
	s.txn(kv.Txn{Then: []kv.Op{put("b", ""), put("c", large)}}, kv.ErrFull)
	s.do(kv.Delete{Span: kv.Key("a")}, put("c", large))
}

// rejected checks that a transaction with one bad act has no effect.
func rejected(s *suite) {
	revision := s.put("a", "1")
	for _, c := range []struct {
		op  kv.Op
		err error
	}{
		{nil, kv.ErrBadCommand},
		{kv.Delete{}, kv.ErrBadCommand},
		{kv.Rollback{Revision: revision}, kv.ErrBadCommand},
		{put(strings.Repeat("k", kv.MaxKeyBytes+1), ""), kv.ErrBadCommand},
		{kv.Put{Key: "c", Lease: 12345}, kv.ErrNoLease},
		{kv.Get{Revision: revision + 2}, kv.ErrFuture},
	} {
		s.txn(kv.Txn{Then: []kv.Op{put("b", "2"), kv.Delete{Span: kv.Key("a")}, c.op}}, c.err)
	}
	s.txn(kv.Txn{If: []kv.Compare{{Key: "a"}}, Else: []kv.Op{put("b", "2")}}, kv.ErrBadCommand)
	s.txn(kv.Txn{Then: slices.Repeat([]kv.Op{put("b", "2")}, kv.MaxOps+1)}, kv.ErrBadCommand)
	ended, cancel := context.WithCancel(s.ctx)
	cancel()
	_, err := s.Put(ended, "b", nil)
	s.is(err, context.Canceled)
	s.holds("a=1")
}
