package kvtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie/consensus/kv"
)

// feed is a watch that a check reads step by step.
type feed struct {
	s    *suite
	pull func() (kv.Event, error, bool)
}

func (s *suite) follow(events iter.Seq2[kv.Event, error]) feed {
	pull, stop := iter.Pull2(events)
	s.t.Cleanup(stop)
	return feed{s, pull}
}

func (f feed) next(want error) kv.Event {
	f.s.t.Helper()
	e, err, ok := f.pull()
	f.s.True(ok, "the watch has ended without an error")
	f.s.is(err, want)
	return e
}

// yields requires the next event.
func (f feed) yields(key string, revision uint64) {
	f.s.t.Helper()
	e := f.next(nil)
	f.s.Equal([]any{key, revision}, []any{e.KV.Key, e.Revision()}, "the watch has skipped or repeated a change")
}

// watch checks the events of a span, from the past, from the future and from now.
func watch(s *suite) {
	first := s.put("in/a", "1")
	s.do(put("in/b", "2"), put("out", "2"), put("in/a", "2"))
	events, later := s.follow(s.Watch(s.ctx, kv.Prefix("in/"), first)), s.follow(s.Watch(s.ctx, kv.Prefix("in/"), first+4))
	s.Equal(kv.KV{Key: "in/a", Value: []byte("1"), Create: first, Mod: first, Version: 1}, events.next(nil).KV)
	events.yields("in/b", first+1)
	events.yields("in/a", first+1)
	s.do(kv.Delete{Span: kv.Key("in/a")})
	deletion := events.next(nil)
	s.True(deletion.Deleted())
	s.Equal([]any{"in/a", first + 2}, []any{deletion.KV.Key, deletion.Revision()})

	// No event tells when a watch has begun, so the writes go on until both watches have seen one.
	ctx, stop := context.WithCancel(s.ctx)
	defer stop()
	wait := s.start(func() (err error) {
		for ctx.Err() == nil && err == nil {
			time.Sleep(20 * time.Millisecond)
			_, err = s.Put(s.ctx, "in/c", nil)
		}
		return err
	})
	later.yields("in/c", first+4)
	before := s.revision()
	s.Greater(s.follow(s.Watch(s.ctx, kv.Span{}, 0)).next(nil).Revision(), before)
	stop()
	wait()
	s.follow(s.Watch(ctx, kv.Key("idle"), first)).next(context.Canceled)

	watchWholeRevisions(s)
}

// watchWholeRevisions cancels each watch at its first event, and resumes after the revision of its last event.
// It is a part of the check Watch, so that a store without watches needs no further name in Config.Unsupported.
func watchWholeRevisions(s *suite) {
	const transactions = 25 // they need two responses of a kv.Store, and the first response ends inside a transaction
	value := strings.Repeat("v", 20_000)
	from, last := s.revision()+1, uint64(0)
	var want, got []string
	for i := range transactions {
		var ops []kv.Op
		for _, name := range []string{"a", "b", "c"} {
			key := fmt.Sprintf("whole/%02d/%s", i, name)
			ops, want = append(ops, put(key, value)), append(want, key)
		}
		last = s.do(ops...).Revision
	}
	for from <= last {
		ctx, stop := context.WithCancel(s.ctx)
		for e, err := range s.Watch(ctx, kv.Prefix("whole/"), from) {
			stop()
			if err != nil {
				s.is(err, context.Canceled)
				break
			}
			got, from = append(got, e.KV.Key), e.Revision()+1
		}
		stop()
		s.is(s.ctx.Err(), nil)
	}
	s.Equal(want, got, "a watch has ended inside a revision")
}

// watchFailover checks that watches which ran before a failover yield each change once. There are several, so that the leader serves some.
func watchFailover(s *suite) {
	s.needs(s.store.StopLeader, "StopLeader")
	s.put("first", "")
	from := s.revision()
	var feeds [6]feed
	for i := range feeds {
		feeds[i] = s.follow(s.Watch(s.ctx, kv.Span{}, from))
		feeds[i].yields("first", from)
	}
	s.writeAcrossFailover(s.store.StopLeader, time.Second)
	var written []kv.KV
	for k, err := range s.All(s.ctx, kv.Span{}, 0) {
		s.is(err, nil)
		written = append(written, k)
	}
	slices.SortFunc(written, func(a, b kv.KV) int { return cmp.Compare(a.Mod, b.Mod) })
	for _, events := range feeds {
		for _, k := range written[1:] {
			events.yields(k.Key, k.Mod)
		}
	}
}

func watchCompacted(s *suite) {
	first, second, third := s.put("a", "1"), s.put("a", "2"), s.put("a", "3")
	s.is(s.Compact(s.ctx, second), nil)
	s.Equal(third, s.revision()) // after this read, the client's replica has compacted too
	for _, from := range []uint64{first, second} {
		_, err, _ := s.follow(s.Watch(s.ctx, kv.Key("a"), from)).pull()
		s.compacted(err, from, second)
	}
	s.follow(s.Watch(s.ctx, kv.Key("a"), third)).yields("a", third)
}

// watchIdle checks that a watch outlasts the compaction of other changes.
func watchIdle(s *suite) {
	from := s.put("idle", "")
	events := s.follow(s.Watch(s.ctx, kv.Key("idle"), from))
	events.yields("idle", from)
	for range 3 {
		s.put("busy", "")
		s.is(s.Compact(s.ctx, s.put("busy", "")), nil)
	}
	events.yields("idle", s.put("idle", ""))
}

// watchAfter checks that a watch rejects keys that the store did not have.
func watchAfter(s *suite) {
	read := s.do(put("a", "1"), put("b", "1")).Revision
	keys := s.read(kv.Get{}).KVs
	changed := s.put("a", "2")
	s.follow(s.WatchAfter(s.ctx, kv.Span{}, read, keys)).yields("a", changed)
	s.follow(s.WatchAfter(s.ctx, kv.Span{}, read, keys[:1])).next(kv.ErrReplaced)
	s.follow(s.WatchAfter(s.ctx, kv.Span{}, changed+10, keys)).next(kv.ErrReplaced)
	keys[1].Value = []byte("other")
	s.follow(s.WatchAfter(s.ctx, kv.Span{}, read, keys)).next(kv.ErrReplaced)
}

// watchReplaced checks two watches. The first meets a store with a lower revision. For the second, the new store has caught up.
func watchReplaced(s *suite) {
	s.needs(s.store.Replace, "Replace")
	s.put("a", "old")
	from := s.put("a", "old")
	first, second := s.follow(s.Watch(s.ctx, kv.Key("a"), from)), s.follow(s.Watch(s.ctx, kv.Key("a"), from))
	first.yields("a", from)
	second.yields("a", from)
	s.store.Replace()
	first.next(kv.ErrReplaced)
	for reached := uint64(0); reached <= from; {
		reached = s.put("a", "new")
	}
	second.next(kv.ErrReplaced)
}

// await checks a queue with two seats.
func await(s *suite) {
	created := s.do(put("x/1", ""), put("y/2", ""), put("x/3", ""), put("y/4", "")).Revision
	ahead := []kv.Span{{From: "x/", To: "x/4"}, {From: "y/", To: "y/4"}}
	waiter := func(t kv.Turn, want bool, most int) (wait func()) {
		return s.start(func() error {
			there, err := s.Await(s.ctx, t)
			left, _, readErr := s.Range(s.ctx, kv.Get{CountOnly: true})
			if err = errors.Join(err, readErr); err == nil && (there != want || left.Count > most) {
				err = fmt.Errorf("the wait for %+v has ended with %t beside %d keys", t, there, left.Count)
			}
			return err
		})
	}
	waiter(kv.Turn{Key: "x/1"}, true, 4)()
	waiter(kv.Turn{Key: "absent", Spans: ahead}, false, 4)()
	seated := waiter(kv.Turn{Key: "y/4", Spans: ahead, Below: 2, Revision: created}, true, 2)
	gone := waiter(kv.Turn{Key: "x/3", Spans: []kv.Span{kv.Key("y/2")}, Revision: created}, false, 2)
	for _, key := range []string{"x/1", "x/3"} {
		time.Sleep(100 * time.Millisecond) // the time for a waiter to return too early
		s.do(kv.Delete{Span: kv.Key(key)})
	}
	seated()
	gone()
}
