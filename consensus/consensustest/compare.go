package consensustest

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/coterie-go/coterie"
)

const notDeterministic = "Apply or Query is not deterministic. " +
	"Sort the keys of a map, take the time from Entry.Time, use no random numbers, and keep no state in package variables"

// reject fails the test if a replica differs from the first replica.
func (c *check) reject(mistake string, difference error) {
	c.t.Helper()
	if difference == nil {
		return
	}
	// Map order can show at any step, and that step must not get the blame. Two keys keep their order in seven of eight loops.
	c.deterministic(200)
	c.fail(mistake, difference)
}

func (c *check) fail(mistake string, difference error) {
	c.t.Helper()
	if mistake != losesState {
		c.t.Fatalf("consensustest: %s.\n%v", mistake, difference)
	}
	// A user's Example may compare the whole text of this failure, so the remedy goes to the log.
	if t, ok := c.t.(interface{ Logf(string, ...any) }); ok {
		t.Logf("consensustest: %s.", mistake)
	}
	c.t.Fatalf("consensustest: %v", difference)
}

// deterministic gives a number of new replicas the same entries and queries as the first replica.
func (c *check) deterministic(replicas int) {
	c.t.Helper()
	const who = "another replica"
	for range replicas {
		m := c.cfg.New()
		difference := c.answers(who, m, 0)
		for i := 0; i < len(c.entries) && difference == nil; i++ {
			difference = cmp.Or(c.advance(who, m, i, i+1), c.answers(who, m, i+1))
		}
		if difference != nil {
			c.fail(notDeterministic, difference)
		}
	}
}

// separate checks that a replica does not see the entries of another replica.
func (c *check) separate() {
	c.t.Helper()
	idle := c.cfg.New()
	busy := c.cfg.New()
	for _, e := range c.entries {
		busy.Apply(e)
		c.endBatch(busy, e.Index)
	}
	busyResponses := c.ask(busy)
	for i, got := range c.ask(idle) {
		empty := c.responses[0][i]
		if !got.equal(empty) && got.equal(busyResponses[i]) {
			c.fail("the state machines share their state. Config.New must give each machine its own maps, slices and files",
				fmt.Errorf("a replica without entries answers query %q with %v; the first replica began with %v", c.cfg.Queries[i], got, empty))
		}
	}
}

// The methods below return the first difference between the replica m and the first replica, or nil.

// expect applies entry i, and compares its result.
func (c *check) expect(who string, m coterie.StateMachine, i int) error {
	result := m.Apply(c.entries[i])
	if want := c.results[i].was; !bytes.Equal(result, want) {
		return fmt.Errorf("%s returns %q for entry %d, command %q; the first replica returned %q", who, result, i+1, c.commands[i].was, want)
	}
	return nil
}

// advance applies the entries [from, to), each in a batch of its own.
func (c *check) advance(who string, m coterie.StateMachine, from, to int) error {
	c.t.Helper()
	for i := from; i < to; i++ {
		difference := c.expect(who, m, i)
		c.endBatch(m, c.entries[i].Index)
		if difference != nil {
			return difference
		}
	}
	return nil
}

// answers compares the responses of a replica that has applied a number of entries.
func (c *check) answers(who string, m coterie.StateMachine, applied int) error {
	for i, got := range c.ask(m) {
		if want := c.responses[applied][i]; !got.equal(want) {
			return fmt.Errorf("%s answers query %q with %v after entry %d; the first replica answered %v",
				who, c.cfg.Queries[i], got, applied, want)
		}
	}
	return nil
}

// follow applies the remaining entries, and then compares the responses.
func (c *check) follow(who string, m coterie.StateMachine, applied int) error {
	c.t.Helper()
	if difference := c.advance(who, m, applied, len(c.entries)); difference != nil {
		return difference
	}
	return c.answers(who, m, len(c.entries))
}
