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
	"io"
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

// Check fails the test unless all of these conditions hold:
//   - Two replicas that apply the same entries return the same results, and answer queries alike.
//   - A query changes nothing.
//   - A replica that was restored from a snapshot, taken after any of the entries, goes on like the others. The snapshot is
//     written after the next entry was applied: it must be a frozen view. It replaces the state that was there.
//   - The memory of a command does not change. A StateMachine may keep that memory.
//   - The memory of a result does not change after Apply has returned it, because a session keeps the result.
//   - If there is a method Deadline, an empty entry at that time moves the deadline on, or ends it.
//   - The results of a [consensus.Batcher] do not depend on the length of the batches.
//   - After a crash at any call, a [consensus.Durable] has the state at its last receipt, and all receipts that it must keep.
//   - A consensus.Durable can repeat a Restore that a crash has interrupted. Restore leaves its receipts alone.
//
// Give a durable machine at least 12 commands. The time grows with the square of the number of commands.
func Check(t TB, cfg Config) {
	t.Helper()
	if cfg.New == nil || len(cfg.Commands) == 0 {
		t.Fatalf("consensustest: Config.New and Config.Commands are required")
	}
	c := &check{t: t, cfg: cfg}
	first := cfg.New()
	_, c.batches = first.(consensus.Batcher)
	_, onDisk := first.(durable)
	if onDisk != (cfg.Crash != nil) {
		t.Fatalf("consensustest: set Config.Crash if, and only if, the state machine has all methods of consensus.Durable")
	}
	if onDisk {
		c.base = 250 // so that the order of the receipts takes a second byte
	}
	c.record(first)
	c.memory()
	c.compare("another replica", cfg.New(), 0)
	c.restore()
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
	commands  [][]byte   // copies
	results   [][]byte   // as they were returned
	copies    [][]byte   // copies of results
	responses []response // after the last entry
}

type response struct {
	result []byte
	fault  string
}

// record applies the commands to the first replica, and the ticks that a leader would propose.
func (c *check) record(m coterie.StateMachine) {
	c.t.Helper()
	deadline, _ := m.(interface{ Deadline() time.Time })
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
				c.t.Fatalf("consensustest: Deadline is still %v after an entry of %v: a leader would propose empty entries forever", due, at)
			}
		}
		c.apply(m, now, command)
		c.ask(m) // must change nothing: the other replicas are asked at the end only
	}
	c.responses = c.ask(m)
}

func (c *check) apply(m coterie.StateMachine, at time.Time, command []byte) {
	c.t.Helper()
	index := c.base + uint64(len(c.entries)) + 1
	e := coterie.Entry{Index: index, Time: at, Command: command, Unique: 1<<40 + index}
	c.entries = append(c.entries, e)
	c.commands = append(c.commands, bytes.Clone(command))
	result := m.Apply(e)
	c.results = append(c.results, result)
	c.copies = append(c.copies, bytes.Clone(result))
	c.endBatch(m, index)
}

func (c *check) ask(m coterie.StateMachine) []response {
	responses := make([]response, len(c.cfg.Queries))
	for i, query := range c.cfg.Queries {
		result, err := m.Query(query)
		if responses[i].result = bytes.Clone(result); err != nil {
			responses[i].fault = err.Error()
		}
	}
	return responses
}

// expect applies entry i, and compares its result.
func (c *check) expect(who string, m coterie.StateMachine, i int) {
	c.t.Helper()
	if result := m.Apply(c.entries[i]); !bytes.Equal(result, c.copies[i]) {
		c.t.Fatalf("consensustest: %s returns %q for entry %d, command %q; the first replica returned %q",
			who, result, i+1, c.commands[i], c.copies[i])
	}
}

// compare applies the entries after the first ones, and compares results and responses.
func (c *check) compare(who string, m coterie.StateMachine, after int) {
	c.t.Helper()
	for i := after; i < len(c.entries); i++ {
		c.expect(who, m, i)
		c.endBatch(m, c.entries[i].Index)
	}
	for i, got := range c.ask(m) {
		if want := c.responses[i]; !bytes.Equal(got.result, want.result) || got.fault != want.fault {
			c.t.Fatalf("consensustest: %s answers query %q with %q, %q; the first replica, which was also asked before, answers %q, %q",
				who, c.cfg.Queries[i], got.result, got.fault, want.result, want.fault)
		}
	}
}

// restore takes a snapshot after each entry and has another replica go on from there.
func (c *check) restore() {
	c.t.Helper()
	source := c.cfg.New()
	for i := range len(c.entries) + 1 {
		write, err := replica.SnapshotOf(source)
		if err != nil {
			c.t.Fatalf("consensustest: Snapshot after entry %d: %v", i, err)
		}
		if i < len(c.entries) {
			source.Apply(c.entries[i])
			c.endBatch(source, c.entries[i].Index)
		}
		var snapshot bytes.Buffer
		if err := write(&snapshot); err != nil {
			c.t.Fatalf("consensustest: the snapshot after entry %d cannot be written: %v", i, err)
		}
		target, before := c.cfg.New(), min(len(c.entries), 3)
		if c.batches { // their indexes never go back
			before = i / 2
		}
		for _, e := range c.entries[:before] { // a state that the snapshot must replace
			target.Apply(e)
			c.endBatch(target, e.Index)
		}
		if err := target.Restore(io.MultiReader(&snapshot)); err != nil { // a Reader and nothing more
			c.t.Fatalf("consensustest: Restore of the snapshot after entry %d: %v", i, err)
		}
		if i > 0 {
			c.endBatch(target, c.base+uint64(i))
		}
		c.compare(fmt.Sprintf("a replica that was restored from the snapshot after entry %d", i), target, i)
	}
}

// memory looks at what must not have changed.
func (c *check) memory() {
	c.t.Helper()
	for i := range c.entries {
		if !bytes.Equal(c.entries[i].Command, c.commands[i]) {
			c.t.Fatalf("consensustest: the memory of command %d was %q and is now %q", i+1, c.commands[i], c.entries[i].Command)
		}
		if !bytes.Equal(c.results[i], c.copies[i]) {
			c.t.Fatalf("consensustest: the result of entry %d was %q and is now %q: return new memory for each", i+1, c.copies[i], c.results[i])
		}
	}
}
