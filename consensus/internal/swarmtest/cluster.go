// Package swarmtest holds the parts that the simulations of consensus protocols share. These are a world generated from a
// seed, clients with recorded histories, and faults for a while with progress afterwards.
// The tests of a protocol supply its nodes and its invariants.
package swarmtest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// Options are one run's.
type Options struct {
	Nodes    int
	Seed     uint64
	Length   time.Duration // the length of the phase with faults
	Rate     float64       // calls of Protocol.Write in a second
	ReadRate float64       // calls of Protocol.Read in a second
	Link     *sim.Link     // nil is a link without faults
	Disk     *sim.Disk     // nil is a disk without faults
	Drift    float64       // the drift of clocks, in parts per million
	NoFaults bool          // only the test itself causes faults
	Trace    *sim.Trace

	ExtraFaults []sim.FaultKind // the kinds of faults beside sim.FaultKinds
	MaxPayload  int             // the limit of the transport, see Limit; 0 is none
}

// DrawWeather generates links and disks: half of the time healthy ones.
func (o *Options) DrawWeather(r *rand.Rand) {
	if r.IntN(2) == 0 {
		o.Link = &sim.Link{Loss: 0.15 * r.Float64(), Duplicate: 0.1 * r.Float64(), Reorder: 0.2 * r.Float64()}
	}
	if r.IntN(2) == 0 {
		o.Disk = &sim.Disk{Slow: 0.2 * r.Float64(), Crash: 0.01 * r.Float64(), SlowFactor: 5}
	}
}

// Cluster is a world of nodes and their clients.
type Cluster struct {
	*sim.World
	IDs       []coterie.NodeID // a, b, c ...
	Rand      *rand.Rand       // the clients' source of randomness
	Registers Registers        // the registers that clients write and read
	Acked     int              // writes that clients know to be done

	o       Options
	foreign []coterie.NodeID // the nodes of AddForeigners
	fail    error
}

// New makes a world without nodes.
func New(o Options) *Cluster {
	cfg := sim.Config{Seed: o.Seed, Trace: o.Trace, MaxDrift: o.Drift}
	if o.Link != nil {
		cfg.Link = *o.Link
	}
	if o.Disk != nil {
		cfg.Disk = *o.Disk
	}
	w, err := sim.New(cfg)
	if err != nil {
		panic(err)
	}
	c := &Cluster{World: w, Rand: rand.New(rand.NewPCG(o.Seed, 77)), Registers: Registers{now: w.Now}, o: o}
	for i := range o.Nodes {
		c.IDs = append(c.IDs, coterie.NodeID(rune('a'+i)))
	}
	return c
}

// AddNode adds a node. Each of its incarnations comes from start, with a seed of its own.
func (c *Cluster) AddNode(id coterie.NodeID, start func(seed uint64) (Fitter, sim.App)) {
	err := c.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
		core, app := start(c.o.Seed*1000003 + incarnation*7919 + xxhash.Sum64String(string(id)))
		return c.o.Limit(core), app
	}})
	if err != nil {
		panic(err)
	}
}

// Call is sim.World.Do for a node of AddNode.
func Call[C coterie.Core](c *Cluster, id coterie.NodeID, f func(now time.Time, core C)) error {
	return c.Do(id, func(now time.Time, core coterie.Core) { f(now, Unwrap[C](core)) })
}

// Broken notes what an application or a client has found wrong. The first counts.
func (c *Cluster) Broken(format string, args ...any) {
	if c.fail == nil {
		c.fail = fmt.Errorf(format, args...)
	}
}

// Failed returns the fault found so far. Every world must have at least this invariant.
func (c *Cluster) Failed() error { return c.fail }

// AnyID is any node.
func (c *Cluster) AnyID() coterie.NodeID { return c.IDs[c.Rand.IntN(len(c.IDs))] }

// Target returns the node that a client turns to: mostly a node that believes to lead.
func (c *Cluster) Target(leads func(coterie.NodeID) bool) coterie.NodeID {
	if c.Rand.IntN(10) > 0 {
		for _, i := range c.Rand.Perm(len(c.IDs)) {
			if id := c.IDs[i]; c.Up(id) && leads(id) {
				return id
			}
		}
	}
	return c.AnyID()
}

// ReadTarget returns the node that a reader turns to: any node or a Target, with equal chances.
func (c *Cluster) ReadTarget(leads func(coterie.NodeID) bool) coterie.NodeID {
	id := c.AnyID()
	if c.Rand.IntN(2) == 0 {
		return c.Target(leads)
	}
	return id
}

// Every calls f again and again, at random intervals of the mean given, until the phase with faults is over.
func (c *Cluster) Every(mean time.Duration, f func()) {
	var again func()
	again = func() {
		if c.Elapsed() < c.o.Length {
			f()
			c.After(time.Duration(c.Rand.ExpFloat64()*float64(mean)), again)
		}
	}
	c.After(time.Duration(c.Rand.ExpFloat64()*float64(mean)), again)
}

// CrashFor crashes a node that is up, and restarts it after a while.
func (c *Cluster) CrashFor(id coterie.NodeID, d time.Duration) {
	if c.Up(id) {
		c.Crash(id)
		c.After(d, func() { c.Restart(id) })
	}
}

// Protocol holds the parts of Run that depend on the protocol.
type Protocol struct {
	Write, Read func() // begin an operation of a client
	Disturb     func() // arranges further disturbances; may be nil
	Limits      func(*sim.Limits)
	Timeout     time.Duration // the election timeout
	CaughtUp    func() bool   // reports whether every member has all decided entries
	Describe    func() string // the nodes, for an error
}

// Run is one simulation: faults for a while, then the cluster must get to work again, and every client must have seen
// one history.
func (c *Cluster) Run(p Protocol) error {
	o := &c.o
	if o.Rate > 0 {
		c.Every(time.Duration(float64(time.Second)/o.Rate), p.Write)
	}
	if o.ReadRate > 0 {
		c.Every(time.Duration(float64(time.Second)/o.ReadRate), p.Read)
	}
	if p.Disturb != nil {
		p.Disturb()
	}
	if !o.NoFaults {
		limits := sim.Limits{Nodes: c.IDs, Length: o.Length, MaxDrift: o.Drift}
		if len(o.ExtraFaults) > 0 {
			limits.Kinds = append(sim.FaultKinds(), o.ExtraFaults...)
			limits.Foreign = c.foreign
		}
		if p.Limits != nil {
			p.Limits(&limits)
		}
		if err := c.Apply(sim.DrawSchedule(o.Seed, limits)); err != nil {
			return err
		}
	}
	if err := c.World.Run(o.Length); err != nil {
		return err
	}
	c.HealAll()
	if err := c.recovers(p); err != nil {
		return err
	}
	if n := c.Stats().Rejected; n > 0 {
		return fmt.Errorf("%d messages of correct nodes were rejected as malformed", n)
	}
	return c.Registers.Linearizable()
}

// recovers waits for progress within 20 election timeouts of the end of all faults, and for every member to have it
// all.
func (c *Cluster) recovers(p Protocol) error {
	limit := 20 * p.Timeout
	if c.o.Link != nil || c.o.Disk != nil {
		limit *= 2 // losses and slow disks go on
	}
	before := c.Acked
	var again func()
	again = func() {
		if c.Acked == before {
			p.Write()
			c.After(p.Timeout/3, again)
		}
	}
	c.After(0, again)
	err := c.RunUntil(func() bool { return c.Acked > before }, limit)
	if errors.Is(err, sim.ErrLimit) {
		return fmt.Errorf("no progress within %v of the end of all faults: %s", limit, p.Describe())
	}
	if err != nil {
		return err
	}
	err = c.RunUntil(p.CaughtUp, 2*limit)
	if errors.Is(err, sim.ErrLimit) {
		return fmt.Errorf("not everybody caught up within %v: %s", 2*limit, p.Describe())
	}
	return err
}

// RequireDeterministic runs the first seeds twice each: the same seed is the same run, byte for byte.
func RequireDeterministic(t *testing.T, run func(seed uint64, trace *sim.Trace) error) {
	t.Helper()
	for seed := range testsize.Seeds(t, 5, 50) {
		simtest.RequireDeterministic(t, func(trace *sim.Trace) {
			if err := run(seed+1, trace); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// Preload restarts a node on a journal that holds these records. Call it before the world runs.
func (c *Cluster) Preload(id coterie.NodeID, records ...[]byte) {
	scratch := New(Options{Seed: 1})
	writer := sim.Node{New: func(uint64) (coterie.Core, sim.App) { return &recordWriter{records}, nil }}
	if err := errors.Join(scratch.Add(id, writer), scratch.World.Run(time.Second)); err != nil {
		panic(err)
	}
	c.Crash(id)
	c.RestoreDisk(id, scratch.CopyDisk(id))
	c.Restart(id)
}

// recordWriter is a Core that saves its records in its first batch, and does nothing else.
type recordWriter struct{ records [][]byte }

func (*recordWriter) Replay([]byte) error                          { return nil }
func (*recordWriter) Step(time.Time, coterie.NodeID, []byte) error { return nil }
func (*recordWriter) Tick(time.Time)                               {}

func (w *recordWriter) Ready() coterie.Ready {
	ready := coterie.Ready{Save: w.records}
	w.records = nil
	return ready
}
