package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
)

// bootstrapTimeouts is for how many election timeouts a new node waits for the other initial voters.
const bootstrapTimeouts = 60

// outsiderCampaigns is for how many campaigns an outsider may be silent. A campaign comes within two election timeouts, so the
// bootstrap begins within ten.
const outsiderCampaigns = 4

// bootstrap is a new node's wait for the other initial voters. The node asks the absent voters once more before it gives up.
type bootstrap struct {
	due        instant     // when to take the next step; never if the node does not wait
	askedAgain bool        // the absent voters have got their last handshake
	gaveUp     bool        // the cluster begins without the absent voters
	invited    greeting.ID // the last cluster that has asked this node to take part in a ballot
}

func (f *bootstrap) waitUntil(at instant) { f.due = at }

func (f *bootstrap) askAgain(until instant) {
	f.askedAgain = true
	f.due = until
}

func (f *bootstrap) giveUp() {
	f.gaveUp = true
	f.due = never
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

// givenUp reports whether the cluster begins without an initial voter. Either it never answered, or it knew nothing of this node
// and has fallen silent.
//
// Suppose that b and c are wiped, and the handshake of a is slow. If they gave up on a at once, they would begin a second cluster.
func (d *diskCheck) givenUp(id coterie.NodeID) bool {
	if d.state.cfg.WaitForAllVoters && d.isNew() {
		return false
	}
	met, ok := d.met[id]
	if !ok {
		return d.bootstrap.gaveUp
	}
	return met.asked >= outsiderCampaigns && d.outsider(id)
}

// outsider reports whether an initial voter of this new node has answered from a cluster that does not list this node.
// A cluster that lists this node may hold its previous votes. If the node gave up on that cluster, it could begin a second one.
func (d *diskCheck) outsider(id coterie.NodeID) bool {
	met, ok := d.met[id]
	return ok && d.isNew() && !met.lists && met.verdict == greeting.UnknownDisk && !d.says(id, voters)
}

// askOutsiders repeats the handshake while an outsider holds this node back, because an outsider speaks only when it is asked.
// A running outsider must not pass for silent, or this node could begin a second cluster beside it.
func (d *diskCheck) askOutsiders() {
	for _, id := range d.contacts {
		met := d.met[id]
		if d.directory.unsure && d.outsider(id) && met.asked < outsiderCampaigns {
			met.asked++
			d.met[id] = met
			d.peers.Renew()
			d.judge()
		}
	}
}

// tickBootstrap begins a cluster without the initial voters that do not answer. It asks them once more before.
// Without the wait and the last question, wiped nodes could begin a second cluster beside a voter that runs; see givenUp.
func (d *diskCheck) tickBootstrap() {
	switch {
	case d.state.now < d.bootstrap.due:
	case !d.awaitsInitialVoters():
		d.bootstrap.waitUntil(never)
	case !d.bootstrap.askedAgain:
		d.peers.Renew()
		d.bootstrap.askAgain(d.state.now + 2*d.state.cfg.ElectionTimeout)
	default:
		d.bootstrap.giveUp()
		// A node that goes on waiting takes no identity. Otherwise it would pass for a lost disk if an operator emptied it.
		if d.directory.Starts == 0 && !d.state.cfg.WaitForAllVoters {
			d.enroll()
		}
		d.judge()
	}
}

// warnOfOutsiders is for a node that begins to vote. It may have given up on a voter that has a cluster.
func (d *diskCheck) warnOfOutsiders() {
	for _, id := range d.contacts {
		if d.outsider(id) && d.peers.GroupOf(id) != 0 {
			d.state.out.Emit(part.SecondCluster(id))
		}
	}
}

// bootstrapProblem explains a wait of this new node that no timeout ends. Otherwise it returns "".
func (d *diskCheck) bootstrapProblem() string {
	if d.barred() {
		return part.LogLost(d.state.facts.EarlierUse)
	}
	if !d.awaitsInitialVoters() || d.knowsOfLoss() {
		return ""
	}
	var awaited []coterie.NodeID
	for _, id := range d.contacts {
		if d.peers.GroupOf(id) != 0 && d.met[id].verdict == greeting.UnknownDisk && !d.givenUp(id) {
			return part.ClusterExists(id)
		}
		if id != d.state.cfg.ID && (!d.says(id, voters) || !d.met[id].fits) {
			awaited = append(awaited, id)
		}
	}
	if d.state.cfg.WaitForAllVoters && len(awaited) > 0 {
		return part.AwaitsVoters(awaited)
	}
	return ""
}
