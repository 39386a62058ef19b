package swim

import (
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie/membership"
)

// suspicion is the state of a suspected member's suspicion (Lifeguard, LHA-Suspicion).
type suspicion struct {
	began    int64
	least    int64 // the shortest duration; most is the longest
	most     int64
	need     int      // the confirmations that shorten the suspicion to least
	by       []string // the members that suspect, need+1 at most
	deadline int64
}

// suspicions holds the suspects. A member is in suspects exactly if it has an ext.suspicion. No deadline is before dueAt.
type suspicions struct {
	suspects []*member
	dueAt    int64
}

// begin starts the suspicion s of a member; by is the first member that suspects it.
func (ss *suspicions) begin(m *member, s *suspicion, by []byte) {
	m.more().suspicion = s
	ss.suspects = append(ss.suspects, m)
	ss.count(s, by)
}

// confirm counts one more member that suspects m. It reports false if that member was counted before, or if the
// suspicion needs no more confirmations.
func (ss *suspicions) confirm(m *member, by []byte) bool {
	s := m.ext.suspicion
	if len(s.by) > s.need || slices.Contains(s.by, string(by)) {
		return false
	}
	ss.count(s, by)
	return true
}

func (ss *suspicions) count(s *suspicion, by []byte) {
	s.by = append(s.by, string(by))
	s.deadline = s.end()
	ss.dueAt = min(ss.dueAt, s.deadline)
}

// end ends the suspicion of a member, if it has one.
func (ss *suspicions) end(m *member) {
	if m.ext == nil || m.ext.suspicion == nil {
		return
	}
	m.ext.suspicion = nil
	i, last := slices.Index(ss.suspects, m), len(ss.suspects)-1
	ss.suspects[i] = ss.suspects[last]
	ss.suspects = ss.suspects[:last]
}

// expire calls fail for each suspect whose deadline has passed. fail must end that suspicion.
func (ss *suspicions) expire(now int64, fail func(*member)) {
	ss.dueAt = never
	for i := 0; i < len(ss.suspects); {
		m := ss.suspects[i]
		if m.ext.suspicion.deadline <= now {
			fail(m)
			continue
		}
		ss.dueAt = min(ss.dueAt, m.ext.suspicion.deadline)
		i++
	}
}

// leastSuspicion is the shortest duration of a suspicion: SuspicionMult * max(1, log10 n) * ProbeInterval.
func (c *Core) leastSuspicion() int64 {
	scale := max(1, math.Log10(float64(max(1, c.up.count))))
	return int64(float64(c.cfg.SuspicionMult) * scale * float64(c.cfg.ProbeInterval))
}

func (c *Core) beginSuspicion(m *member, by []byte) {
	s := &suspicion{began: c.now, least: c.leastSuspicion(), need: confirmations}
	s.most = s.least * suspicionMax
	if c.cfg.plain || c.up.count-2 < confirmations { // too few members could confirm
		s.need, s.most = 0, s.least
	}
	c.suspicions.begin(m, s, by)
	if string(by) != string(c.cfg.ID) && !c.cfg.plain && c.rand.IntN(max(1, c.up.count-1)) < seekers {
		c.order.prioritize(m) // a probe soon confirms the suspicion independently, or does not
	}
}

// confirm counts one more member that suspects, and passes on the first few (Lifeguard's dogpile).
func (c *Core) confirm(m *member, by []byte) {
	if c.suspicions.confirm(m, by) {
		c.spread(m, by)
	}
}

// end is when a suspicion runs out: most - (most-least) * log(confirmed+1) / log(need+1) after it began.
func (s *suspicion) end() int64 {
	return s.began + int64(suspicionTimeout(time.Duration(s.least), time.Duration(s.most), len(s.by)-1, s.need))
}

// suspicionTimeout is Lifeguard's formula (section IV-B).
func suspicionTimeout(least, most time.Duration, confirmed, need int) time.Duration {
	if need == 0 {
		return least
	}
	part := math.Log(float64(confirmed+1)) / math.Log(float64(need+1))
	return max(least, most-time.Duration(part*float64(most-least)))
}

// fail declares a suspect unreachable, because its suspicion has run out without a refutation.
func (c *Core) fail(m *member) {
	c.declare(m, membership.Unreachable, "")
	m.tidy()
}
