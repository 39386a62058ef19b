package stream_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/coterie-go/coterie/replication/stream"
	"github.com/coterie-go/coterie/transport/host"
)

// Entry is a payment, or a rule that sets the limit for payments.
type Entry struct {
	Second int64
	Cents  int
	Rule   bool
}

// entries is a log. Each Task has its own position in it.
func entries(name string, all ...Entry) stream.Source[Entry] {
	return stream.Source[Entry]{Name: name, Read: func(_ context.Context, r stream.Read) ([]stream.Event[Entry], error) {
		if r.After == uint64(len(all)) {
			return nil, stream.ErrEnd
		}
		return []stream.Event[Entry]{{Value: all[r.After], Stamp: stream.Stamp{Position: r.After + 1}}}, nil
	}}
}

// startChecker collects the payments of one partition that are over the limit of their time.
func startChecker(rules, partition stream.Source[Entry], alerts *stream.Value[[]int]) (*stream.Task, error) {
	// A Task reads its sources concurrently. A pattern of one step sorts their events by time.
	inOrder := stream.Pattern[Entry, bool]{
		Steps:      stream.Is(func(Entry) bool { return true }),
		Within:     time.Second,
		Time:       func(e Entry) time.Time { return time.Unix(e.Second, 0) },
		Key:        func(e Entry) bool { return e.Rule },
		Skip:       time.Second,      // a live log of rules is mostly silent
		Wait:       10 * time.Second, // the time that a new rule has to reach its log
		MaxPartial: 10_000_000,       // in a replay, many payments come before Skip has passed
	}
	var limit stream.Value[int]
	return stream.Start(stream.Config[Entry]{
		Name: partition.Name, Sources: []stream.Source[Entry]{rules, partition},
		Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
		Parts: map[string]stream.Part{"limit": &limit, "alerts": alerts},
		Build: func(events *stream.Flow[stream.Event[Entry]]) {
			values := stream.Map(events, func(e stream.Event[Entry]) Entry { return e.Value })
			inOrder.On(values, "sorted").Each(func(m stream.Match[Entry, bool]) {
				if e := m.Events[0]; e.Rule {
					limit.Set(e.Cents)
				} else if e.Cents > limit.Get() {
					alerts.Set(append(alerts.Get(), e.Cents))
				}
			})
		},
	})
}

// One Task runs for each partition, and all tasks read the same log of rules. They could run on different machines.
func Example_parallelTasks() {
	rules := entries("rules", Entry{Second: 0, Cents: 500, Rule: true}, Entry{Second: 60, Cents: 100, Rule: true})
	partitions := []stream.Source[Entry]{
		entries("north", Entry{Second: 10, Cents: 200}, Entry{Second: 70, Cents: 300}),
		entries("south", Entry{Second: 20, Cents: 900}, Entry{Second: 80, Cents: 150}),
	}
	alerts := make([]stream.Value[[]int], len(partitions))
	var tasks []*stream.Task
	for i, partition := range partitions {
		task, err := startChecker(rules, partition, &alerts[i])
		if err != nil {
			log.Fatal(err)
		}
		tasks = append(tasks, task)
	}
	for i, task := range tasks {
		<-task.Done()
		fmt.Println(partitions[i].Name, alerts[i].Get(), task.Close())
	}
	// Output:
	// north [300] <nil>
	// south [900 150] <nil>
}
