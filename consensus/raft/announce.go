package raft

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// ConfigChanged is the event for a membership change. It is emitted when a configuration takes effect, which is when its
// entry is appended (§6), and when it is committed.
type ConfigChanged struct {
	Index     uint64 // the index of its entry; the snapshot's index if it came with a snapshot
	Members   Membership
	Committed bool
}

// Introduced is an event that lists the members with their latest known addresses. It follows each new configuration. It is
// also emitted when the leader announces members that are not in this node's log yet. Use it only to connect to the members.
type Introduced struct {
	Members Membership
}

// announcer remembers the events on leaders and members that the application has got, so that it gets each change once.
type announcer struct {
	state *state
	trace *tracer

	lastLeader consensus.Leader // the last Leader event
	members    Membership       // the members of the last ConfigChanged for a new configuration
	introduced Membership       // the members that the leader has sent; empty once this log has the leader's configuration
	settled    uint64           // the index of the last configuration that was announced as committed
	agreed     Membership       // the committed members that the next Departed events compare with
}

// announceLeader tells the application of another leader or term, and reports whether there is one.
func (a *announcer) announceLeader() (changed bool) {
	l := consensus.Leader{ID: a.state.leader, Term: a.state.term}
	if l == a.lastLeader {
		return false
	}
	a.lastLeader = l
	a.state.out.Emit(l)
	return true
}

// announceMembers tells the application of another configuration. outdated says that the leader has a newer one.
func (a *announcer) announceMembers(outdated bool) {
	if a.members.Equal(a.state.conf.Membership) {
		return
	}
	a.members = a.state.conf.Membership
	a.trace.event(TraceConfig)
	a.state.out.Emit(ConfigChanged{Index: a.state.conf.index, Members: a.state.conf.clone(), Committed: a.state.configCommitted()})
	if !outdated {
		a.introduced = Membership{}
	}
	a.state.locate(a.addresses())
}

// owesCommit reports whether the configuration in use has not been announced as committed.
func (a *announcer) owesCommit() bool { return a.settled < a.state.conf.index }

func (a *announcer) announceCommit() {
	a.settled = a.state.conf.index
	a.state.out.Emit(ConfigChanged{Index: a.state.conf.index, Members: a.state.conf.clone(), Committed: true})
}

// announceDepartures reports the nodes that the committed configuration has lost. A leader does that later, in dropPeer.
func (a *announcer) announceDepartures() {
	if a.state.role != Leader && len(a.state.conf.Members) > 0 {
		for i := range a.agreed.Members {
			a.state.reportDeparture(a.agreed.Members[i].ID)
		}
	}
	a.agreed = a.state.conf.Membership
}

// reportDeparture tells the application that a former member needs nothing more.
func (l *logState) reportDeparture(id coterie.NodeID) {
	if _, member := l.conf.Find(id); !member && !l.conf.Joint() {
		l.out.Emit(Departed{ID: id})
	}
}

// introduceMembers passes on the members that the leader has sent.
func (a *announcer) introduceMembers(members Membership) {
	if !a.introduced.Equal(members) {
		a.introduced = members
		a.state.locate(members)
	}
}

// introduceSender takes the address of a member that is missing from this log. The sender is not the leader, so its other addresses may
// be old. A node with an empty log takes nothing, because the sender may belong to another cluster.
func (a *announcer) introduceSender(from coterie.NodeID, theirs Membership) {
	sender, listed := theirs.Find(from)
	known := a.state.conf.has(from) || a.introduced.has(from)
	if !listed || known || a.state.log.last() == 0 {
		return
	}
	members := append(slices.Clone(a.addresses().Members), sender)
	sortMembers(members)
	a.state.locate(Membership{Members: members, Identity: a.state.conf.Identity})
}

// addresses returns the members with the newest known addresses. A log that is catching up may have addresses that the members
// have left.
func (a *announcer) addresses() Membership {
	if len(a.introduced.Members) > 0 {
		return a.introduced
	}
	return a.state.conf.Membership
}
