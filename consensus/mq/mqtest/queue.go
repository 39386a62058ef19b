package mqtest

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

func acknowledge(s *suite) {
	s.queue(mq.Queue{})
	m := mq.Message{
		Topic: "t", Key: "a key.*", ID: "an\r\nid", Attributes: map[string]string{"a: b": " \xff\r\n", "": ""}, Body: []byte("one"),
		ReplyTo: "back", CorrelationID: "7",
	}
	s.publish(m, message("", "two"))
	d := s.take("q", "one")
	s.Equal(m, d.Message)
	s.Equal(1, d.Attempt)
	info := s.inspect("q")
	s.Equal([]int{2, 1, 1}, []int{info.Depth, info.Waiting, info.InFlight})
	s.commit(mq.Batch{Extend: []mq.Delivery{d}}, nil)
	s.ack(d)
	s.commit(mq.Batch{Ack: []mq.Delivery{d}}, mq.ErrStale)
	s.release(s.take("q", "two"))
	s.ack(s.take("q", "two"))
	s.drained("q")
	s.nothingReady()
}

func lateAck(s *suite) {
	s.queue(mq.Queue{AckWait: short})
	s.publish(message("", "one"))
	first, second := s.take("q", "one"), s.take("q", "one")
	s.Greater(second.Token, first.Token)
	s.Greater(second.Attempt, first.Attempt)
	s.commit(mq.Batch{Ack: []mq.Delivery{first}}, mq.ErrStale)
	s.Equal(1, s.inspect("q").Depth)
}

func atomicCommit(s *suite) {
	s.queue(mq.Queue{MaxMessages: 1})
	m := mq.Message{Topic: "t", ID: "job"}
	s.publish(m)
	done := []mq.Delivery{s.take("q", "")}
	s.commit(mq.Batch{Ack: done, Publish: []mq.Message{m, {Topic: "nowhere"}}}, mq.ErrUnrouted)
	s.False(s.commit(mq.Batch{Ack: done, Publish: []mq.Message{m}}, nil).Published[0].Duplicate)
	s.ack(s.take("q", ""))
	s.commit(mq.Batch{Ack: done, Publish: []mq.Message{m}}, mq.ErrStale)
	s.nothingReady()
}

func atMostOnce(s *suite) {
	s.queue(mq.Queue{AtMostOnce: true})
	s.publish(message("", "one"))
	s.Zero(s.take("q", "one").AckWait)
	s.drained("q")
}

func deadLetter(s *suite) {
	s.queue(mq.Queue{MaxFailures: 2, Backoff: short})
	s.publish(message("", "one"))
	begun := time.Now()
	for range 2 {
		s.retry(mq.Retry{Delivery: s.take("q", "one"), Reason: "broken"})
	}
	s.Greater(time.Since(begun), short/2, "no backoff")
	s.Equal("broken", s.take("q.dead", "one").LastError)
	s.publish(message("", "two"))
	s.retry(mq.Retry{Delivery: s.take("q", "two"), Permanent: true})
	s.take("q.dead", "two")
	s.drained("q")
}

func timeouts(s *suite) {
	s.queue(mq.Queue{AckWait: short, MaxFailures: 1, MaxTimeouts: 2})
	s.publish(message("", "one"))
	s.take("q", "one")
	s.take("q", "one")
	s.take("q.dead", "one")
	s.EqualValues(1, s.inspect("q").Dead)
}

func delay(s *suite) {
	s.queue(mq.Queue{})
	begun := time.Now()
	s.publish(mq.Message{Topic: "t", Delay: time.Hour}, mq.Message{Topic: "t", Delay: short, Body: []byte("soon")})
	s.take("q", "soon")
	info := s.inspect("q")
	s.Greater(min(time.Since(begun), info.OldestAge), short/2)
	s.Equal(1, info.Delayed)
}

func expiry(s *suite) {
	s.queue(mq.Queue{TTL: short})
	s.publish(message("", "one"))
	s.drained("q")
	s.nothingReady()
}

func priority(s *suite) {
	s.queue(mq.Queue{})
	for i, p := range []uint8{0, 200, 7, 200} {
		s.publish(mq.Message{Topic: "t", Priority: p, Body: []byte(strconv.Itoa(i))})
	}
	for _, body := range []string{"1", "3", "2", "0"} {
		s.take("q", body)
	}
}

func inOrder(s *suite) {
	s.queue(mq.Queue{InOrder: true})
	s.is(mq.Publish(s.ctx, s, mq.Message{Topic: "t", Priority: 1}), mq.ErrInvalid)
	s.publish(message("a", "a1"), message("a", "a2"), message("a", "a3"), message("b", "b1"))
	s.ack(s.take("q", "a1"))
	s.take("q", "b1")
	d := s.take("q", "a2")
	s.nothingReady()
	s.retry(mq.Retry{Delivery: d, After: short})
	s.ack(s.take("q", "a2"))
	s.take("q", "a3")
}

func uniqueID(s *suite) {
	s.queue(mq.Queue{})
	m := mq.Message{Topic: "t", ID: "job"}
	s.False(s.publish(m).Duplicate)
	d := s.take("q", "")
	s.True(s.publish(m).Duplicate)
	s.ack(d)
	s.drained("q")
	s.False(s.publish(m).Duplicate)
}

func producer(s *suite) {
	s.queue(mq.Queue{})
	numbered := func(previous, number uint64) mq.Message {
		return mq.Message{Topic: "t", Producer: "p", Previous: previous, Number: number}
	}
	s.False(s.publish(numbered(0, 1), numbered(1, 5)).Duplicate)
	s.True(s.publish(numbered(0, 1), numbered(1, 5)).Duplicate)
	for _, m := range []mq.Message{numbered(6, 7), numbered(1, 3), numbered(1, 6)} {
		var order *mq.OutOfOrderError
		s.ErrorAs(mq.Publish(s.ctx, s, m), &order)
		s.EqualValues(5, order.Last)
	}
	s.is(mq.Publish(s.ctx, s, numbered(1, 5), numbered(5, 6), numbered(6, 7), numbered(6, 7)), nil)
	s.Equal(4, s.inspect("q").Depth)
}

func full(s *suite) {
	s.queue(mq.Queue{MaxMessages: 2, MaxBytes: 1000})
	s.publish(mq.Message{Topic: "t", Key: strings.Repeat("k", 250), Body: []byte("one")})
	s.is(mq.Publish(s.ctx, s, mq.Message{Topic: "t", Body: make([]byte, 750)}), coterie.ErrOverloaded)
	s.is(mq.Publish(s.ctx, s, message("", "x"), message("", "y")), coterie.ErrOverloaded)
	s.publish(message("", "two"))
	s.is(mq.Publish(s.ctx, s, message("", "z")), coterie.ErrOverloaded)
	s.take("q", "one")
	s.take("q", "two")
}

func work(s *suite) {
	s.queue(mq.Queue{Backoff: time.Millisecond})
	var done [20]atomic.Int32
	stop := s.background(func(ctx context.Context) error {
		return mq.Work(ctx, s, "q", 4, func(_ context.Context, d mq.Delivery) error {
			if d.Attempt == 1 && d.Body[0]%3 == 0 {
				return errors.New("not yet")
			}
			done[d.Body[0]].Add(1)
			return nil
		})
	})
	for i := range done {
		s.publish(mq.Message{Topic: "t", Body: []byte{byte(i)}})
	}
	s.drained("q")
	stop()
	for i := range done {
		s.EqualValues(1, done[i].Load(), "message %d", i)
	}
}

func request(s *suite) {
	s.queue(mq.Queue{})
	stop := s.background(func(ctx context.Context) error {
		return mq.Work(ctx, s, "q", 1, func(ctx context.Context, d mq.Delivery) error {
			return mq.Publish(ctx, s, mq.Message{Topic: d.ReplyTo, CorrelationID: "other"}, d.Reply(append(d.Body, '!')))
		})
	})
	response, err := mq.Request(s.ctx, s, message("", "hello"))
	s.is(err, nil)
	stop()
	s.Equal("hello!", string(response.Body))
	_, err = s.Inspect(s.ctx, response.Topic)
	s.is(err, mq.ErrNotFound)
}
