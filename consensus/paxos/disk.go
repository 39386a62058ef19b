package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// A member whose disk was wiped, or replaced by an older copy, has forgotten promises and accepted values. If it took part in
// ballots, two values could be chosen in one slot, or an acknowledged one be lost. So it is silent in ballots, as if it were down,
// and only learns. Its promises from before the loss then stay true.
//
// The other members recognise the disk by its greeting, and say so in theirs. A node whose disk is empty is unsure
// until all other first voters have said that they never met another disk under its name. They also have to agree on
// the first Voters. Thus no second cluster begins beside an existing cluster. If some of them do not answer for
// foundingPatience, the others begin without them. A first voter whose cluster does not list the node holds it back only while
// that voter answers.
//
// A node that has lost its disk counts again after two calls of Reconfigure: one without it, and then one with it. The members
// forget the disk of a node that is removed. A member that has missed both calls accepts the disk by its proof, see hearNomination.

// foundingPatience is for how many election timeouts a new node waits for the other first voters.
const foundingPatience = 60

// outsiderPatience is for how many campaigns an outsider may be silent. A campaign comes within two election timeouts, so the
// founding begins within ten.
const outsiderPatience = 4

// Unsure is an event: this node takes no part in ballots, because its disk is new, or may have been replaced. It needs a greeting
// of these members, or, if it has lost data, a call of Reconfigure without it and then one with it. The event comes again,
// more and more rarely.
type Unsure struct {
	Lost    bool             // a member knew a newer state of the disk
	Members []coterie.NodeID // they have not confirmed that the disk is the right one
}

// tellUnsure emits Unsure at each election timeout whose number is a power of two.
func (c *Core) tellUnsure() {
	if !c.folder.unsure {
		return
	}
	c.waits++
	if c.waits&(c.waits-1) != 0 {
		return
	}
	e := Unsure{Lost: c.metrics.DiskLosses > 0}
	for _, m := range c.confs[len(c.confs)-1].members {
		verdict := c.met[m.ID].verdict
		e.Lost = e.Lost || verdict.Lost()
		if m.ID != c.cfg.ID && verdict != greeting.FirstDisk && verdict != greeting.SameDisk {
			e.Members = append(e.Members, m.ID)
		}
	}
	c.out.Emit(e)
}

// judgeDisk looks at what the members have said of this node's disk.
func (c *Core) judgeDisk() {
	lost := false
	sure := c.folder.Starts > 0
	for _, m := range c.confs[len(c.confs)-1].members {
		if m.ID == c.cfg.ID {
			continue
		}
		met, ok := c.met[m.ID]
		lost = lost || met.verdict.Lost()
		switch {
		case !ok && c.founding == 0:
			// It has not answered for long.
		case met.asked >= outsiderPatience && c.outsider(m.ID):
			// It has fallen silent, and knew nothing of this node.
		case !met.fits, met.verdict != greeting.FirstDisk && met.verdict != greeting.SameDisk:
			sure = false
		case c.folder.Group == 0:
			sure = sure && c.says(m.ID, voters)
		}
	}
	switch {
	case lost && !c.folder.unsure:
		c.metrics.DiskLosses++
		c.becomeFollower("")
		c.folder.unsure = true
		if c.folder.Starts > 0 {
			// The promises of the former incarnation must not count when this one does, and no restart may end the loss.
			c.folder.Disk = 0
			c.folder.Start(&c.rand)
		}
		c.enroll()
	case sure && c.folder.unsure:
		c.folder.unsure = false
		c.enroll()
	}
}

// outsider reports whether a first voter of this new node has answered from a cluster that does not list this node.
func (c *Core) outsider(id coterie.NodeID) bool {
	met, ok := c.met[id]
	return ok && c.isNew() && !met.lists && met.verdict == greeting.UnknownDisk && !c.says(id, voters)
}

// askOutsiders greets again while an outsider holds this node back, because an outsider speaks only when it is asked.
func (c *Core) askOutsiders() {
	for _, id := range c.contacts {
		if met := c.met[id]; c.folder.unsure && met.asked < outsiderPatience && c.outsider(id) {
			met.asked++
			c.met[id] = met
			c.peers.Renew()
			c.judgeDisk()
		}
	}
}

// tickFounding begins a cluster without the first voters that do not answer. It asks them once more before.
func (c *Core) tickFounding() {
	switch {
	case !c.folder.unsure || !c.isNew():
		c.founding = never
	case !c.askedAgain:
		c.askedAgain = true
		c.peers.Renew()
		c.founding = c.now + 2*c.cfg.ElectionTimeout
	default:
		c.founding = 0
		if c.folder.Starts == 0 {
			c.enroll()
		}
		c.judgeDisk()
	}
}

// nomination is a poll that a node has received while it may be no member.
type nomination struct {
	ballot Ballot
	chosen uint64 // by the sender, when it first asked
}

// hearNomination proves this node's disk if a poll comes from Reconfigure. Only that call polls a node which is no member after the
// sender's last chosen slot. All slots on which a former disk can have voted are chosen then, and this node has learned them.
func (c *Core) hearNomination(from coterie.NodeID, m *message) {
	conf := c.confs[len(c.confs)-1]
	if n := c.nominated; n.ballot != m.ballot || n.chosen+1 < conf.from {
		c.nominated = nomination{m.ballot, m.first - 1}
	}
	slot := c.nominated.chosen
	if len(conf.members) == 0 || c.member() || c.chosen < slot || conf.from > slot+1 || c.folder.Group == 0 {
		return
	}
	// A leader that has counted a former disk of this node knows that disk. The poll is then older than the loss.
	if verdict := c.met[from].verdict; c.folder.unsure && verdict != greeting.FirstDisk && verdict != greeting.SameDisk {
		return
	}
	c.peers.Prove(slot)
	for id, met := range c.met {
		met.verdict = greeting.UnknownDisk // the members judge again
		c.met[id] = met
	}
	if c.folder.unsure {
		c.folder.unsure = false
		c.enroll()
	}
}
