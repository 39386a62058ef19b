package mqtest

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

func routing(s *suite) {
	s.declare(mq.Queue{Name: "paid", Topics: []string{"order.*.paid"}})
	s.declare(mq.Queue{Name: "small", Topics: []string{"order.>"}, Filter: mq.Less("total", 10)})
	s.declare(mq.Log{Name: "all", Topics: []string{"order.>", "order.*.paid"}})
	s.publish(
		mq.Message{Topic: "order.1.paid", Attributes: map[string]string{"total": "9"}},
		mq.Message{Topic: "order.2.paid"}, mq.Message{Topic: "order.2.paid.late"}, mq.Message{Topic: "order", AllowUnrouted: true},
	)
	s.is(mq.Publish(s.ctx, s, mq.Message{Topic: "order.3"}, mq.Message{Topic: "order"}), mq.ErrUnrouted)
	for name, depth := range map[string]int{"paid": 2, "small": 1, "all": 3} {
		s.Equal(depth, s.inspect(name).Depth, name)
	}
}

func declare(s *suite) {
	s.queue(mq.Queue{})
	s.publish(message("", "one"))
	changed := mq.Queue{Name: "q", Topics: []string{"other"}, AckWait: time.Hour}
	s.declare(changed)
	s.Equal(changed.WithDefaults(), s.inspect("q").Declaration)
	s.Equal(time.Hour, s.take("q", "one").AckWait)
	s.is(mq.Publish(s.ctx, s, message("", "")), mq.ErrUnrouted)
	s.is(s.Declare(s.ctx, mq.Log{Name: "q"}), mq.ErrInvalid)
	s.is(s.Declare(s.ctx, mq.Queue{Name: "q", AtMostOnce: true}), mq.ErrInvalid)
	s.is(s.Declare(s.ctx, mq.Queue{Name: "q.dead", DeadLetter: "q"}), mq.ErrInvalid)
	s.is(s.Delete(s.ctx, "q.dead"), mq.ErrInvalid)
	s.is(s.Delete(s.ctx, "q"), nil)
	s.is(s.Delete(s.ctx, "q.dead"), nil)
	s.is(s.Delete(s.ctx, "q"), mq.ErrNotFound)
	s.is(mq.Publish(s.ctx, s, mq.Message{Topic: "other"}), mq.ErrUnrouted)
	_, err := s.Take(s.ctx, mq.Take{Queue: "q", Wait: timeout})
	s.is(err, mq.ErrNotFound)
	s.queue(mq.Queue{})
	s.Zero(s.inspect("q").Depth)
}

func badInput(s *suite) {
	s.log(mq.Log{})
	_, takeErr := s.Take(s.ctx, mq.Take{Queue: "q", Max: -1})
	_, readErr := s.Read(s.ctx, mq.Read{Log: "l", Partition: 1})
	tooLarge := mq.Publish(s.ctx, s, mq.Message{Topic: "t", Body: make([]byte, mq.MaxBodyBytes+1)})
	s.is(tooLarge, coterie.ErrTooLarge)
	for field, err := range map[string]error{
		"Take.Max":        takeErr,
		"Read.Partition":  readErr,
		"Message.Body":    tooLarge,
		"Message.Topic":   mq.Publish(s.ctx, s, message("", "good"), mq.Message{Topic: "a.*"}),
		"Queue.Topics[0]": s.Declare(s.ctx, mq.Queue{Name: "q", Topics: []string{"a.>.b"}}),
		"Log.Partitions":  s.Declare(s.ctx, mq.Log{Name: "l", Partitions: 2}),
		"Declaration":     s.Declare(s.ctx, nil),
	} {
		s.is(err, mq.ErrInvalid)
		s.ErrorContains(err, field)
	}
	s.Zero(s.inspect("l").Depth)
}

func waiting(s *suite) {
	s.queue(mq.Queue{})
	s.log(mq.Log{})
	take := func(ctx context.Context, wait time.Duration) (int, error) {
		deliveries, err := s.Take(ctx, mq.Take{Queue: "q", Max: 10, Wait: wait})
		return len(deliveries), err
	}
	read := func(ctx context.Context, wait time.Duration) (int, error) {
		records, err := s.Read(ctx, mq.Read{Log: "l", From: 2, Wait: wait})
		return len(records), err
	}
	for _, call := range []func(context.Context, time.Duration) (int, error){take, read} {
		n, err := call(s.ctx, short)
		s.is(err, nil)
		s.Zero(n)
		ctx, cancel := context.WithTimeout(s.ctx, short)
		_, err = call(ctx, time.Hour)
		cancel()
		s.is(err, context.DeadlineExceeded)
		published := make(chan error, 1)
		time.AfterFunc(short, func() { published <- mq.Publish(s.ctx, s, message("", "")) })
		n, err = call(s.ctx, time.Hour)
		s.is(<-published, nil)
		s.is(err, nil)
		s.Equal(1, n)
	}
}

func names(s *suite) {
	s.queue(mq.Queue{})
	s.log(mq.Log{})
	s.is(s.Declare(s.ctx, mq.Queue{Name: "l"}), mq.ErrInvalid)
	s.is(s.Declare(s.ctx, mq.Log{Name: "q"}), mq.ErrInvalid)
	s.invalid(s.Declare(s.ctx, mq.Queue{Name: "other", DeadLetter: "l"}), "DeadLetter")
	for _, name := range []string{"l", "other"} {
		_, err := s.Take(s.ctx, mq.Take{Queue: name})
		s.is(err, mq.ErrNotFound)
	}
	for _, name := range []string{"q", "other"} {
		_, err := s.Read(s.ctx, mq.Read{Log: name})
		s.is(err, mq.ErrNotFound)
	}
	_, err := s.Inspect(s.ctx, "other")
	s.is(err, mq.ErrNotFound)
	s.is(s.Delete(s.ctx, "q"), nil)
	s.declare(mq.Log{Name: "q"})
	s.IsType(mq.Log{}, s.inspect("q").Declaration)
}

func groupNames(s *suite) {
	s.log(mq.Log{})
	s.declare(mq.Group{Name: "g", Log: "l"})
	s.is(s.Declare(s.ctx, mq.Log{Name: "g"}), mq.ErrInvalid)
	s.is(s.Declare(s.ctx, mq.Group{Name: "l", Log: "l"}), mq.ErrInvalid)
	s.publish(message("", ""))
	claims := s.commit(mq.Batch{Heartbeat: mq.Heartbeat{Group: "g", Member: "a"}}, nil).Claims
	s.Len(claims, 1)
	claims[0].Next = 2
	s.commit(mq.Batch{Positions: claims}, nil)
	s.declare(mq.Group{Name: "g", Log: "l", Lease: time.Hour})
	s.Zero(s.inspect("g").Depth, "Declare has dropped the position")
	s.is(s.Delete(s.ctx, "g"), nil)
	s.declare(mq.Group{Name: "g", Log: "l"})
	s.Equal(1, s.inspect("g").Depth, "Delete has kept the position")
	s.commit(mq.Batch{Positions: claims}, mq.ErrStale)
	s.is(s.Delete(s.ctx, "g"), nil)
	s.is(s.Delete(s.ctx, "l"), nil)
}

// concurrency lets each caller declare the same queue, publish the same IDs, and then work the queue off.
func concurrency(s *suite) {
	const callers, ids = 4, 10
	s.together(callers, func(int) error { return s.Declare(s.ctx, mq.Queue{Name: "q", Topics: []string{"t"}}) })
	var accepted, handled [ids]atomic.Int32
	s.together(callers, func(int) error {
		for i := range ids {
			receipt, err := s.Commit(s.ctx, mq.Batch{Publish: []mq.Message{{Topic: "t", ID: fmt.Sprint(i), Body: []byte{byte(i)}}}})
			if err != nil {
				return err
			}
			if !receipt.Published[0].Duplicate {
				accepted[i].Add(1)
			}
		}
		return nil
	})
	var taken atomic.Int32
	s.together(callers, func(int) error {
		for taken.Load() < ids {
			deliveries, err := s.Take(s.ctx, mq.Take{Queue: "q", Max: 2, Wait: short})
			for _, d := range deliveries {
				taken.Add(1)
				handled[d.Body[0]].Add(1)
				_, ackErr := s.Commit(s.ctx, mq.Batch{Ack: []mq.Delivery{d}})
				err = errors.Join(err, ackErr)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	for i := range ids {
		s.Equal([]int32{1, 1}, []int32{accepted[i].Load(), handled[i].Load()}, "message %d: accepted and handled", i)
	}
	s.Zero(s.inspect("q").Depth)
}

// copies changes each argument and each result after its call.
func copies(s *suite) {
	topics := []string{"t"}
	s.declare(mq.Queue{Name: "q", Topics: topics})
	topics[0] = "changed"
	s.inspect("q").Declaration.(mq.Queue).Topics[0] = "changed"
	s.Equal([]string{"t"}, s.inspect("q").Declaration.(mq.Queue).Topics)
	m := mq.Message{Topic: "t", Body: []byte("one"), Attributes: map[string]string{"a": "b"}}
	s.publish(m)
	m.Body[0], m.Attributes["a"] = 'x', "changed"
	d := s.take("q", "one")
	d.Body[0], d.Attributes["a"] = 'x', "changed"
	s.retry(mq.Retry{Delivery: d, Permanent: true})
	s.Equal(map[string]string{"a": "b"}, s.take("q.dead", "one").Attributes)
}

func fullFanOut(s *suite) {
	s.queue(mq.Queue{})
	s.declare(mq.Queue{Name: "small", Topics: []string{"t"}, MaxMessages: 1})
	s.publish(message("", "one"))
	s.is(mq.Publish(s.ctx, s, message("", "two")), coterie.ErrOverloaded)
	s.Equal(1, s.inspect("q").Depth, "a rejected message has reached a queue")
}

// cancelledCalls ends the context of Take at several moments. A message that Take swallows would be missing for AckWait.
func cancelledCalls(s *suite) {
	s.queue(mq.Queue{})
	ended, cancel := context.WithCancel(s.ctx)
	cancel()
	if err := mq.Publish(ended, s, message("", "")); err != nil && !errors.Is(err, coterie.ErrUnknownOutcome) {
		s.is(err, context.Canceled)
		s.Zero(s.inspect("q").Depth)
	}
	s.is(s.Delete(s.ctx, "q"), nil)
	s.queue(mq.Queue{})
	for after := 20 * time.Microsecond; after < short; after *= 2 {
		s.publish(message("", "one"))
		ctx, cancel := context.WithTimeout(s.ctx, after)
		deliveries, _ := s.Take(ctx, mq.Take{Queue: "q", Wait: timeout})
		if cancel(); len(deliveries) == 0 {
			deliveries = append(deliveries, s.take("q", "one"))
		}
		s.Equal(1, deliveries[0].Attempt)
		s.ack(deliveries[0])
	}
}
