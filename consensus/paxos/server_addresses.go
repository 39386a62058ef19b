package paxos

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
)

// departed is an event: the transport is to forget this node, until an event names the node again.
type departed coterie.NodeID

// book lists the nodes whose addresses the transport has got. A node departs when it is not a member and has been silent for some
// election timeouts. Its next message brings its address back: this log may be behind, and the node may be the leader by now.
type book struct {
	listings map[coterie.NodeID]*listing
	due      instant // when to look for departures

	configured map[coterie.NodeID]string // Config.Voters
	contacts   []coterie.NodeID          // the keys of configured, sorted

	source   coterie.NodeID // the node that sent the last chosen values, until this node has caught up
	withheld bool           // locate has withheld the address of a source
}

type listing struct {
	address string
	needed  instant // when the node was last a member, or sent a message
	gone    bool    // the node has departed
}

// located is an event: the transport is to use these addresses.
type located []Member

func newBook(voters map[coterie.NodeID]string) book {
	return book{listings: map[coterie.NodeID]*listing{}, configured: maps.Clone(voters), contacts: slices.Sorted(maps.Keys(voters))}
}

// enter notes the members that an event gives to the transport.
func (b *book) enter(now instant, out *coterie.Outbox, members []Member) {
	for _, m := range members {
		if old := b.listings[m.ID]; old != nil && m.Address == "" {
			b.keep(now, out, m.ID) // the event does not bring back the address of a node that has departed
			m.Address = old.address
		}
		b.listings[m.ID] = &listing{address: m.Address, needed: now}
	}
}

// keep notes a message of a node.
func (b *book) keep(now instant, out *coterie.Outbox, id coterie.NodeID) {
	l := b.listings[id]
	if l == nil {
		return
	}
	if l.gone {
		out.Emit(located{{id, l.address}})
	}
	l.needed = now
	l.gone = false
}

func (b *book) setSource(id coterie.NodeID) { b.source = id }

// locate gives the transport the addresses of the members, but not the address of the source. That address may be older than
// the address at which the source has just answered, and the node would never get the rest of the log.
func (b *book) locate(now instant, out *coterie.Outbox, members []Member) {
	members = slices.Clone(members)
	for i := range members {
		if members[i].ID == b.source {
			members[i].Address = ""
			b.withheld = true
		}
	}
	b.enter(now, out, members)
	out.Emit(located(members))
}

// caughtUp gives the transport the address that locate has withheld.
func (b *book) caughtUp(now instant, out *coterie.Outbox, members []Member) {
	b.source = ""
	if b.withheld {
		b.withheld = false
		b.locate(now, out, members)
	}
}

// depart tells the transport of the removed and the rejected nodes that have fallen silent.
func (b *book) depart(now instant, out *coterie.Outbox, members []coterie.NodeID, electionTimeout time.Duration) {
	b.due = now + electionTimeout
	for _, id := range slices.Sorted(maps.Keys(b.listings)) {
		switch l := b.listings[id]; {
		case slices.Contains(members, id):
			l.needed = now
		case !l.gone && now >= l.needed+probeTimeouts*electionTimeout:
			l.gone = true
			out.Emit(departed(id))
		case l.gone && len(b.listings) > maxMet:
			delete(b.listings, id)
		}
	}
}

// locateAll names the addresses in the replayed log. The Node must have the newest ones before it dials any.
func (b *book) locateAll(now instant, out *coterie.Outbox, confs configurations) {
	newest := replica.Logged{}
	for _, conf := range confs {
		for _, m := range conf.members {
			newest[m.ID] = cmp.Or(m.Address, newest[m.ID])
		}
	}
	out.Emit(newest)
	for _, conf := range confs {
		b.locate(now, out, conf.members)
	}
}

// handleAddress takes the address of the leader, unless this node's log is as new as the leader's log.
func (s *server) handleAddress(from coterie.NodeID, m *message) {
	if from == m.ballot.Node && !m.ballot.Less(s.state.promised) && m.chosen > s.state.chosen {
		s.book.locateSender(s.state.now, &s.state.out, m)
	}
}

// ownAddress returns the message with this node's address. There is none in the first configuration, whose addresses are in
// the Config of each node.
func (s *state) ownAddress(ballot Ballot) (m message, ok bool) {
	conf := s.confs.newest()
	address := conf.address(s.cfg.ID)
	return s.addressMessage(ballot, address), address != "" && conf.from > 0
}

// addressMessage returns the message that gives the receiver an address of this node.
func (s *state) addressMessage(ballot Ballot, address string) message {
	self := savedConf{s.confs.newest().from, []Member{{s.cfg.ID, address}}}
	return message{kind: kindSnapshot, ballot: ballot, chosen: s.chosen, confs: []savedConf{self}}
}

// tellAddress sends the leader's address to the new nodes that have sent neither a response nor a handshake. Their Config may not list
// this leader, and then they cannot answer.
//
// A node that has reached the leader keeps the address that works. In a restore drill, the logged address would lead to the original.
func (p *probe) tellAddress(ballot Ballot) {
	self := p.state.cfg.ID
	address := cmp.Or(p.conf.address(self), p.state.confs.newest().address(self))
	if address == "" {
		return
	}
	for i := range p.nominees {
		if n := &p.nominees[i]; n.added && n.open && p.state.outer.incarnationOf(n.id) == 0 {
			m := p.state.addressMessage(ballot, address)
			p.state.net.send(n.id, &m)
		}
	}
}

// locateSender takes an addressMessage.
func (b *book) locateSender(now instant, out *coterie.Outbox, m *message) {
	b.enter(now, out, m.confs[0].members)
	out.Emit(located(m.confs[0].members))
}

// flushBook updates the transport's addresses at the end of a batch. No node departs during a membership change.
func (s *server) flushBook() {
	if s.book.source != "" && !s.fetcher.learning() {
		s.book.caughtUp(s.state.now, &s.state.out, s.state.confs.newest().members)
	}
	if s.state.now >= s.book.due && (s.state.lead == nil || s.state.lead.change == nil) {
		s.book.depart(s.state.now, &s.state.out, s.state.memberIDs(), s.state.cfg.ElectionTimeout)
	}
}
