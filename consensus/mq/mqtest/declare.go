package mqtest

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

func queueSettings(s *suite) {
	for field, q := range map[string]mq.Queue{
		"Queue.Name":       {},
		"Queue.Topics":     {Name: "q", Topics: slices.Repeat([]string{"t"}, 65)},
		"Queue.DeadLetter": {Name: "q", DeadLetter: "q"},
	} {
		s.invalid(s.Declare(s.ctx, q), field)
	}
	s.invalid(s.Declare(s.ctx, mq.Queue{Name: "a.*"}), "Queue.Name")
	topics := slices.Repeat([]string{"t"}, 64)
	s.declare(mq.Queue{Name: "q", Topics: topics})
	s.Equal(mq.Queue{
		Name: "q", Topics: topics, AckWait: 30 * time.Second, Backoff: time.Second, MaxBackoff: time.Hour,
		MaxFailures: 10, MaxTimeouts: 5, DeadLetter: "q.dead",
	}, s.inspect("q").Declaration)
	s.publish(message("", ""))
	s.Equal(1, s.inspect("q").Depth, "copies of a message that matches several patterns")
	s.queue(mq.Queue{Backoff: 2 * time.Hour})
	s.Equal(2*time.Hour, s.inspect("q").Declaration.(mq.Queue).MaxBackoff)
}

func logSettings(s *suite) {
	s.invalid(s.Declare(s.ctx, mq.Log{}), "Log.Name")
	s.invalid(s.Declare(s.ctx, mq.Log{Name: "l", Topics: slices.Repeat([]string{"t"}, 65)}), "Log.Topics")
	s.invalid(s.Declare(s.ctx, mq.Log{Name: "l", Partitions: 1025}), "Log.Partitions")
	s.log(mq.Log{})
	s.publish(message("", "a"))
	s.invalid(s.Declare(s.ctx, mq.Log{Name: "l", Compact: true}), "Compact")
	s.Equal(mq.Log{Name: "l", Topics: []string{"t"}, Partitions: 1}, s.inspect("l").Declaration)
	s.log(mq.Log{Filter: mq.Eq("kind", "good")})
	s.is(mq.Publish(s.ctx, s, message("", "b")), mq.ErrUnrouted)
	s.publish(mq.Message{Topic: "t", Body: []byte("c"), Attributes: map[string]string{"kind": "good"}})
	s.Equal("1:a 2:c", s.read(mq.Read{}))
}

// roundTrip declares the result of Inspect, as an operator does to change one setting.
func roundTrip(s *suite) {
	s.queue(mq.Queue{Filter: mq.Not(mq.Eq("a", "b")), MaxMessages: 5})
	s.log(mq.Log{MaxAge: time.Hour})
	s.publish(message("", "one"))
	d := s.take("q", "one")
	for _, name := range []string{"q", "q.dead", "l"} {
		before := s.inspect(name)
		s.NoError(s.Declare(s.ctx, before.Declaration))
		after := s.inspect(name)
		s.Equal([]any{before.Declaration, before.Depth}, []any{after.Declaration, after.Depth})
	}
	s.nothingReady()
	s.ack(d)
}

func newTTL(s *suite) {
	s.queue(mq.Queue{})
	s.publish(message("", "one"), message("", "two"))
	s.queue(mq.Queue{TTL: short})
	s.publish(message("", "brief"))
	s.queue(mq.Queue{})
	s.publish(message("", "three"))
	s.eventually("q", func(i mq.Info) bool { return i.Depth <= 3 })
	s.queue(mq.Queue{TTL: short})
	s.publish(message("", "brief"))
	s.eventually("q", func(i mq.Info) bool { return i.Depth <= 3 })
	for _, body := range []string{"one", "two", "three"} {
		s.take("q", body)
	}
}

func newLimits(s *suite) {
	body := strings.Repeat("x", 500)
	s.queue(mq.Queue{MaxMessages: 3})
	s.publish(message("", body), message("", body), message("", body))
	for _, lower := range []mq.Queue{{MaxMessages: 2}, {MaxBytes: 1600}} {
		s.queue(lower)
		s.Equal(3, s.inspect("q").Depth, "messages after a lower limit")
		s.is(mq.Publish(s.ctx, s, message("", body)), coterie.ErrOverloaded)
	}
	s.ack(s.take("q", body))
	s.ack(s.take("q", body))
	s.publish(message("", body))
	s.queue(mq.Queue{MaxMessages: 5})
	s.together(6, func(int) error {
		if err := mq.Publish(s.ctx, s, message("", body)); !errors.Is(err, coterie.ErrOverloaded) {
			return err
		}
		return nil
	})
	s.Equal(5, s.inspect("q").Depth)
}

func newLogLimits(s *suite) {
	large := strings.Repeat("x", 2000)
	s.log(mq.Log{})
	s.publish(message("", "a"), message("", "b"), message("", large))
	s.log(mq.Log{MaxMessages: 2})
	s.Equal("2:b 3:"+large, s.read(mq.Read{}))
	want := "2:b 3:" + large
	if s.supported(s.Declare(s.ctx, mq.Log{Name: "l", Topics: []string{"t"}, MaxBytes: 1000})) {
		want = "3:" + large
	}
	s.Equal(want, s.read(mq.Read{}))
}

// newAckWait checks that an extension takes the current AckWait.
func newAckWait(s *suite) {
	s.queue(mq.Queue{AckWait: leisurely})
	s.publish(message("", "one"))
	d := s.take("q", "one")
	s.queue(mq.Queue{AckWait: time.Hour})
	s.commit(mq.Batch{Extend: []mq.Delivery{d}}, nil)
	s.nothingWithin("q", leisurely+short)
	s.ack(d)
}

// newDeadLetter checks that a delivery in flight follows the current settings.
func newDeadLetter(s *suite) {
	s.queue(mq.Queue{})
	s.publish(message("", "one"))
	d := s.take("q", "one")
	s.queue(mq.Queue{DeadLetter: "other", MaxFailures: 1})
	s.is(s.Delete(s.ctx, "q.dead"), nil)
	s.is(s.Delete(s.ctx, "other"), mq.ErrInvalid)
	s.retry(mq.Retry{Delivery: d})
	s.take("other", "one")
}

func deleteQueue(s *suite) {
	s.queue(mq.Queue{})
	s.publish(mq.Message{Topic: "t", ID: "job", Body: []byte("old")}, message("", "old"))
	s.retry(mq.Retry{Delivery: s.take("q", "old"), After: time.Hour, Reason: "old"})
	old := s.take("q", "old")
	s.is(s.Delete(s.ctx, "q"), nil)
	s.queue(mq.Queue{})
	s.False(s.publish(mq.Message{Topic: "t", ID: "job", Body: []byte("one")}).Duplicate)
	s.publish(message("", "two"))
	one, two := s.take("q", "one"), s.take("q", "two")
	s.Equal([]any{1, ""}, []any{one.Attempt, one.LastError})
	s.Greater(one.Token, old.Token)
	s.rejected(old, mq.ErrStale)
	s.nothingReady()
	s.Zero(s.inspect("q.dead").Depth)
	info := s.inspect("q")
	s.Equal([]int{2, 2}, []int{info.Depth, int(info.Accepted)})
	s.ack(two)
	s.is(s.Delete(s.ctx, "q"), nil)
	s.rejected(one, mq.ErrNotFound)
}

func deleteLog(s *suite) {
	s.log(mq.Log{})
	s.publish(message("k", "old"))
	s.is(s.Delete(s.ctx, "l"), nil)
	s.is(mq.Publish(s.ctx, s, message("", "")), mq.ErrUnrouted)
	_, err := s.Read(s.ctx, mq.Read{Log: "l"})
	s.is(err, mq.ErrNotFound)
	s.log(mq.Log{Compact: true})
	s.Empty(s.read(mq.Read{}))
	position := s.publish(mq.Message{Topic: "t", Key: "k", Body: []byte("new"), IfNewest: new(uint64)}).Position
	records := s.records(mq.Read{})
	s.Len(records, 1)
	s.Equal([]any{position, "new"}, []any{records[0].Position, string(records[0].Body)})
}

func lifetime(s *suite) {
	s.declare(mq.Queue{Name: "renewed", AtMostOnce: true, Lifetime: short})
	s.declare(mq.Queue{Name: "renewed", AtMostOnce: true, Lifetime: time.Hour})
	s.queue(mq.Queue{Lifetime: time.Hour})
	s.publish(message("", "old"))
	s.queue(mq.Queue{Lifetime: short})
	_, err := s.Inspect(s.ctx, "q")
	for ; err == nil; _, err = s.Inspect(s.ctx, "q") {
		time.Sleep(short / 10)
	}
	s.is(err, mq.ErrNotFound)
	s.is(mq.Publish(s.ctx, s, message("", "")), mq.ErrUnrouted)
	s.inspect("renewed")
	s.queue(mq.Queue{})
	s.Zero(s.inspect("q").Depth)
}
