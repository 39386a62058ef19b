package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
)

// bootstrap is a new node's knowledge of the clusters that have called it.
type bootstrap struct {
	invited greeting.ID // the last cluster that has asked this node to take part in a ballot
}

func (f *bootstrap) noteInvitation(m *message) {
	if m.invites() && m.group != 0 {
		f.invited = m.group
	}
}

// uninvited reports whether a message comes from a cluster that has not invited this node.
//
// Suppose that a new node asks its initial voters for chosen slots, and one wrong address leads to another cluster.
// The response would give the node the log and the identity of that cluster. It would diverge from its own cluster.
func (f *bootstrap) uninvited(m *message) bool {
	return m.group != 0 && m.group != f.invited && !m.invites()
}

// isClusterOfInitialVoter reports whether an initial voter that has confirmed this node now names the cluster, on its known disk.
// That replaces an invitation, which never comes if the first leader hands over to this node at once.
func (i *identity) isClusterOfInitialVoter(id coterie.NodeID, group greeting.ID) bool {
	if !i.state.booted() || i.abstains() {
		return false
	}
	g, _ := i.peers.Find(id)
	return g.Group == group && i.peers.Disk(id) == greeting.SameDisk
}

// bootstrapProblem explains why this new node does not vote, or returns "".
func (d *diskCheck) bootstrapProblem() string {
	if d.barred() {
		return part.LogLost(d.state.facts.EarlierUse)
	}
	if !d.awaitsInitialVoters() || d.knowsOfLoss() {
		return ""
	}
	var awaited []coterie.NodeID
	for _, id := range d.contacts {
		if d.peers.GroupOf(id) != 0 && d.met[id].verdict == greeting.UnknownDisk {
			return part.ClusterExists(id)
		}
		if id != d.state.cfg.ID && (!d.says(id, voters) || !d.met[id].fits) {
			awaited = append(awaited, id)
		}
	}
	if len(awaited) > 0 {
		return part.AwaitsVoters(awaited)
	}
	return ""
}
