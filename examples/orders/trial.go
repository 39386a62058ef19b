package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"reflect"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/replication/stream"
)

const published = "all reports are published" // a kill at this line makes the task send its last outputs again

func run(dir string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if dir != "" {
		return serve(ctx, filepath.Join(dir, "orders.data"))
	}
	if dir, err = os.MkdirTemp("", "orders"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	for _, fatal := range []string{"150 commands", "300 commands", published, "no kill"} {
		alive, kill := context.WithCancel(ctx)
		defer kill()
		p, err := trial.Start(alive, os.Stderr, func(line string) {
			if fmt.Println(line); line == fatal {
				kill()
			}
		}, "-dir", dir)
		if err != nil {
			return err
		}
		if err := p.Wait(); alive.Err() == nil {
			return err
		}
		fmt.Println("killed; the clients repeat their commands")
	}
	return ctx.Err()
}

// script returns the commands in the order of their arrival. The last order only shows that time has passed.
func script() (commands []event) {
	random, opening := rand.New(rand.NewPCG(1, 2)), time.Date(2020, 1, 1, 9, 0, 0, 0, time.UTC)
	for i := range 200 {
		name, at := fmt.Sprint("order-", i), opening.Add(time.Duration(3*i)*time.Second)
		if i > 100 && eventLog.PartitionOf(name) == 2 {
			continue
		}
		commands = append(commands, event{Order: name, Kind: placed, At: at, Prices: random.Perm(100)[:1+i%4]})
		for _, kind := range append(slices.Repeat([]string{failed}, random.IntN(4)), paid) {
			at = at.Add(time.Duration(11+random.IntN(30)) * time.Second)
			commands = append(commands, event{Order: name, Kind: kind, At: at})
		}
	}
	slices.SortStableFunc(commands, func(a, b event) int { return a.At.Compare(b.At) })
	for i := range commands {
		commands[i].ID, commands[i].At = i, commands[i].At.Add(-time.Duration(random.IntN(11))*time.Second)
	}
	return append(commands, event{Order: "last", Kind: placed, At: opening.Add(time.Hour), Prices: []int{1}})
}

func serve(ctx context.Context, dir string) error {
	store, _ := mq.New(mq.Config{}) // the defaults are valid
	node, err := raft.Start(raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Dir: filepath.Join(dir, "log"), StateMachine: store})
	if err != nil {
		return err
	}
	broker, _ := mq.NewClient(mq.ClientConfig{Replica: mq.Watchable(node, store)}) // only a nil Replica fails
	s, reports := &shop{dir: dir, broker: broker}, mq.Log{Name: "reports", Topics: []string{"report"}}
	if err := cmp.Or(broker.Declare(ctx, eventLog), broker.Declare(ctx, reports), s.startProjection(ctx), s.startReports()); err != nil {
		return err
	}
	for i, command := range script() {
		var clicks errgroup.Group
		for range 2 {
			clicks.Go(func() error { return s.execute(ctx, command) })
		}
		// The script is far faster than real time, so even a short lag of the reports would count as a long delay.
		if err := cmp.Or(clicks.Wait(), s.catchUp(ctx, s.reports)); err != nil {
			return err
		}
		if i > 0 && i%150 == 0 {
			fmt.Println(i, "commands")
		}
	}
	if err := cmp.Or(trial.Until(ctx, func() error { return s.audit(ctx) }), s.projection.close()); err != nil {
		return err
	}
	fmt.Println(published)
	fmt.Println(s.conflicts.Load(), "commands were decided again after a conflict; the projection is deleted and rebuilt")
	trash := filepath.Join(dir, "trash") // the rename takes the journal and the snapshots away together
	if err := cmp.Or(os.RemoveAll(trash), os.Rename(filepath.Join(dir, "projection"), trash), os.RemoveAll(trash), s.startProjection(ctx)); err != nil {
		return err
	}
	return errors.Join(s.audit(ctx), s.projection.close(), s.reports.close(), node.Close())
}

// batchCount computes all results from all events at once.
func batchCount(events []stream.Event[event]) (orders map[string]order, reports []string) {
	orders, revenue, failures := map[string]order{}, map[string]int{}, map[string][]time.Time{}
	for _, logged := range events {
		e := logged.Value
		switch orders[e.Order] = orders[e.Order].apply(logged); e.Kind {
		case placed:
			reports = append(reports, fmt.Sprint("invoice ", e.Order, " ", orders[e.Order].cents))
		case paid:
			revenue[e.At.Format("15:04 ")] += orders[e.Order].cents
		case failed:
			if failures[e.Order] = append(failures[e.Order], e.At); len(failures[e.Order]) == 3 && e.At.Sub(failures[e.Order][0]) < time.Minute {
				reports = append(reports, "alert "+e.Order)
			}
		}
	}
	for minute, cents := range revenue {
		reports = append(reports, fmt.Sprint("revenue ", minute, cents))
	}
	return orders, reports
}

func (s *shop) audit(ctx context.Context) error {
	records, err := s.broker.Read(ctx, mq.Read{Log: "reports", Max: mq.MaxBatch})
	var events []stream.Event[event]
	for partition := range eventLog.Partitions {
		more, readErr := s.source(partition).Read(ctx, stream.Read{Max: mq.MaxBatch})
		events, err = append(events, more...), cmp.Or(err, readErr)
	}
	var projected map[string]order
	if err := cmp.Or(err, s.reports.Err(), s.projection.View(func() { projected = maps.Collect(s.orders.All()) })); err != nil {
		return errors.Join(trial.ErrBroken, err)
	}
	var got []string
	for _, r := range records {
		got = append(got, string(r.Body))
	}
	orders, want := batchCount(events)
	closed := func(reports []string) []string { // the window of the last order may be open
		return slices.DeleteFunc(slices.Sorted(slices.Values(reports)), func(r string) bool { return r == "invoice last 1" })
	}
	got, want = closed(got), closed(want)
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			return fmt.Errorf("a report says %q, and the batch count says %q", got[i], want[i])
		}
	}
	if same := reflect.DeepEqual(orders, projected); !same || len(events) != len(script()) || len(got) != len(want) {
		return fmt.Errorf("%d of %d events, %d of %d reports, equal projection: %v", len(events), len(script()), len(got), len(want), same)
	}
	fmt.Printf("%d orders and %d reports equal the batch count: %q, %q, %q, ...\n", len(orders), len(got), got[0], got[len(got)/2], got[len(got)-1])
	return nil
}
