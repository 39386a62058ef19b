package paxos

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/quorum"
)

// Member is a node of a configuration.
type Member struct {
	ID      coterie.NodeID
	Address string // the node's address; empty if the transport knows it
}

func compareMembers(a, b Member) int { return strings.Compare(string(a.ID), string(b.ID)) }

// ConfigChanged is an event: these are the members from slot From on. It comes when the command with these members has
// been chosen, Alpha slots before From, and when a snapshot brings them.
type ConfigChanged struct {
	From    uint64
	Members []Member
}

// Nominated is an event: Reconfigure is about to ask these nodes whether they run, some of which may be new. A transport needs
// their addresses. If the members stay as they were, the event comes again with these members.
type Nominated struct {
	Members []Member
}

// Done is an event, the answer to Reconfigure.
type Done = consensus.Done

// configuration is the set of members that decides on the slots from one on, until the next configuration.
type configuration struct {
	from    uint64
	members []Member // sorted
	quorums quorum.ReadWrite
	accepts quorum.System // the quorums of phase 2
	wins    quorum.Set    // the last set that was found to be a phase 2 quorum; most votes are alike
	sum     uint64        // see print; 0 until it is needed
}

func newConfiguration(from uint64, members []Member, quorums func([]coterie.NodeID) (quorum.ReadWrite, error)) (*configuration, error) {
	c := &configuration{from: from, members: members}
	if len(members) == 0 {
		return c, nil // a node that joins has no members yet
	}
	ids := make([]coterie.NodeID, len(members))
	for i, m := range members {
		if m.ID == "" {
			return nil, errors.New("a member's ID is empty")
		}
		if i > 0 && members[i-1].ID >= m.ID {
			return nil, fmt.Errorf("members %q and %q are not in order", members[i-1].ID, m.ID)
		}
		ids[i] = m.ID
	}
	var err error
	if c.quorums, err = quorums(ids); err != nil {
		return nil, err
	}
	if len(c.quorums.Nodes()) == 0 {
		return nil, errors.New("there is no quorum")
	}
	for _, id := range c.quorums.Nodes() {
		if !slices.Contains(ids, id) {
			return nil, fmt.Errorf("the quorums speak of %q, which is no member", id)
		}
	}
	c.accepts = c.quorums.Write()
	return c, nil
}

func (c *configuration) has(id coterie.NodeID) bool {
	return slices.ContainsFunc(c.members, func(m Member) bool { return m.ID == id })
}

// address returns the address of a member, or "".
func (c *configuration) address(id coterie.NodeID) string {
	if i, ok := slices.BinarySearchFunc(c.members, Member{ID: id}, compareMembers); ok {
		return c.members[i].Address
	}
	return ""
}

// chooses reports whether the votes are a phase 2 quorum.
func (c *configuration) chooses(votes quorum.Set) bool {
	if votes == c.wins && votes != 0 {
		return true
	}
	if !c.accepts.IsQuorum(votes) {
		return false
	}
	c.wins = votes
	return true
}

// The encoding of members is their count, then ID and address of each. It is the value of a configuration's slot.
func appendMembers(b []byte, members []Member) []byte {
	b = wire.AppendUvarint(b, uint64(len(members)))
	for _, m := range members {
		b = wire.AppendString(wire.AppendString(b, m.ID), m.Address)
	}
	return b
}

func readMembers(r *wire.Reader) []Member {
	members := make([]Member, r.Count(2))
	for i := range members {
		members[i] = Member{coterie.NodeID(r.String()), r.String()}
		if i > 0 && members[i-1].ID >= members[i].ID {
			r.Fail("members are not in order")
		}
	}
	return members
}

// configurations lists the configurations since the base, oldest first. The list is never empty.
type configurations []*configuration

func (cs configurations) newest() *configuration { return cs[len(cs)-1] }

// since returns the configurations that decide on a slot and on all later slots. The slot must be after the base.
func (cs configurations) since(slot uint64) configurations {
	i := len(cs) - 1
	for i > 0 && cs[i].from > slot {
		i--
	}
	return cs[i:]
}

// configAt returns the configuration that decides on a slot.
func (c *Core) configAt(slot uint64) *configuration { return c.confs.since(slot)[0] }

// active returns the configurations that decide on slots which are not chosen yet.
func (c *Core) active() configurations { return c.confs.since(c.chosen + 1) }

// member reports whether this node is in an active configuration.
func (c *Core) member() bool {
	return slices.ContainsFunc(c.active(), func(conf *configuration) bool { return conf.has(c.cfg.ID) })
}

// adoptChosen takes up the configuration that was chosen in a slot: it decides from Alpha slots on (Lamport 2001, §3).
// Every node skips an invalid configuration in the same way; no correct leader proposes it.
func (c *Core) adoptChosen(slot uint64, e *consensus.Entry) {
	if !e.Internal || len(e.Command) == 0 {
		return
	}
	r := wire.NewReader(e.Command)
	members := readMembers(&r)
	if len(members) == 0 && r.Len() > 0 {
		c.adoptIdentity(&r)
		return
	}
	renews := false
	for ; r.Err() == nil && r.Len() > 0; renews = true { // see retireDisks
		_, _ = r.String(), r.Uint64()
	}
	if r.Done() != nil || len(members) == 0 {
		return
	}
	c.greetMembers() // this forgets a removed node, before the new configuration can add it again
	conf, err := newConfiguration(slot+uint64(c.cfg.Alpha), members, c.cfg.Quorums)
	if err != nil {
		return
	}
	c.noteAlpha(slot)
	if renews {
		c.noteRenewal(slot, conf)
	}
	c.confs = append(c.confs, conf)
	c.metrics.ConfigChanges++
	c.configured()
}

// configured tells of the newest configuration.
func (c *Core) configured() {
	conf := c.confs.newest()
	c.out.Emit(ConfigChanged{From: conf.from, Members: slices.Clone(conf.members)})
	if c.booted() || !c.cfg.driven { // else locateAll follows
		c.book.locate(c.now, &c.out, conf.members)
	}
	if c.lead != nil {
		c.lead.unsettled = true
		c.lead.contact.At = long // the former members granted the lease, and the new members may elect at once
	}
	c.rebuildPeers()
	c.greetMembers()
	if c.booted() {
		c.saveFolder()
		c.introduce()
		c.judgeDisk()
	}
}

// Reconfigure replaces the members. The answer is a Done with the id. It comes when the new configuration decides and
// needs the former members no more. The new configuration decides Alpha slots after the slot in which it is chosen. The
// leader fills the slots between them with no-ops if need be. As each slot has one configuration, the old and the new
// one need not meet. Before anything is proposed, the new members must answer and apply the log: otherwise the answer is
// ErrNotCaughtUp. An empty address keeps the present address of a member.
// The quorums of the next configuration must also consist of members that have answered lately and applied the log.
func (c *Core) Reconfigure(now time.Time, id uint64, members []Member) {
	c.enter(now)
	members = slices.Clone(members)
	slices.SortFunc(members, compareMembers)
	for i, m := range members {
		members[i].Address = cmp.Or(m.Address, c.confs.newest().address(m.ID))
	}
	conf, err := newConfiguration(0, members, c.cfg.Quorums)
	switch {
	case c.lead == nil:
		c.out.Emit(Done{ID: id, Err: c.notLeader()})
	case len(members) == 0:
		c.out.Emit(Done{ID: id, Err: fmt.Errorf("%w: there are none", ErrInvalidChange)})
	case err != nil:
		c.out.Emit(Done{ID: id, Err: fmt.Errorf("%w: %w", ErrInvalidChange, err)})
	case c.lead.change != nil || c.lead.renewal.proposed || len(c.active()) > 1 || !c.current():
		c.out.Emit(Done{ID: id, Err: ErrBusy})
	default:
		c.lead.change = &change{id: id, value: appendMembers(nil, members), probe: c.newProbe(conf)}
		c.book.enter(c.now, &c.out, members)
		c.out.Emit(Nominated{Members: members})
		c.greetMembers()
		c.probeMembers()
	}
}

// queueChange proposes the pending change.
func (c *Core) queueChange() {
	c.enqueue(c.lead.change.value)
}

// enqueue proposes a value of the protocol's own.
func (c *Core) enqueue(value []byte) {
	c.lead.queue = append(c.lead.queue, consensus.Entry{Term: c.bid.ballot.Round, Internal: true, Command: value})
	c.delivery.pending += len(value)
}

// change is a reconfiguration that a call waits for.
type change struct {
	id    uint64
	value []byte
	probe *probe // nil once the members are ready
	slot  uint64 // the slot of the proposal; 0 until it is proposed
}

// fillTo returns the last slot that must be decided for a chosen configuration to come into force.
func (c *Core) fillTo() uint64 {
	if last := c.confs.newest().from; last > c.chosen+1 {
		return last - 1
	}
	return 0
}

// settle ends a reconfiguration once it is in force and the former members are not needed any more. A phase 2 quorum of
// the new members must know that all earlier slots are chosen. Then each phase 1 quorum of the new members finds that
// out. A leader that is no member any more leads until then.
func (c *Core) settle() {
	l := c.lead
	active := c.active()
	if !l.unsettled || len(active) > 1 || active[0].accepts.Committed(l.knows)+1 < active[0].from {
		return
	}
	if ch := l.change; ch != nil && ch.slot != 0 && ch.slot < active[0].from {
		l.change = nil
		c.out.Emit(Done{ID: ch.id})
	}
	l.unsettled = l.change != nil
	if !c.member() {
		c.beat() // the others must hear of the chosen slots before the leader leaves
		c.becomeFollower("")
	}
}
