package mq

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/topic"
)

// state is the replicated part of a Store. Times are nanoseconds since 1970 by the log's clock, and 0 is never.
type state struct {
	globals
	resources map[string]resource

	// A snapshot lacks the following fields. Restore derives them.
	routes     topic.Tree[resource]
	alarms     sorted[resource]  // by deadline and id
	dependents map[string]int    // the number of groups of a log, or of queues with this dead-letter queue
	lastUse    map[string]uint64 // the rank of each producer
	bytes      int64             // the size of all messages, as Info counts it
	extra      int64             // the further bytes that Config.MaxBytes counts under secondRules

	changed []resource // the resources that the current entry has changed
	budget  int        // the deadlines that the current entry may still end
	plan    plan
	news    *consensus.News
}

// globals is the part of a snapshot that belongs to no resource.
type globals struct {
	now       uint64
	lastStamp uint64
	limits    Config
	settled   bool             // the limits come from the log
	producers sorted[producer] // by last use
	dropped   sorted[uint64]   // the words of the Bloom filter of dropped producers
	rules     byte

	// The following fields are zero under firstRules.
	excess   int64          // by so much the store was over Config.MaxBytes when it got its limits or its rules
	retired  sorted[uint64] // the last position of each deleted log, by the hash of its name
	floor    uint64         // the highest position that retired has dropped
	gaps     []gap
	gapCount uint16 // the number of all gaps so far; it may wrap around
}

// resource is a queue, log or group.
type resource interface {
	base() *entity
	name() string
	declaration() Declaration
	links() (patterns []string, dependency string)
	deadline() uint64
	// expire does the work that is due, until the deadline lies in the future or the budget of the entry is spent.
	expire()
	inspect() (info Info, oldest uint64)
	// freeze returns a copy on which another goroutine may call base, declaration and code.
	freeze() resource
	code(c *stream)
}

// entity holds the fields that all resources have.
type entity struct {
	state   *state
	id      uint64 // a stamp; gives resources the same order on every replica
	alarm   uint64 // the time under which state.alarms lists the resource
	bytes   int64
	extra   int64
	changed bool
}

func (e *entity) base() *entity { return e }

func (e *entity) grow(bytes, extra int64) {
	e.bytes, e.extra = e.bytes+bytes, e.extra+extra
	e.state.bytes, e.state.extra = e.state.bytes+bytes, e.state.extra+extra
}

func byID(a, b resource) int { return cmp.Compare(a.base().id, b.base().id) }

func newState(limits Config, news *consensus.News) *state {
	return &state{
		globals: globals{limits: limits, rules: firstRules}, news: news,
		resources: map[string]resource{}, dependents: map[string]int{}, lastUse: map[string]uint64{},
	}
}

// stamp returns a rising number that follows the clock. So the id of a message gives its age, and tokens still rise after a
// restore from a backup.
func (s *state) stamp() uint64 {
	s.lastStamp = max(s.lastStamp+1, s.now)
	return s.lastStamp
}

func (s *state) after(d time.Duration) uint64 { return s.now + uint64(d) }

func (s *state) passed(at uint64) bool { return at != 0 && at <= s.now }

func earliest(a, b uint64) uint64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// overdue is the deadline of work that is due at any time.
const overdue = 1

// advance begins an entry. Deadlines beyond its budget stay due, so the leader proposes ticks until they have ended.
func (s *state) advance(now time.Time) {
	before := s.now
	s.now, s.budget = max(s.now, uint64(max(now.UnixNano(), overdue))), math.MaxInt/2
	if s.noteGap(before); s.upgraded() {
		s.budget = MaxBatch
	}
	if s.used() <= s.limits.MaxBytes {
		s.excess = 0
	}
	for s.budget > 0 && s.passed(s.alarms.first().major) {
		r := s.alarms.first().value
		r.expire()
		s.schedule(r)
	}
}

func (s *state) touch(r resource) {
	if e := r.base(); !e.changed {
		e.changed = true
		s.changed = append(s.changed, r)
	}
}

func (s *state) schedule(r resource) {
	e, at := r.base(), r.deadline()
	if s.resources[r.name()] != r {
		at = 0
	}
	if at == e.alarm {
		return
	}
	deleteSorted(&s.alarms, rank{e.alarm, e.id})
	if e.alarm = at; at != 0 {
		putSorted(&s.alarms, rank{at, e.id}, r)
	}
}

func lookup[T resource](s *state, name string) (T, error) {
	r, ok := s.resources[name].(T)
	if ok {
		return r, nil
	}
	if other := s.resources[name]; other != nil {
		return r, fmt.Errorf("%w: %q is an %T", ErrNotFound, name, other.declaration())
	}
	return r, fmt.Errorf("%w: %q is not declared", ErrNotFound, name)
}

// checkDeclaration returns the reason why a valid declaration does not fit the state.
func (s *state) checkDeclaration(d Declaration) error {
	const fixed = "cannot change after the first declaration"
	var c checker
	existing, sameKind := s.resources[d.name()], false
	added := 0
	switch d := d.(type) {
	case Producer:
		return nil
	case Queue:
		c.owner, d = "Queue", d.WithDefaults()
		if old, ok := existing.(*queue); ok {
			sameKind = true
			c.require(old.InOrder == d.InOrder, "InOrder", fixed)
			c.require(old.AtMostOnce == d.AtMostOnce, "AtMostOnce", fixed)
		}
		s.checkDeadLetter(&c, d)
		if d.DeadLetter != "" && s.resources[d.DeadLetter] == nil {
			added++
		}
	case Log:
		c.owner = "Log"
		if old, ok := existing.(*eventLog); ok {
			sameKind = true
			c.require(old.Partitions == max(d.Partitions, 1), "Partitions", fixed)
			c.require(old.Compact == d.Compact, "Compact", fixed)
		}
	case Group:
		c.owner = "Group"
		if _, err := lookup[*eventLog](s, d.Log); err != nil {
			return fmt.Errorf("%w (Group.Log)", err)
		}
		if old, ok := existing.(*group); ok {
			sameKind = true
			c.require(old.Log == d.Log, "Log", fixed)
		}
	}
	if existing == nil {
		added++
	} else if !sameKind {
		c.fail("Name", fmt.Errorf("%q belongs to an %T", d.name(), existing.declaration()))
	}
	if len(s.resources)+added > maxResources {
		return fmt.Errorf("mq: %w: a store has at most %d queues, logs and groups", coterie.ErrOverloaded, maxResources)
	}
	return c.err
}

func (s *state) checkDeadLetter(c *checker, q Queue) {
	c.require(q.Lifetime == 0 || s.dependents[q.Name] == 0, "Lifetime", "is not allowed in a dead-letter queue")
	for name := q.DeadLetter; name != q.Name; {
		next, ok := s.resources[name].(*queue)
		if !ok || next.Lifetime != 0 {
			c.require(s.resources[name] == nil, "DeadLetter", "must name a queue without a Lifetime")
			return
		}
		name = next.DeadLetter
	}
	c.fail("DeadLetter", fmt.Errorf("%q closes a cycle of dead-letter queues", q.DeadLetter))
}

func (s *state) declare(d Declaration) error {
	if err := s.checkDeclaration(d); err != nil {
		return err
	}
	if p, ok := d.(Producer); ok {
		if s.lastUse[p.Name] == 0 {
			s.recordProducer(producer{p.Name, p.Last, p.Last})
		}
		return nil
	}
	fresh := s.resources[d.name()] == nil
	r := s.install(d, s.stamp())
	switch r := r.(type) {
	case *queue:
		r.orphan = false
		if dead, ok := s.resources[r.DeadLetter].(*queue); ok {
			dead.orphan = false
			s.touch(dead)
		} else if r.DeadLetter != "" {
			s.install(Queue{Name: r.DeadLetter, MaxFailures: Unlimited, MaxTimeouts: Unlimited}, s.stamp())
		}
	case *eventLog:
		if fresh {
			r.succeed()
		}
	case *group:
		if fresh && s.upgraded() {
			r.begin()
		}
	}
	r.expire() // the retention may be shorter now
	return nil
}

// install creates or changes a queue, log or group after checkDeclaration. A new resource gets the id.
func (s *state) install(d Declaration, id uint64) resource {
	r, fresh := s.resources[d.name()], entity{state: s, id: id}
	if r != nil {
		s.unlink(r)
	}
	switch d := d.(type) {
	case Queue:
		r = declareQueue(r, fresh, d)
	case Log:
		r = declareLog(r, fresh, d)
	case Group:
		r = declareGroup(r, fresh, d)
	}
	s.resources[r.name()] = r
	patterns, dependency := r.links()
	for _, pattern := range patterns {
		s.routes.Add(pattern, r)
	}
	if dependency != "" {
		s.dependents[dependency]++
	}
	s.touch(r)
	return r
}

func (s *state) unlink(r resource) {
	patterns, dependency := r.links()
	for _, pattern := range patterns {
		s.routes.Remove(pattern, r)
	}
	if s.dependents[dependency]--; s.dependents[dependency] <= 0 {
		delete(s.dependents, dependency)
	}
}

func (s *state) delete(name string) error {
	r, err := lookup[resource](s, name)
	if err != nil {
		return err
	}
	if n := s.dependents[name]; n > 0 {
		return fmt.Errorf("%w: %q is the Group.Log or Queue.DeadLetter of %d others; delete them first", ErrInvalid, name, n)
	}
	s.remove(r)
	if _, ok := r.(*eventLog); ok {
		s.news.AllChanged()
	}
	return nil
}

func (s *state) remove(r resource) {
	s.unlink(r)
	s.bytes, s.extra = s.bytes-r.base().bytes, s.extra-r.base().extra
	s.plan.targets = nil // the buffer would keep the messages of the resource in memory
	delete(s.resources, r.name())
	s.touch(r)
	switch r := r.(type) {
	case *queue:
		r.abandonDeadLetters()
	case *eventLog:
		r.retire()
	case *group:
		delete(r.log.groups, r)
		s.touch(r.log)
	}
}
