// Package deadlock finds processes that wait for each other in a cycle. A [Graph] finds cycles in one place, from the
// collected wait-for graphs of all nodes. A [Core] finds them on the nodes themselves, by probes along the edges (edge
// chasing).
//
// A process is anything that waits and for which others wait: a transaction, its agent on one node, a holder of locks.
// It waits for all the holders that it named (the AND model). In this model a deadlock is exactly a cycle of waits.
// Waits for any one of several holders (the OR model) are not covered.
//
// Use a Graph where one place may ask every node, or where all processes are on one node. Otherwise use a Core, which
// sends messages only along waits that cross nodes. Neither is needed where locks have short enough timeouts.
//
// Both only find deadlocks. The application chooses a victim ([Youngest], [Cheapest], or its own function), aborts it,
// and calls Unblock.
//
// # Guarantees
//
// A Deadlock event reports a cycle whose waits all existed, ungranted, at one moment of the computation. The deadlock
// still exists unless a process was aborted meanwhile.
//
// Every cycle that persists is found. If no message is lost, the process that closed the cycle finds it after two
// rounds along it. Each other process on the cycle finds it when it asks again: Config.Resend after it began to wait,
// then after pauses that double up to 32 times Resend. These repeats also make up for lost messages. If several cycles
// pass through one process, a computation finds at least one.
//
// Two bounds limit this:
//
//   - A deadlock of more than Config.MaxCycle processes may not be found.
//   - A node forgets a grant after Config.MaxGrants newer ones. If that grant is then still in flight, a phantom may be
//     reported.
//
// Faults: links may lose, repeat, delay and reorder messages. A node that is down or cut off prevents the detection of
// cycles through it, and of no others. A restarted node has no waits, because its processes are gone, and so are the
// grants they gave. New processes must have new names. Byzantine nodes are not tolerated.
//
// # Costs
//
// A computation sends at most one probe along each edge between nodes, and a cycle of k such edges costs k probes and k
// confirmations. Edges within a node cost no message. While nothing is lost, a repeated computation finds nothing new.
//
// # No phantoms
//
// The states of several nodes are never read at one moment. A cycle composed of them may therefore never have existed:
// one wait may have ended before another began. The two-phase protocol of Ho and Ramamoorthy (Protocols for Deadlock
// Detection in Distributed Database Systems, IEEE Trans. Softw. Eng. 8(6), 1982) asks twice and keeps the waits seen
// both times. It still finds phantoms, because a wait seen twice may be two waits.
//
// In this package each wait has a Version that is never used again. A wait seen twice with one version existed all the
// time between. If all waits of a cycle were seen once before some moment and once after it, they all existed at that
// moment. [Graph.Confirmed] compares two collections, the second begun after the first was complete. A Core sends two
// messages around each cycle.
//
// A holder may have released while the grant is still in flight to the waiter. In that case the holder's node must call
// Grant. Grant hides the wait with that version and all older ones, in any order of messages. A lock table whose node
// has both waiter and holder ends the wait at once and needs no Grant.
//
// # Edge chasing
//
// Paper: Chandy, Misra and Haas, Distributed Deadlock Detection, ACM TOCS 1(2), 1983, section 3, the AND model. A
// process i that begins to wait sends a probe (i, j, k) along each of its edges. A waiting process k forwards the first
// probe of i in this computation along its own edges. A probe that returns to i has found a cycle.
//
// There are two differences to the paper:
//
//   - The paper's links are FIFO, and a wait ends only by its grant. Here links lose, repeat and reorder messages, and
//     waits may be withdrawn. A cycle is therefore reported only after a second message, the confirmation, has
//     travelled along it.
//   - Probes carry their path, from which the victim is chosen and which the confirmation follows.
package deadlock

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

// Config describes one node's Core.
type Config struct {
	ID        coterie.NodeID   // required
	Peers     []coterie.NodeID // required: all nodes that have processes, this one among them
	Delay     time.Duration    // how long a process waits before its first probe: short waits then cost none; default 0
	Resend    time.Duration    // how long it waits on before it asks again, as probes may be lost; default 100 ms
	MaxWaits  int              // waits of processes of this node at one time; Block rejects more; default 65,536
	MaxGrants int              // newest grants of this node that are remembered; default 65,536
	MaxCycle  int              // edges a probe travels at most: a deadlock of more processes may stay unfound; default 256
}

// maxBackoff is how many times Resend a process waits at most before it asks again.
const maxBackoff = 32

// maxSeen is how many initiators a process that waits remembers. Beyond it some probes are sent on twice.
const maxSeen = 4096

// reserved is how many numbers a node may use before it saves again. In practice it saves once in each incarnation.
const reserved = 1 << 32

// recordFormat is the format byte of the one kind of record, the first number that was not yet reserved.
const recordFormat = 1

func (cfg Config) withDefaults() Config {
	cfg.Resend = valid.Clamp(cmp.Or(cfg.Resend, 100*time.Millisecond), 2*maxBackoff)
	if cfg.MaxWaits == 0 {
		cfg.MaxWaits = 1 << 16
	}
	if cfg.MaxGrants == 0 {
		cfg.MaxGrants = 1 << 16
	}
	if cfg.MaxCycle == 0 {
		cfg.MaxCycle = 256
	}
	return cfg
}

func (cfg Config) validate() error {
	v := valid.New("deadlock: Config.")
	v.Refuse(cfg.ID == "", "ID is empty")
	v.Require(slices.Contains(cfg.Peers, cfg.ID), "Peers does not contain ID")
	v.Refuse(slices.Contains(cfg.Peers, ""), "Peers contains an empty id")
	sorted := slices.Sorted(slices.Values(cfg.Peers))
	v.Refuse(len(slices.Compact(sorted)) < len(cfg.Peers), "Peers contains an id twice")
	v.Refuse(cfg.Delay < 0, "Delay is negative")
	v.Refuse(cfg.Resend < 0, "Resend is negative")
	v.Refuse(cfg.MaxWaits < 0, "MaxWaits is negative")
	v.Refuse(cfg.MaxGrants < 0, "MaxGrants is negative")
	v.Refuse(cfg.MaxCycle < 0, "MaxCycle is negative")
	return v.Err()
}

// Deadlock is the event of a Core: the processes of the cycle wait for each other. Every process on a cycle may find
// it, so several events, on several nodes, may report one cycle. The nodes choose the same victim if the choice depends
// on the cycle alone. One process does not report the same cycle twice in a row.
type Deadlock struct {
	Initiator Process // the process of this node that found the cycle; it is on the cycle
	Cycle     Cycle   // begins with Initiator
}

// Core is one node's part of edge chasing. Run it by host.Start of package transport/host. Invariants, held between
// calls:
//
//   - every process in waits is of this node and has at least one edge
//   - the edges of a process have versions that were never used before, not even by an earlier incarnation of the node
//   - a message contains a number only if a record that reserves the number is saved
//
// A Core is not safe for concurrent use.
type Core struct {
	cfg     Config
	peers   map[coterie.NodeID]bool
	waits   map[Process]*wait
	edges   int             // the number of edges in all waits
	granted map[pair]uint64 // newest version that a holder of this node granted
	grants  []Edge          // the entries of granted, oldest first
	next    uint64          // the next number for a version or a computation
	limit   uint64          // numbers below it are reserved
	wake    time.Time       // not after the due of any wait; zero if there is none
	out     coterie.Outbox
}

// wait is one blocked process.
type wait struct {
	edges    []Edge             // by holder
	seen     map[Process]uint64 // the paper's dependent: by initiator, its newest computation that came here
	due      time.Time          // when to begin the next computation
	pause    time.Duration      // the time between the next computation and the following computation
	declared Cycle              // the last cycle that this process has reported
}

// pair is an edge without its version.
type pair struct{ waiter, holder Process }

// NewCore returns the Core of a node that has no processes yet.
func NewCore(cfg Config) (*Core, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	c := &Core{
		cfg: cfg, peers: make(map[coterie.NodeID]bool), next: 1, limit: 1,
		waits: make(map[Process]*wait), granted: make(map[pair]uint64),
	}
	for _, id := range cfg.Peers {
		c.peers[id] = true
	}
	return c, nil
}

// Replay restores the range of numbers that earlier incarnations of the node may have used.
func (c *Core) Replay(record []byte) error {
	r := wire.NewReader(record)
	if _, err := r.Format(recordFormat, "deadlock record"); err != nil {
		return err
	}
	limit := r.Uint64()
	if err := r.Done(); err != nil {
		return fmt.Errorf("deadlock: record: %w", err)
	}
	c.next, c.limit = max(c.next, limit), max(c.limit, limit)
	return nil
}

// number returns a number that this node has never used before.
func (c *Core) number() uint64 {
	if c.next == c.limit {
		c.limit += reserved
		c.out.Save(wire.AppendUint64([]byte{recordFormat}, c.limit))
		c.out.Keep(1)
	}
	c.next++
	return c.next - 1
}

// Block records that a process of this node waits for other processes, in addition to its current waits, until Unblock.
// It returns the version of the new waits, which a waiter gives to its holders if they use Grant. For present holders
// the older version stays valid; Block returns 0 if there are no new holders. Errors: a process without a name, a
// waiter of another node, a holder of an unknown node, a process that waits for itself, coterie.ErrOverloaded beyond
// Config.MaxWaits. After an error nothing has changed.
func (c *Core) Block(now time.Time, waiter Process, holders ...Process) (version uint64, err error) {
	if err := c.local(waiter); err != nil {
		return 0, err
	}
	w := c.waits[waiter]
	var fresh []Process
	for _, h := range holders {
		switch {
		case h.Name == "" || !c.peers[h.Node]:
			return 0, fmt.Errorf("deadlock: holder %v is not a process of a peer", h)
		case h == waiter:
			return 0, fmt.Errorf("deadlock: %v waits for itself", h)
		case w.edge(h) == 0 && !slices.Contains(fresh, h):
			fresh = append(fresh, h)
		}
	}
	if len(fresh) == 0 {
		return 0, nil
	}
	if c.edges+len(fresh) > c.cfg.MaxWaits {
		return 0, fmt.Errorf("deadlock: %d waits: %w", c.edges, coterie.ErrOverloaded)
	}
	if w == nil {
		w = &wait{}
		c.waits[waiter] = w
	}
	version = c.number()
	for _, h := range fresh {
		w.edges = append(w.edges, Edge{Waiter: waiter, Holder: h, Version: version})
	}
	slices.SortFunc(w.edges, Edge.compare)
	c.edges += len(fresh)
	w.pause = c.cfg.Resend
	if c.cfg.Delay > 0 {
		w.due = now.Add(c.cfg.Delay)
		c.remind(w.due)
		return version, nil
	}
	c.initiate(now, w)
	return version, nil
}

// local checks that a process belongs to this node.
func (c *Core) local(p Process) error {
	if p.Name == "" || p.Node != c.cfg.ID {
		return fmt.Errorf("deadlock: %v is not a process of %s", p, c.cfg.ID)
	}
	return nil
}

// Unblock records that a process of this node no longer waits for the named holders, or for any holder if none is
// named. Call it when the wait was granted or withdrawn, or when the process is gone. It does nothing for a wait that
// does not exist.
func (c *Core) Unblock(_ time.Time, waiter Process, holders ...Process) {
	w := c.waits[waiter]
	if w == nil {
		return
	}
	before := len(w.edges)
	w.edges = slices.DeleteFunc(w.edges, func(e Edge) bool {
		return len(holders) == 0 || slices.Contains(holders, e.Holder)
	})
	c.edges -= before - len(w.edges)
	if len(w.edges) == 0 {
		delete(c.waits, waiter)
	}
}

// Grant records that a holder of this node has granted the wait of an edge, before the waiter's node knows it. From
// then on this wait, and older ones between the two processes, are not part of any deadlock. Call Grant before the
// grant is sent. Waits that ended otherwise need no call. The error is for a holder of another node or a waiter without
// a name.
func (c *Core) Grant(e Edge) error {
	if err := c.local(e.Holder); err != nil {
		return err
	}
	if e.Waiter.Name == "" || !c.peers[e.Waiter.Node] {
		return fmt.Errorf("deadlock: waiter %v is not a process of a peer", e.Waiter)
	}
	p := pair{e.Waiter, e.Holder}
	if c.granted[p] >= e.Version {
		return nil
	}
	if len(c.grants) >= c.cfg.MaxGrants {
		oldest := c.grants[0]
		c.grants = c.grants[1:]
		if of := (pair{oldest.Waiter, oldest.Holder}); c.granted[of] == oldest.Version { // else it granted again since
			delete(c.granted, of)
		}
	}
	c.granted[p] = e.Version
	c.grants = append(c.grants, e)
	return nil
}

// Graph returns the waits of this node's processes, and the grants that they gave. A place that collects the graphs of
// all nodes calls it on each.
func (c *Core) Graph() *Graph {
	g := &Graph{}
	for _, w := range c.waits {
		for _, e := range w.edges {
			g.Add(e)
		}
	}
	for p, version := range c.granted {
		g.Remove(Edge{Waiter: p.waiter, Holder: p.holder, Version: version})
	}
	return g
}

// Step takes a probe or a confirmation.
func (c *Core) Step(_ time.Time, from coterie.NodeID, payload []byte) error {
	m, err := decodeMessage(payload)
	if err != nil {
		return err
	}
	switch {
	case !c.peers[from]:
		return fmt.Errorf("deadlock: message of the unknown node %q", from)
	case m.to().Node != c.cfg.ID:
		return fmt.Errorf("deadlock: message for %v", m.to())
	}
	c.chase(m)
	return nil
}

// Tick begins the computations that are due.
func (c *Core) Tick(now time.Time) {
	if c.wake.IsZero() || now.Before(c.wake) {
		return
	}
	c.wake = time.Time{}
	for _, p := range slices.SortedFunc(maps.Keys(c.waits), Process.Compare) {
		w := c.waits[p]
		if !now.Before(w.due) {
			c.initiate(now, w)
		}
		c.remind(w.due)
	}
}

// remind makes Tick come at a time, if not earlier.
func (c *Core) remind(due time.Time) {
	if c.wake.IsZero() || due.Before(c.wake) {
		c.wake = due
	}
}

// Ready ends a batch.
func (c *Core) Ready() coterie.Ready {
	if len(c.waits) == 0 {
		c.wake = time.Time{}
	}
	c.out.Wake(c.wake)
	return c.out.Take()
}

// Describe returns a short text for a message.
func (c *Core) Describe(payload []byte) string { return describe(payload) }
