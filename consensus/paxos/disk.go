package paxos

import (
	"slices"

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
// A node that has lost its disk counts again after a renewal, see renew.go. Two calls of Reconfigure do the same: one without
// it, and then one with it. The members
// forget the disk of a node that is removed. A member that has missed both calls accepts the disk by its proof, see hearNomination.

// foundingPatience is for how many election timeouts a new node waits for the other first voters.
const foundingPatience = 60

// outsiderPatience is for how many campaigns an outsider may be silent. A campaign comes within two election timeouts, so the
// founding begins within ten.
const outsiderPatience = 4

// Unsure is an event: this node takes no part in ballots, because its disk is new, or may have been replaced. It needs a greeting
// of these members, or, if it has lost data, a leader: see the package comment. The event comes again,
// more and more rarely.
type Unsure struct {
	Lost    bool             // a member knew a newer state of the disk
	Members []coterie.NodeID // the members that have not confirmed this node's disk
}

// diskCheck collects the other nodes' verdicts on this node's disk. It remembers at most maxMet nodes.
type diskCheck struct {
	met       map[coterie.NodeID]acquaintance
	nominated nomination
	waits     uint64 // the election time-outs in which this node was unsure
}

// acquaintance is this node's knowledge of a node that has greeted it.
type acquaintance struct {
	fits    bool          // its settings fit
	verdict greeting.Disk // its verdict on this node's disk; UnknownDisk if it has given none
	lists   bool          // it has greeted this new node of its own accord, as it greets the members of its cluster
	first   bool          // this incarnation has met no earlier folder of it
	asked   int           // the greetings of askOutsiders since its last greeting
}

// confirms reports whether the node has never met another disk under this node's name.
func (a acquaintance) confirms() bool {
	return a.verdict == greeting.FirstDisk || a.verdict == greeting.SameDisk
}

// nomination is a poll that a node has received while it may be no member.
type nomination struct {
	ballot Ballot
	chosen uint64 // the sender's last chosen slot when it first asked
}

// maxMet bounds how many nodes are remembered. Nodes that were reached by a wrong address are among them.
const maxMet = 1024

// note takes the report of a greeting. The argument isNew is the result of Core.isNew.
func (d *diskCheck) note(r greeting.Report, isNew bool) {
	if len(d.met) >= maxMet {
		clear(d.met)
	}
	old := d.met[r.Peer]
	met := acquaintance{fits: r.Err == nil || r.Foreign, verdict: old.verdict} // a foreign node's messages name its cluster
	met.first = r.Disk == greeting.FirstDisk || (old.first && r.Disk == greeting.SameDisk)
	met.lists = old.lists || isNew && r.Asks
	if r.Ours != greeting.UnknownDisk {
		met.verdict = r.Ours
	}
	d.met[r.Peer] = met
}

// askAgain counts one more greeting to an outsider. It reports false when the outsider has been silent for too long.
func (d *diskCheck) askAgain(id coterie.NodeID) bool {
	met := d.met[id]
	if met.asked >= outsiderPatience {
		return false
	}
	met.asked++
	d.met[id] = met
	return true
}

// forgetVerdicts lets the members judge the disk again.
func (d *diskCheck) forgetVerdicts() {
	for id, met := range d.met {
		met.verdict = greeting.UnknownDisk
		d.met[id] = met
	}
}

// nominate notes a poll, and returns the sender's last chosen slot at its first poll since the newest configuration.
func (d *diskCheck) nominate(poll *message, newest *configuration) uint64 {
	if n := d.nominated; n.ballot != poll.ballot || n.chosen+1 < newest.from {
		d.nominated = nomination{poll.ballot, poll.first - 1}
	}
	return d.nominated.chosen
}

// wait counts an election time-out, and reports whether its number is a power of two.
func (d *diskCheck) wait() bool {
	d.waits++
	return d.waits&(d.waits-1) == 0
}

// founding is a new node's wait for the other first voters. The node asks the absent voters once more before it gives up.
type founding struct {
	due        instant     // when to take the next step; never if the node does not wait
	askedAgain bool        // the absent voters have got their last greeting
	gaveUp     bool        // the cluster begins without the absent voters
	invited    greeting.ID // the last cluster that has asked this node to take part in a ballot
}

func (f *founding) askAgain(until instant) { f.askedAgain, f.due = true, until }

func (f *founding) giveUp() { f.gaveUp, f.due = true, never }

func (f *founding) noteInvitation(m *message) {
	if m.invites() && m.group != 0 {
		f.invited = m.group
	}
}

// uninvited reports whether a message comes from a cluster that has not invited this node.
func (f *founding) uninvited(m *message) bool {
	return m.group != 0 && m.group != f.invited && !m.invites()
}

// tellUnsure emits Unsure at each election timeout whose number is a power of two.
func (c *Core) tellUnsure() {
	if !c.folder.unsure || !c.disk.wait() {
		return
	}
	e := Unsure{Lost: c.knowsOfLoss()}
	for _, m := range c.confs.newest().members {
		if m.ID != c.cfg.ID && !c.disk.met[m.ID].confirms() {
			e.Members = append(e.Members, m.ID)
		}
	}
	c.out.Emit(e)
}

// judgeDisk looks at what the members have said of this node's disk.
func (c *Core) judgeDisk() {
	lost := false
	sure := c.folder.Starts > 0
	for _, m := range c.confs.newest().members {
		if m.ID == c.cfg.ID {
			continue
		}
		met, ok := c.disk.met[m.ID]
		lost = lost || met.verdict.Lost()
		switch {
		case !ok && c.founding.gaveUp:
			// It has not answered for long.
		case met.asked >= outsiderPatience && c.outsider(m.ID):
			// It has fallen silent, and knew nothing of this node.
		case !met.fits, !met.confirms():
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
	met, ok := c.disk.met[id]
	return ok && c.isNew() && !met.lists && met.verdict == greeting.UnknownDisk && !c.says(id, voters)
}

// askOutsiders greets again while an outsider holds this node back, because an outsider speaks only when it is asked.
func (c *Core) askOutsiders() {
	for _, id := range c.book.contacts {
		if c.folder.unsure && c.outsider(id) && c.disk.askAgain(id) {
			c.peers.Renew()
			c.judgeDisk()
		}
	}
}

// tickFounding begins a cluster without the first voters that do not answer. It asks them once more before.
func (c *Core) tickFounding() {
	switch {
	case !c.folder.unsure || !c.isNew():
		c.founding.due = never
	case !c.founding.askedAgain:
		c.peers.Renew()
		c.founding.askAgain(c.now + 2*c.cfg.ElectionTimeout)
	default:
		c.founding.giveUp()
		if c.folder.Starts == 0 {
			c.enroll()
		}
		c.judgeDisk()
	}
}

// hearNomination proves this node's disk if a poll comes from Reconfigure. Only that call polls a node which is no member after the
// sender's last chosen slot. All slots on which a former disk can have voted are chosen then, and this node has learned them.
func (c *Core) hearNomination(from coterie.NodeID, m *message) {
	conf := c.confs.newest()
	slot := c.disk.nominate(m, conf)
	if len(conf.members) == 0 || c.member() || c.chosen < slot || conf.from > slot+1 || c.folder.Group == 0 {
		return
	}
	// A leader that has counted a former disk of this node knows that disk. The poll is then older than the loss.
	if c.folder.unsure && !c.disk.met[from].confirms() {
		return
	}
	c.proveDisk(slot)
}

// forgetUnsure keeps a node with a lost disk from remembering the first folder that it meets of another such node. Both may run
// on unmounted volumes. It would take the other node's own disk for a loss.
func (c *Core) forgetUnsure() {
	if !c.folder.unsure || !c.knowsOfLoss() {
		return
	}
	for id, met := range c.disk.met {
		if met.first && c.says(id, unsure) {
			c.peers.Recall(id, greeting.Folder{})
		}
	}
}

// knowsOfLoss reports whether a member has known another disk of this node.
func (c *Core) knowsOfLoss() bool {
	return c.metrics.DiskLosses > 0 || slices.ContainsFunc(c.confs.newest().members, func(m Member) bool { return c.disk.met[m.ID].verdict.Lost() })
}

// proveDisk lets the disk count. No former disk has voted on a slot after the given one.
func (c *Core) proveDisk(slot uint64) {
	c.peers.Prove(slot)
	c.disk.forgetVerdicts()
	if c.folder.unsure {
		c.folder.unsure = false
		c.enroll()
	}
}
