package recovery

import (
	"math/bits"
	"slices"
	"sort"
)

func (c *Core) logStep(s *step) {
	if c.cfg.Method.logs() {
		c.appendStep(s)
	}
	if c.cfg.Method.copies() {
		c.copies = append(c.copies, s)
	}
	if c.cfg.Method == SenderBased && c.unsaved <= maxUnsaved {
		keeper := s.from
		if keeper >= fromInput || keeper == c.self {
			keeper = (c.self + 1) % len(c.peers)
		}
		c.send(keeper, message{kind: kindCopy, stable: c.stable, steps: []*step{s}})
	}
}

func (c *Core) appendStep(s *step) {
	c.log, c.vector = append(c.log, s), s.vector
	c.logBytes += s.size()
	c.unsaved += s.size()
}

func (c *Core) dropSteps(drop func(*step) bool) {
	c.log, c.logBytes = slices.DeleteFunc(c.log, drop), 0
	for _, s := range c.log {
		c.logBytes += s.size()
	}
}

func (c *Core) stepsAfter(number uint64) []*step {
	return c.log[sort.Search(len(c.log), func(i int) bool { return c.log[i].number() > number }):]
}

func (c *Core) saveLog() {
	if steps := c.stepsAfter(c.stable[c.self]); len(steps) > 0 {
		c.save(message{kind: kindLog, steps: steps})
		c.stable[c.self] = steps[len(steps)-1].number()
	}
	c.unsaved = 0
}

// releaseSends sends the waiting messages whose steps are as safe as the method demands.
func (c *Core) releaseSends() {
	c.copies = slices.DeleteFunc(c.copies, func(s *step) bool { return s.number() <= c.stable[s.owner] || c.isOrphan(s.vector) })
	n := 0
	for ; n < len(c.sends) && !c.awaitsCopy(c.sends[n].vector[c.self]); n++ {
		e := c.sends[n].effect
		m := message{kind: kindData, round: c.round, vector: c.sends[n].vector, body: e.Payload}
		if c.cfg.Method.logs() {
			m.stable = c.stable
		}
		if place, member := slices.BinarySearch(c.cfg.Members, e.To); member && c.cfg.Method == Causal {
			m.steps = c.copiesWhere(func(s *step) bool { return bits.OnesCount64(s.holders) <= c.cfg.Faults && s.holders>>place&1 == 0 })
		}
		c.out.Send(e.To, c.encode(m))
	}
	c.sends = slices.Delete(c.sends, 0, n)
}

// awaitsCopy reports whether a step up to a number must still reach its sender. If the copy is lost, saveLog ends the wait.
func (c *Core) awaitsCopy(number uint64) bool {
	return c.cfg.Method == SenderBased &&
		slices.ContainsFunc(c.copies, func(s *step) bool { return s.holders == 1<<c.self && s.number() <= number })
}

func (c *Core) copiesWhere(wanted func(*step) bool) (steps []*step) {
	for _, s := range c.copies {
		if wanted(s) {
			steps = append(steps, s)
		}
	}
	return steps
}

// addHolders notes more holders of a step. It returns false if this node has no copy.
func (c *Core) addHolders(s *step, holders uint64) bool {
	i := slices.IndexFunc(c.copies, func(have *step) bool { return have.owner == s.owner && have.number() == s.number() })
	if i >= 0 {
		c.copies[i].holders |= holders
	}
	return i >= 0
}

func (c *Core) keepCopies(place int, m *message) {
	c.stable.merge(m.stable)
	var receipts []*step
	for _, s := range m.steps {
		if s.holders |= 1 << c.self; !c.addHolders(s, s.holders) {
			c.copies = append(c.copies, s)
		}
		receipts = append(receipts, &step{owner: s.owner, vector: s.vector})
	}
	if receipts != nil {
		c.send(place, message{kind: kindCopied, steps: receipts})
	}
}

func (c *Core) onCopied(place int, m *message) {
	for _, s := range m.steps {
		c.addHolders(s, 1<<place)
	}
}

// onAsk returns the copies of a restarted member's steps. That member has lost its copies of this node's steps, so
// they go to the disk.
func (c *Core) onAsk(place int, m *message) {
	c.saveLog()
	c.peers[place].fence = max(c.peers[place].fence, m.round+1)
	steps := c.copiesWhere(func(s *step) bool { return s.owner == place })
	c.send(place, message{kind: kindResponse, round: m.round, lost: c.lost, steps: steps})
}

// isFenced reports whether a message brings a new dependency on a recovering member. The member may not get that step back.
func (c *Core) isFenced(v Vector) bool {
	for i, n := range v {
		if n > c.vector[i] && c.horizon(i) < c.peers[i].fence {
			return true
		}
	}
	return false
}

func (c *Core) onResponse(place int, m *message) {
	if !c.recovering || m.round != c.horizon(c.self) || c.peers[place].answered {
		return
	}
	c.peers[place].answered = true
	if m.lost != nil { // the losses replace the fences, which the restart has forgotten
		m.lost[c.self] = nil // otherwise a node with an old journal would declare stable steps lost, and stop the others
		c.learnLosses(m.lost)
	}
	c.copies = append(c.copies, m.steps...)
	if slices.ContainsFunc(c.peers, func(p peer) bool { return !p.answered }) {
		return
	}
	sort.SliceStable(c.copies, func(i, j int) bool { return c.copies[i].number() < c.copies[j].number() })
	for _, s := range c.copies {
		if s.owner == c.self && s.previous == c.vector[c.self] && !c.isOrphan(s.vector) {
			c.appendStep(s)
		}
	}
	c.copies, c.recovering = nil, false
	c.rollBack()
}
