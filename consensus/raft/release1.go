package raft

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// Release 1 knows neither identities nor greetings. Its cluster gets an identity by a configuration entry, as soon as all its members
// have greeted. Until then messages and records have the first format, so that each node can go back.
//
// The first format is formatModern without some fields, so both share one encoder and one decoder. A record of kindState always has
// the first format.

// modern reports whether this node writes and sends formatModern: its cluster has an identity, or is about to begin.
//
// Suppose that b is upgraded first, and uses formatModern at once. Its peers could not read its messages, and release 1 could not
// read its journal any more. But only formatModern names the cluster and marks a lost disk. Without it two histories could mix,
// or a wiped disk could help a deposed leader to commit.
func (id *identity) modern() bool {
	if id.group() != 0 || id.state.conf.Identity != 0 || id.folder.lost != 0 {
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

// showsRelease1Data reports whether the sender of an answer has a log without an identity. An empty node would have copied the
// format of the question. Empty nodes must not create a second cluster beside that log, see blocker.
func (id *identity) showsRelease1Data(answer *message) bool { return !answer.modern && !id.legacy }

// firstIdentity returns the configuration that gives a cluster of release 1 its identity, or nil.
//
// Suppose that b greets, and then goes back to release 1, which says nothing. It could not read that entry. So the leader asks
// all members a second time.
func (a *admission) firstIdentity() *Membership {
	if a.state.conf.Identity != 0 || !a.peers.All(greeting.Version) {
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
	g, _ := a.peers.Find(m.ID)
	return g.Version == 0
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
