package trial

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/load"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/live"
)

// ErrBroken marks a broken promise, which ends a trial. Any other error of a check only counts as an outage.
var ErrBroken = errors.New("broken promise")

// Order is the faults of one node. It replaces the earlier Order, so the zero value heals the node.
type Order struct {
	Faults sim.Schedule  // for Node.Faults
	Stress time.Duration // for so long the node has a busy loop, and a memory limit that keeps its collector running
}

// Tell gives an Order to a node, and returns when the faults without a delay have begun.
func (c *Cluster) Tell(i int, o Order) error {
	if err := json.NewEncoder(c.children[i].Input).Encode(o); err != nil {
		return err
	}
	result := "the process has ended"
	select {
	case result = <-c.children[i].obeyed:
	case <-c.children[i].Done:
	}
	if result != "<nil>" {
		return fmt.Errorf("trial: node %s: %s", c.Nodes[i].ID, result)
	}
	return nil
}

// Cut parts a node from its Peers until the next Order. Clients still reach it.
func (c *Cluster) Cut(i int) error {
	return c.Tell(i, Order{Faults: sim.Schedule{{Kind: sim.FaultPartition, Nodes: []coterie.NodeID{c.Nodes[i].ID}, Duration: time.Hour}}})
}

// obey plays the orders from the standard input. It ends the process with that input, so no node outlives its trial.
func obey(faults *live.Faults) {
	heal := func() {}
	for orders := json.NewDecoder(os.Stdin); ; {
		var o Order
		if orders.Decode(&o) != nil {
			os.Exit(0)
		}
		heal()
		ctx, cancel := context.WithCancelCause(context.Background())
		var running sync.WaitGroup
		heal = func() { cancel(nil); running.Wait() }
		due := faults.Metrics().Begun + uint64(len(slices.DeleteFunc(slices.Clone(o.Faults), func(f sim.Fault) bool { return f.At > 0 })))
		running.Go(func() {
			if _, err := faults.Run(ctx, o.Faults); err != nil {
				cancel(err)
			}
		})
		if o.Stress > 0 {
			limit := debug.SetMemoryLimit(1 << 20)
			running.Go(func() {
				for end := time.Now().Add(o.Stress); ctx.Err() == nil && time.Now().Before(end); {
					continue // the busy loop
				}
				debug.SetMemoryLimit(limit)
			})
		}
		for ctx.Err() == nil && faults.Metrics().Begun < due {
			time.Sleep(time.Millisecond)
		}
		fmt.Println("obeyed", context.Cause(ctx))
	}
}

// Disturb kills, pauses, cuts off and stresses one node after another, each for a time. The Seed chooses the order and the nodes.
// Meanwhile Disturb calls steady 100 times a second, concurrently. After each fault steady must pass again.
func (c *Cluster) Disturb(ctx context.Context, each time.Duration, steady func(context.Context) error) error {
	heal := func(i int) error { return c.Tell(i, Order{}) }
	faults := []struct {
		name       string
		begin, end func(int) error
	}{
		{"killed", func(i int) error { c.Kill(i); return nil }, func(i int) error { return c.Restart(ctx, i) }},
		{"paused", func(i int) error { return c.children[i].Freeze() }, func(i int) error { return c.children[i].Thaw() }},
		{"cut off", c.Cut, heal},
		{"stressed", func(i int) error { return c.Tell(i, Order{Stress: each}) }, heal},
	}
	during, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	random := rand.New(rand.NewPCG(c.Seed, 0))
	for _, kind := range random.Perm(len(faults)) {
		fault, i := faults[kind], random.IntN(len(c.Nodes))
		if err := fault.begin(i); err != nil {
			return err
		}
		report, err := load.Run(during, load.Config{Rate: 100, Duration: each, Timeout: each / 2}, func(ctx context.Context) error {
			err := steady(ctx)
			if errors.Is(err, ErrBroken) {
				stop(err)
			}
			return err
		})
		fmt.Printf("node %s %s: %d of %d checks failed\n", c.Nodes[i].ID, fault.name, report.Errors, report.Calls)
		if err := cmp.Or(context.Cause(during), err, fault.end(i), Until(during, func() error { return steady(during) })); err != nil {
			return err
		}
	}
	return nil
}
