package paxos

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/quorum"
)

// bid is a ballot of this node. It begins as a poll whether the members would promise, and becomes phase 1 for all
// slots from one on. While the node leads, it holds the results of phase 1.
type bid struct {
	ballot   Ballot
	poll     bool
	tally    quorum.Tally // the answers to the poll
	from     uint64
	promises []promise
	values   map[uint64]value // by slot, the reported value with the highest ballot
	last     uint64           // the last slot of which anything was reported

	retry instant       // when to ask the silent acceptors again
	pause time.Duration // the time from asked to retry; at least two round trips once a round trip is measured
	asked instant       // when the last question left
}

// promise is the progress of an acceptor's answer to phase 1. A long answer comes in parts.
type promise struct {
	id   coterie.NodeID
	next uint64 // the slot with which the next part begins
	done bool
}

func (b *bid) promiseOf(id coterie.NodeID) *promise {
	for i := range b.promises {
		if b.promises[i].id == id {
			return &b.promises[i]
		}
	}
	b.promises = append(b.promises, promise{id: id, next: b.from})
	return &b.promises[len(b.promises)-1]
}

// becomeFollower gives up whatever ballot this node had. Proposals that were never sent are taken back. Proposals that
// were sent and are not chosen yet have an unknown outcome.
func (c *Core) becomeFollower(leader coterie.NodeID) {
	l := c.lead
	c.lead, c.bid, c.leader = nil, nil, leader
	if l != nil {
		c.stepDown(l)
		c.tendSpool()
	}
	c.timer.since = c.now
	c.timer.draw(c.now, &c.rand)
}

func (c *Core) stepDown(l *leadership) {
	// The next leader may not know of these slots, and an idle cluster then never decides on them.
	for i := c.chosen + 1; i <= c.log.last(); i++ {
		if _, e := c.log.at(i); e.ID != 0 {
			c.reject(e.ID, coterie.ErrUnknownOutcome)
			e.ID = 0
		}
	}
	for i := range l.queue {
		c.delivery.pending -= len(l.queue[i].Command)
		if l.queue[i].ID != 0 {
			c.reject(l.queue[i].ID, c.notLeader())
		}
	}
	for _, r := range l.reads {
		if r.From == "" {
			c.reject(r.ID, c.notLeader())
		}
		// Another node asks the next leader of its own accord.
	}
	if ch := l.change; ch != nil {
		err := coterie.ErrUnknownOutcome
		if ch.probe != nil {
			err = c.notLeader() // nothing was proposed
			c.withdraw()
		}
		c.out.Emit(Done{ID: ch.id, Err: err})
	}
}

// heardLeader notes a message of the leader.
func (c *Core) heardLeader(from coterie.NodeID) {
	if c.leader != from || c.bid != nil {
		c.becomeFollower(from)
	}
	c.timer.hearLeader(c.now)
	if c.timer.leaderLasts() {
		c.polls = 0
	}
	c.tendSpool() // a follower has no Ticks
}

// sticky reports whether the node has promised to take part in no other node's ballot now. That holds if it leads, or
// has heard from its leader within the least election timeout. Leases rest on this promise (Chandra, Griesemer and
// Redstone, Paxos Made Live, 2007, §5.2). It also keeps returning nodes from doing harm.
func (c *Core) sticky(from coterie.NodeID) bool {
	return from != c.leader && (c.lead != nil || c.timer.leaderIsRecent(c.now))
}

// campaign begins a ballot by a poll whether the members would promise. A node that could not win thus spends no ballot,
// and disturbs no leader.
func (c *Core) campaign() {
	c.becomeFollower("")
	if c.frozen() {
		return
	}
	if !c.member() || c.folder.unsure {
		if !c.learning() || c.now >= c.behind.heard+c.cfg.ElectionTimeout {
			c.inquire()
		}
		c.askOutsiders()
		c.tellUnsure()
		if c.knowsOfLoss() {
			c.reportLeaderless()
		}
		return
	}
	c.metrics.Polls++
	c.reportLeaderless()
	c.round = max(c.round, c.promised.Round)
	conf := c.configAt(c.chosen + 1)
	b := &bid{ballot: Ballot{c.round + 1, c.cfg.ID}, poll: true, tally: quorum.NewTally(conf.quorums.Read(), 1), retry: never}
	c.bid = b
	c.toMembers(&message{kind: kindPrepare, poll: true, ballot: b.ballot, first: c.chosen + 1, chosen: c.chosen})
	// The answer promises nothing, so that the node may count its own without a save.
	if b.tally.Add(c.cfg.ID, true) == quorum.Won {
		c.prepare()
	}
}

// inquire asks all nodes that this node knows of for chosen slots. A node that joins thus catches up before it is
// added. A new member also learns of its membership if the nodes that decided on it are gone by now.
func (c *Core) inquire() {
	ids := slices.Clone(c.book.contacts)
	for _, conf := range c.confs {
		for _, m := range conf.members {
			ids = append(ids, m.ID)
		}
	}
	slices.Sort(ids)
	m := message{kind: kindLearn, ballot: c.promised, first: c.chosen + 1}
	for _, id := range slices.Compact(ids) {
		if id != c.cfg.ID {
			c.send(id, &m)
		}
	}
}

// toMembers sends a message to all other members of the configurations in force.
func (c *Core) toMembers(m *message) {
	payload := c.encode(m)
	for _, id := range c.memberIDs() {
		if id != c.cfg.ID {
			c.out.Send(id, payload)
		}
	}
}

// memberIDs returns the members of the configurations in force, each once.
func (c *Core) memberIDs() []coterie.NodeID {
	var ids []coterie.NodeID
	for _, conf := range c.active() {
		for _, m := range conf.members {
			if !slices.Contains(ids, m.ID) {
				ids = append(ids, m.ID)
			}
		}
	}
	return ids
}

// prepare is phase 1a, for all slots that this node does not know to be chosen: "A newly chosen leader executes phase 1
// for infinitely many instances" (Lamport 2001, §3). The ballot is promised by this node, durably, before anybody hears
// of it, so that it is never used again.
func (c *Core) prepare() {
	c.becomeFollower("")
	c.round++
	c.promise(Ballot{c.round, c.cfg.ID})
	pause := c.cfg.HeartbeatInterval
	c.bid = &bid{ballot: c.promised, from: c.chosen + 1, values: map[uint64]value{}, retry: c.now + pause, pause: pause, asked: c.now}
	c.metrics.Ballots++
	c.toMembers(&message{kind: kindPrepare, ballot: c.promised, first: c.bid.from, chosen: c.chosen})
	// The node counts its own promise like any other, when it is durable. Its own accepted values are in its log.
	c.send(c.cfg.ID, &message{kind: kindPromise, ballot: c.promised, willing: true, first: c.bid.from})
}

// repeatPrepare repeats Prepare to the acceptors that have not answered.
func (c *Core) repeatPrepare() {
	b := c.bid
	if c.now < b.retry {
		return
	}
	b.pause = min(2*b.pause, c.cfg.ElectionTimeout/2)
	b.retry, b.asked = c.now+b.pause, c.now
	for _, id := range c.memberIDs() {
		if p := b.promiseOf(id); !p.done && id != c.cfg.ID {
			// Slots that are chosen or proposed by now need no phase 1. Their values may even be gone there.
			p.next = max(p.next, c.chosen+1)
			if c.lead != nil {
				p.next = max(p.next, c.lead.next)
			}
			c.send(id, &message{kind: kindPrepare, ballot: b.ballot, first: p.next, chosen: c.chosen})
		}
	}
}

// handlePrepare is phase 1b: the acceptor promises unless it has promised a higher ballot, and reports the values that it
// has accepted from the slot on.
func (c *Core) handlePrepare(from coterie.NodeID, m *message) {
	if m.poll {
		// A node should catch up first if it lacks many slots, or slots that are gone from this log.
		willing := c.promised.Less(m.ballot) && !c.sticky(from) && c.log.start <= m.chosen &&
			c.chosen <= m.chosen+uint64(c.cfg.Alpha) && !c.folder.unsure
		if !willing && c.lead != nil {
			c.lead.beat = true // the leader's heartbeats do not seem to reach the sender
		}
		if c.lead == nil && m.chosen > c.chosen {
			c.lag(from, m.chosen)
		}
		c.hearNomination(from, m)
		through := c.chosen
		if m.ballot == c.promised || !c.member() {
			through = c.delivery.loaded // a leader probes this node, which is of no use until it has applied the log
		}
		c.send(from, &message{kind: kindPromise, poll: true, willing: willing, ballot: m.ballot, first: m.first, chosen: through})
		return
	}
	switch {
	case c.folder.unsure:
		return // this node may have promised a higher ballot, and forgotten it
	case m.ballot.Less(c.promised):
		c.refuse(from)
		return
	case c.promised.Less(m.ballot):
		if c.sticky(from) {
			c.metrics.Ignored++
			return
		}
		c.promise(m.ballot)
		c.becomeFollower("")
	}
	c.timer.hearPrepare(c.now, m.first)
	c.report(from, message{kind: kindPromise, willing: true}, m.first)
}

// report completes an answer with the slots from one on, as many as a message holds, and sends it.
func (c *Core) report(to coterie.NodeID, m message, first uint64) {
	m.group, m.ballot = c.folder.Group, c.promised
	m.first, m.chosen, m.start = first, c.chosen, c.log.start
	if first > c.log.start {
		bytes := 0
		for i := first; i <= c.log.last(); i++ {
			s, e := c.log.at(i)
			full := bytes+len(e.Command) > c.cfg.MaxMessageBytes || len(m.body)+len(e.Command) > c.fit
			if (m.count > 0 && full) || m.count >= 1<<16 {
				m.round = i
				break
			}
			bytes += len(e.Command)
			m.body = c.log.appendReport(m.body, s, e)
			m.count++
		}
	}
	c.out.Send(to, m.encode(make([]byte, 0, len(m.body)+128)))
}

// handlePromise counts a promise, or an answer to the poll.
func (c *Core) handlePromise(from coterie.NodeID, m *message) {
	b := c.bid
	if from != c.cfg.ID && m.chosen > c.chosen {
		c.lag(from, m.chosen)
	}
	if c.lead != nil && m.poll && b.ballot == m.ballot {
		c.handleNominee(from, m)
		return
	}
	if b == nil || b.ballot != m.ballot || b.poll != m.poll {
		return // an answer to a ballot that is over
	}
	if m.poll {
		if b.tally.Add(from, m.willing) == quorum.Won {
			c.prepare()
		}
		return
	}
	p := b.promiseOf(from)
	if p.done || m.first != p.next {
		return
	}
	if m.start >= m.first {
		c.handleCompacted(m.start)
		return
	}
	for i := range m.entries {
		v := m.value(i)
		c.keepReport(m.first+uint64(i), &v)
	}
	c.progressed()
	if m.round != 0 {
		p.next = m.round
		c.send(from, &message{kind: kindPrepare, ballot: b.ballot, first: p.next, chosen: c.chosen})
		return
	}
	p.done = true
	if c.lead == nil && c.phase1Done(c.configAt(c.chosen+1)) {
		c.becomeLeader()
	}
}

// progressed notes that a part of a promise has come. A long one takes many round trips, and may take longer than a time-out.
func (c *Core) progressed() {
	b := c.bid
	b.pause = max(c.cfg.HeartbeatInterval, 2*(c.now-b.asked))
	b.retry, b.asked = c.now+b.pause, c.now
	if c.lead == nil {
		c.timer.restart(c.now)
	}
}

// handleCompacted handles the answer of an acceptor that has released slots which phase 1 asked for. If they are not proposed yet,
// this node must catch up before it can lead: others have chosen them, under a configuration that this node did not
// know.
func (c *Core) handleCompacted(through uint64) {
	if c.lead == nil || through >= c.lead.next {
		c.becomeFollower("")
	} // else the acceptor is asked again, for the slots that are left
}

// keepReport keeps the value of the highest ballot that is reported of a slot (P2c).
func (c *Core) keepReport(i uint64, v *value) {
	b := c.bid
	if v.state == empty || i <= c.chosen || c.lead != nil && i < c.lead.next {
		return
	}
	b.keep(i, v)
}

func (b *bid) keep(i uint64, v *value) {
	b.last = max(b.last, i)
	old, ok := b.values[i]
	if !ok || old.state != chosen && (v.state == chosen || old.ballot.Less(v.ballot)) {
		b.values[i] = *v
	}
}

// phase1Done reports whether a phase 1 quorum of a configuration has promised this node's ballot.
func (c *Core) phase1Done(conf *configuration) bool {
	if len(conf.members) == 0 {
		return false
	}
	read := conf.quorums.Read()
	var promised quorum.Set
	for i := range c.bid.promises {
		if p := &c.bid.promises[i]; p.done {
			promised |= read.Set(p.id)
		}
	}
	return read.IsQuorum(promised)
}

// recover returns the value for a slot from phase 1. That is the value of the highest ballot that this node or a
// promise knows. If no value is known, the slot is free, and recover returns a no-op (Lamport 2001, §3).
func (c *Core) recover(i uint64) value {
	var v value
	if s, e := c.log.get(i); s != nil && s.state != empty {
		v = value{meta{s.state, c.log.ballot(s.ballot), c.log.ballot(s.origin)}, *e}
	}
	if r, ok := c.bid.values[i]; ok && v.state != chosen && (r.state == chosen || v.state == empty || v.ballot.Less(r.ballot)) {
		v = r
	}
	if v.state == empty {
		v = c.noop()
	}
	return v
}

// noop is the value of a slot without a command.
func (c *Core) noop() value {
	b := c.bid.ballot
	return value{meta{accepted, b, b}, consensus.Entry{Term: b.Round, Internal: true}}
}

// refuse tells that a higher ballot was promised.
func (c *Core) refuse(to coterie.NodeID) {
	c.send(to, &message{kind: kindRefused, ballot: c.promised, chosen: c.chosen})
}

// handleRefused ends this node's ballot if a higher one was promised.
func (c *Core) handleRefused(from coterie.NodeID, m *message) {
	if m.chosen > c.chosen {
		c.lag(from, m.chosen)
	}
	if c.bid != nil && !c.bid.poll && c.bid.ballot.Less(m.ballot) {
		c.becomeFollower("")
	}
}
