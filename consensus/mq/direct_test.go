package mq

import (
	"context"
	"errors"
	"time"

	"github.com/coterie-go/coterie"
)

// direct is a store without a log, and its client. The test moves the clock.
type direct struct {
	*Client
	replica coterie.Replica
	store   *Store
	now     time.Time
	entries int
}

type directReplica struct {
	coterie.Replica
	*direct
}

func newDirect(limits Config) *direct {
	d := &direct{store: must(New(limits)), now: epoch}
	d.replica = directReplica{direct: d}
	d.Client = must(NewClient(ClientConfig{Replica: d.replica}))
	return d
}

func (r directReplica) Propose(_ context.Context, command []byte) ([]byte, error) {
	return r.apply(command), nil
}

func (r directReplica) Read(_ context.Context, query []byte) ([]byte, error) {
	return r.store.Query(query)
}

func (d *direct) apply(command []byte) []byte {
	d.entries++
	return d.store.Apply(coterie.Entry{Time: d.now, Command: command})
}

// pass moves the clock, and ticks until no deadline is due.
func (d *direct) pass(by time.Duration) (ticks int) {
	for d.now = d.now.Add(by); !d.store.Deadline().IsZero() && !d.store.Deadline().After(d.now); ticks++ {
		d.apply(nil)
	}
	return ticks
}

func (d *direct) declare(all ...Declaration) {
	for _, declaration := range all {
		must(0, d.Declare(context.Background(), declaration))
	}
}

func (d *direct) publish(messages ...Message) error {
	return Publish(context.Background(), d.Client, messages...)
}

// put publishes an empty message to each topic.
func (d *direct) put(topics ...string) {
	for _, topic := range topics {
		must(0, d.publish(Message{Topic: topic}))
	}
}

// limit applies the Config.MaxBytes of a new leader.
func (d *direct) limit(bytes int64) { d.apply(must(New(Config{MaxBytes: bytes})).Settle()) }

func (d *direct) try(b Batch) error {
	_, err := d.Commit(context.Background(), b)
	return err
}

func (d *direct) info(name string) Info { return must(d.Inspect(context.Background(), name)) }

func (d *direct) takeAll(queue string) []Delivery {
	return must(d.Take(context.Background(), Take{Queue: queue, Max: MaxBatch}))
}

// fill publishes messages until the store is full, and returns their number.
func (d *direct) fill(message func(n int) Message) (n int) {
	for size := 256; size > 0; {
		batch := make([]Message, size)
		for i := range batch {
			batch[i] = message(n + i)
		}
		if err := d.publish(batch...); errors.Is(err, coterie.ErrOverloaded) {
			size /= 2
		} else {
			n += must(size, err)
		}
	}
	return n
}

// named returns a queue whose name is its topic.
func named(name string) Queue { return Queue{Name: name, Topics: []string{name}} }
