package epaxos

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/coterie-go/coterie/consensus/internal/part"
)

// instanceID names an instance: the member that opened it, and its number among that member's instances, from 1.
type instanceID struct {
	owner  int
	number uint64
}

// vector is a set of instances: for each member, all its instances up to a number. The vectors of instances, batches and
// messages never change.
type vector []uint64

func (v vector) has(id instanceID) bool { return id.number <= v[id.owner] }

func (v vector) add(id instanceID) { v[id.owner] = max(v[id.owner], id.number) }

func (v vector) merge(other vector) {
	for i, number := range other {
		v[i] = max(v[i], number)
	}
}

func (v vector) covers(other vector) bool {
	for i, number := range other {
		if v[i] < number {
			return false
		}
	}
	return true
}

// Command is a command or a read.
type Command struct {
	ID   uint64 // as given to Propose or Read, on the proposer's node
	Data []byte // the command or the query; it must not be changed
	Read bool
	once bool // the command belongs to a session: it may be proposed again, and the replicas deduplicate it
	// barrier marks a command of the library, on the proposer's node. Its batch is a barrier, so Conflicts and Affects never see it.
	barrier bool
}

// batch is the proposal of an instance's owner. The instance commits either this batch or a no-op.
type batch struct {
	initial     vector // the dependencies that the owner proposed
	barrier     bool   // the batch conflicts with every batch; see snapshot.go
	incarnation uint64 // the owner's incarnation
	oldest      uint64 // the owner never proposes a command with a lower id again
	unique      uint64 // the Unique of the first command, or 0; see upgrade.go
	commands    []Command
	encoded     []byte
}

// memory estimates the bytes of the batch and its instance.
func (b *batch) memory() int {
	return len(b.encoded) + commandOverhead*len(b.commands) + instanceOverhead
}

type phase byte

const (
	unseen phase = iota
	preAccepted
	accepted
	committed
)

// state is the durable part of an instance. Ballot 0 belongs to the owner. Ballot b > 0 belongs to member b mod n.
type state struct {
	phase    phase
	promised uint64 // the highest ballot that this replica has joined
	voted    uint64 // the ballot in which it last accepted a value
	deps     vector // nil before the first vote, and for a no-op
	batch    *batch // nil while unknown; a no-op does not erase it
}

func (s *state) noop() bool { return s.phase >= accepted && s.deps == nil }

// agrees reports whether the state is a vote for the fast path.
func (s *state) agrees() bool { return s.phase == preAccepted && slices.Equal(s.deps, s.batch.initial) }

// hasOtherBatch reports whether the owner has used the instance twice. Only an older copy of its disk does that.
func (s *state) hasOtherBatch(b *batch) bool {
	return s.batch != nil && b != nil && !bytes.Equal(s.batch.encoded, b.encoded)
}

type instance struct {
	id instanceID
	state
	batchSaved bool
	recoverAt  part.Instant // 0 until the next heartbeat generates it
	attempt    *attempt     // not nil while this replica coordinates the ballot that it has promised
	supported  bool         // so many replicas agreed to the initial dependencies that no rival had a fast quorum
}

// row holds the known instances of one owner, sorted by number. It can have gaps.
type row []*instance

func (r row) search(number uint64) (position int, found bool) {
	if number > r.top() {
		return len(r), false
	}
	if back := r.top() - number; back < uint64(len(r)) && r[len(r)-1-int(back)].id.number == number {
		return len(r) - 1 - int(back), true
	}
	return slices.BinarySearchFunc(r, number, func(in *instance, n uint64) int { return cmp.Compare(in.id.number, n) })
}

func (r row) top() uint64 {
	if len(r) == 0 {
		return 0
	}
	return r[len(r)-1].id.number
}

func (r row) after(number uint64) row {
	i, _ := r.search(number + 1)
	return r[i:]
}

// findCommitted returns an instance if it is committed, and otherwise nil.
func (c *Core) findCommitted(id instanceID) *instance {
	if in := c.find(id); in != nil && in.phase == committed {
		return in
	}
	return nil
}

func (c *Core) find(id instanceID) *instance {
	if i, ok := c.rows[id.owner].search(id.number); ok {
		return c.rows[id.owner][i]
	}
	return nil
}

func (c *Core) findOrAdd(id instanceID) *instance {
	i, ok := c.rows[id.owner].search(id.number)
	if !ok {
		c.rows[id.owner] = slices.Insert(c.rows[id.owner], i, &instance{id: id})
	}
	return c.rows[id.owner][i]
}

// admit returns the instance that a message names. It returns nil if the instance is compacted or too far ahead.
func (c *Core) admit(id instanceID) *instance {
	reach := c.executed[id.owner]
	if c.incoming != nil {
		reach = max(reach, c.incoming.executed[id.owner])
	}
	if c.executed.has(id) || id.number > reach+maxAhead {
		return c.findCommitted(id)
	}
	return c.findOrAdd(id)
}

// conflict reports whether two batches must execute in the same order everywhere.
func (c *Core) conflict(a, b *batch) bool {
	if a.barrier || b.barrier {
		return true
	}
	for i := range a.commands {
		if c.conflictsWithAny(&a.commands[i], b.commands) {
			return true
		}
	}
	return false
}

func (c *Core) conflictsWithAny(x *Command, others []Command) (found bool) {
	for i := 0; i < len(others) && !found; i++ {
		switch y := &others[i]; {
		case !x.Read && !y.Read:
			found = c.cfg.StateMachine.Conflicts(x.Data, y.Data)
		case !x.Read:
			found = c.affecter == nil || c.affecter.Affects(x.Data, y.Data)
		case !y.Read:
			found = c.affecter == nil || c.affecter.Affects(y.Data, x.Data)
		}
	}
	return found
}

// addConflicts adds to deps the known instances of other owners that conflict with a batch, and their initial dependencies.
//
// A batch counts even if its instance became a no-op. A recovery that does not know of the no-op relies on that.
func (c *Core) addConflicts(deps vector, owner int, b *batch) {
	deps.merge(c.base.floor)
	for other, instances := range c.rows {
		if other == owner {
			continue
		}
		compared := 0
		for _, in := range slices.Backward(instances.after(deps[other])) {
			if in.batch == nil {
				continue
			}
			if compared += len(in.batch.commands); compared > maxCompared || c.conflict(b, in.batch) {
				deps.add(in.id)
				deps.merge(in.batch.initial)
				break
			}
		}
	}
}
