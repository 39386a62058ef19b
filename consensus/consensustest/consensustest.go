// Package consensustest checks that a coterie.StateMachine of your own can be replicated. It is for tests.
//
//	func TestStateMachine(t *testing.T) {
//		consensustest.Check(t, consensustest.Config{
//			New:      func() coterie.StateMachine { return new(Accounts) },
//			Commands: [][]byte{[]byte("open a 10"), []byte("open b 0"), []byte("move a b 3")},
//			Queries:  [][]byte{[]byte("balance a"), []byte("balance b")},
//		})
//	}
//
// A bug in a state machine shows late: replicas differ without an error, and the difference is found after the next change
// of the leader, or after a restart. Check looks for the mistakes that lead there. It finds those that the commands can
// show. Give it commands of every kind, also malformed ones, or choose them at random: t can be a *rapid.T.
package consensustest

import (
	"bytes"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/replica"
)

// TB is the part of *testing.T and of *rapid.T that Check uses.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
}

// Config holds the state machine under test, and its input.
type Config struct {
	New      func() coterie.StateMachine // makes an empty one; required
	Commands [][]byte                    // for Apply, in this order; required
	Queries  [][]byte                    // with responses that tell states apart; without them only results are compared

	// Crash stops a [consensus.Durable] as a power failure would, and opens a new state machine on its disk. It is required for
	// such a machine. Run Check once with a Crash that discards all writes without a sync: that shows a missing sync. Run it
	// again with a Crash that discards only the last such write: that shows a batch that is not atomic.
	Crash func(coterie.StateMachine) coterie.StateMachine
}

// start is the time of the first entry. Each command comes a second later.
var start = time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)

// Check fails the test unless all of these conditions hold. Its message names the mistake and the remedy.
//   - Two replicas that apply the same entries return the same results, and answer queries alike after each entry.
//   - Two replicas share no state.
//   - A machine that wraps another one has the method Unwrap, or all optional methods of the inner machine.
//   - Query and Snapshot change nothing.
//   - A replica that was restored from a snapshot, taken after any of the entries, answers and goes on like the others.
//   - A snapshot is a frozen view. Check writes it up to four entries later, which shows a live map or a shallow copy.
//   - Restore works on a new machine, and replaces the whole state of a used machine.
//   - Restore works with a reader that returns one byte at a time, or that returns the last bytes together with io.EOF.
//   - The memory of a command does not change. A StateMachine may keep that memory.
//   - The memory of a result does not change after Apply or Query has returned it, because the caller gets no copy.
//   - If there is a method Deadline, an empty entry at that time moves the deadline on, or ends it.
//   - The results of a [consensus.Batcher] do not depend on the length of the batches.
//   - After a crash at any call, a [consensus.Durable] has the state at its last receipt, and all receipts that it must keep.
//   - A consensus.Durable can repeat a Restore that a crash has interrupted. Restore leaves its receipts alone.
//
// Check cannot see these mistakes:
//   - Apply uses the wall clock, the host name or the environment. All replicas run in one process, at nearly the same time.
//   - A part of the state is wrong, but no result and no response shows it. Give Queries that read the whole state.
//   - Restore does not rebuild the data of Deadline. Right replicas may differ in their deadlines, so Check does not compare them.
//   - Restore or a snapshot's function hides an I/O error, unless the machine is a consensus.Durable.
//   - A snapshot's function has a data race with Apply. Check calls both on one goroutine.
//   - All replicas return the same wrong result.
//
// A result in map order shows only by chance, so put several keys into each map. Also delete keys, and change values that exist.
// A Restore that keeps a slice of its read buffer shows only with a state larger than that buffer, which often has 4 KiB.
// Give a durable machine at least 12 commands. The time grows with the square of the number of commands.
func Check(t TB, cfg Config) {
	t.Helper()
	if cfg.New == nil || len(cfg.Commands) == 0 {
		t.Fatalf("consensustest: Config.New and Config.Commands are required")
	}
	c := &check{t: t, cfg: cfg}
	first := cfg.New()
	// Not replica.Find: it calls Rules, after which the first machine could answer differently from the others.
	if err := replica.CheckDeclared(first); err != nil {
		t.Fatalf("consensustest: %v", err)
	}
	_, c.batches = coterie.As[consensus.Batcher](first)
	onDisk := replica.FindDurable(first) != nil
	if onDisk != (cfg.Crash != nil) {
		t.Fatalf("consensustest: set Config.Crash if, and only if, the state machine has all methods of consensus.Durable")
	}
	if onDisk {
		c.base = 250 // so that the order of the receipts takes a second byte
	}
	c.record(first)
	c.separate()
	c.deterministic(2)
	c.reject("Query changes the state. It must only read", c.follow("a replica that got no queries before", cfg.New(), 0))
	c.snapshots()
	if c.batches {
		c.longBatch()
	}
	if onDisk {
		c.crashes()
		c.interruptedRestores()
	}
	c.memory()
}

// check records the work of the first replica.
type check struct {
	t         TB
	cfg       Config
	batches   bool   // the state machine is a consensus.Batcher
	base      uint64 // the index before the first entry
	entries   []coterie.Entry
	commands  []watched
	results   []watched
	responses [][]response // by the number of applied entries, and then by the query
}

// watched is memory that must not change.
type watched struct{ now, was []byte }

func watch(b []byte) watched { return watched{now: b, was: bytes.Clone(b)} }

func (w watched) changed() bool { return !bytes.Equal(w.now, w.was) }

type response struct {
	result watched
	fault  string
}

func (r response) equal(other response) bool {
	return bytes.Equal(r.result.was, other.result.was) && r.fault == other.fault
}

func (r response) String() string {
	if r.fault != "" {
		return fmt.Sprintf("%q and the error %q", r.result.was, r.fault)
	}
	return fmt.Sprintf("%q", r.result.was)
}

// record applies the commands to the first replica, and the ticks that a leader would propose.
func (c *check) record(m coterie.StateMachine) {
	c.t.Helper()
	c.responses = append(c.responses, c.ask(m))
	deadline, _ := coterie.As[interface{ Deadline() time.Time }](m)
	for i, command := range c.cfg.Commands {
		now := start.Add(time.Duration(i) * time.Second)
		for deadline != nil {
			due := deadline.Deadline()
			if due.IsZero() || due.After(now) {
				break
			}
			at := due
			if n := len(c.entries); n > 0 && at.Before(c.entries[n-1].Time) {
				at = c.entries[n-1].Time
			}
			c.apply(m, at, nil)
			if deadline.Deadline().Equal(due) {
				c.t.Fatalf("consensustest: Deadline is still %v after an entry of %v: a leader would propose empty entries forever. "+
					"Apply must expire everything that is due at Entry.Time, also for an empty command", due, at)
			}
		}
		c.apply(m, now, command)
	}
}

func (c *check) apply(m coterie.StateMachine, at time.Time, command []byte) {
	c.t.Helper()
	index := c.base + uint64(len(c.entries)) + 1
	e := coterie.Entry{Index: index, Time: at, Command: command, Unique: 1<<40 + index}
	c.entries = append(c.entries, e)
	c.commands = append(c.commands, watch(command))
	c.results = append(c.results, watch(m.Apply(e)))
	c.endBatch(m, index)
	c.responses = append(c.responses, c.ask(m))
	c.memory() // a later entry could put the old bytes back
}

func (c *check) ask(m coterie.StateMachine) []response {
	responses := make([]response, len(c.cfg.Queries))
	for i, query := range c.cfg.Queries {
		result, err := m.Query(query)
		responses[i].result = watch(result)
		if err != nil {
			responses[i].fault = err.Error()
		}
	}
	return responses
}

// memory checks the memory that the first replica has got or returned.
func (c *check) memory() {
	c.t.Helper()
	for i := range c.entries {
		if command := c.commands[i]; command.changed() {
			c.t.Fatalf("consensustest: the memory of command %d was %q and is now %q. Copy a command before you change it",
				i+1, command.was, command.now)
		}
		if result := c.results[i]; result.changed() {
			c.t.Fatalf("consensustest: Apply reuses memory: the result of entry %d was %q and is now %q. Return new memory for each result",
				i+1, result.was, result.now)
		}
	}
	for _, responses := range c.responses {
		for i, r := range responses {
			if r.result.changed() {
				c.t.Fatalf("consensustest: Query returns memory that changes later: the response to %q was %q and is now %q. Return a copy",
					c.cfg.Queries[i], r.result.was, r.result.now)
			}
		}
	}
}
