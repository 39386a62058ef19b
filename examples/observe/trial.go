package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/load"
	"github.com/coterie-go/coterie/transport/metrics"
	"github.com/coterie-go/coterie/transport/rpc/spans"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/live"
)

// The objective: 95% of the writes succeed within 300 ms.
const (
	target      = 0.95
	goodLatency = 300 * time.Millisecond
)

// trial is a cluster under faults.
type trial struct {
	cluster
	faults    *live.Faults
	objective atomic.Pointer[metrics.Objective] // the objective of the current run
}

func run() (err error) {
	if *duration < time.Second || *duration > 30*time.Second { // A longer run would evict its first spans and messages.
		return fmt.Errorf("-duration is %v; it must be from 1s to 30s", *duration)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	c := new(trial)
	// The default of MaxDown, a minority, would reject the second run.
	healthy := func() error { return c.objective.Load().Err() }
	if c.faults, err = live.NewFaults(live.Config{Seed: 1, Nodes: ids, Targets: ids, MaxDown: 2, Healthy: healthy}); err != nil {
		return err
	}
	defer c.close()
	if err := errors.Join(c.start(ctx, c.faults), metrics.Add(&c.set, "faults", nil, c.faults.Metrics)); err != nil {
		return err
	}
	if err := c.serveMetrics(*listen); err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{c.breakMinority, c.breakMajority, c.verify} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if *serve {
		<-ctx.Done()
	}
	return nil
}

func (c *trial) breakMinority(ctx context.Context) error {
	length := *duration
	if *short {
		length = 4 * time.Second
	}
	leader := c.leader()
	follower := (leader + 1) % len(ids)
	fmt.Printf("\nRun 1: the leader %s is cut off, and later %s has a slow disk.\n", ids[leader], ids[follower])
	slow := &sim.Disk{Sync: sim.Fixed(30 * time.Millisecond)}
	report, err := c.experiment(ctx, "minority", length, sim.Schedule{
		{At: length * 4 / 10, Duration: length / 4, Kind: sim.FaultPartition, Nodes: []coterie.NodeID{ids[leader]}},
		{At: length * 7 / 10, Duration: length / 4, Kind: sim.FaultDisk, Nodes: []coterie.NodeID{ids[follower]}, Disk: slow},
	})
	if errors.Is(err, live.ErrUnhealthy) {
		fmt.Println("The error budget stopped this run early, after a long election or on a busy machine:", err)
	} else if err != nil {
		return err
	}
	c.printSlowestCall()
	return c.writeDiagram(report)
}

func (c *trial) breakMajority(ctx context.Context) error {
	const length = 20 * time.Second
	fmt.Printf("\nRun 2: b and c are each cut off for %v, unless the error budget stops the run.\n", length)
	_, err := c.experiment(ctx, "majority", length, sim.Schedule{
		{Duration: length, Kind: sim.FaultPartition, Nodes: []coterie.NodeID{"b"}},
		{Duration: length, Kind: sim.FaultPartition, Nodes: []coterie.NodeID{"c"}},
	})
	if !errors.Is(err, live.ErrUnhealthy) {
		return errors.Join(errors.New("the error budget did not stop the run"), err)
	}
	fmt.Println("stopped:", err)
	return nil
}

// experiment plays a schedule under load, with a fresh error budget.
func (c *trial) experiment(ctx context.Context, name string, length time.Duration, schedule sim.Schedule) (live.Report, error) {
	var report live.Report
	objective, err := metrics.NewObjective(target, time.Hour)
	if err != nil {
		return report, err
	}
	if err := metrics.Add(&c.set, "objective", metrics.Labels{"run": name}, objective.Metrics); err != nil {
		return report, err
	}
	c.objective.Store(objective)

	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		report, err = c.faults.Run(ctx, schedule)
		return err
	})
	group.Go(func() error {
		cfg := load.Config{Rate: 500, Duration: length, Timeout: time.Second, Progress: c.newTable(objective)}
		_, err := load.Run(ctx, cfg, func(ctx context.Context) error {
			start := time.Now()
			err := c.client.write(ctx)
			objective.Record(err == nil && time.Since(start) <= goodLatency)
			return err
		})
		return err
	})
	err = group.Wait()
	return report, err
}

// verify reads on every node. A node that is still cut off cannot answer.
func (c *trial) verify(ctx context.Context) error {
	if left := c.faults.Active(); len(left) > 0 {
		return fmt.Errorf("faults are left: %v", left)
	}
	for _, n := range c.nodes {
		var missing []byte
		err := retry(ctx, func(ctx context.Context) (err error) {
			missing, err = n.raft.Read(ctx, c.client.acknowledged)
			return err
		})
		if err != nil {
			return fmt.Errorf("node %s does not answer after the healing: %w", n.id, err)
		}
		if len(missing) > 0 {
			return fmt.Errorf("node %s has lost %d acknowledged writes", n.id, len(missing)/keySize)
		}
	}
	fmt.Printf("\nAll %d acknowledged writes are on every node, and no fault is left.\n", len(c.client.acknowledged)/keySize)
	return nil
}

func round(d time.Duration) time.Duration { return d.Round(10 * time.Microsecond) }

// newTable prints the head of a table, and returns the function that prints a row.
func (c *trial) newTable(objective *metrics.Objective) func(load.Report) {
	fmt.Println("second  writes/s  errors       p50       p99  budget  fault")
	var elapsed time.Duration
	return func(r load.Report) {
		elapsed += r.Elapsed
		var faults []string
		for _, fault := range c.faults.Active() {
			faults = append(faults, fault.String())
		}
		fmt.Printf("%6.1f %9.0f %7d %9v %9v %6.0f%%  %s\n", elapsed.Seconds(), r.Rate(), r.Errors+r.Dropped,
			round(r.Latency.Quantile(0.5)), round(r.Latency.Quantile(0.99)), 100*objective.Budget(), strings.Join(faults, ", "))
	}
}

func (c *trial) printSlowestCall() {
	all := c.client.recorder.Spans()
	if len(all) == 0 {
		return
	}
	slowest := slices.MaxFunc(all, func(a, b spans.Span) int { return cmp.Compare(a.Duration, b.Duration) })
	for _, n := range c.nodes {
		all = append(all, n.recorder.Spans()...)
	}
	fmt.Printf("\nThe critical path of the slowest call, %v:\n", round(slowest.Duration))
	for _, step := range spans.CriticalPath(all, slowest.Trace) {
		fmt.Printf("%10v %s%s on %s  %.70s\n", round(step.Self), strings.Repeat("  ", step.Depth), step.Method, step.Node,
			strings.ReplaceAll(step.Error, "\n", "; "))
	}
}

func (c *trial) writeDiagram(report live.Report) error {
	c.nodes[0].capture.AddFaults(report)
	var records bytes.Buffer
	for _, n := range c.nodes {
		if err := n.capture.WriteJSON(&records); err != nil {
			return err
		}
	}
	trace, err := live.Merge(&records)
	if err != nil {
		return err
	}
	var file *os.File
	if *diagram == "" {
		file, err = os.CreateTemp("", "observe-*.html")
	} else {
		file, err = os.Create(*diagram)
	}
	if err != nil {
		return err
	}
	fmt.Println("diagram:", file.Name())
	return errors.Join(trace.WriteHTML(file), file.Close())
}
