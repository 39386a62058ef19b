package live

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport/sim"
)

// Config configures Faults.
type Config struct {
	Seed    uint64           // seeds the losses and delays
	Nodes   []coterie.NodeID // all nodes of the cluster; required
	Targets []coterie.NodeID // the nodes that faults may touch; required
	Remote  []coterie.NodeID // targets whose own Faults plays the same schedule, as in another process; default none
	MaxDown int              // nodes that faults of any kind may touch at once; default the largest minority of Nodes

	// Healthy, if set, is called before the first fault and then every CheckInterval. Its first error ends the run.
	// Run does not wait for a call that is in progress at the end.
	Healthy       func() error
	CheckInterval time.Duration // default 100 ms

	// Crash stops a node, and Restart starts it with new wrappers. Set both or neither. They are called for a sim.FaultCrash,
	// and after a sim.FaultFull that made a Journal fail. Restart also follows a Crash that returned an error.
	// The schedule waits for them, and the node's disk has no fault meanwhile. Only CallbackTimeout cancels their context.
	Crash, Restart func(ctx context.Context, node coterie.NodeID) error

	// CallbackTimeout bounds each call of Healthy, Crash and Restart. A longer call counts as an error. Default 30 s.
	CallbackTimeout time.Duration
}

func (c Config) validate() error {
	v := valid.New("live: Config.", checkNodes("Config.Nodes", c.Nodes), checkNodes("Config.Targets", c.Targets))
	if unknown := outside(slices.Concat(c.Targets, c.Remote), c.Nodes); len(unknown) > 0 {
		v.Fail("Targets or Config.Remote: %w %q", sim.ErrUnknownNode, unknown)
	}
	v.Refuse(c.MaxDown < 0, "MaxDown is %d; it must not be negative", c.MaxDown)
	v.Refuse(c.CheckInterval < 0 || c.CallbackTimeout < 0, "CheckInterval and Config.CallbackTimeout must not be negative")
	v.Refuse((c.Crash == nil) != (c.Restart == nil), "Crash and Config.Restart must be set together")
	return v.Err()
}

func checkNodes(field string, nodes []coterie.NodeID) error {
	switch {
	case len(nodes) == 0:
		return fmt.Errorf("live: %s is required", field)
	case slices.Contains(nodes, "") || len(distinct(nodes)) < len(nodes):
		return fmt.Errorf("live: %s has an empty or repeated id: %q", field, nodes)
	}
	return nil
}

// distinct returns a sorted copy without repetitions.
func distinct(nodes []coterie.NodeID) []coterie.NodeID {
	return slices.Compact(slices.Sorted(slices.Values(nodes)))
}

// outside returns the nodes that are not in the group.
func outside(nodes, group []coterie.NodeID) []coterie.NodeID {
	return slices.DeleteFunc(slices.Clone(nodes), func(id coterie.NodeID) bool { return slices.Contains(group, id) })
}

// Faults injects faults into one node, or into several nodes of one process. It is safe for concurrent use.
type Faults struct {
	cfg     Config
	state   atomic.Pointer[state] // nil without a fault
	running atomic.Bool

	begun, lost, delayed, duplicated, slowWrites, failedWrites atomic.Uint64

	mu         sync.Mutex
	transports []coterie.NodeID        // nodes with a wrapped transport, the latest last
	disks      []coterie.NodeID        // nodes with a wrapped Journal or Snapshots; "" stands for the only node
	implied    map[string]bool         // "Journal" or "Snapshots" was called since the latest Transport
	ambiguous  bool                    // a Journal or Snapshots did not follow a Transport of its own
	failed     map[coterie.NodeID]bool // a full disk made the node's Journal fail in this run
}

// NewFaults returns Faults that inject nothing until Run. The error names the wrong fields of Config.
func NewFaults(cfg Config) (*Faults, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.Nodes, cfg.Targets, cfg.Remote = distinct(cfg.Nodes), distinct(cfg.Targets), distinct(cfg.Remote)
	cfg.MaxDown = cmp.Or(cfg.MaxDown, (len(cfg.Nodes)-1)/2)
	cfg.CheckInterval = cmp.Or(cfg.CheckInterval, 100*time.Millisecond)
	cfg.CallbackTimeout = cmp.Or(cfg.CallbackTimeout, 30*time.Second)
	return &Faults{cfg: cfg, implied: map[string]bool{}, failed: map[coterie.NodeID]bool{}}, nil
}

// Active returns the faults that hold now, the oldest first.
func (f *Faults) Active() (active sim.Schedule) {
	for _, each := range f.state.Load().all() {
		active = append(active, each.Fault)
	}
	return active
}

// Metrics counts the effects of all runs of a Faults.
type Metrics struct {
	Active       int    `help:"Faults that are in effect."`
	Begun        uint64 `help:"Faults that have begun."`
	Lost         uint64 `help:"Messages that a fault has dropped."`
	Delayed      uint64 `help:"Messages that a fault has delayed."`
	Duplicated   uint64 `help:"Messages that a fault has repeated."`
	SlowWrites   uint64 `help:"Writes that waited for a slow or stalled disk."`
	FailedWrites uint64 `help:"Writes that met a full disk."`
}

// Metrics returns the counters.
func (f *Faults) Metrics() Metrics {
	return Metrics{
		Active: len(f.state.Load().all()), Begun: f.begun.Load(), Lost: f.lost.Load(), Delayed: f.delayed.Load(),
		Duplicated: f.duplicated.Load(), SlowWrites: f.slowWrites.Load(), FailedWrites: f.failedWrites.Load(),
	}
}
