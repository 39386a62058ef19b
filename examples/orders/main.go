// Command orders keeps orders as events in an mq.Log, and derives all else by replication/stream: event sourcing and CQRS.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/replication/stream"
)

const about = `Orders runs ten minutes of a shop in a few seconds. Tasks keep a projection, the revenue by minute, invoices
and alerts. Each command is sent twice at once, events come up to 10 s late, a partition falls silent, and the process
is killed three times. The program then rebuilds the projection, and compares all results with a batch count.`

func main() {
	dir := flag.String("dir", "", "run the shop without kills, in the subfolder orders.data; a second run goes on from there")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	if err := run(*dir); err != nil {
		fmt.Fprintln(os.Stderr, "orders:", err)
		os.Exit(1)
	}
}

var eventLog = mq.Log{Name: "events", Topics: []string{"order"}, Partitions: 3}

const placed, failed, paid = "placed", "failed", "paid"

// event is a fact about an order. A command is an event that is not decided yet.
type event struct {
	ID          int // chosen by the client, so that a repeated command counts once
	Order, Kind string
	At          time.Time
	Prices      []int // the items of a placed order
	Cents       int   // the amount of a payment
}

// order is a row of the projection.
type order struct {
	position uint64 // the place of its newest event
	ids      []int
	cents    int
	paid     bool
}

func (o order) apply(e stream.Event[event]) order {
	o.position, o.ids, o.paid = e.Position, append(o.ids, e.Value.ID), o.paid || e.Value.Kind == paid
	for _, price := range e.Value.Prices {
		o.cents += price
	}
	return o
}

// execute decides a command by the projection. The log takes the event only if the projection was up to date.
func (s *shop) execute(ctx context.Context, command event) error {
	for {
		var o order
		var exists bool
		if err := s.projection.View(func() { o, exists = s.orders.Get(command.Order) }); err != nil {
			return err
		}
		switch {
		case slices.Contains(o.ids, command.ID):
			return nil
		case o.paid || exists == (command.Kind == placed):
			return fmt.Errorf("%s cannot become %s", command.Order, command.Kind)
		}
		command.Cents = o.cents
		body, err := json.Marshal(command)
		if err != nil {
			return err
		}
		receipt, err := s.broker.Commit(ctx, mq.Batch{Publish: []mq.Message{{Topic: "order", Key: command.Order, Body: body, IfNewest: &o.position}}})
		if err == nil { // the client's next command must see this write
			return s.projection.Await(ctx, receipt.Published[0].Partition, receipt.Published[0].Position)
		}
		if errors.Is(err, mq.ErrConflict) {
			s.conflicts.Add(1)
			err = s.catchUp(ctx, s.projection)
		}
		if err != nil {
			return err
		}
	}
}

// catchUp waits until a task has all events that the log has now.
func (s *shop) catchUp(ctx context.Context, t *task) error {
	info, err := s.broker.Inspect(ctx, eventLog.Name)
	for i := 0; err == nil && i < len(info.Partitions); i++ {
		err = t.Await(ctx, i, info.Partitions[i].End-1)
	}
	return err
}
