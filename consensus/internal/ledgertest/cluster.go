package ledgertest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/ledger"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/transport/sim"
)

// Options describe one run.
type Options struct {
	swarmtest.Options
	// Twins is the number of replicas, from a on, that run twice with one key. A pair of twins is a Byzantine replica that
	// equivocates and forgets its locks. Each other replica sends to one twin of the pair.
	Twins int
	// Faulty wraps the Cores of more Byzantine replicas.
	Faulty map[coterie.NodeID]func(*ledger.Replica) coterie.Core
	// Drop loses messages of the protocol.
	Drop func(from, to coterie.NodeID, m ledger.Message) bool
	// Observe sees each payload that arrives.
	Observe       func(payload []byte)
	SnapshotBytes int
	// Padding returns extra bytes for a replica's snapshots.
	Padding func(coterie.NodeID) string
}

// Cluster is a simulated group with clients. After each event it checks that the correct replicas agree, apply no command twice,
// and never sign two statements for one step.
type Cluster struct {
	*swarmtest.Cluster
	Replicas map[coterie.NodeID]*ledger.Replica
	Correct  []coterie.NodeID

	options    Options
	log        map[uint64]string
	signed     map[step]ledger.Digest
	operations int
}

type step struct {
	signer        int
	phase         ledger.Phase
	height, round uint64
}

func twin(id coterie.NodeID) coterie.NodeID { return "twin/" + id }

// NewCluster starts a group.
func NewCluster(p Protocol, o Options) *Cluster {
	c := &Cluster{
		Cluster: swarmtest.New(o.Options), Replicas: map[coterie.NodeID]*ledger.Replica{}, options: o,
		log: map[uint64]string{}, signed: map[step]ledger.Digest{},
	}
	for i, cfg := range Configs(o.Nodes) {
		cfg.SnapshotBytes = cmp.Or(o.SnapshotBytes, 6000)
		c.add(p, cfg.ID, cfg)
		if i < o.Twins {
			c.add(p, twin(cfg.ID), cfg)
		} else if o.Faulty[cfg.ID] == nil {
			c.Correct = append(c.Correct, cfg.ID)
		}
	}
	for _, double := range c.IDs[:o.Twins] {
		for _, id := range c.IDs[o.Twins:] {
			c.Route(twin(double), id, id)
		}
	}
	c.Invariant("safety", func(*sim.World) error { return c.Failed() })
	return c
}

func (c *Cluster) add(p Protocol, id coterie.NodeID, cfg ledger.Config) {
	start := func(uint64) (coterie.Core, sim.App) {
		r, machine := p(cfg), &registers{Values: map[string]string{}}
		r.Signer, c.Replicas[id] = swarmtest.HashSigner{}, r
		if c.options.Padding != nil {
			machine.Padding = c.options.Padding(id)
		}
		app := consensus.NewInline(consensus.InlineConfig{ID: id, World: c.World, WriteTime: time.Millisecond, Config: consensus.Config{
			StateMachine: machine, SnapshotBytes: -1, Clock: c.Now, Event: func(_ time.Time, event any) { c.checkEvent(id, event) },
		}})
		if wrap := c.options.Faulty[id]; wrap != nil {
			return wrap(r), app
		}
		return r, app
	}
	check := func(from coterie.NodeID, payload []byte) error { return c.checkMessage(from, id, payload) }
	if err := c.Add(id, sim.Node{Name: cfg.ID, New: start, Check: check}); err != nil {
		panic(err)
	}
}

func (c *Cluster) checkEvent(id coterie.NodeID, event any) {
	if d, ok := event.(signed.DoubleVote); ok && slices.Contains(c.Correct, d.Replica) {
		c.Broken("%s reports a double vote of the correct replica %s", id, d.Replica)
	}
	committed, ok := event.(consensus.Committed)
	if !ok || !slices.Contains(c.Correct, id) {
		return
	}
	for i, e := range committed.Entries {
		index, command := committed.Index+uint64(i), string(e.Command)
		if other, known := c.log[index]; known && other != command {
			c.Broken("agreement: %s commits %q at %d, another replica %q", id, command, index, other)
		} else if !known && !e.Internal && slices.Contains(slices.Collect(maps.Values(c.log)), command) {
			c.Broken("integrity: %s commits %q twice", id, command)
		}
		c.log[index] = command
	}
}

func (c *Cluster) checkMessage(from, to coterie.NodeID, payload []byte) error {
	r := c.Replicas[to]
	if err := r.Check(time.Time{}, from, payload); err != nil {
		if slices.Contains(c.Correct, from) {
			c.Broken("%s rejects a message of the correct replica %s: %v", to, from, err)
		}
		return err
	}
	if c.options.Observe != nil {
		c.options.Observe(payload)
	}
	m, ok := r.Decode(payload)
	if !ok {
		return nil
	}
	if v := m.Vote; (v.Phase == ledger.Prevote || v.Phase == ledger.Confirm) && slices.Contains(c.Correct, ID(v.Signature.From)) {
		s := step{v.Signature.From, v.Phase, v.Height, v.Round}
		if other, known := c.signed[s]; known && other != v.Digest {
			c.Broken("equivocation: two votes for %+v", s)
		}
		c.signed[s] = v.Digest
	}
	if c.options.Drop != nil && c.options.Drop(from, to, m) {
		return errors.New("dropped by the test")
	}
	return nil
}

// operate begins a write or a read at a correct replica, and records it.
func (c *Cluster) operate(write bool) {
	app, up := c.App(c.Correct[c.Rand.IntN(len(c.Correct))]).(*consensus.Inline)
	if !up {
		return
	}
	c.operations++
	key, history := c.Registers.Any(c.Rand)
	if !write {
		op := history.Invoke(c.operations, consistency.Access[string]{Kind: consistency.Read})
		app.Read([]byte(key), func(o consensus.Outcome) { history.Return(op, consistency.Answer[string]{Value: string(o.Result)}) })
		return
	}
	value := strconv.Itoa(c.operations)
	op := history.Invoke(c.operations, consistency.Access[string]{Kind: consistency.Write, Value: value})
	app.Propose(consensus.Tag{}, []byte(key+"="+value), func(o consensus.Outcome) {
		if o.Err == nil {
			c.Acked++
			history.Return(op, consistency.Answer[string]{})
		}
	})
}

// Submit proposes a new command at a replica, if it is up. The function reports whether the command is committed.
func (c *Cluster) Submit(id coterie.NodeID) func() bool {
	done := false
	if app, up := c.App(id).(*consensus.Inline); up {
		c.operations++
		app.Propose(consensus.Tag{}, fmt.Append(nil, "other=", c.operations), func(o consensus.Outcome) { done = o.Err == nil })
	}
	return func() bool { return done }
}

// Commit commits commands at a replica, one after the other. Each has 20 timeouts.
func (c *Cluster) Commit(id coterie.NodeID, commands int) error {
	for range commands {
		if err := c.RunUntil(c.Submit(id), 20*Timeout); err != nil {
			return fmt.Errorf("%w: %s", err, c.describe())
		}
	}
	return nil
}

// CaughtUp reports whether each correct replica has applied the whole log.
func (c *Cluster) CaughtUp() bool {
	return !slices.ContainsFunc(c.Correct, func(id coterie.NodeID) bool {
		app, up := c.App(id).(*consensus.Inline)
		return !up || app.Status().Applied < uint64(len(c.log))
	})
}

func (c *Cluster) describe() string {
	var b strings.Builder
	for _, id := range c.Nodes() {
		r := c.Replicas[id]
		fmt.Fprintf(&b, "\n%s: height %d round %d held %d %+v", id, r.Tip().Height, r.Tip().Round, len(r.Held()), r.Metrics())
	}
	return b.String()
}

// Swarm runs clients under faults. Afterwards the group must make progress, and the histories must be linearizable.
func (c *Cluster) Swarm() error {
	for _, double := range c.IDs[:c.options.Twins] {
		c.Every(Timeout/3, func() {
			either := []coterie.NodeID{double, twin(double)}
			c.Route(c.Correct[c.Rand.IntN(len(c.Correct))], double, either[c.Rand.IntN(2)])
			c.Submit(either[c.Rand.IntN(2)])
		})
	}
	c.Invariant("no false report of a fork", func(*sim.World) error {
		if i := slices.IndexFunc(c.Correct, func(id coterie.NodeID) bool { return c.Replicas[id].Counts.Diverged > 0 }); i >= 0 {
			return fmt.Errorf("%s reports a fork", c.Correct[i])
		}
		return nil
	})
	return c.Run(swarmtest.Protocol{
		Write: func() { c.operate(true) }, Read: func() { c.operate(false) },
		Timeout: Timeout, CaughtUp: c.CaughtUp, Describe: c.describe,
	})
}

// registers is a state machine whose commands are "key=value".
type registers struct {
	Values  map[string]string
	Padding string
}

// Apply writes a register.
func (r *registers) Apply(e coterie.Entry) []byte {
	key, value, _ := strings.Cut(string(e.Command), "=")
	r.Values[key] = value
	return nil
}

// Query reads a register.
func (r *registers) Query(key []byte) ([]byte, error) { return []byte(r.Values[string(key)]), nil }

// Snapshot writes JSON, which has sorted keys, and then the padding.
func (r *registers) Snapshot() (func(io.Writer) error, error) {
	frozen, err := json.Marshal(r.Values)
	return func(w io.Writer) error { _, err := w.Write(append(frozen, r.Padding...)); return err }, err
}

// Restore reads a snapshot. No register is ever deleted, so it may overwrite the map.
func (r *registers) Restore(from io.Reader) error { return json.NewDecoder(from).Decode(&r.Values) }
