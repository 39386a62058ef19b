package consistencytest

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/live"
)

// A run has several hundred writes. With a log of this many entries, a restart restores a snapshot, and a long fault
// makes a node fetch one.
const (
	shortestLog = 5
	longestLog  = 50
)

// run is one cluster with its clients and faults.
type run[N io.Closer, S, In, Out any] struct {
	seed     uint64
	ids      []coterie.NodeID
	schedule sim.Schedule
	cluster  *cluster[N]
	clients  *clients[N, S, In, Out]

	// A run that hangs is described while its goroutines live.
	mu       sync.Mutex    // guards the fields below
	began    time.Time     // the start of the history's clock
	faultsAt time.Duration // the start of the schedule on that clock; 0 before
	opened   []string      // the nodes that have opened a snapshot, with the times
}

func newRun[N io.Closer, S, In, Out any](cfg ServiceConfig[N, S, In, Out], seed uint64, dir string) *run[N, S, In, Out] {
	random := rand.New(rand.NewPCG(seed, 0))
	r := &run[N, S, In, Out]{seed: seed}
	r.cluster = &cluster[N]{startNode: cfg.Start, dir: dir, opened: r.noteOpened, machines: map[coterie.NodeID]*machine[N]{}}
	r.cluster.logEntries = shortestLog + random.IntN(longestLog-shortestLog+1)
	for i := range cfg.Nodes {
		id := coterie.NodeID(rune('a' + i))
		r.ids = append(r.ids, id)
		r.cluster.machines[id] = &machine[N]{}
	}
	r.schedule = drawFaults(random, r.ids)
	r.clients = &clients[N, S, In, Out]{cfg: cfg, random: random}
	return r
}

// play runs the cluster from its first start to its last Close. It must run in a bubble.
func (r *run[N, S, In, Out]) play() error {
	ctx, fail := context.WithCancelCause(context.Background())
	faults, err := live.NewFaults(live.Config{
		Seed: r.seed, Nodes: r.ids, Targets: r.ids, MaxDown: len(r.ids), Crash: r.cluster.crash, Restart: r.cluster.start,
		CallbackTimeout: 2 * virtualLimit, // the bubble reports a callback that hangs, with its stack
	})
	if err != nil {
		fail(err)
		return err
	}
	r.cluster.faults = faults
	r.cluster.network = transport.NewNetwork(transport.NetworkConfig{})
	r.cluster.fail = fail

	calling, stopCalling := context.WithCancel(ctx)
	var machines []*machine[N]
	for _, id := range r.ids {
		machines = append(machines, r.cluster.machines[id])
	}
	r.mu.Lock()
	r.began = r.clients.start(calling, machines, fail)
	r.mu.Unlock()
	if err := r.playPhases(ctx); err != nil {
		fail(err)
	}
	stopCalling()
	r.cluster.stop()
	r.clients.calls.Wait()
	return context.Cause(ctx)
}

func (r *run[N, S, In, Out]) playPhases(ctx context.Context) error {
	for _, id := range r.ids {
		if err := r.cluster.start(ctx, id); err != nil {
			return err
		}
	}
	if err := r.clients.awaitProgress(ctx); err != nil {
		return fmt.Errorf("before the first fault, %w", err)
	}
	r.mu.Lock()
	r.faultsAt = time.Since(r.began)
	r.mu.Unlock()
	if _, err := r.cluster.faults.Run(ctx, r.schedule); err != nil {
		return err
	}
	if err := r.clients.awaitProgress(ctx); err != nil {
		return fmt.Errorf("after the last fault, %w", err)
	}
	return nil
}

func (r *run[N, S, In, Out]) noteOpened(id coterie.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.opened = append(r.opened, fmt.Sprintf("%s at %v", id, time.Since(r.began).Truncate(time.Millisecond)))
}

// describe lists the clients, the faults and the opened snapshots, on the clock of the history.
func (r *run[N, S, In, Out]) describe() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var text strings.Builder
	var ranges []string
	for i, id := range r.ids {
		first := (i + 1) * clientNumbers
		ranges = append(ranges, fmt.Sprintf("%d to %d at %s", first, first+clientNumbers-1, id))
	}
	fmt.Fprintf(&text, "clients: %s\n", strings.Join(ranges, ", "))
	if len(r.opened) > 0 {
		fmt.Fprintf(&text, "snapshots opened, to restore or to send: %s\n", strings.Join(r.opened, ", "))
	}
	if r.faultsAt == 0 {
		return text.String() + "faults: none had begun"
	}
	schedule := slices.Clone(r.schedule)
	for i := range schedule {
		schedule[i].At += r.faultsAt
	}
	return text.String() + "faults of this seed:\n" + schedule.String()
}
