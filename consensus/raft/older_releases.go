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
	// Without an identity a member may still go back to release 1, which could read neither the folders nor the new rules.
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
	if a.state.cfg.driven {
		a.state.out.Emit(replica.FindOutdated(a.peers.Peers, a.ident.modern()))
	}
}

// leavesLossToLeader reports whether the gate must let a peer with a lost disk in. Such a peer could never show its proof: the
// cluster has no identity, or the peer runs release 2. The leader sees to it that the disk does not count.
// Any other peer must stay out, see safeFromStaleDisk.
func (a *admission) leavesLossToLeader(r *greeting.Report) bool {
	release2 := !r.Greeting.Gated() && !a.ident.folder.memory.Settled
	return a.ident.group() == 0 || release2
}

// adoptRelease2 lets a Stale peer in after a marked answer, if it runs release 2. It has no other way to say that it has saved the loss.
// A newer peer must stay out until its greeting says so, see safeFromStaleDisk.
func (g *gate) adoptRelease2(id coterie.NodeID) {
	if said, _ := g.Find(id); !said.Gated() {
		g.Adopt(id)
	}
}

// answeredAsPreVote reports whether a message is the answer of release 1 or 2 to the survey. Such a node takes the question for a
// pre-vote, and grants it if its log is not newer.
//
// A vote, or the late grant of another pre-vote, does not compare the present logs. Nor may a pre-vote replace an exact answer.
// Each could hide newer entries of the member, and the recovery would drop these acknowledged writes.
func (r *recovery) answeredAsPreVote(s *survivor, m *message) bool {
	if m.kind != kindVoteReply || !m.pre || s.exact {
		return false
	}
	return m.refused || m.term == r.surveyTerm
}

// allKnowGap reports whether no named voter runs release 3 or earlier. Such a voter would not apply the gap, and its state would differ.
func (r *recovery) allKnowGap() bool {
	return !slices.ContainsFunc(r.others, func(s survivor) bool { return !replica.IsCurrent(r.admission.peers.Peers, s.ID) })
}
