package mq

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/topic"
	"github.com/coterie-go/coterie/internal/valid"
)

// Limits of every Broker.
const (
	MaxBodyBytes   = 512 << 10                 // the limit of one message's body
	MaxBatch       = 10_000                    // changes in a Batch, and messages in a response
	MaxBatchBytes  = 1_000_000                 // the limit of an encoded Batch; fits the default command limit of every replica
	MaxDuration    = 10 * 365 * 24 * time.Hour // the limit of every delay, deadline and age
	DefaultReadMax = 1000                      // the default of Read.Max
)

const (
	maxString         = 255
	maxAttributes     = 256
	maxAttributeBytes = 32 << 10
	maxPatterns       = 64
	maxPartitions     = 1024
	maxMembers        = 1024
	maxResources      = 1 << 16
)

// checker collects the faults of the fields of one value.
type checker struct {
	owner string // the name of the value's type
	err   error
	valid string // the last valid topic, which a batch often repeats
}

func (c *checker) fail(field string, fault error) {
	c.err = errors.Join(c.err, fmt.Errorf("%w: %s.%s %w", ErrInvalid, c.owner, field, fault))
}

func (c *checker) require(ok bool, field, fault string) {
	if !ok {
		c.fail(field, errors.New(fault))
	}
}

func within[T cmp.Ordered](c *checker, field string, value, least, most T) {
	if value < least || value > most {
		c.fail(field, fmt.Errorf("is %v, and must be from %v to %v", value, least, most))
	}
}

func (c *checker) unit(field string, d time.Duration) {
	if err := valid.Unit(c.owner+"."+field, d); err != nil {
		c.err = errors.Join(c.err, fmt.Errorf("%w: %w", ErrInvalid, err))
	}
}

func (c *checker) size(field string, size, limit int) {
	if size > limit {
		c.tooLarge(field, size, limit)
	}
}

// tooLarge is separate, so that the compiler inlines size.
func (c *checker) tooLarge(field string, size, limit int) {
	c.fail(field, fmt.Errorf("is %w: its size is %d, the limit is %d", coterie.ErrTooLarge, size, limit))
}

func (c *checker) sizes(maxMessages int, maxBytes int64) {
	c.require(maxMessages >= 0, "MaxMessages", "is negative")
	c.require(maxBytes >= 0, "MaxBytes", "is negative")
}

func (c *checker) topic(field, value string) {
	if value != "" && value == c.valid {
		return
	}
	if err := topic.Check(value, false); err != nil {
		c.fail(field, fmt.Errorf("%.64q %w", value, err))
		return
	}
	c.valid = value
}

func (c *checker) subscription(name string, patterns []string, filter Filter) {
	c.topic("Name", name)
	c.size("Topics", len(patterns), maxPatterns)
	for i, pattern := range patterns[:min(len(patterns), maxPatterns)] {
		if err := topic.Check(pattern, true); err != nil {
			c.fail(fmt.Sprintf("Topics[%d]", i), fmt.Errorf("%.64q %w", pattern, err))
		}
	}
	if err := filter.check(1, new(filterSize)); err != nil {
		c.fail("Filter", err)
	}
}

func (c *checker) message(m *Message) error {
	c.topic("Topic", m.Topic)
	if m.ReplyTo != "" {
		c.topic("ReplyTo", m.ReplyTo)
	}
	c.size("Key", len(m.Key), maxString)
	c.size("ID", len(m.ID), maxString)
	c.size("CorrelationID", len(m.CorrelationID), maxString)
	c.size("Producer", len(m.Producer), maxString)
	c.size("Body", len(m.Body), MaxBodyBytes)
	if len(m.Attributes) > 0 {
		bytes := 0
		for name, value := range m.Attributes {
			bytes += len(name) + len(value)
		}
		c.size("Attributes", len(m.Attributes), maxAttributes)
		c.size("Attributes", bytes, maxAttributeBytes)
	}
	within(c, "Delay", m.Delay, 0, MaxDuration)
	within(c, "TTL", m.TTL, 0, MaxDuration)
	c.require(m.Producer != "" || m.Number|m.Previous == 0, "Producer", "is required with Number or Previous")
	c.require(m.Producer == "" || m.Number > m.Previous, "Number", "must be higher than Previous")
	c.require(m.IfNewest == nil || m.Key != "", "Key", "is required with IfNewest")
	return c.err
}

// Len returns the number of changes in the batch.
func (b Batch) Len() int {
	n := len(b.Publish) + len(b.Ack) + len(b.Retry) + len(b.Release) + len(b.Extend) + len(b.Positions)
	if b.Heartbeat != (Heartbeat{}) {
		n++
	}
	return n
}

// Validate returns an ErrInvalid that names a bad field, or nil. Commit calls it.
func (b Batch) Validate() error {
	c := checker{owner: "Batch"}
	if c.size("Len", b.Len(), MaxBatch); c.err != nil {
		return c.err
	}
	bodies, messages := 0, checker{owner: "Message"}
	for i := range b.Publish {
		if err := messages.message(&b.Publish[i]); err != nil {
			return fmt.Errorf("%w (message %d of the batch)", err, i)
		}
		bodies += len(b.Publish[i].Body)
	}
	c.size("Publish", bodies, MaxBatchBytes)
	type identity struct {
		queue string
		token uint64
	}
	seen := map[identity]bool{}
	for field, d := range b.deliveries {
		c.topic(field, d.Queue)
		if c.require(!seen[identity{d.Queue, d.Token}], field, "repeats a delivery of this batch"); c.err != nil {
			return c.err
		}
		seen[identity{d.Queue, d.Token}] = true
	}
	for i := 0; i < len(b.Retry) && c.err == nil; i++ {
		within(&c, "Retry.After", b.Retry[i].After, 0, MaxDuration)
	}
	for i := 0; i < len(b.Positions) && c.err == nil; i++ {
		c.topic("Positions.Group", b.Positions[i].Group)
		within(&c, "Positions.Partition", b.Positions[i].Partition, 0, maxPartitions-1)
	}
	if h := b.Heartbeat; h != (Heartbeat{}) {
		c.topic("Heartbeat.Group", h.Group)
		c.require(h.Member != "", "Heartbeat.Member", "is required")
		c.size("Heartbeat.Member", len(h.Member), maxString)
	}
	return c.err
}

// deliveries yields each delivery of the batch with the name of its field.
func (b Batch) deliveries(yield func(string, *Delivery) bool) {
	all := func(field string, list []Delivery) bool {
		for i := range list {
			if !yield(field, &list[i]) {
				return false
			}
		}
		return true
	}
	more := all("Ack", b.Ack) && all("Release", b.Release) && all("Extend", b.Extend)
	for i := 0; more && i < len(b.Retry); i++ {
		more = yield("Retry", &b.Retry[i].Delivery)
	}
}

// Validate returns an ErrInvalid that names each bad field, or nil. Broker.Take calls it.
func (t Take) Validate() error {
	c := checker{owner: "Take"}
	c.topic("Queue", t.Queue)
	within(&c, "Max", t.Max, 0, MaxBatch)
	within(&c, "Wait", t.Wait, 0, MaxDuration)
	return c.err
}

// Validate returns an ErrInvalid that names each bad field, or nil. Broker.Read calls it.
func (r Read) Validate() error {
	c := checker{owner: "Read"}
	c.topic("Log", r.Log)
	within(&c, "Partition", r.Partition, 0, maxPartitions-1)
	within(&c, "Max", r.Max, 0, MaxBatch)
	within(&c, "Wait", r.Wait, 0, MaxDuration)
	return c.err
}
