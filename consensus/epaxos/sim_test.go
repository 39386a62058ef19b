package epaxos

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// registers is a state machine. The first byte of a command or a query is the key. A command returns its position among the
// writes of its key.
type registers struct {
	Values  map[byte]string
	Writes  map[byte]int
	observe func(command string, position int)
}

func newRegisters() *registers { return &registers{Values: map[byte]string{}, Writes: map[byte]int{}} }

func (r *registers) Apply(command []byte) []byte {
	key := command[0]
	r.Values[key] = string(command)
	r.Writes[key]++
	if r.observe != nil {
		r.observe(string(command), r.Writes[key])
	}
	return fmt.Append(nil, r.Writes[key])
}

func (*registers) Conflicts(a, b []byte) bool           { return len(a) == 0 || len(b) == 0 || a[0] == b[0] }
func (r *registers) Affects(command, query []byte) bool { return r.Conflicts(command, query) }
func (r *registers) Query(query []byte) ([]byte, error) { return []byte(r.Values[query[0]]), nil }

func (r *registers) Snapshot() (func(io.Writer) error, error) {
	frozen := registers{Values: maps.Clone(r.Values), Writes: maps.Clone(r.Writes)}
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(frozen) }, nil
}

func (r *registers) Restore(in io.Reader) error {
	clear(r.Values)
	clear(r.Writes)
	return json.NewDecoder(in).Decode(r)
}

func peersOf(n int) map[coterie.NodeID]string {
	peers := map[coterie.NodeID]string{}
	for i := range n {
		peers[coterie.NodeID(rune('a'+i))] = ""
	}
	return peers
}

// world is a simulated cluster. It checks Agreement and Visibility for each durable commit, and the order and the
// Unique of each write.
type world struct {
	*swarmtest.Cluster
	cfg       Config
	nodes     map[coterie.NodeID]*simNode
	decided   map[instanceID]state
	positions map[string]int
	uniques   map[string]uint64 // by command
	commands  map[uint64]string // by Unique
	lastID    uint64
}

type simNode struct {
	*Core
	w       *world
	machine *registers
	applier *applier
	calls   map[uint64]func([]byte, error)
}

func newWorld(o swarmtest.Options, cfg Config) *world {
	cfg.Peers = peersOf(o.Nodes)
	w := &world{
		Cluster: swarmtest.New(o), cfg: cfg.withDefaults(), nodes: map[coterie.NodeID]*simNode{},
		decided: map[instanceID]state{}, positions: map[string]int{}, uniques: map[string]uint64{}, commands: map[uint64]string{},
	}
	for _, id := range w.IDs {
		w.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
			n := &simNode{w: w, machine: newRegisters(), calls: map[uint64]func([]byte, error){}}
			n.machine.observe = w.observe
			cfg := w.cfg
			cfg.ID, cfg.Seed, cfg.StateMachine, cfg.Snapshots = id, o.Seed<<16+incarnation, n.machine, w.Snapshots(id)
			if o.Seed%5 == 0 {
				cfg.StateMachine = struct{ StateMachine }{n.machine} // no Affecter
			} else if o.Seed%3 == 0 {
				cfg.StateMachine = numbering{n.machine, w.observeUnique}
			}
			n.Core, _ = NewCore(cfg)
			n.transfer.ChunkBytes = 64
			var err error
			if n.applier, err = newApplier(cfg, n, &replica.Simulator{After: n.after, Fail: n.stop, WriteTime: 5 * time.Millisecond}); err != nil {
				n.stop(err)
			}
			w.nodes[id] = n
			return n, n
		}})
	}
	w.Invariant("agreement", func(*sim.World) error { return w.Failed() })
	return w
}

func (w *world) observe(command string, position int) {
	if old, ok := w.positions[command]; ok && old != position {
		w.Broken("%q is write %d of its key, and was write %d", command, position, old)
	}
	w.positions[command] = position
}

func (w *world) observeUnique(command string, unique uint64) {
	if old, ok := w.uniques[command]; ok && old != unique {
		w.Broken("%q has the Unique %d, and had %d", command, unique, old)
	}
	if other, ok := w.commands[unique]; ok && other != command && unique != 0 {
		w.Broken("%q and %q have the Unique %d", command, other, unique)
	}
	w.uniques[command], w.commands[unique] = unique, command
}

// durableCommit is an event that the simulator delivers once the record of the commit is durable.
type durableCommit struct {
	id    instanceID
	deps  vector
	batch *batch
}

func (e durableCommit) String() string { return fmt.Sprint(e.id, e.deps) }

func (n *simNode) Ready() coterie.Ready {
	ready := n.Core.Ready()
	for _, record := range ready.Save {
		var m message
		if kind(record[1]) != kindInstance || m.decode(record, len(n.rows)) != nil || m.phase != committed {
			continue
		}
		if in := n.find(m.id); in != nil {
			ready.Events = append(ready.Events, durableCommit{m.id, m.deps, in.batch})
		}
	}
	return ready
}

func (n *simNode) Event(now time.Time, event any) {
	if e, ok := event.(durableCommit); ok {
		n.checkCommit(e)
	} else {
		n.applier.route(now, event)
	}
}

func (n *simNode) checkCommit(e durableCommit) {
	if old, ok := n.w.decided[e.id]; ok {
		if !slices.Equal(old.deps, e.deps) {
			n.w.Broken("agreement: %v has %v on %s, and had %v", e.id, e.deps, n.cfg.ID, old.deps)
		}
		return
	}
	for id, other := range n.w.decided {
		switch {
		case e.deps == nil || other.deps == nil:
		case !e.deps.has(id) && !other.deps.has(e.id) && n.conflict(e.batch, other.batch):
			n.w.Broken("visibility: %v and %v conflict without a dependency", e.id, id)
		case e.deps.has(id) && !e.deps.covers(other.batch.initial), other.deps.has(e.id) && !other.deps.covers(e.batch.initial):
			n.w.Broken("closure: %v and %v", e.id, id)
		}
	}
	n.w.decided[e.id] = state{deps: e.deps, batch: e.batch}
}

func (n *simNode) running() bool { return n.w.nodes[n.cfg.ID] == n && n.w.Up(n.cfg.ID) }

func (n *simNode) post(f func(time.Time, *Core)) {
	n.w.Do(n.cfg.ID, func(now time.Time, _ coterie.Core) { f(now, n.Core) })
}

func (n *simNode) stop(cause error) { n.w.Broken("%v", cause) }

func (*simNode) leader() *replica.Leader { return nil }

func (n *simNode) after(d time.Duration, f func()) {
	n.w.After(d, func() {
		if n.running() {
			f()
		}
	})
}

func (n *simNode) answer(id uint64, result []byte, err error) {
	n.calls[id](result, err) // a second response panics
	delete(n.calls, id)
}

func (n *simNode) call(command Command, done func([]byte, error)) {
	n.post(func(now time.Time, core *Core) {
		n.w.lastID++
		command.ID = n.w.lastID
		n.calls[command.ID] = done
		core.advance(now)
		core.submit(command)
	})
}

func (w *world) unique(key string) []byte {
	w.lastID++
	return fmt.Append(nil, key, w.lastID)
}

// client returns a node for a call, or nil. Few calls are open at once, so that the search for a linearization stays short.
func (w *world) client() *simNode {
	if n := w.nodes[w.AnyID()]; n.running() && len(n.calls) < 4 {
		return n
	}
	return nil
}

func (w *world) write() {
	n := w.client()
	if n == nil {
		return
	}
	key, log := w.Registers.Any(w.Rand)
	command := Command{Data: w.unique(key), once: w.Rand.IntN(2) == 0}
	op := log.Invoke(int(w.lastID), consistency.Access[string]{Kind: consistency.Write, Value: string(command.Data)})
	n.call(command, func(result []byte, err error) {
		switch {
		case err != nil && !command.once:
			log.Unknown(op)
		case string(result) != fmt.Sprint(w.positions[string(command.Data)]):
			w.Broken("%q returned %q, %v", command.Data, result, err)
		default:
			w.Acked++
			log.Return(op, consistency.Answer[string]{})
		}
	})
}

func (w *world) read() {
	if n := w.client(); n != nil {
		key, log := w.Registers.Any(w.Rand)
		query := w.unique(key)
		op := log.Invoke(int(w.lastID), consistency.Access[string]{Kind: consistency.Read})
		n.call(Command{Data: query, Read: true}, func(result []byte, _ error) {
			log.Return(op, consistency.Answer[string]{Value: string(result)})
		})
	}
}

func (w *world) settled() bool {
	first := w.nodes["a"]
	for _, n := range w.nodes {
		if len(n.calls) > 0 || n.own.pendingBytes != 0 || !slices.Equal(n.executed, first.executed) ||
			!maps.Equal(n.machine.Values, first.machine.Values) {
			return false
		}
	}
	return true
}

func (w *world) describe() string {
	var b strings.Builder
	for _, id := range w.IDs {
		n := w.nodes[id]
		fmt.Fprintf(&b, "\n%s: executed %v, base %v, trusts %b, %+v", id, n.executed, n.base, n.roster.Trusted(), n.Metrics())
	}
	return b.String()
}

func runSwarm(seed uint64, trace *sim.Trace) error {
	o := swarmtest.Draw(seed)
	o.Trace, o.Rate, o.NoFaults = trace, 2*o.Rate, seed%4 == 0
	w := newWorld(o, Config{Timeout: 150 * time.Millisecond, SnapshotBytes: 2000 << (2 * (seed % 3))})
	if o.NoFaults {
		w.Storm(w.cfg.Timeout, w.AnyID)
	}
	return w.Run(swarmtest.Protocol{Write: w.write, Read: w.read, Timeout: w.cfg.Timeout, CaughtUp: w.settled, Describe: w.describe})
}

func TestSwarm(t *testing.T) {
	simtest.Seeds(t, testsize.N(12, 1000), func(t *testing.T, seed uint64) { require.NoError(t, runSwarm(seed, nil)) })
}

func TestSwarmIsDeterministic(t *testing.T) {
	simtest.RequireDeterministic(t, func(trace *sim.Trace) { require.NoError(t, runSwarm(4, trace)) })
}

// newWAN returns a cluster whose members have met. A round trip takes 80 ms.
func newWAN(t *testing.T, nodes int, cfg Config) *world {
	t.Helper()
	link, disk := sim.Link{Latency: sim.Fixed(40 * time.Millisecond)}, sim.Disk{Sync: sim.Fixed(0)}
	w := newWorld(swarmtest.Options{Nodes: nodes, Seed: 1, Link: &link, Disk: &disk}, cfg)
	require.NoError(t, w.World.Run(time.Second))
	return w
}

// stream writes a key every 30 ms from each named node. It returns the longest latency.
func (w *world) stream(t *testing.T, writes int, keys map[coterie.NodeID]string) (longest time.Duration) {
	t.Helper()
	open := writes * len(keys)
	for i := range writes {
		for _, id := range slices.Sorted(maps.Keys(keys)) {
			w.After(time.Duration(i)*30*time.Millisecond, func() {
				begin := w.Elapsed()
				w.nodes[id].call(Command{Data: w.unique(keys[id])}, func(_ []byte, err error) {
					require.NoError(t, err)
					longest = max(longest, w.Elapsed()-begin)
					open--
				})
			})
		}
	}
	require.NoError(t, w.RunUntil(func() bool { return open == 0 }, time.Minute))
	return longest
}

func TestCommandsThatCommuteTakeOneRoundTripWhileAFastQuorumLives(t *testing.T) {
	for _, c := range []struct{ nodes, down, roundTrips int }{{3, 0, 1}, {3, 1, 1}, {5, 2, 1}, {7, 2, 1}, {7, 3, 2}} {
		w := newWAN(t, c.nodes, Config{})
		keys := map[coterie.NodeID]string{}
		for i, id := range w.IDs {
			if i < c.down {
				w.Crash(id)
			} else {
				keys[id] = string(id)
			}
		}
		require.NoError(t, w.World.Run(2*time.Second))
		require.InDelta(t, 80*c.roundTrips, w.stream(t, 10, keys).Milliseconds(), 2, "%+v", c)
	}
}

// See efficient/epaxos#14.
func TestSteadyConflictsDoNotStarveExecution(t *testing.T) {
	keys := map[coterie.NodeID]string{"a": "x", "b": "x", "c": "x"}
	require.Less(t, newWAN(t, 3, Config{}).stream(t, 100, keys), 800*time.Millisecond)
}

// See efficient/epaxos#26.
func TestExecutionRecoversTheInstanceOfADeadOwner(t *testing.T) {
	w := newWAN(t, 3, Config{})
	w.nodes["a"].call(Command{Data: []byte("x of a")}, nil)
	require.NoError(t, w.World.Run(50*time.Millisecond))
	w.Crash("a")
	var position string
	w.nodes["b"].call(Command{Data: []byte("x of b")}, func(result []byte, _ error) { position = string(result) })
	require.Less(t, w.stream(t, 1, map[coterie.NodeID]string{"c": "y"}), 82*time.Millisecond, "another key does not wait")
	require.NoError(t, w.World.Run(3*w.cfg.Timeout))
	require.Equal(t, "2", position)
}

func TestSessionLearnsItsResultFromASnapshot(t *testing.T) {
	w := newWAN(t, 3, Config{SnapshotBytes: 2000})
	w.Cut("b", "a")
	w.Cut("c", "a")
	var once, plain outcome
	a := w.nodes["a"]
	a.call(Command{Data: []byte("x"), once: true}, func(result []byte, err error) { once = outcome{result, err} })
	a.call(Command{Data: []byte("y")}, func(result []byte, err error) { plain = outcome{result, err} })
	w.stream(t, 300, map[coterie.NodeID]string{"b": "z"})
	require.Less(t, w.nodes["b"].Metrics().Instances, 60, "an absent member does not stop compaction")
	w.Heal()
	require.NoError(t, w.RunUntil(w.settled, 5*time.Second))
	require.NotZero(t, a.Metrics().Installs)
	require.Equal(t, outcome{result: []byte("1")}, once)
	require.ErrorIs(t, plain.err, coterie.ErrUnknownOutcome)
	require.Equal(t, map[byte]int{'x': 1, 'y': 1, 'z': 300}, a.machine.Writes)

	w.stream(t, 1, map[coterie.NodeID]string{"a": "z"})
	require.Empty(t, a.applier.sessions[0].kept, "the next command releases the result")
}
