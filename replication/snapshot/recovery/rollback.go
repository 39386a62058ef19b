package recovery

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/internal/link"
)

// incarnationSteps is the number of step numbers between two restarts or rollbacks.
const incarnationSteps = 1 << 42

// horizon returns the number after which the steps of a member's newest known incarnation begin.
func (c *Core) horizon(place int) uint64 {
	if lost := c.lost[place]; len(lost) > 0 {
		return lost[len(lost)-1].Last
	}
	return 0
}

// knows reports whether this node knows all losses before the steps of a vector.
func (c *Core) knows(v Vector) bool {
	for i, n := range v {
		if n >= c.horizon(i)+incarnationSteps {
			return false
		}
	}
	return true
}

func (c *Core) isOrphan(v Vector) bool {
	for i, n := range v {
		if c.lost[i].Has(n) {
			return true
		}
	}
	return false
}

// learnLosses reports whether any loss is new. A member's set with a higher horizon includes its older sets.
func (c *Core) learnLosses(lost []link.Set) (news bool) {
	for i, set := range lost {
		if len(set) > 0 && set[len(set)-1].Last > c.horizon(i) {
			c.lost[i], news = set, true
		}
	}
	return news
}

// Replay restores one record.
func (c *Core) Replay(record []byte) error {
	m, err := c.decode(record, kindLog, kindCheckpoint)
	if err != nil {
		return fmt.Errorf("recovery: record: %w", err)
	}
	if m.kind == kindCheckpoint {
		c.round, c.checkpoints = m.round, append(c.checkpoints, checkpoint{m.vector, m.body, c.records})
	}
	if len(c.checkpoints) > 0 {
		c.log = append(c.log, m.steps...)
	}
	c.learnLosses(m.lost)
	c.records++
	return nil
}

func (c *Core) start(now time.Time) {
	if !c.started.IsZero() {
		return
	}
	c.started, c.innerWake, c.statusDue, c.checkpointDue = now, now, now, now.Add(c.cfg.CheckpointEvery)
	if c.records == 0 {
		c.saveCheckpoint()
		return
	}
	if !c.dropOrphans() {
		return
	}
	if c.cfg.Method.logs() {
		c.stable[c.self] = c.vector[c.self]
	}
	if c.recovering = c.cfg.Method.copies(); c.recovering {
		c.onResponse(c.self, &message{round: c.horizon(c.self)})
	} else {
		c.rollBack()
	}
}

// dropOrphans cuts the history back to the newest state that is not an orphan, and sets the vector to that state.
func (c *Core) dropOrphans() (ok bool) {
	c.checkpoints = slices.DeleteFunc(c.checkpoints, func(cp checkpoint) bool { return c.isOrphan(cp.vector) })
	c.dropSteps(func(s *step) bool { return c.isOrphan(s.vector) })
	if len(c.checkpoints) == 0 {
		c.fail(errors.New("no checkpoint is left: the journal of a member was damaged or replaced"))
		return false
	}
	c.vector = c.checkpoints[len(c.checkpoints)-1].vector
	if steps := c.stepsAfter(c.vector[c.self]); len(steps) > 0 {
		c.vector = steps[len(steps)-1].vector
	}
	return true
}

// rollBack restores the newest state that is not an orphan, and declares all later steps lost. Other members may roll back
// in turn, until all have reached the recovery line.
func (c *Core) rollBack() {
	from := c.vector[c.self]
	if !c.dropOrphans() {
		return
	}
	if err := c.restore(c.checkpoints[len(c.checkpoints)-1]); err != nil {
		c.fail(err)
		return
	}
	to := c.vector[c.self]
	c.lost[c.self].AddRange(link.Range{First: to + 1, Last: c.horizon(c.self) + incarnationSteps})
	c.events = slices.DeleteFunc(c.events, func(w waiting[any]) bool { return c.isOrphan(w.vector) })
	c.sends = slices.DeleteFunc(c.sends, func(w waiting[coterie.Envelope]) bool { return c.isOrphan(w.vector) })
	c.saveLog()
	c.save(message{kind: kindLog, lost: c.lost})
	c.announce()
	c.innerWake = c.started // a Tick at once, as after any restart
	if to != from {
		c.out.Emit(RolledBack{from, to})
	}
}

// restore loads a checkpoint and repeats the later steps without their effects.
func (c *Core) restore(cp checkpoint) error {
	inner, err := c.cfg.Restore(cp.state)
	if err != nil {
		return fmt.Errorf("Config.Restore: %w", err)
	}
	c.inner = inner
	for _, s := range c.stepsAfter(cp.vector[c.self]) {
		if _, err := c.apply(s); err != nil {
			return fmt.Errorf("the wrapped Core is not deterministic: step %d: %w", s.number(), err)
		}
	}
	return nil
}
