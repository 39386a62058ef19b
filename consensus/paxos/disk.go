package paxos

import (
	"math/bits"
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
// forget the disk of a node that is removed. A member that has missed both calls accepts the disk by its proof, see handleNomination.

// Unsure is an event: this node takes no part in ballots, because its disk is new, or may have been replaced. It needs a greeting
// of these members, or, if it has lost data, a leader: see the package comment. The event comes again,
// more and more rarely.
type Unsure struct {
	Lost    bool             // a member knew a newer state of the disk
	Members []coterie.NodeID // the members that have not confirmed this node's disk
}

// diskCheck collects the other nodes' verdicts on this node's disk. It remembers at most maxMet nodes.
// The node votes only while no member knows another disk of it, or after a proof.
type diskCheck struct {
	*identity
	stepDown func() // ends this node's ballot

	founding  founding
	met       map[coterie.NodeID]greeter
	nominated nomination
	waits     uint64 // the election time-outs in which this node was unsure
}

func newDiskCheck(id *identity, stepDown func()) *diskCheck {
	return &diskCheck{identity: id, stepDown: stepDown, founding: founding{due: never}, met: map[coterie.NodeID]greeter{}}
}

// greeter is this node's knowledge of a node that has greeted it.
type greeter struct {
	fits    bool          // its settings fit
	verdict greeting.Disk // its verdict on this node's disk; UnknownDisk if it has given none
	lists   bool          // it has greeted this new node of its own accord, as it greets the members of its cluster
	first   bool          // this incarnation has met no earlier folder of it
	asked   int           // the greetings of askOutsiders since its last greeting
}

// confirms reports whether the node has never met another disk under this node's name.
// Silence does not confirm: the silent node may be the only witness of a lost disk; see confirmedByAll.
func (a greeter) confirms() bool {
	return a.verdict == greeting.FirstDisk || a.verdict == greeting.SameDisk
}

// nomination is a poll that a node has received while it may be no member.
type nomination struct {
	ballot Ballot
	chosen uint64 // the sender's last chosen slot when it first asked
}

// maxMet bounds how many nodes are remembered. Nodes that were reached by a wrong address are among them.
const maxMet = 1024

// note takes the report of a greeting.
func (d *diskCheck) note(r greeting.Report) {
	if len(d.met) >= maxMet {
		clear(d.met)
	}
	old := d.met[r.Peer]
	met := greeter{fits: r.Err == nil || r.Foreign, verdict: old.verdict} // a foreign node's messages name its cluster
	// Only a first folder may be forgotten, see forgetUnsure.
	met.first = r.Disk == greeting.FirstDisk || (old.first && r.Disk == greeting.SameDisk)
	// A cluster that lists this node must keep it from beginning a second cluster, see outsider.
	met.lists = old.lists || (d.isNew() && r.Asks)
	// A greeting without a verdict must not erase a reported loss, see reportedLost.
	if r.Ours != greeting.UnknownDisk {
		met.verdict = r.Ours
	}
	d.met[r.Peer] = met
}

// forgetVerdicts lets the members judge the disk again.
func (d *diskCheck) forgetVerdicts() {
	for id, met := range d.met {
		met.verdict = greeting.UnknownDisk
		d.met[id] = met
	}
}

func (d *diskCheck) forgetAll() { clear(d.met) }

// tellUnsure emits Unsure at each election timeout whose number is a power of two.
func (d *diskCheck) tellUnsure() {
	if !d.folder.unsure {
		return
	}
	d.waits++
	if bits.OnesCount64(d.waits) != 1 {
		return
	}
	e := Unsure{Lost: d.knowsOfLoss()}
	for _, m := range d.confs.newest().members {
		if m.ID != d.cfg.ID && !d.met[m.ID].confirms() {
			e.Members = append(e.Members, m.ID)
		}
	}
	d.out.Emit(e)
}

// judge acts on the members' verdicts on this node's disk.
func (d *diskCheck) judge() {
	switch {
	case !d.folder.unsure && d.reportedLost():
		d.metrics.DiskLosses++
		d.stepDown()
		d.markLost()
	case d.folder.unsure && d.confirmedByAll():
		d.markSure()
	}
}

// reportedLost reports whether a member has known another or a newer disk of this node. One member is enough.
//
// Suppose that b restarts while c is down, chooses x with a, and is then restored from an older copy. Only a can tell that b lacks x.
func (d *diskCheck) reportedLost() bool {
	return slices.ContainsFunc(d.confs.newest().members, func(m Member) bool { return m.ID != d.cfg.ID && d.met[m.ID].verdict.Lost() })
}

// confirmedByAll reports whether an unsure node may vote without a proof. A quorum of confirmations is not enough.
//
// Suppose that a and b have chosen x before c ever ran, and b is wiped. Then c confirms the disk of b, as it has met no other.
// If that were enough, b and c would choose another value.
func (d *diskCheck) confirmedByAll() bool {
	for _, m := range d.confs.newest().members {
		if m.ID != d.cfg.ID && !d.givenUp(m.ID) && !d.confirmedBy(m.ID) {
			return false
		}
	}
	// The members cannot remember a disk without an identity. If it voted, they would not notice a later wipe.
	// The wiped node could then hide a chosen value, see castsNoVote.
	return d.folder.Starts > 0
}

// confirmedBy reports whether a member accepts this node's disk. Before the cluster has an identity, the member must be new too.
//
// Suppose that the empty b and c name a as a first voter, and a has data already. If the word of a counted, b and c could begin a
// second cluster. A member whose settings do not fit may begin a cluster with other Voters.
func (d *diskCheck) confirmedBy(id coterie.NodeID) bool {
	if met := d.met[id]; !met.fits || !met.confirms() {
		return false
	}
	return d.group() != 0 || d.says(id, voters)
}

// knowsOfLoss reports whether a member has known another disk of this node.
func (d *diskCheck) knowsOfLoss() bool {
	return d.metrics.DiskLosses > 0 || slices.ContainsFunc(d.confs.newest().members, func(m Member) bool { return d.met[m.ID].verdict.Lost() })
}

// handleNomination proves this node's disk if a poll comes from Reconfigure.
func (d *diskCheck) handleNomination(from coterie.NodeID, poll *message) {
	slot := d.nominate(poll, d.confs.newest())
	if d.group() != 0 && d.removedAt(slot) && !d.pollMayPredateLoss(from) {
		d.proveDisk(slot)
	}
}

// nominate notes a poll, and returns the sender's last chosen slot at its first poll since the newest configuration.
// With too early a slot, this node could vote before it has learned the values of its former disk; see removedAt.
func (d *diskCheck) nominate(poll *message, newest *configuration) uint64 {
	if n := d.nominated; n.ballot != poll.ballot || n.chosen+1 < newest.from {
		d.nominated = nomination{poll.ballot, poll.first - 1}
	}
	return d.nominated.chosen
}

// removedAt reports whether this node has learned all slots through the given one, and is no member after it.
// Only Reconfigure polls such a node. All slots on which a former disk can have voted are chosen then.
//
// Suppose that b has accepted x in slot 7, is wiped, and has learned the slots through 6 as a member. If any poll let b vote again,
// its promise would hide x.
func (d *diskCheck) removedAt(slot uint64) bool {
	conf := d.confs.newest()
	if len(conf.members) == 0 || d.member() {
		return false
	}
	return d.chosen >= slot && conf.from <= slot+1
}

// pollMayPredateLoss reports whether the sender of a poll may have counted a former disk of this node.
//
// Suppose that a polls d and adds it, and d votes and is wiped. While d learns the log from before its addition, a late copy of the
// poll arrives. It must not let d vote. The sign is that a knows the former disk.
func (d *diskCheck) pollMayPredateLoss(from coterie.NodeID) bool {
	return d.folder.unsure && !d.met[from].confirms()
}

// forgetUnsure keeps a node with a lost disk from remembering the first folder that it meets of another such node. Both may run
// on unmounted volumes. It would take the other node's own disk for a loss.
func (d *diskCheck) forgetUnsure() {
	if !d.folder.unsure || !d.knowsOfLoss() {
		return
	}
	for id, met := range d.met {
		// Any other folder may have voted. If this node forgot it, a wiped disk of that member would pass for its first disk.
		// Its promise could then hide a chosen value, see castsNoVote.
		if met.first && d.says(id, unsure) {
			d.peers.Recall(id, greeting.Folder{})
		}
	}
}

// proveDisk lets the disk count. No former disk has voted on a slot after the given one.
func (d *diskCheck) proveDisk(slot uint64) {
	d.peers.Prove(slot)
	d.forgetVerdicts()
	d.markSure()
}
