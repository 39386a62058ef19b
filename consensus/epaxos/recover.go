package epaxos

import (
	"cmp"
	"slices"
	"time"

	"github.com/coterie-go/coterie/consensus/internal/part"
)

// A recovery finishes an instance in a higher ballot. If a replica has accepted a value, the rule of Paxos applies. Otherwise
// the owner may have committed on the fast path, with its initial dependencies. So there are only two safe proposals:
//   - the batch with exactly these dependencies, if that keeps the invariant Visibility;
//   - a no-op, if the fast path was impossible.
//
// Validation decides between them. It looks for rivals: conflicting instances that neither depend on this instance nor are
// among its dependencies.
type recovery struct {
	quorum part.Set // the first majority that answered
	agreed int      // its votes for the fast path
	newest state    // the accepted value with the highest ballot
	rivals []instanceID
}

// watchInstances looks after each uncommitted instance that is known to exist.
func (c *Core) watchInstances() {
	known, fetchable := slices.Clone(c.executed), slices.Clone(c.executed)
	for member := range c.rows {
		known.add(instanceID{member, c.rows[member].top()})
		known.merge(c.closures[member].needed)
		if c.alive(member) {
			fetchable.merge(c.peers[member].executed)
		}
	}
	for owner, done := range c.executed {
		for number := done + 1; number <= min(known[owner], done+maxAhead); number++ {
			if id := (instanceID{owner, number}); !fetchable.has(id) {
				c.watch(c.findOrAdd(id))
			}
		}
	}
}

func (c *Core) watch(in *instance) {
	if in.phase == committed {
		return
	}
	if in.recoverAt == 0 {
		// The spread grows with the ballot, until one of several coordinators has enough time.
		spread := c.cfg.Timeout * time.Duration(1+min(in.promised/uint64(len(c.rows)), 15)) / 2
		in.recoverAt = c.now + c.cfg.Timeout + time.Duration(c.roster.Rand.Int64N(int64(spread)))
	}
	// Validation depends on particular members, which may have failed. Any majority completes the other steps.
	a := in.attempt
	mayBeStuck := a == nil || a.step == kindValidate || a.step == kindWaiting
	switch {
	case mayBeStuck && c.now >= in.recoverAt:
		c.startRecovery(in)
	case a != nil:
		c.repeat(in)
	}
}

func (c *Core) startRecovery(in *instance) {
	n := uint64(len(c.rows))
	c.metrics.Recoveries++
	c.promise(in, (in.promised/n+1)*n+uint64(c.self))
	c.request(in, message{kind: kindRecover}, 0).recovery = new(recovery)
}

// promise joins a ballot if it is higher. That ends this replica's own attempt, including the owner's fast path.
func (c *Core) promise(in *instance, ballot uint64) {
	if ballot <= in.promised {
		return
	}
	in.promised, in.attempt, in.recoverAt = ballot, nil, 0
	c.save(in)
}

// handleRecoverOK also takes responses that come after the quorum. An accepted value or the owner's response ends a validation.
func (c *Core) handleRecoverOK(from int, in *instance, m *message) {
	a, r := in.attempt, in.attempt.recovery
	if r.quorum.Has(from) {
		return
	}
	in.batch = cmp.Or(in.batch, m.batch)
	if m.phase == accepted && (r.newest.phase != accepted || m.voted > r.newest.voted) {
		r.newest = m.state
	}
	if a.step == kindRecover {
		r.quorum = r.quorum.With(from)
		a.answered = r.quorum
		if m.agrees() {
			r.agreed++
		}
	}
	switch {
	case r.quorum.Len() < c.roster.Majority():
	case r.newest.phase == accepted:
		c.accept(in, r.newest.deps)
	case r.quorum.With(from).Has(in.id.owner), r.agreed < c.overlap():
		c.accept(in, nil)
	case a.step == kindRecover:
		c.request(in, message{kind: kindValidate, state: state{batch: in.batch}}, ^r.quorum).recovery = r
	}
}

// overlap returns the least number of replicas that a majority shares with a fast quorum: n-f-e.
func (c *Core) overlap() int { return c.roster.Majority() + c.fastQuorum - len(c.rows) }

// handleValidate reports the rivals. It saves the batch, so that later instances depend on it and become no rivals.
func (c *Core) handleValidate(from int, in *instance, m *message) {
	in.batch = cmp.Or(in.batch, m.batch)
	c.save(in)
	reply := message{kind: kindValidateOK, id: in.id, state: state{promised: in.promised}}
	reply.rivals, reply.invalid = c.findRivals(in)
	c.send(from, reply)
}

// findRivals returns the uncommitted rivals of an instance, or true if a rival is committed.
func (c *Core) findRivals(in *instance) (rivals []instanceID, invalid bool) {
	for owner, instances := range c.rows {
		for _, other := range instances.after(in.batch.initial[owner]) {
			switch {
			case other == in, other.batch == nil, other.batch.initial.has(in.id), other.yieldsTo(in.id):
			case !c.conflict(in.batch, other.batch):
			case other.phase == committed:
				return nil, true
			default:
				rivals = append(rivals, other.id)
			}
		}
	}
	return rivals, false
}

// yieldsTo reports whether the instance is committed, either as a no-op or with a dependency on id.
func (in *instance) yieldsTo(id instanceID) bool {
	return in.phase == committed && (in.noop() || in.deps.has(id))
}

func (c *Core) handleValidateOK(from int, in *instance, m *message) {
	a, r := in.attempt, in.attempt.recovery
	a.answered = a.answered.With(from)
	r.rivals = append(r.rivals, m.rivals...)
	// With so few votes inside the quorum, the fast path needed every member outside it. The owner of a rival did not agree.
	narrow := r.agreed == c.overlap()
	outside := func(rival instanceID) bool { return !r.quorum.Has(rival.owner) }
	switch {
	case m.invalid, narrow && slices.ContainsFunc(m.rivals, outside):
		c.accept(in, nil)
	case r.quorum&^a.answered != 0:
	case len(r.rivals) == 0:
		c.accept(in, in.batch.initial)
	default:
		// Waiting is announced only with so many votes that no rival can have had a fast quorum.
		var skip part.Set
		if narrow {
			skip = ^skip
		}
		c.request(in, message{kind: kindWaiting}, skip).recovery = r
		c.waiting = append(c.waiting, in)
	}
}

// endWait proposes a value once the rivals permit a decision. It reports whether the wait is over.
func (c *Core) endWait(in *instance) bool {
	if in.attempt == nil || in.attempt.step != kindWaiting || c.executed.has(in.id) {
		return true
	}
	allYield := true
	for _, id := range in.attempt.recovery.rivals {
		switch rival := c.admit(id); {
		case rival != nil && rival.yieldsTo(in.id):
		case rival != nil && (rival.phase == committed || rival.supported):
			c.accept(in, nil)
			return true
		default:
			allYield = false
		}
	}
	if allYield {
		c.accept(in, in.batch.initial)
	}
	return allYield
}
