package mqtest

import (
	"fmt"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

// attributes returns so many attributes with so many bytes in all. Each byte of their values needs escaping in most protocols.
func attributes(count, bytes int) map[string]string {
	all := map[string]string{}
	for i := range count {
		all[fmt.Sprintf("%03d", i)] = strings.Repeat("\xff", bytes/count-3)
	}
	return all
}

func messageLimits(s *suite) {
	s.queue(mq.Queue{})
	long := strings.Repeat("x", 256)
	for _, topic := range []string{"", "a b", "a..b", "a.*", "a.>", long} {
		s.invalid(mq.Publish(s.ctx, s, mq.Message{Topic: topic, AllowUnrouted: true}), "Message.Topic")
	}
	s.invalid(mq.Publish(s.ctx, s, mq.Message{Topic: "t", ReplyTo: long}), "Message.ReplyTo")
	for _, c := range []struct {
		field string
		m     mq.Message
	}{
		{"Key", mq.Message{Key: long}}, {"ID", mq.Message{ID: long}}, {"CorrelationID", mq.Message{CorrelationID: long}},
		{"Producer", mq.Message{Producer: long, Number: 1}},
		{"Attributes", mq.Message{Attributes: attributes(257, 1000)}}, {"Attributes", mq.Message{Attributes: attributes(1, 32<<10+1)}},
	} {
		c.m.Topic = "t"
		err := mq.Publish(s.ctx, s, c.m)
		s.invalid(err, "Message."+c.field)
		s.is(err, coterie.ErrTooLarge)
	}
	s.publish(mq.Message{Topic: "t"})
	s.Equal(1, s.inspect("q").Depth)
}

// largest sends a message at all limits into the dead letters, with an error that is longer than any limit.
func largest(s *suite) {
	topic, text := strings.Repeat("ж", 127)+"x", strings.Repeat("\x00", 255)
	m := mq.Message{
		Topic: topic, ReplyTo: topic, Key: text, ID: text, CorrelationID: text,
		Attributes: attributes(256, 32<<10), Body: make([]byte, mq.MaxBodyBytes),
	}
	s.declare(mq.Queue{Name: "q", Topics: []string{topic}})
	if !s.supported(mq.Publish(s.ctx, s, m)) { // Escaping can triple the attributes.
		m.Attributes = attributes(256, 16<<10)
		s.publish(m)
	}
	d := s.take("q", string(m.Body))
	s.Equal(m, d.Message)
	s.retry(mq.Retry{Delivery: d, Permanent: true, Reason: strings.Repeat("\x00", 2<<20)})
	dead := s.take("q.dead", string(m.Body))
	s.Equal([]any{m, text}, []any{dead.Message, dead.LastError})
}

// reusedID publishes right after each acknowledgement. A cluster that removes messages in the background fails some rounds.
func reusedID(s *suite) {
	s.queue(mq.Queue{})
	s.declare(mq.Queue{Name: "other", Topics: []string{"other"}})
	s.publish(mq.Message{Topic: "other", ID: "job"})
	for round := range rounds(60) {
		s.False(s.publish(mq.Message{Topic: "t", ID: "job"}).Duplicate, "round %d", round)
		s.ack(s.take("q", ""))
	}
	s.publish(mq.Message{Topic: "t", ID: "job"})
	s.retry(mq.Retry{Delivery: s.take("q", ""), After: time.Hour})
	s.queue(mq.Queue{MaxMessages: 1})
	s.True(s.publish(mq.Message{Topic: "t", ID: "job"}).Duplicate, "during the backoff, in a full queue")
}

func messageTTL(s *suite) {
	s.queue(mq.Queue{TTL: short})
	s.publish(mq.Message{Topic: "t", TTL: time.Hour, AllowUnrouted: true, Body: []byte("long")}, mq.Message{Topic: "t", ID: "job"})
	s.eventually("q", func(i mq.Info) bool { return i.Depth <= 1 })
	s.Equal(message("", "long"), s.take("q", "long").Message)
	s.queue(mq.Queue{TTL: time.Hour})
	s.False(s.publish(mq.Message{Topic: "t", ID: "job", TTL: short}).Duplicate, "the ID of an expired message is in use")
	s.nothingWithin("q.dead", 2*short)
	s.nothingReady()
}

func delayedTTL(s *suite) {
	s.queue(mq.Queue{})
	s.publish(mq.Message{Topic: "t", Delay: leisurely + short, TTL: leisurely, Body: []byte("one")})
	s.Equal(message("", "one"), s.take("q", "one").Message)
}

func numberedFields(s *suite) {
	s.queue(mq.Queue{})
	s.declare(mq.Producer{Name: "p", Last: 7})
	s.invalid(mq.Publish(s.ctx, s, mq.Message{Topic: "t", Producer: "p", Previous: 7, Number: 7}), "Message.Number")
	m := mq.Message{Topic: "t", Producer: "p", Previous: 7, Number: 9, Body: []byte("one")}
	s.publish(m)
	s.Equal(message("", "one"), s.take("q", "one").Message)
	s.declare(mq.Producer{Name: "p"})
	s.True(s.publish(m).Duplicate)
}

// inLog checks the fields that only a queue obeys.
func inLog(s *suite) {
	s.log(mq.Log{})
	m := mq.Message{Topic: "t", Key: "k", ID: "job", Body: []byte("a"), Attributes: map[string]string{"a": "b"}, ReplyTo: "r"}
	directed := m
	directed.TTL, directed.AllowUnrouted, directed.IfNewest = time.Nanosecond, true, new(uint64)
	s.False(s.publish(directed, m).Duplicate)
	directed.Delay, directed.IfNewest = time.Hour, nil
	s.publish(directed)
	records := s.records(mq.Read{})
	s.Len(records, 3)
	for _, r := range records {
		s.Equal(m, r.Message)
		s.WithinDuration(time.Now(), r.Time, time.Minute)
	}
}

func oneLog(s *suite) {
	m := mq.Message{Topic: "t", Key: "k", IfNewest: new(uint64)}
	s.queue(mq.Queue{})
	s.invalid(mq.Publish(s.ctx, s, m), "IfNewest")
	s.log(mq.Log{})
	s.declare(mq.Log{Name: "other", Topics: []string{"t"}})
	s.invalid(mq.Publish(s.ctx, s, m), "IfNewest")
	s.is(s.Delete(s.ctx, "q"), nil)
	s.is(s.Delete(s.ctx, "other"), nil)
	s.publish(m)
	s.Equal(1, s.inspect("l").Depth)
}

func ifNewestInBatch(s *suite) {
	s.log(mq.Log{})
	m := mq.Message{Topic: "t", Key: "k", IfNewest: new(uint64)}
	s.is(mq.Publish(s.ctx, s, m, m), nil)
	s.is(mq.Publish(s.ctx, s, message("other", ""), m), mq.ErrConflict)
	s.Equal(2, s.inspect("l").Depth)
}
