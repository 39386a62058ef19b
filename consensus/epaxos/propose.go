package epaxos

import (
	"cmp"
	"slices"
	"time"

	"github.com/coterie-go/coterie/consensus"
)

// ownCommands holds the commands of this incarnation until they have executed. Each command is in queue or in one of flights.
type ownCommands struct {
	queue        []Command   // the commands that are in no instance yet, sorted by id
	flights      []*instance // the open instances, oldest first
	flightBytes  int         // the encoded size of the batches of flights
	pendingBytes int         // the size of all commands, as Config.MaxPendingBytes counts it
}

func (o *ownCommands) add(command Command) {
	o.pendingBytes += len(command.Data) + callOverhead
	o.queue = append(o.queue, command)
}

func (o *ownCommands) beginFlight(in *instance, b *batch) {
	o.flights = append(o.flights, in)
	o.flightBytes += len(b.encoded)
}

// endFlight removes the oldest instance. The commands for which retry returns true go back to the queue.
func (o *ownCommands) endFlight(retry func(Command) bool) {
	b := o.flights[0].batch
	o.flights = slices.Delete(o.flights, 0, 1)
	o.flightBytes -= len(b.encoded)
	queued := len(o.queue)
	for _, command := range b.commands {
		if retry(command) {
			o.queue = append(o.queue, command)
		} else {
			o.pendingBytes -= len(command.Data) + callOverhead
		}
	}
	if len(o.queue) > queued {
		slices.SortFunc(o.queue, func(a, b Command) int { return cmp.Compare(a.ID, b.ID) })
	}
}

// oldestInFlight returns the lowest id among the given id and the commands in flight.
func (o *ownCommands) oldestInFlight(id uint64) uint64 {
	for _, in := range o.flights {
		if commands := in.batch.commands; len(commands) > 0 {
			id = min(id, commands[0].ID)
		}
	}
	return id
}

// Propose asks to execute a command, which must not change afterwards. Each call of Propose and Read in an incarnation has a
// higher id than the call before. The response is [Executed] or consensus.Rejected. Without a majority the command waits.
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
	if err := checkSize(&c.cfg, command, c.own.pendingBytes); err != nil {
		c.out.Emit(consensus.Rejected{ID: command.ID, Err: err})
		return
	}
	c.own.add(command)
}

func (c *Core) openInstances() {
	taken := 0
	for c.mayOpen() {
		barrier := c.needsBarrier()
		if taken == len(c.own.queue) && !barrier {
			break
		}
		taken += c.open(c.own.queue[taken:], barrier)
	}
	c.own.queue = slices.Delete(c.own.queue, 0, taken)
}

func (c *Core) mayOpen() bool {
	next := c.executed[c.self] + 1
	// If the next own instance depends on a later one, both are in a cycle. Each new instance could join the cycle and delay
	// it again, forever (efficient/epaxos#14). New commands therefore wait until the cycle has executed.
	inCycle := c.closures[c.self].needed[c.self] > next
	// A replica that hears no majority cannot commit. Its instances would delay the commands of the others until their recovery.
	heard := c.countAlive() >= c.roster.Majority()
	return !inCycle && heard && c.rows[c.self].top()+1 < next+maxFlights && c.own.flightBytes < maxFlightBytes &&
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
	b.commands, b.unique = slices.Clone(commands[:count]), c.uniques.take(count, c.uniqueEpoch)
	if count > 0 {
		b.oldest = c.own.oldestInFlight(commands[0].ID)
	}
	previous := instanceID{c.self, max(c.rows[c.self].top(), c.executed[c.self])}
	b.initial.add(previous)
	if in := c.find(previous); in != nil && in.batch != nil {
		b.initial.merge(in.batch.initial)
	}
	c.addConflicts(b.initial, c.self, b)
	b.encode(size)

	in := c.findOrAdd(instanceID{c.self, previous.number + 1})
	c.own.beginFlight(in, b)
	c.preAccept(in, b)
	return count
}
