package paxos

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/quorum"
)

// ConfigChanged is an event: these are the members from slot From on. It comes when the command with these members has
// been chosen, Alpha slots before From, and when a snapshot brings them.
type ConfigChanged struct {
	From    uint64
	Members []Member
}

// Nominated is an event: Reconfigure is about to probe these nodes, some of which may be new. The transport needs their
// addresses. If the change is abandoned, the event is emitted again with the current members.
type Nominated struct {
	Members []Member
}

// Done is an event, the result of [Core.Reconfigure] or [Core.UnsafeRecover].
type Done = consensus.Done

// change is a reconfiguration that a call waits for.
type change struct {
	id    uint64
	value []byte
	probe *probe // nil once the members are ready
	slot  uint64 // the slot of the proposal; 0 until it is proposed
}

// findSlot looks for the change among the entries that get the slots from first on.
// With too early a slot, Reconfigure could return while only the former members hold the chosen values; see finishChange.
func (ch *change) findSlot(first uint64, entries []consensus.Entry) {
	if ch.slot != 0 {
		return
	}
	for i := range entries {
		if entries[i].Internal && string(entries[i].Command) == string(ch.value) {
			ch.slot = first + uint64(i)
		}
	}
}

func (ch *change) endProbe() { ch.probe = nil }

// addVoter begins a call of Node.AddVoter.
func (c *Core) addVoter(now time.Time, id uint64, added Member) {
	c.enter(now)
	current := c.state.confs.newest()
	added.Address = cmp.Or(added.Address, current.address(added.ID))
	// Unless the members are stable, a removal may be on its way. The caller would rely on a member that is gone.
	if c.state.lead != nil && c.state.lead.membersStable() && slices.Contains(current.members, added) {
		c.state.out.Emit(Done{ID: id})
		return
	}
	others := slices.DeleteFunc(slices.Clone(current.members), func(m Member) bool { return m.ID == added.ID })
	c.Reconfigure(now, id, append(others, added))
}

// reconfigure begins a call of Core.Reconfigure.
func (s *server) reconfigure(id uint64, members []Member) error {
	members = slices.Clone(members)
	slices.SortFunc(members, compareMembers)
	for i, m := range members {
		members[i].Address = cmp.Or(m.Address, s.state.confs.newest().address(m.ID))
	}
	conf, err := newConfiguration(0, members, s.state.cfg.Quorums)
	switch {
	case s.state.lead == nil:
		return s.state.notLeader()
	case len(members) == 0:
		return fmt.Errorf("%w: the list is empty", ErrInvalidChange)
	case err != nil:
		return fmt.Errorf("%w: %w", ErrInvalidChange, err)
	case s.state.alone && !only(members, s.state.cfg.ID):
		return fmt.Errorf("%w: %w", ErrInvalidChange, part.ErrAlone)
	case s.state.outer.renewing() || !s.state.lead.membersStable():
		return ErrBusy
	}
	s.book.enter(s.state.now, &s.state.out, members)
	s.state.lead.beginChange(id, newProbe(s.state, conf, s.book.configured))
	return nil
}

// only reports whether no other node than id is among the members.
func only(members []Member, id coterie.NodeID) bool {
	return !slices.ContainsFunc(members, func(m Member) bool { return m.ID != id })
}

// membersStable reports whether no membership change is in progress, so that the leader may propose a value that lists them.
//
// Suppose that a former leader has proposed to add d, and phase 1 has found that value. If this leader proposed the members that it
// knows in a later slot, it would remove d again.
func (l *leadership) membersStable() bool {
	return l.change == nil && len(l.state.active()) == 1 && l.current()
}

func (l *leadership) beginChange(id uint64, p *probe) {
	if p.trial {
		l.contact.Outlast(p.until, l.state.cfg.ElectionTimeout)
	}
	l.change = &change{id: id, value: appendMembers(nil, p.conf.members), probe: p}
	l.state.out.Emit(Nominated{Members: p.conf.members})
	l.state.outer.peersChanged()
	l.probeMembers()
}

func (l *leadership) probing() bool { return l.change != nil && l.change.probe != nil }

// probeMembers asks the nominees, and proposes the change or gives it up.
func (l *leadership) probeMembers() {
	if !l.probing() {
		return
	}
	ch := l.change
	ch.probe.expireResponses()
	switch {
	case ch.probe.ready():
		ch.endProbe()
		l.enqueueInternal(ch.value)
	case l.state.now >= ch.probe.until:
		err := ch.probe.err() // before withdraw, which forgets why a nominee was rejected
		l.change = nil
		l.withdraw()
		l.state.out.Emit(Done{ID: ch.id, Err: err})
	default:
		ch.probe.tellAddress(l.ballot)
		ch.probe.ask(l.ballot)
	}
}

// handleNominee takes the response to a question of probeMembers.
func (l *leadership) handleNominee(from coterie.NodeID, m *message) {
	if !l.probing() {
		return
	}
	counted := l.change.probe.hear(from, m)
	if counted && l.change.probe.ready() {
		l.probeMembers()
	}
}

// withdraw tells the transport that the members stay as they were.
func (l *leadership) withdraw() {
	l.state.out.Emit(Nominated{Members: slices.Clone(l.state.confs.newest().members)})
	l.state.outer.peersChanged()
}

// adoptChosen takes up the configuration that was chosen in a slot: it decides from Alpha slots on (Lamport 2001, §3).
// Every node skips an invalid configuration in the same way; no correct leader proposes it.
// If only some nodes adopted it, their quorums need not meet the quorums of the others. A slot could get two values.
func (s *server) adoptChosen(slot uint64, value []byte) {
	r := wire.NewReader(value)
	members := readMembers(&r)
	if len(members) == 0 && r.Len() > 0 {
		s.state.outer.identityChosen(&r)
		return
	}
	renews := r.Len() > 0
	for r.Err() == nil && r.Len() > 0 { // the disks of a renewal, see retireDisks
		_, _ = r.String(), r.Uint64()
	}
	if r.Done() != nil || len(members) == 0 {
		return
	}
	s.state.outer.peersChanged() // this forgets a removed node, before the new configuration can add it again
	conf, err := newConfiguration(slot+uint64(s.state.cfg.Alpha), members, s.state.cfg.Quorums)
	if err != nil {
		return
	}
	s.state.outer.configurationChosen(slot, conf, renews)
	if s.state.candidacy != nil {
		s.state.candidacy.askAddedAgain(conf)
	}
	s.state.addConfiguration(conf)
	s.configured()
}

// configured tells of the newest configuration.
func (s *server) configured() {
	conf := s.state.confs.newest()
	s.state.out.Emit(ConfigChanged{From: conf.from, Members: slices.Clone(conf.members)})
	if s.state.booted() { // else locateAll follows
		s.book.locate(s.state.now, &s.state.out, conf.members)
	}
	// The new members have granted no lease. A read from the previous lease could miss their writes, see endLease.
	if s.state.lead != nil {
		s.state.lead.adoptMembers()
	}
	s.state.outer.membersChanged()
}

func (l *leadership) adoptMembers() {
	l.unsettled = true
	l.endLease()
	l.rebuildPeers()
}

// fillTo returns the last slot that must be decided for a chosen configuration to come into force.
func (l *leadership) fillTo() uint64 {
	if last := l.state.confs.newest().from; last > l.state.chosen+1 {
		return last - 1
	}
	return 0
}

// handedOver reports whether the newest configuration is in force, and needs the former members no more. A phase 2 quorum of the
// new members must know that all earlier slots are chosen. Then each phase 1 quorum of the new members finds that out.
//
// Suppose that d, e and f replace a, b and c, and the operator stops the old members before any new member knows of the change.
// The new members would wait forever for the slots that only the old members can decide.
func (l *leadership) handedOver() bool {
	active := l.state.active()
	return len(active) == 1 && active[0].accepts.Committed(l.knows)+1 >= active[0].from
}

// finishChange answers the call of Reconfigure, if the configuration in force is its result.
// After an earlier response, the operator could discard the former members while only they hold the chosen values; see handedOver.
func (l *leadership) finishChange() {
	if ch := l.change; ch != nil && ch.slot != 0 && ch.slot < l.state.active()[0].from {
		l.change = nil
		l.state.out.Emit(Done{ID: ch.id})
	}
	l.unsettled = l.change != nil
}

// settle ends a reconfiguration. A leader that is no longer a member leads until then.
func (s *server) settle() {
	if !s.state.lead.unsettled || !s.state.lead.handedOver() {
		return
	}
	s.state.lead.finishChange()
	if !s.state.member() {
		s.handOver()
	}
}

// ErrNotCaughtUp is returned by Reconfigure when a new member does not respond, or has not applied the chosen slots. The
// membership is unchanged. Check the new member's address, and that it runs with Config.Join. It is also returned when no
// quorum responds at the new addresses.
var ErrNotCaughtUp = errors.New("paxos: a new member has not caught up")

// probe finds out, before a configuration is proposed, whether its members run and have applied the chosen slots. A wrong name
// or address would otherwise end the cluster, because no quorum could take the change back.
type probe struct {
	state    *state
	conf     *configuration
	nominees []nominee
	until    instant // when to give up
	trial    bool    // a member has a new address, which the transport uses already
}

// nominee is a member of the next configuration. The question to it is the poll that precedes a ballot, because every version
// answers that and says how far it is. A nominee is ready while it has caught up and has answered lately.
type nominee struct {
	id     coterie.NodeID
	added  bool // the nominee is not a member yet
	needed bool // a quorum of the other nominees is not enough
	ready  bool
	vote   voteState // its state at its last response, which a late handshake of a previous disk cannot change
	open   bool      // a question is not answered yet
	at     instant   // when it was asked; before the first question, the earliest time for it
	heard  instant   // when it last answered
	asked  uint64    // the leader's last chosen slot at the newest question
	before uint64    // the same at the previous question; a nominee that knows this slot has caught up
	knows  uint64
}

// probeTimeouts is how many election timeouts a new member may make no progress.
const probeTimeouts = 4

// newProbe returns the probe of a configuration. configured holds the addresses in Config.Voters.
func newProbe(st *state, conf *configuration, configured map[coterie.NodeID]string) *probe {
	p := &probe{state: st, conf: conf, until: st.now + probeTimeouts*st.cfg.ElectionTimeout}
	current := p.state.active()[0]
	moves := func(m Member) bool { return part.Untried(current.address(m.ID), m.Address, configured[m.ID]) }
	// The leader cannot try its own address. If the leader moves, every member that moves with it must therefore answer.
	leaderMoves := conf.has(p.state.cfg.ID) && moves(Member{p.state.cfg.ID, conf.address(p.state.cfg.ID)})
	for _, m := range conf.members {
		n := nominee{id: m.ID, added: !current.has(m.ID), needed: !current.has(m.ID) || leaderMoves && moves(m), before: p.state.chosen}
		n.ready = m.ID == p.state.cfg.ID
		if !n.ready && moves(m) {
			// A question in this batch would leave before the transport hears of the address, over the old connection.
			n.at = p.state.now + p.state.cfg.HeartbeatInterval
			p.trial = true
		}
		p.nominees = append(p.nominees, n)
	}
	return p
}

// expireResponses ends the readiness of the nominees that have fallen silent.
func (p *probe) expireResponses() {
	for i := range p.nominees {
		if n := &p.nominees[i]; n.id != p.state.cfg.ID && p.state.now > n.heard+p.state.cfg.ElectionTimeout {
			n.ready = false
		}
	}
}

// ask sends the questions that are due.
func (p *probe) ask(ballot Ballot) {
	for i := range p.nominees {
		n := &p.nominees[i]
		due := n.at
		if n.open {
			due += p.state.cfg.ElectionTimeout / 2
		}
		if n.id == p.state.cfg.ID || p.state.now < due {
			continue
		}
		if !n.open { // else the same question is repeated, so that a slow response counts
			n.asked = p.state.chosen
		}
		n.open = true
		n.at = p.state.now
		p.state.net.send(n.id, &message{kind: kindPrepare, poll: true, ballot: ballot, first: n.asked + 1, chosen: p.state.chosen})
	}
}

// hear takes a response, and reports whether it belongs to an open question.
func (p *probe) hear(from coterie.NodeID, m *message) bool {
	i := slices.IndexFunc(p.nominees, func(n nominee) bool { return n.id == from })
	if i < 0 {
		return false
	}
	n := &p.nominees[i]
	if !n.open || m.first != n.asked+1 {
		return false
	}
	n.open = false
	n.heard = p.state.now
	n.vote = p.state.outer.nomineeVote(n.id, n.added)
	if m.chosen > n.knows && !n.ready {
		p.until = p.state.now + probeTimeouts*p.state.cfg.ElectionTimeout
	}
	stillReady := n.ready && m.chosen >= n.knows // after a restart it may be loading again
	n.ready = stillReady || m.chosen >= n.before
	n.knows = max(n.knows, m.chosen)
	n.before = n.asked
	return true
}

// ready reports whether all needed nominees are ready, and the ready nominees can elect and replicate. A member that is
// unsure of its disk can do neither.
//
// Suppose that a adds b, whose address is mistyped. The new configuration needs both nodes, so no quorum could remove b again.
func (p *probe) ready() bool {
	read, write := p.conf.quorums.Read(), p.conf.quorums.Write()
	var elects, accepts quorum.Set
	for i := range p.nominees {
		n := &p.nominees[i]
		if !n.ready {
			if n.needed {
				return false
			}
			continue
		}
		switch max(n.vote, p.state.outer.nomineeVote(n.id, n.added)) {
		case voteCounts:
			elects |= read.Set(n.id)
			accepts |= write.Set(n.id)
		case votePending:
			return false
		case voteIgnored:
		}
	}
	return read.IsQuorum(elects) && write.IsQuorum(accepts)
}

// err says why the probe has failed.
func (p *probe) err() error {
	err := p.errNotReady(p.state.now - p.state.cfg.ElectionTimeout)
	if p.trial {
		err = fmt.Errorf("%w; check the new addresses, and start the nodes there first", err)
	}
	for _, m := range p.conf.members {
		if rejection := p.state.outer.rejection(m.ID); rejection != nil {
			err = fmt.Errorf("%w; %w", err, rejection)
		}
	}
	return err
}

// errNotReady names the nominees that are not ready. A nominee is silent if it has not answered since an instant.
func (p *probe) errNotReady(since instant) error {
	var silent, late []coterie.NodeID
	for i := range p.nominees {
		switch n := &p.nominees[i]; {
		case n.ready:
		case n.heard < since:
			silent = append(silent, n.id)
		default:
			late = append(late, n.id)
		}
	}
	return fmt.Errorf("%w: no answer from %q, too slow %q; the members stay as they were", ErrNotCaughtUp, silent, late)
}
