package raft

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// upgradeCluster switches on the formats and rules that all members know. A leader calls it at each heartbeat.
// It returns a configuration to append, or nil.
func (a *admission) upgradeCluster(mayChangeMembers bool) *Membership {
	// Without an identity a member may still go back to release 1, which could read neither the directories nor the new rules.
	if a.ident.group() != 0 {
		a.peers.Settle()
		due := a.state.cfg.rules.DueWithout(a.peers.Peers, a.state.conf.isWitness)
		if due {
			a.state.out.Emit(replica.Agreed{})
		}
	}
	if !mayChangeMembers { // see leadership.mayChangeMembers
		return nil
	}
	return a.firstIdentity()
}

// reportVersions tells the state machine and the driver of the members that run earlier releases.
func (a *admission) reportVersions() {
	a.state.cfg.rules.Report(a.peers.Without, a.state.conf.isWitness)
	a.names.SetPeers(a.peers.Peers, nil)
	if a.state.cfg.driven {
		a.state.out.Emit(a.peers.Oldest(a.ident.modern()))
	}
}

// leavesLossToLeader reports whether the gate must let a peer with a lost disk in. Such a peer could never show its proof: the
// cluster has no identity, or the peer runs release 2. The leader sees to it that the disk does not count.
// Any other peer must stay out, see safeFromStaleDisk.
func (a *admission) leavesLossToLeader(r *greeting.Report) bool {
	release2 := !r.Greeting.Has(greeting.Gates) && !a.ident.directory.memory.Settled
	return a.ident.group() == 0 || release2
}

// adoptRelease2 lets a Stale peer in after a marked response, if it runs release 2. It has no other way to say that it has saved the loss.
// A newer peer must stay out until its handshake says so, see safeFromStaleDisk.
func (g *gate) adoptRelease2(id coterie.NodeID) {
	if !g.PeerHas(id, greeting.Gates) {
		g.Adopt(id)
	}
}

// answeredAsPreVote reports whether a message is the response of release 1 or 2 to the survey. Such a node takes the question for a
// pre-vote, and grants it if its log is not newer.
//
// A vote, or the late grant of another pre-vote, does not compare the current logs. Nor may a pre-vote replace an exact response.
// Each could hide newer entries of the member, and the recovery would drop these acknowledged writes.
func (r *recovery) answeredAsPreVote(s *survivor, m *message) bool {
	if m.kind != kindVoteReply || !m.pre || s.exact {
		return false
	}
	return m.rejected || m.term == r.surveyTerm
}

// allKnowGap reports whether no named voter runs release 3 or earlier. Such a voter would not apply the gap, and its state would differ.
func (r *recovery) allKnowGap() bool {
	return !slices.ContainsFunc(r.others, func(s survivor) bool { return !r.admission.peers.PeerHas(s.ID, greeting.GapEntries) })
}

// Release 1 knows neither identities nor handshakes. Its cluster gets an identity by a configuration entry, as soon as all its members
// have sent a handshake. Until then messages and records have the first format, so that each node can go back.
//
// The first format is formatModern without some fields, so both share one encoder and one decoder. A record of kindState always has
// the first format.

// modern reports whether this node writes and sends formatModern: its cluster has an identity, or is about to begin.
//
// Suppose that b is upgraded first, and uses formatModern at once. Its peers could not read its messages, and release 1 could not
// read its journal any more. But only formatModern names the cluster and marks a lost disk. Without it two histories could mix,
// or a wiped disk could help a deposed leader to commit.
func (id *identity) modern() bool {
	if id.group() != 0 || id.state.conf.Identity != 0 || id.directory.lost != 0 {
		return true
	}
	return id.state.log.last() == 0 && !id.legacy
}

func (id *identity) setLegacy(legacy bool) { id.legacy = legacy }

// copyFormat lets a node with an empty log use the format of a leader or candidate.
// Otherwise a new member of a cluster of release 1 could not go back, see modern.
func (a *admission) copyFormat(from coterie.NodeID, m *message) {
	if a.state.conf.Identity == 0 && from != a.state.cfg.ID {
		a.ident.setLegacy(!m.modern)
		a.reportVersions()
	}
}

// showsRelease1Data reports whether the sender of a response has a log without an identity. An empty node would have copied the
// format of the question. Empty nodes must not create a second cluster beside that log, see blocker.
func (id *identity) showsRelease1Data(response *message) bool { return !response.modern && !id.legacy }

// firstIdentity returns the configuration that gives a cluster of release 1 its identity, or nil.
//
// Suppose that b sends a handshake, and then goes back to release 1, which says nothing. It could not read that entry. So the leader asks
// all members a second time.
func (a *admission) firstIdentity() *Membership {
	if a.state.conf.Identity != 0 || !a.peers.AllHave(greeting.Identities) {
		return nil
	}
	if a.renewedIn != a.state.term {
		a.renewedIn = a.state.term
		a.peers.Renew()
		return nil
	}
	return a.withNewIdentity()
}

// mayRunRelease1 reports whether a member may be unable to read an identity. See modern for the consequence.
// A needless true would leave a recovery without a new identity, so a lost node that returns could bring a second history.
func (a *admission) mayRunRelease1(m Member) bool {
	if m.ID == a.state.cfg.ID || a.ident.group() != 0 || a.state.conf.Identity != 0 {
		return false
	}
	return !a.peers.PeerHas(m.ID, greeting.Identities)
}

// resendLog is for a peer that cannot be asked by kindVerifyMatch. It gets the log again from where it is.
func (p *peer) resendLog() {
	p.match = 0
	p.mode = probing
	p.inflight.clear()
}

// encodeRelease1Membership keeps the first format until the cluster has an identity. Otherwise no node could go back to release 1.
func encodeRelease1Membership(m Membership) []byte { return appendMembership([]byte{format}, m) }

// exceedsRelease1 reports whether an append of the first format has a bit that release 1 cannot replay; see appendHeader.
func (m *message) exceedsRelease1() bool { return m.leaseless && !m.modern }
