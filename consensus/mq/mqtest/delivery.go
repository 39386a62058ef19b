package mqtest

import (
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

func tokens(s *suite) {
	var last uint64
	take := func(body string) mq.Delivery {
		d := s.take("q", body)
		s.Greater(d.Token, last)
		last = d.Token
		return d
	}
	s.queue(mq.Queue{})
	s.publish(message("", "one"), message("", "two"))
	one, two := take("one"), take("two")
	s.release(one)
	s.rejected(one, mq.ErrStale)
	s.queue(mq.Queue{AckWait: time.Hour})
	again := take("one")
	s.rejected(one, mq.ErrStale)
	s.rejected(mq.Delivery{Queue: "q.dead", Token: again.Token}, mq.ErrStale)
	s.ack(mq.Delivery{Queue: "q", Token: two.Token, Message: again.Message, Attempt: 7})
	s.release(mq.Delivery{Queue: "q", Token: again.Token})
	s.ack(take("one"))
	s.Zero(s.inspect("q").Depth)
}

func attempts(s *suite) {
	s.queue(mq.Queue{})
	s.publish(message("", "one"))
	first := s.take("q", "one")
	s.Equal([]any{"q", 1, 30 * time.Second, ""}, []any{first.Queue, first.Attempt, first.AckWait, first.LastError})
	s.WithinDuration(time.Now(), first.Time, time.Minute)
	d := first
	for i, reason := range []string{"broken", strings.Repeat("long ", 1<<18)} {
		s.retry(mq.Retry{Delivery: d, After: time.Millisecond, Reason: reason})
		d = s.take("q", "one")
		s.Equal([]any{i + 2, reason[:min(len(reason), 255)]}, []any{d.Attempt, d.LastError})
		s.True(d.Time.Equal(first.Time), "Time has changed")
	}
	s.retry(mq.Retry{Delivery: d, Reason: "final", Permanent: true})
	dead := s.take("q.dead", "one")
	s.Equal([]any{"q.dead", 1, "final"}, []any{dead.Queue, dead.Attempt, dead.LastError})
	s.True(dead.Time.After(first.Time), "Time is not the entry into the dead-letter queue")
}

func extend(s *suite) {
	s.queue(mq.Queue{AckWait: leisurely})
	s.publish(message("", "one"))
	d := s.take("q", "one")
	s.nothingWithin("q", 2*short)
	extended := time.Now()
	s.commit(mq.Batch{Extend: []mq.Delivery{d}}, nil)
	s.NotEmpty(s.take("q", "one").LastError, "after a timeout")
	s.Greater(time.Since(extended), leisurely-short)
	s.rejected(d, mq.ErrStale)
}

func noResponses(s *suite) {
	s.queue(mq.Queue{AtMostOnce: true, AckWait: short})
	s.Empty(s.inspect("q").Declaration.(mq.Queue).DeadLetter)
	s.invalid(s.Declare(s.ctx, mq.Queue{Name: "q"}), "AtMostOnce")
	for range 5 {
		s.False(s.publish(mq.Message{Topic: "t", ID: "job"}).Duplicate)
		s.rejected(s.take("q", ""), mq.ErrStale)
	}
	s.nothingWithin("q", 2*short)
}

// backoff would exceed the time of a check if MaxBackoff had no effect.
func backoff(s *suite) {
	s.queue(mq.Queue{Backoff: short / 4, MaxBackoff: short, MaxFailures: mq.Unlimited})
	s.publish(message("", "one"))
	d := s.take("q", "one")
	for earlier := range 11 {
		failed := time.Now()
		s.retry(mq.Retry{Delivery: d})
		d = s.take("q", "one")
		s.Greater(time.Since(failed), min(short/4<<earlier, short)*3/4, "the pause after failure %d", earlier+1)
	}
}

// failures checks that neither a release nor a timeout counts toward MaxFailures.
func failures(s *suite) {
	s.queue(mq.Queue{AckWait: leisurely, Backoff: time.Millisecond, MaxFailures: 2})
	s.publish(message("", "one"))
	for range 8 {
		s.release(s.take("q", "one"))
	}
	s.take("q", "one")
	s.retry(mq.Retry{Delivery: s.take("q", "one")})
	s.Zero(s.inspect("q.dead").Depth)
	s.retry(mq.Retry{Delivery: s.take("q", "one")})
	s.take("q.dead", "one")
	s.Zero(s.inspect("q").Depth)
}

func defaultTimeouts(s *suite) {
	s.queue(mq.Queue{AckWait: short})
	s.publish(message("", "one"))
	for range 5 {
		s.take("q", "one")
	}
	for s.inspect("q.dead").Depth == 0 {
		s.nothingWithin("q", short)
	}
	s.NotEmpty(s.take("q.dead", "one").LastError)
	s.drained("q")
}

func unlimited(s *suite) {
	q := mq.Queue{AckWait: short / 4, Backoff: time.Millisecond, MaxFailures: mq.Unlimited, MaxTimeouts: mq.Unlimited}
	s.queue(q)
	_, err := s.Inspect(s.ctx, "q.dead")
	s.is(err, mq.ErrNotFound)
	s.publish(message("", "one"))
	for range 7 {
		s.take("q", "one")
	}
	s.is(s.Delete(s.ctx, "q"), nil)
	q.AckWait = 0
	s.queue(q)
	s.publish(message("", "two"))
	s.retry(mq.Retry{Delivery: s.take("q", "two"), Permanent: true})
	s.take("q", "two")
}

func deadLetterQueue(s *suite) {
	s.queue(mq.Queue{DeadLetter: "dead"})
	s.Equal(mq.Queue{Name: "dead", MaxFailures: mq.Unlimited, MaxTimeouts: mq.Unlimited}.WithDefaults(), s.inspect("dead").Declaration)
	s.declare(mq.Queue{Name: "dead", AckWait: time.Hour, DeadLetter: "last"})
	s.queue(mq.Queue{DeadLetter: "dead"})
	m := mq.Message{Topic: "t", ID: "job", Key: "k", Body: []byte("one")}
	for range 2 {
		s.False(s.publish(m).Duplicate, "the ID of a dead message is in use")
		s.retry(mq.Retry{Delivery: s.take("q", "one"), Permanent: true})
	}
	s.Equal(2, s.inspect("dead").Depth, "dead letters with one ID")
	d := s.take("dead", "one")
	s.Equal([]any{m, time.Hour}, []any{d.Message, d.AckWait})
	s.retry(mq.Retry{Delivery: d, Permanent: true})
	s.take("last", "one")
}

// fullDeadLetter limits one queue before it takes dead letters, and the other queue afterwards.
func fullDeadLetter(s *suite) {
	for _, name := range []string{"early", "q.dead"} {
		s.queue(mq.Queue{})
		s.declare(mq.Queue{Name: name, Topics: []string{name}, MaxMessages: 1, MaxFailures: mq.Unlimited, MaxTimeouts: mq.Unlimited})
		s.queue(mq.Queue{DeadLetter: name})
		s.publish(mq.Message{Topic: name}, message("", "one"))
		s.retry(mq.Retry{Delivery: s.take("q", "one"), Permanent: true})
		s.is(mq.Publish(s.ctx, s, mq.Message{Topic: name}), coterie.ErrOverloaded)
		s.Equal(2, s.inspect(name).Depth)
	}
}

func freedSpace(s *suite) {
	s.queue(mq.Queue{MaxMessages: 1})
	for range rounds(30) {
		s.publish(message("", "one"))
		s.ack(s.take("q", "one"))
	}
}

func orderOfKeys(s *suite) {
	s.queue(mq.Queue{InOrder: true})
	s.invalid(s.Declare(s.ctx, mq.Queue{Name: "q"}), "InOrder")
	s.publish(mq.Message{Topic: "t", Key: "k", Delay: time.Hour}, message("k", "behind"), message("", "one"), message("", "two"))
	d := s.take("q", "one")
	s.queue(mq.Queue{InOrder: true, AckWait: time.Hour})
	s.nothingReady()
	s.ack(d)
	s.take("q", "two")
	s.nothingReady()
}
