package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/replication/stream"
	"github.com/coterie-go/coterie/replication/wal"
)

type shop struct {
	dir                 string
	broker              mq.Broker
	projection, reports *task
	orders              stream.State[string, order]
	conflicts           atomic.Int64
}

type task struct {
	*stream.Task
	journal *wal.Log
}

func (t *task) close() error { return errors.Join(t.Close(), t.journal.Close()) }

// source reads one partition. If retention has removed the next event, the mq.TruncatedError stops the task.
// To let a new task begin at the oldest record that is left, read from 0 while After is 0.
func (s *shop) source(partition int) stream.Source[event] {
	read := func(ctx context.Context, r stream.Read) ([]stream.Event[event], error) {
		records, err := s.broker.Read(ctx, mq.Read{Log: eventLog.Name, Partition: partition, From: r.After + 1, Max: r.Max, Wait: r.Wait})
		events := make([]stream.Event[event], len(records))
		for i, record := range records {
			events[i].Position, events[i].Logged = record.Position, record.Time
			if err := json.Unmarshal(record.Body, &events[i].Value); err != nil {
				return events[:i], err
			}
		}
		return events, err
	}
	return stream.Source[event]{Name: fmt.Sprint(eventLog.Name, "/", partition), Read: read}
}

// publish is a sink. The broker knows the numbers of the producer, so it drops the repeats after a crash.
func (s *shop) publish(ctx context.Context, outputs []stream.Output[string]) error {
	var messages []mq.Message
	for _, o := range outputs {
		messages = append(messages, mq.Message{Topic: "report", Body: []byte(o.Value), Producer: "reports", Number: o.Number, Previous: o.Number - 1})
	}
	return mq.Publish(ctx, s.broker, messages...)
}

func (s *shop) start(cfg stream.Config[event]) (t *task, err error) {
	for partition := range eventLog.Partitions {
		cfg.Sources = append(cfg.Sources, s.source(partition))
	}
	t = new(task)
	if t.journal, err = wal.Open(wal.Config{Dir: filepath.Join(s.dir, cfg.Name, "journal")}); err != nil {
		return nil, err
	}
	cfg.Journal = t.journal
	if cfg.Snapshots, err = wal.OpenSnapshots(filepath.Join(s.dir, cfg.Name, "snapshots")); err == nil {
		t.Task, err = stream.Start(cfg)
	}
	if err != nil {
		return nil, errors.Join(err, t.journal.Close())
	}
	return t, nil
}

func (s *shop) startProjection(ctx context.Context) (err error) {
	s.projection, err = s.start(stream.Config[event]{
		Name: "projection", Parts: map[string]stream.Part{"orders": &s.orders},
		Build: func(events *stream.Flow[stream.Event[event]]) {
			events.Each(func(e stream.Event[event]) {
				o, _ := s.orders.Get(e.Value.Order)
				s.orders.Set(e.Value.Order, o.apply(e))
			})
		},
	})
	if err != nil {
		return err
	}
	return s.catchUp(ctx, s.projection)
}

func (s *shop) startReports() (err error) {
	const wait, idle = 20 * time.Second, time.Second
	at, byOrder := func(e event) time.Time { return e.At }, func(e event) string { return e.Order }
	revenue := stream.Window[event, string, int]{
		Assign: stream.Tumbling(time.Minute), Time: at, Key: func(e event) string { return e.Kind }, Wait: wait, Idle: idle,
		Add: func(cents int, e event) int { return cents + e.Cents },
	}
	invoices := revenue // the items of an order have one time, so they meet in one window
	invoices.Assign, invoices.Key = stream.Tumbling(time.Second), byOrder
	alerts := stream.Pattern[event, string]{
		Steps:  stream.Times(3, stream.Is(func(e event) bool { return e.Kind == failed })),
		Within: time.Minute, Time: at, Key: byOrder, Wait: wait, Idle: idle,
	}
	sink := &stream.Sink[string]{Send: s.publish, Max: 1000} // so many reports must fit into mq.MaxBatchBytes
	s.reports, err = s.start(stream.Config[event]{
		Name: "reports", Parts: map[string]stream.Part{"sink": sink},
		Build: func(logged *stream.Flow[stream.Event[event]]) {
			events := stream.Map(logged, func(e stream.Event[event]) event { return e.Value })
			revenue.On(events, "revenue").Each(func(p stream.Pane[string, int]) {
				if p.Key == paid {
					sink.Emit(fmt.Sprint("revenue ", p.Start.Format("15:04 "), p.Value))
				}
			})
			alerts.On(events, "alerts").Each(func(m stream.Match[event, string]) { sink.Emit("alert " + m.Key) })
			items := stream.FlatMap(events, func(e event, emit func(event)) error {
				for _, price := range e.Prices {
					emit(event{Order: e.Order, At: e.At, Cents: price})
				}
				return nil
			})
			invoices.On(items, "invoices").Each(func(p stream.Pane[string, int]) { sink.Emit(fmt.Sprint("invoice ", p.Key, " ", p.Value)) })
		},
	})
	return err
}
