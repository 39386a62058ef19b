package epaxos

import (
	"cmp"
	"slices"
	"time"

	"github.com/coterie-go/coterie/consensus"
)

// Propose asks to execute a command, which must not change afterwards. Each call of Propose and Read in an incarnation has a
// higher id than the call before. The answer is [Executed] or consensus.Rejected. Without a majority the command waits.
func (c *Core) Propose(now time.Time, id uint64, command []byte) {
	c.advance(now)
	c.submit(Command{ID: id, Data: command})
}

// Read asks for a point among the commands at which a query is linearizable. The rules of Propose apply.
func (c *Core) Read(now time.Time, id uint64, query []byte) {
	c.advance(now)
	c.submit(Command{ID: id, Data: query, Read: true})
}

func (c *Core) submit(command Command) {
	if err := checkSize(&c.cfg, command, c.pendingBytes); err != nil {
		c.out.Emit(consensus.Rejected{ID: command.ID, Err: err})
		return
	}
	c.pendingBytes += len(command.Data) + callOverhead
	c.queue = append(c.queue, command)
}

func (c *Core) openInstances() {
	taken := 0
	for c.mayOpen() {
		barrier := c.needsBarrier()
		if taken == len(c.queue) && !barrier {
			break
		}
		taken += c.open(c.queue[taken:], barrier)
	}
	c.queue = slices.Delete(c.queue, 0, taken)
}

func (c *Core) mayOpen() bool {
	next := c.executed[c.self] + 1
	// If the next own instance depends on a later one, both are in a cycle. Each new instance could join the cycle and delay
	// it again, for ever (efficient/epaxos#14). New commands therefore wait until the cycle has executed.
	inCycle := c.closures[c.self].needed[c.self] > next
	// A replica that hears no majority cannot commit. Its instances would delay the commands of the others until their recovery.
	heard := c.countAlive() >= c.roster.Majority()
	return !inCycle && heard && c.rows[c.self].top()+1 < next+maxFlights && c.flightBytes < maxFlightBytes &&
		c.incoming == nil && c.roster.Trusted().Len() >= c.roster.Majority()
}

// open opens an instance for the first commands, and returns their number.
func (c *Core) open(commands []Command, barrier bool) int {
	count, size := 0, 0
	for count < min(len(commands), maxBatchCommands) && (count == 0 || size+len(commands[count].Data) <= maxBatchBytes) {
		size += len(commands[count].Data)
		barrier = barrier || commands[count].barrier
		count++
	}
	// Executed instances delay nothing. As dependencies they need no comparison, here and on the other replicas.
	b := &batch{initial: slices.Clone(c.executed), barrier: barrier, incarnation: c.incarnation}
	b.commands, b.unique = slices.Clone(commands[:count]), c.takeUniques(count)
	if count > 0 {
		b.oldest = c.oldestInFlight(commands[0].ID)
	}
	previous := instanceID{c.self, max(c.rows[c.self].top(), c.executed[c.self])}
	b.initial.add(previous)
	if in := c.find(previous); in != nil && in.batch != nil {
		b.initial.merge(in.batch.initial)
	}
	c.addConflicts(b.initial, c.self, b)
	b.encode(size)

	in := c.findOrAdd(instanceID{c.self, previous.number + 1})
	c.flights = append(c.flights, in)
	c.flightBytes += len(b.encoded)
	c.preAccept(in, b)
	return count
}

func (c *Core) oldestInFlight(oldest uint64) uint64 {
	for _, in := range c.flights {
		if commands := in.batch.commands; len(commands) > 0 {
			oldest = min(oldest, commands[0].ID)
		}
	}
	return oldest
}

// endFlight removes the oldest own instance. The commands for which retry returns true go back to the queue.
func (c *Core) endFlight(retry func(Command) bool) {
	b := c.flights[0].batch
	c.flights = slices.Delete(c.flights, 0, 1)
	c.flightBytes -= len(b.encoded)
	queued := len(c.queue)
	for _, command := range b.commands {
		if retry(command) {
			c.queue = append(c.queue, command)
		} else {
			c.pendingBytes -= len(command.Data) + callOverhead
		}
	}
	if len(c.queue) > queued {
		slices.SortFunc(c.queue, func(a, b Command) int { return cmp.Compare(a.ID, b.ID) })
	}
}
