package mq

import (
	"context"
	"time"
)

// Broker holds queues, logs and groups, which share one name space. [Client] is the Broker of a [Store]. Package mqtest checks
// other implementations.
//
// All methods are safe for concurrent use, and keep no argument. After coterie.ErrUnknownOutcome a call may have had its
// effect. After any other error it had none. A Broker that lacks a feature returns errors.ErrUnsupported.
type Broker interface {
	// Declare creates a Queue, Log, Group or Producer. If the name exists, Declare changes its settings and keeps its messages.
	Declare(ctx context.Context, d Declaration) error
	// Delete removes a queue, log or group with its content. It rejects a log with groups, and the dead-letter queue of an
	// existing queue.
	Delete(ctx context.Context, name string) error
	// Commit makes all changes of the batch durable, or none.
	Commit(ctx context.Context, b Batch) (Receipt, error)
	// Take hands out messages of a queue. The result is empty if none came in time. If ctx is done while messages are being
	// handed out, Take still returns them, so that the caller can release them.
	Take(ctx context.Context, t Take) ([]Delivery, error)
	// Read returns records of one partition of a log, in order. The result is empty if none came in time.
	Read(ctx context.Context, r Read) ([]Record, error)
	// Inspect describes a queue, log or group.
	Inspect(ctx context.Context, name string) (Info, error)
}

// Message is a message to publish. Only Topic is required. Each string has at most 255 bytes.
type Message struct {
	Topic         string            // words with dots between them, without spaces, "*" and ">"
	Key           string            // the unit of order in an InOrder queue; selects the partition of a log
	ID            string            // a queue drops the message while it holds another message with this ID; logs do not
	Attributes    map[string]string // for filters; at most 256, with 32 KiB in all
	Body          []byte            // at most MaxBodyBytes
	Priority      uint8             // a queue hands out higher priorities first; an InOrder queue accepts only 0
	ReplyTo       string            // the topic for the response; see Request
	CorrelationID string            // ties a response to its request

	// The following fields direct the publish. They are zero in a Delivery and in a Record.

	Delay         time.Duration // a queue holds the message back for this time; a log does not
	TTL           time.Duration // a queue drops the message this long after its Delay; default Queue.TTL
	AllowUnrouted bool          // drop the message without ErrUnrouted if no queue or log takes it

	// Producer names a sender that numbers its messages, so that the broker drops repeats. Number must rise, and may leave
	// gaps. Previous is the Number of the producer's preceding message, or 0 in its first message.
	Producer         string
	Number, Previous uint64

	// IfNewest demands that the newest record of Key had this position before the batch. The position 0 demands that the log
	// has no record of Key. Otherwise the error is ErrConflict. Exactly one log must take the message.
	IfNewest *uint64
}

// Delivery is a message that a queue has handed out. In a [Batch] only Queue and Token count.
type Delivery struct {
	Message
	Queue string
	// Token is higher than the token of every earlier delivery of the queue. To guard an effect outside of the broker, pass it
	// to a lock.Fence. Use the message's ID as the name there, or its Key in an InOrder queue.
	Token   uint64
	Attempt int           // 1 in the first delivery
	Time    time.Time     // when the message entered the queue
	AckWait time.Duration // the time for the acknowledgement; 0 in an AtMostOnce queue, which accepts none
	// LastError says why the preceding attempt failed, or why a dead letter died. Before the last timeout it ends with
	// "; the next time-out is final". Work runs such a delivery alone.
	LastError string
}

// Record is a message in a log. A Store keeps no Producer, Number or Previous: name the sender in Key or Attributes too.
type Record struct {
	Message
	Partition int
	// Position counts from 1 in each partition, and never changes. In a Store, a log that is deleted and declared again continues
	// behind its old positions. After 65,536 deleted names, every new log may begin above 1.
	Position uint64
	Time     time.Time
}

// Batch is a set of changes that happen together. It has at most MaxBatch changes and MaxBatchBytes. The publishes come after
// the acknowledgements, so a message can reuse the ID and the space of an acknowledged message.
type Batch struct {
	Publish   []Message
	Ack       []Delivery // done: remove the message
	Retry     []Retry    // failed: hand the message out later, or move it to the dead letters
	Release   []Delivery // not tried: hand the message out again at once, and count no failure
	Extend    []Delivery // still in progress: restart AckWait
	Positions []Claim    // store Claim.Next as the position of the group
	Heartbeat Heartbeat  // applied last, unless it is zero
}

// Retry reports a failed delivery.
type Retry struct {
	Delivery  Delivery
	After     time.Duration // default: the backoff of the queue; a Broker that cannot delay returns errors.ErrUnsupported
	Reason    string        // becomes Delivery.LastError; cut to at most 255 bytes
	Permanent bool          // move the message to the dead letters now, if the queue has a dead-letter queue
}

// Heartbeat joins a group, renews the member's lease, or leaves the group. [Consume] sends heartbeats for you.
type Heartbeat struct {
	Group  string
	Member string // must differ between processes
	Leave  bool
}

// Claim is the right of one member to a partition.
type Claim struct {
	Group     string
	Partition int
	Token     uint64 // rises with each change of the owner
	Next      uint64 // the first position that is not handled yet; 0 stands for the oldest record
}

// Receipt is the result of a Commit.
type Receipt struct {
	Published []Published // one for each message of Batch.Publish
	Claims    []Claim     // the partitions of the member that sent Batch.Heartbeat
}

// Published describes the fate of one message. If several logs took it, the position is in the log that was declared first.
type Published struct {
	Duplicate bool // the producer had sent it before, or a queue dropped it because of its ID
	Partition int
	Position  uint64 // 0 if no log took it
}

// Take asks for messages of a queue. A response holds about 1 MB at most.
type Take struct {
	Queue string
	Max   int           // default 1, at most MaxBatch
	Wait  time.Duration // how long to wait for the first message; default not at all
}

// Read asks for records of a log. A response holds about 1 MB at most.
type Read struct {
	Log       string
	Partition int
	From      uint64        // the first position; default the oldest record
	Max       int           // default DefaultReadMax, at most MaxBatch
	Wait      time.Duration // how long to wait for the first record; default not at all
}

// Info describes a queue, log or group. In a queue of a Store these equations always hold:
//
//	Accepted = Acknowledged + Dead + Expired + Depth
//	Depth    = Waiting + Delayed + InFlight
type Info struct {
	Declaration Declaration   `metric:"-"` // with its defaults filled in
	Depth       int           `help:"Messages that are held. A group counts the records that it has not handled yet."`
	Bytes       int64         `help:"Bytes of the messages. A Store counts their fields, and 80 more bytes for each message."`
	OldestAge   time.Duration `help:"Age of the oldest message, by the caller's clock, or by the broker's clock if that is ahead."`

	Waiting      int    `help:"Messages of the queue that wait for a consumer."`
	Delayed      int    `help:"Messages of the queue that wait for their time or for the end of a backoff."`
	InFlight     int    `help:"Messages of the queue that a consumer has taken."`
	Accepted     uint64 `help:"Messages that the queue has accepted since its creation."`
	Acknowledged uint64 `help:"Messages of the queue that were acknowledged."`
	Dead         uint64 `help:"Messages of the queue that were given up."`
	Expired      uint64 `help:"Messages of the queue whose time-to-live has ended."`

	Partitions []PartitionInfo `metric:"label=partition"` // set for a log or a group
}

// PartitionInfo describes one partition.
type PartitionInfo struct {
	Oldest uint64 `metric:"gauge" help:"The position of the oldest record. It equals the end if there is no record."`
	End    uint64 `metric:"gauge" help:"The position that the next record gets."`
	Owner  string `metric:"-"` // in a group: the member that has the partition
	Next   uint64 `metric:"gauge" help:"The position that the group has committed."`
}
