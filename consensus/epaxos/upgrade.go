package epaxos

import (
	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// The owner of a batch chooses the Unique of its commands, and the batch carries it. By the invariant Agreement it is
// equal on all replicas, and a batch without it replays as before. The name of the instance would not do: a cluster that
// is restored from copies of its directories uses the same instances again.
//
// A member without a UniqueApplier would apply such a batch in another way. So an owner waits until all members have announced a UniqueApplier, or until it sees such a
// batch of another owner. A restart does not undo that: if the floor holds such a batch, the owner of the barrier had seen one, so
// the barrier is such a batch too.

// uniqueSource gives the own commands their Uniques. Once it is on, it stays on.
type uniqueSource struct {
	ability replica.Upgrade
	on      bool   // all members are known to have a UniqueApplier
	next    uint64 // the Unique of the next own command; 0 before the first
}

// learn takes the batch of each message and record, which may be nil.
func (n *uniqueSource) learn(b *batch) { n.on = n.on || b != nil && b.unique != 0 }

// take returns the first Unique for a batch of count commands, or 0 while the numbering is off.
func (n *uniqueSource) take(count int, epoch func() uint64) (first uint64) {
	if n.on && n.next == 0 {
		n.next = epoch()
	}
	if first = n.next; first != 0 {
		n.next += uint64(count)
	}
	return first
}

func (c *Core) findAbilities() {
	_, unique := c.cfg.StateMachine.(UniqueApplier)
	c.uniques.ability = replica.Upgrade{On: unique, Ability: "UniqueApplier"}
	c.limits = replica.Upgrade{On: replica.FindOn(c.cfg.StateMachine).Settle != nil, Ability: "Settler"}
	c.rules = replica.RulesOf(unordered{StateMachine: c.cfg.StateMachine})
}

// initialLimits returns the setting that keeps members with different limits apart, while the log can have no limits yet.
// Otherwise one member could reject a command that another member accepts.
func initialLimits(machine StateMachine) []greeting.Setting {
	settle := replica.FindOn(machine).Settle
	if settle == nil {
		return nil
	}
	return []greeting.Setting{greeting.Equal("the checksum of the state machine's limits", greeting.ID(xxhash.Sum64(settle())))}
}

func (c *Core) announce(settings []greeting.Setting) []greeting.Setting {
	return c.limits.Announce(c.uniques.ability.Announce(settings...)...)
}

// upgrade begins to use the abilities that all members have announced.
func (c *Core) upgrade() {
	if c.roster.Trusted().Len() < len(c.rows) { // a handshake may come from a node of another cluster
		return
	}
	c.uniques.on = c.uniques.on || c.uniques.ability.Due(c.roster.Handshakes())
	// Only the first member proposes its limits. Two members with different limits would overwrite each other forever.
	if c.self == 0 && c.limits.Due(c.roster.Handshakes()) {
		c.out.Emit(replica.Consent(true))
	}
	if c.self == 0 && c.rules.Due(c.roster.Handshakes()) {
		c.out.Emit(replica.Agreed{Leaderless: true})
	}
}

// uniqueEpoch returns the first Unique of this incarnation. The time makes it differ from the epoch of an incarnation that ran on
// a copy of the directory with the same Config.Seed.
func (c *Core) uniqueEpoch() uint64 {
	return replica.EpochAfter(0, c.cfg.Seed, uint64(c.self), c.incarnation, uint64(c.origin.UnixNano()))
}

// uniqueOf returns the Unique of a command of the event, or 0.
func (e Executed) uniqueOf(command int) uint64 {
	if e.Unique == 0 {
		return 0
	}
	return e.Unique + uint64(command)
}
