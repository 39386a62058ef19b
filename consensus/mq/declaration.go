package mq

import (
	"cmp"
	"time"

	"github.com/cespare/xxhash/v2"
)

// Declaration is a [Queue], [Log], [Group] or [Producer], passed by value.
type Declaration interface {
	// Validate returns an ErrInvalid that names each bad field, or nil.
	Validate() error
	// checkStored is Validate for log entries and snapshots, whose durations may lack a unit.
	checkStored() error
	name() string
}

// Unlimited turns off Queue.MaxFailures or Queue.MaxTimeouts.
const Unlimited = -1

// Queue gives each message to one consumer. For a durable subscriber, declare a queue of its own.
type Queue struct {
	Name   string   // has the form of a topic; required
	Topics []string // at most 64 patterns: "*" is one word, a final ">" is one or more words
	Filter Filter   // default: all messages of the topics

	AckWait    time.Duration // a delivery without a response returns after this time; default 30 s
	Backoff    time.Duration // the pause after the first failure, doubled after each further failure; default 1 s
	MaxBackoff time.Duration // default 1 h, or Backoff if that is longer
	TTL        time.Duration // the default of Message.TTL, at least 1 ms; default forever

	MaxFailures int // a message is dead after so many reported failures; default 10
	// MaxTimeouts makes a message dead after so many deliveries without a response. Default 5. A message that kills its consumer
	// takes the consumer's other deliveries along. So a Store hands out only a few messages at a time that have had half of their
	// timeouts: one at first, and one more for each that is acknowledged. Before its last timeout a message has no such
	// neighbour, its Delivery.LastError says so, and [Work] pauses its other handlers for it. An extension lets the next such
	// message go out. The value 1 isolates nothing.
	MaxTimeouts int
	// DeadLetter names the queue for dead messages. It accepts them even when it is full. If it is missing, Declare creates it
	// with both limits Unlimited. The default is Name + ".dead", or none if AtMostOnce is set or both limits are Unlimited.
	DeadLetter string

	MaxMessages int   // beyond it a publish gets coterie.ErrOverloaded; default no limit
	MaxBytes    int64 // likewise, counted as in Info.Bytes

	// AtMostOnce removes a message when it is handed out. A consumer that dies loses it. This setting cannot change.
	AtMostOnce bool
	// InOrder hands out one message of a key at a time, in the order of publishing. Keys take turns. A delayed message holds up
	// its key. The empty key is a key like any other. This setting cannot change.
	InOrder bool
	// Lifetime deletes the queue with its messages this long after the last Declare. Default never. When such a queue has ended,
	// a Store deletes its default dead-letter queue as soon as that is empty.
	Lifetime time.Duration
}

// WithDefaults returns the queue with the defaults in place of zero fields.
func (q Queue) WithDefaults() Queue {
	q.AckWait = cmp.Or(q.AckWait, 30*time.Second)
	q.Backoff = cmp.Or(q.Backoff, min(time.Second, cmp.Or(q.MaxBackoff, time.Second)))
	q.MaxBackoff = cmp.Or(q.MaxBackoff, max(time.Hour, q.Backoff))
	q.MaxFailures = cmp.Or(q.MaxFailures, 10)
	q.MaxTimeouts = cmp.Or(q.MaxTimeouts, 5)
	if q.DeadLetter == "" && !q.AtMostOnce && (q.MaxFailures != Unlimited || q.MaxTimeouts != Unlimited) {
		q.DeadLetter = q.Name + ".dead"
	}
	return q
}

// BackoffAfter returns the pause after the given number of failures.
func (q Queue) BackoffAfter(failures int) time.Duration {
	q = q.WithDefaults()
	if doublings := max(failures-1, 0); q.Backoff <= q.MaxBackoff>>doublings {
		return q.Backoff << doublings
	}
	return q.MaxBackoff
}

// Validate returns an ErrInvalid that names each bad field, or nil.
func (q Queue) Validate() error {
	c := checker{owner: "Queue", err: q.checkStored()}
	c.unit("TTL", q.TTL)
	c.unit("Lifetime", q.Lifetime)
	return c.err
}

func (q Queue) checkStored() error {
	q = q.WithDefaults()
	c := checker{owner: "Queue"}
	c.subscription(q.Name, q.Topics, q.Filter)
	if q.DeadLetter != "" && c.err == nil {
		c.topic("DeadLetter", q.DeadLetter)
		c.require(q.DeadLetter != q.Name, "DeadLetter", "names the queue itself, which is a cycle")
	}
	within(&c, "AckWait", q.AckWait, time.Millisecond, MaxDuration)
	within(&c, "Backoff", q.Backoff, 0, MaxDuration)
	within(&c, "MaxBackoff", q.MaxBackoff, q.Backoff, MaxDuration)
	within(&c, "TTL", q.TTL, 0, MaxDuration)
	within(&c, "Lifetime", q.Lifetime, 0, MaxDuration)
	c.require(q.MaxFailures >= Unlimited, "MaxFailures", "is negative and not Unlimited")
	c.require(q.MaxTimeouts >= Unlimited, "MaxTimeouts", "is negative and not Unlimited")
	c.sizes(q.MaxMessages, q.MaxBytes)
	c.require(!q.InOrder || !q.AtMostOnce, "InOrder", "needs acknowledgements, and AtMostOnce has none")
	return c.err
}

// Log keeps messages in order for any number of readers. Retention drops the oldest records of a partition.
type Log struct {
	Name   string   // has the form of a topic; required
	Topics []string // as in Queue
	Filter Filter

	Partitions  int           // default 1, at most 1,024; cannot change
	MaxAge      time.Duration // at least 1 ms; default forever
	MaxMessages int           // the limit of each partition; default no limit
	MaxBytes    int64         // the limit of each partition, but the newest record stays; default no limit
	// Compact removes a record when a newer record has the same key. Records without a key stay. Retention still applies. This
	// setting cannot change.
	Compact bool
}

// PartitionOf returns the partition of a key. Messages without a key go to the partitions in turn.
func (l Log) PartitionOf(key string) int {
	return int(xxhash.Sum64String(key) % uint64(max(l.Partitions, 1)))
}

// Validate returns an ErrInvalid that names each bad field, or nil.
func (l Log) Validate() error {
	c := checker{owner: "Log", err: l.checkStored()}
	c.unit("MaxAge", l.MaxAge)
	return c.err
}

func (l Log) checkStored() error {
	c := checker{owner: "Log"}
	c.subscription(l.Name, l.Topics, l.Filter)
	within(&c, "Partitions", l.Partitions, 0, maxPartitions)
	within(&c, "MaxAge", l.MaxAge, 0, MaxDuration)
	c.sizes(l.MaxMessages, l.MaxBytes)
	return c.err
}

// Group shares the partitions of a log among at most 1,024 members, and stores a position for each partition.
type Group struct {
	Name  string        // has the form of a topic; required
	Log   string        // required; cannot change
	Lease time.Duration // a member loses its partitions this long after its last heartbeat; default 10 s
}

// Validate returns an ErrInvalid that names each bad field, or nil.
func (g Group) Validate() error {
	c := checker{owner: "Group"}
	c.topic("Name", g.Name)
	c.topic("Log", g.Log)
	if g.Lease != 0 {
		within(&c, "Lease", g.Lease, time.Millisecond, MaxDuration)
	}
	return c.err
}

// Producer admits a producer after ErrProducerExpired. Other producers need no declaration, and it does not change them.
type Producer struct {
	Name string
	Last uint64 // the last number that counts as published
}

// Validate returns an ErrInvalid that names each bad field, or nil.
func (p Producer) Validate() error {
	c := checker{owner: "Producer"}
	c.require(p.Name != "", "Name", "is required")
	c.size("Name", len(p.Name), maxString)
	return c.err
}

func (g Group) checkStored() error    { return g.Validate() }
func (p Producer) checkStored() error { return p.Validate() }

func (q Queue) name() string    { return q.Name }
func (l Log) name() string      { return l.Name }
func (g Group) name() string    { return g.Name }
func (p Producer) name() string { return p.Name }
