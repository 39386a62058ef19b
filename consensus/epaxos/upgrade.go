package epaxos

import (
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// The owner of a batch chooses the Unique of its commands, and the batch carries it. By the invariant Agreement it is
// equal on all replicas, and a batch without it replays as before. The name of the instance would not do: a cluster that
// is restored from copies of its folders uses the same instances again.
//
// Release 2 cannot read such a batch. So an owner waits until all members have announced a UniqueApplier, or until it sees such a
// batch of another owner. A restart does not undo that: if the floor holds such a batch, the owner of the barrier had seen one, so
// the barrier is such a batch too.

func (c *Core) findAbilities() {
	_, unique := c.cfg.StateMachine.(UniqueApplier)
	c.uniques = replica.Upgrade{On: unique, Ability: "UniqueApplier"}
	c.limits = replica.Upgrade{On: replica.Find(c.cfg.StateMachine).Settle != nil, Ability: "Settler"}
	c.rules = replica.RulesOf(c.cfg.StateMachine)
}

func (c *Core) announce(settings []greeting.Setting) []greeting.Setting {
	return c.limits.Announce(c.uniques.Announce(settings...)...)
}

// upgrade begins to use the abilities that all members have announced.
func (c *Core) upgrade() {
	if c.roster.Trusted().Len() < len(c.rows) { // a greeting may come from a node of another cluster
		return
	}
	c.numbered = c.numbered || c.uniques.Due(c.roster.Greetings())
	// Only the first member proposes its limits. Two members with different limits would overwrite each other for ever.
	if c.self == 0 && c.limits.Due(c.roster.Greetings()) {
		c.out.Emit(replica.Consent(true))
	}
	if c.self == 0 && c.rules.Due(c.roster.Greetings()) {
		c.out.Emit(replica.Agreed{Leaderless: true})
	}
}

// learnUpgrade takes the batch of each message and record, which may be nil.
func (c *Core) learnUpgrade(b *batch) { c.numbered = c.numbered || b != nil && b.unique != 0 }

// takeUniques returns the first Unique for a batch of count commands, or 0. Each incarnation has an epoch of its own. The time tells
// it from an incarnation that ran on a copy of the folder with the same Config.Seed.
func (c *Core) takeUniques(count int) (first uint64) {
	if c.numbered && c.nextUnique == 0 {
		c.nextUnique = replica.EpochAfter(0, c.cfg.Seed, uint64(c.self), c.incarnation, uint64(c.origin.UnixNano()))
	}
	if first = c.nextUnique; first != 0 {
		c.nextUnique += uint64(count)
	}
	return first
}

// uniqueOf returns the Unique of a command of the event, or 0.
func (e Executed) uniqueOf(command int) uint64 {
	if e.Unique == 0 {
		return 0
	}
	return e.Unique + uint64(command)
}
