// Package primarytest simulates the protocols that are built on package primary, and holds the tests that they share.
package primarytest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/primary"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/transport/sim"
)

// Timeout is the timeout of all simulated replicas.
const Timeout = 150 * time.Millisecond

// Factory returns a replica of the tested protocol.
type Factory func(primary.Config) (*primary.Replica, error)

// World is a simulated cluster. At each event it checks agreement, and that each view has one leader.
type World struct {
	*swarmtest.Cluster
	decided map[uint64]string
	leaders map[uint64]coterie.NodeID
	calls   int
}

// registers is a state machine. The first byte of a command is its key, and the whole command is the value.
type registers map[byte]string

func (r registers) Apply(e coterie.Entry) []byte {
	r[e.Command[0]] = string(e.Command)
	return e.Command
}

func (r registers) Query(key []byte) ([]byte, error) { return []byte(r[key[0]]), nil }
func (r registers) Restore(in io.Reader) error       { return json.NewDecoder(in).Decode(&r) }

func (r registers) Snapshot() (func(io.Writer) error, error) {
	frozen, err := json.Marshal(r)
	return func(w io.Writer) error { _, err := w.Write(frozen); return err }, err
}

// NewWorld starts the replicas, with small messages and frequent snapshots.
func NewWorld(o swarmtest.Options, factory Factory) *World {
	w := &World{Cluster: swarmtest.New(o), decided: map[uint64]string{}, leaders: map[uint64]coterie.NodeID{}}
	for _, id := range w.IDs {
		err := w.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
			r, err := factory(primary.Config{ID: id, Members: w.IDs, Seed: o.Seed<<16 + incarnation, Timeout: Timeout})
			if err != nil {
				panic(err)
			}
			r.PageBytes, r.Transfer.ChunkBytes = 200, 40
			return r, consensus.NewInline(consensus.InlineConfig{ID: id, World: w.World, WriteTime: time.Millisecond, Config: consensus.Config{
				StateMachine: registers{}, SnapshotEntries: 10 + w.Rand.IntN(40), Clock: w.Clock(id).Now, Event: w.check,
			}})
		}})
		if err != nil {
			panic(err)
		}
	}
	w.Invariant("agreement", func(*sim.World) error { return w.Failed() })
	return w
}

func (w *World) check(_ time.Time, event any) {
	switch e := event.(type) {
	case consensus.Committed:
		for i, entry := range e.Entries {
			index, content := e.Index+uint64(i), fmt.Sprint(entry.Term, string(entry.Command))
			if old, ok := w.decided[index]; ok && old != content {
				w.Broken("entry %d is %q, and was %q", index, content, old)
			}
			w.decided[index] = content
		}
	case consensus.Leader:
		if old := w.leaders[e.Term]; old == "" {
			w.leaders[e.Term] = e.ID
		} else if e.ID != "" && e.ID != old {
			w.Broken("%s and %s lead view %d", old, e.ID, e.Term)
		}
	}
}

// Node returns the application of a node, or nil if the node is down.
func (w *World) Node(id coterie.NodeID) *consensus.Inline {
	node, _ := w.App(id).(*consensus.Inline)
	return node
}

func (w *World) leads(id coterie.NodeID) bool { return w.Up(id) && w.Node(id).Status().Leader == id }

// Commit waits for a leader, and for the commit of one write. It returns the leader.
func (w *World) Commit() (leader coterie.NodeID, err error) {
	err = w.RunUntil(func() bool { leader = w.Target(w.leads); return w.leads(leader) }, 20*Timeout)
	if err != nil {
		return "", err
	}
	before := w.Acked
	w.writeAt(w.Node(leader))
	return leader, w.RunUntil(func() bool { return w.Acked > before }, Timeout)
}

func (w *World) writeAt(node *consensus.Inline) {
	if node == nil {
		return
	}
	w.calls++
	key, log := w.Registers.Any(w.Rand)
	value := fmt.Sprint(key, w.calls)
	op := log.Invoke(w.calls, consistency.Access[string]{Kind: consistency.Write, Value: value})
	node.Propose(consensus.Tag{}, []byte(value), func(o consensus.Outcome) {
		switch {
		case errors.Is(o.Err, coterie.ErrUnknownOutcome):
			log.Unknown(op)
		case o.Err != nil:
			log.Fail(op)
		case string(o.Result) != value:
			w.Broken("%q got the result of %q", value, o.Result)
		default:
			w.Acked++
			log.Return(op, consistency.Answer[string]{})
		}
	})
}

func (w *World) read() {
	if node := w.Node(w.AnyID()); node != nil {
		w.calls++
		key, log := w.Registers.Any(w.Rand)
		op := log.Invoke(w.calls, consistency.Access[string]{Kind: consistency.Read})
		node.Read([]byte(key), func(o consensus.Outcome) {
			if o.Err == nil {
				log.Return(op, consistency.Answer[string]{Value: string(o.Result)})
			} else {
				log.Fail(op)
			}
		})
	}
}

// lagging describes the nodes that have not applied all decided entries.
func (w *World) lagging() string {
	var b strings.Builder
	for _, id := range w.IDs {
		if !w.Up(id) { // a crash during a sync can come just after the end of the faults
			fmt.Fprintf(&b, "%s is down ", id)
		} else if status := w.Node(id).Status(); status.Leader == "" || status.Applied < uint64(len(w.decided)) {
			fmt.Fprintf(&b, "%+v ", status)
		}
	}
	return b.String()
}

// Swarm is one run with faults. Odd seeds choose from all faults. Even seeds aim the faults at the leaders.
func Swarm(seed uint64, factory Factory, trace *sim.Trace) error {
	o := swarmtest.Draw(seed)
	o.Trace, o.NoFaults = trace, seed%2 == 0
	if o.NoFaults {
		o.Rate, o.ReadRate = 2*o.Rate, 4*o.ReadRate
	}
	w := NewWorld(o, factory)
	target := func() coterie.NodeID { return w.Target(w.leads) }
	if o.NoFaults {
		w.Storm(2*Timeout, target)
	}
	return w.Run(swarmtest.Protocol{
		Write: func() { w.writeAt(w.Node(target())) }, Read: w.read, Timeout: Timeout,
		CaughtUp: func() bool { return w.lagging() == "" }, Describe: w.lagging,
	})
}
