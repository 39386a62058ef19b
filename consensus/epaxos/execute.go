package epaxos

import (
	"slices"
	"time"
)

// The replicas execute the strongly connected components of the dependency graph, dependencies first. Each instance depends
// on its owner's previous instance. A component that may execute therefore contains the next instance of some owner, and
// is equal to the transitive closure of that instance. The smallest closure that is wholly committed is such a component.

// closure is the transitive closure of an owner's next instance, as far as it is known. It only grows, so it reads each
// instance once.
type closure struct {
	needed  vector
	visited vector // committed, and their dependencies are in needed
}

// extend grows the closure of an owner. It returns the number of unexecuted instances in it, or 0 if one is not committed.
func (c *Core) extend(owner int) (size uint64) {
	next := instanceID{owner, c.executed[owner] + 1}
	if c.findCommitted(next) == nil {
		return 0
	}
	needed, visited := c.closures[owner].needed, c.closures[owner].visited
	needed.add(next)
	visited.merge(c.executed)
	for !visited.covers(needed) {
		grown := false
		for member := range visited {
			if visited[member] >= needed[member] {
				continue
			}
			if in := c.findCommitted(instanceID{member, visited[member] + 1}); in != nil {
				visited.add(in.id)
				needed.merge(in.deps)
				grown = true
			}
		}
		if !grown {
			return 0
		}
	}
	for member, done := range c.executed {
		size += visited[member] - done
	}
	return size
}

func (c *Core) execute() {
	for c.backlog.Bytes < maxUnapplied {
		var component vector
		var smallest uint64
		for owner := range c.rows {
			if size := c.extend(owner); size > 0 && (component == nil || size < smallest) {
				component, smallest = c.closures[owner].needed, size
			}
		}
		if component == nil {
			return
		}
		c.executeComponent(component)
	}
}

// executeComponent breaks the cycles by owner and number, as every replica does.
func (c *Core) executeComponent(component vector) {
	barrier := false
	for owner, last := range component {
		for c.executed[owner] < last {
			c.executed[owner]++
			in := c.find(instanceID{owner, c.executed[owner]})
			c.executeInstance(in)
			if !in.noop() && in.batch.barrier {
				barrier = true
				c.fence.merge(in.batch.initial)
			}
		}
	}
	if barrier && c.snapshotDue() {
		c.capture(base{executed: slices.Clone(c.executed), floor: slices.Clone(c.fence)})
	}
}

func (c *Core) executeInstance(in *instance) {
	own := len(c.own.flights) > 0 && c.own.flights[0] == in
	if own {
		c.own.endFlight(func(Command) bool { return in.noop() })
	}
	b := in.batch
	if in.noop() {
		c.metrics.Noops++
	}
	if b == nil || len(b.commands) == 0 { // a bare barrier must not make the next snapshot due
		return
	}
	size := b.memory()
	c.sinceSnapshot += int64(size)
	if !in.noop() {
		c.emitted++
		c.metrics.Executed += uint64(len(b.commands))
		c.backlog.Add(c.emitted, size)
		c.out.Emit(Executed{Sequence: c.emitted, Own: own, Commands: b.commands, Unique: b.unique, id: in.id, batch: b})
	}
}

// Applied says that the state machine has applied all Executed events up to a sequence number. Execution pauses while 16 MiB
// of commands are not applied.
func (c *Core) Applied(now time.Time, sequence uint64) {
	c.advance(now)
	c.backlog.Applied(sequence)
}
