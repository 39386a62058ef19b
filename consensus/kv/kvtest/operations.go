package kvtest

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/coterie-go/coterie/consensus/kv"
)

// transaction checks that one branch runs, in order and at one revision.
func transaction(s *suite) {
	first := s.put("a", "1")
	res := s.txn(kv.Txn{
		If:   []kv.Compare{kv.Unchanged("a", first), kv.Absent("b")},
		Then: []kv.Op{put("a", "2"), put("b", "3"), kv.Get{}, kv.Get{Revision: first}},
		Else: []kv.Op{put("c", "4")},
	}, nil)
	a := kv.KV{Key: "a", Value: []byte("2"), Create: first, Mod: first + 1, Version: 2}
	b := kv.KV{Key: "b", Value: []byte("3"), Create: first + 1, Mod: first + 1, Version: 1}
	old := kv.KV{Key: "a", Value: []byte("1"), Create: first, Mod: first, Version: 1}
	s.Equal(kv.TxnResult{Revision: first + 1, Succeeded: true, Results: []kv.Result{
		{Key: "a"}, {Key: "b"}, {Count: 2, KVs: []kv.KV{a, b}}, {Count: 1, KVs: []kv.KV{old}},
	}}, res)

	res = s.txn(kv.Txn{
		If: []kv.Compare{kv.Present("a"), kv.Absent("b")}, Then: []kv.Op{put("c", "4")}, Else: []kv.Op{kv.Delete{Span: kv.Key("a")}},
	}, nil)
	s.Equal(kv.TxnResult{Revision: first + 2, Results: []kv.Result{{Count: 1}}}, res)
	s.holds("b=3")
	s.Equal(first+2, s.do(kv.Delete{Span: kv.Key("a")}, kv.Delete{Span: kv.Span{From: "c", To: "a"}}).Revision, "nothing has changed")
	s.Equal(kv.TxnResult{Revision: first + 2, Succeeded: true}, s.do())
}

// compare checks each field in each relation.
func compare(s *suite) {
	lease := s.grant(long)
	created := s.put("a", "")
	s.do(kv.Put{Key: "a", Value: []byte("m"), Lease: lease}, put("b", ""), put("c", ""))
	// order is the sign of the key's field minus the operand.
	check := func(c kv.Compare, order int) {
		for is, want := range map[kv.Relation]bool{kv.Equal: order == 0, kv.NotEqual: order != 0, kv.Less: order < 0, kv.Greater: order > 0} {
			c.Is = is
			s.Equal(want, s.txn(kv.Txn{If: []kv.Compare{c}}, nil).Succeeded, "%+v", c)
		}
	}
	for field, is := range map[kv.Field]uint64{kv.FieldCreate: created, kv.FieldMod: created + 1, kv.FieldVersion: 2, kv.FieldLease: lease} {
		for number, order := range map[uint64]int{is - 1: 1, is: 0, is + 1: -1, math.MaxUint64: -1} {
			check(kv.Compare{Key: "a", Field: field, Number: number}, order)
		}
		check(kv.Compare{Key: "absent", Field: field}, 0)
	}
	for number, order := range map[uint64]int{0: 1, 1: 1, 2: 1, 3: 0, 4: -1, math.MaxUint64: -1} {
		check(kv.Compare{Field: kv.FieldCount, Number: number}, order)
	}
	for number, order := range map[uint64]int{0: 0, 1: -1, 2: -1} {
		check(kv.Compare{Span: kv.Prefix("absent"), Field: kv.FieldCount, Number: number}, order)
	}
	for value, order := range map[string]int{"": 1, "m": 0, "z": -1} {
		check(kv.Compare{Key: "a", Field: kv.FieldValue, Bytes: []byte(value)}, order)
	}
	for _, is := range []kv.Relation{kv.Equal, kv.NotEqual, kv.Less, kv.Greater} {
		res := s.txn(kv.Txn{If: []kv.Compare{{Key: "absent", Field: kv.FieldValue, Is: is}}}, nil)
		s.Equal(is == kv.NotEqual, res.Succeeded, "an absent key has no value: %v", is)
	}
}

// readRange checks the fields of a Get, and the keys at both ends.
func readRange(s *suite) {
	lease := s.grant(long)
	s.do(put("", "0"), kv.Put{Key: "a", Value: []byte("1"), Lease: lease}, put("a\x00", "2"), put("b", "3"), put("\xff\xff", "4"))
	s.holds("=0", "a=1", "a\x00=2", "b=3", "\xff\xff=4")
	for _, c := range []struct {
		get   kv.Get
		pairs []string
		count int
		more  bool
	}{
		{kv.Get{Span: kv.Key("")}, []string{"=0"}, 1, false},
		{kv.Get{Span: kv.Key("a")}, []string{"a=1"}, 1, false},
		{kv.Get{Span: kv.Prefix("a"), Limit: 2}, []string{"a=1", "a\x00=2"}, 2, false},
		{kv.Get{Span: kv.Prefix("\xff")}, []string{"\xff\xff=4"}, 1, false},
		{kv.Get{Span: kv.Span{From: "b", To: "b"}}, nil, 0, false},
		{kv.Get{Span: kv.Span{From: "b", To: "a"}}, nil, 0, false},
		{kv.Get{Limit: 1}, []string{"=0"}, 5, true},
		{kv.Get{Limit: 2, Descending: true, KeysOnly: true}, []string{"\xff\xff=", "b="}, 5, true},
		{kv.Get{Limit: 1, CountOnly: true}, nil, 5, false},
	} {
		res := s.read(c.get)
		s.Equal([]any{c.pairs, c.count, c.more}, []any{pairs(res.KVs), res.Count, res.More}, "%+v", c.get)
	}
	s.Equal(lease, s.read(kv.Get{Span: kv.Key("a"), KeysOnly: true}).KVs[0].Lease)
	_, err := s.Get(s.ctx, "c")
	s.is(err, kv.ErrNotFound)
}

// pages checks that All stays at one revision over several responses, and that a watch passes several megabytes.
func pages(s *suite) {
	const count, batch = 1200, 100
	from, value := s.revision()+1, strings.Repeat("v", 4<<10)
	var want, all []string
	for i := range count {
		want = append(want, fmt.Sprintf("%04d", i))
	}
	for keys := range slices.Chunk(want, batch) {
		var ops []kv.Op
		for _, key := range keys {
			ops = append(ops, put(key, value))
		}
		s.do(ops...)
	}
	for k, err := range s.All(s.ctx, kv.Span{}, 0) {
		s.is(err, nil)
		if all = append(all, k.Key); len(all) == 1 {
			s.Equal(count, s.do(kv.DeleteAll{}).Results[0].Count)
		}
	}
	s.Equal(want, all)
	events := s.follow(s.Watch(s.ctx, kv.Span{}, from))
	for i, key := range slices.Concat(want, want) {
		e := events.next(nil)
		s.Equal([]any{key, i >= count}, []any{e.KV.Key, e.Deleted()})
	}
}

// history checks reads of earlier revisions, and Compact.
func history(s *suite) {
	first, second, third := s.put("a", "1"), s.put("a", "2"), s.put("a", "3")
	s.Equal([]string{"a=1"}, pairs(s.read(kv.Get{Revision: first}).KVs))
	for _, future := range []uint64{third + 1, math.MaxUint64} {
		_, _, err := s.Range(s.ctx, kv.Get{Revision: future})
		s.is(err, kv.ErrFuture)
		s.is(s.Compact(s.ctx, future), kv.ErrFuture)
	}
	for _, revision := range []uint64{second, second, first, 0} {
		s.is(s.Compact(s.ctx, revision), nil)
	}
	s.Equal([]string{"a=2"}, pairs(s.read(kv.Get{Revision: second}).KVs))
	_, _, err := s.Range(s.ctx, kv.Get{Revision: first})
	s.compacted(err, first, second)
	_, err = s.Txn(s.ctx, kv.Txn{Then: []kv.Op{kv.Get{}, kv.Get{Revision: first}}})
	s.compacted(err, first, second)
	status, err := s.Status(s.ctx)
	s.is(err, nil)
	s.Equal([]uint64{second, third}, []uint64{status.Oldest, status.Revision})
}

func (s *suite) compacted(err error, asked, oldest uint64) {
	s.t.Helper()
	var compacted *kv.CompactedError
	s.ErrorAs(err, &compacted)
	s.Equal(kv.CompactedError{Asked: asked, Oldest: oldest}, *compacted)
}

// sequential checks that the digits grow with the revisions, across prefixes and deletions.
func sequential(s *suite) {
	const writers, rounds = 4, 10
	results := make([]kv.TxnResult, writers*rounds)
	s.together(writers, func(writer int) (err error) {
		next := kv.Put{Key: fmt.Sprint(writer, "/"), Sequential: true}
		for i := writer * rounds; i < (writer+1)*rounds && err == nil; i++ {
			if results[i], err = s.Txn(s.ctx, kv.Txn{If: []kv.Compare{kv.Present("absent")}, Else: []kv.Op{next, next}}); err == nil {
				_, err = s.Txn(s.ctx, kv.Txn{Then: []kv.Op{kv.DeleteAll{}}})
			}
		}
		return err
	})
	slices.SortFunc(results, byRevision)
	last := ""
	for _, res := range results {
		for _, r := range res.Results {
			s.Regexp("^[0-9]/[0-9a-f]{16}$", r.Key)
			s.Greater(r.Key[2:], last)
			last = r.Key[2:]
		}
	}
	before := s.revision()
	s.Equal(before, s.txn(kv.Txn{If: []kv.Compare{kv.Present("absent")}, Then: []kv.Op{kv.Put{Sequential: true}}}, nil).Revision)
	s.holds(s.do(kv.Put{Key: "q/", Value: []byte("1"), Sequential: true}).Results[0].Key + "=1")
}

func rollback(s *suite) {
	good := s.do(put("a", "1"), put("b", "1")).Revision
	s.do(put("a", "2"), kv.Delete{Span: kv.Key("b")}, put("c", "2"))
	s.Equal(3, s.do(put("z", "3"), kv.Rollback{Span: kv.Span{To: "z"}, Revision: good}).Results[1].Count)
	s.holds("a=1", "b=1", "z=3")
	s.Equal(1, s.do(kv.RollbackAll{Revision: good}).Results[0].Count)
	s.holds("a=1", "b=1")
}

// repeatedKey checks transactions that write one key twice.
func repeatedKey(s *suite) {
	s.do(put("a", "1"), put("a", "2"))
	s.EqualValues(2, s.get("a").Version)
	s.do(kv.DeleteAll{}, put("b", "3"))
	s.holds("b=3")
}

func largeTxn(s *suite) {
	var t kv.Txn
	for i := range kv.MaxOps {
		t.If, t.Then = append(t.If, kv.Absent(fmt.Sprint(i))), append(t.Then, put(fmt.Sprint(i), ""))
	}
	s.True(s.txn(t, nil).Succeeded)
	s.Equal(kv.MaxOps, s.read(kv.Get{CountOnly: true}).Count)
}
