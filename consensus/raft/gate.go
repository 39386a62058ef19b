package raft

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
)

// joinRemedy is for operators who have tried to grow a cluster by editing Config.Voters.
const joinRemedy = "to move a node to the other cluster, start it with Config.Join and an empty directory, then call " +
	"AddVoter, unless it is already a member"

// gate judges the messages of the members by their greetings, and keeps the limits that all members share. No limit exceeds this
// node's own.
type gate struct {
	*greeting.Gate
	maxCommand   int           // the smallest Config.MaxCommandBytes of all members
	leastTimeout time.Duration // the shortest election time-out of all members; a lease rests on the promise of each member
}

func (g *gate) open(cfg *settings) {
	g.Gate = greeting.NewGate(greeting.Config{ID: cfg.ID, Retry: cfg.ElectionTimeout, Remedy: joinRemedy})
}

// updateLimits computes the limits again after a new greeting. See leaseTimeout for the stale read that the least time-out prevents.
func (g *gate) updateLimits() {
	g.maxCommand = int(g.Least("MaxCommandBytes"))
	g.leastTimeout = time.Duration(g.Least("ElectionTimeout"))
}

// admit reports whether the gate lets a message in. See safeFromStaleDisk for the entry that would be lost otherwise.
func (a *admission) admit(from coterie.NodeID, tag greeting.Tag, m *message) bool {
	if a.state.cfg.driven && a.state.leader == "" && a.state.conf.has(from) {
		a.roll.Hear(a.state.now, from)
	}
	sender, ok := policy.Admit(a.peers.Gate, struct{}{}, from, tag, m)
	// Only the mark shows that the peer knows of its loss. Before that it would still vote, and could elect a leader without its entries.
	if sender == greeting.Stale && m.lost != 0 {
		a.peers.adoptRelease2(from)
	}
	return ok
}

// policy lists the messages that pass although their sender is not Open.
var policy = greeting.Policy[struct{}, *message]{
	Recovering: greeting.Always[struct{}, *message], // it marks its answers, see disk.go
	Stale:      safeFromStaleDisk,
	Unjudged:   safeBeforeGreeting,
}

// safeFromStaleDisk reports whether a message may come from a disk that this node knows as wiped or older. It must count in no quorum.
//
// Suppose that a and b have committed entry 7, and b returns on an older copy. If c took the vote of b, it would lead without entry 7.
func safeFromStaleDisk(_ struct{}, _ coterie.NodeID, m *message) bool {
	switch {
	case m.lost != 0: // the sender says itself that its answer does not count
		return true
	case m.isPreVote(): // the refusal tells an empty node that its cluster exists
		return m.lastIndex == 0
	case m.kind == kindVoteReply: // a pre-vote promises nothing, and a candidate may need it, see askAbstainers
		return m.pre
	}
	return false
}

// safeBeforeGreeting reports whether a message may come from an incarnation that has not greeted. Its disk may be stale, so the
// message must count in no quorum, see safeFromStaleDisk.
func safeBeforeGreeting(_ struct{}, _ coterie.NodeID, m *message) bool {
	// Without an introduction this node may lack the address to greet. The sender of a survey may have renamed the cluster.
	return m.kind == kindIntroduce || m.survey
}

// handleGreeting takes the description that another node gives of itself, and its verdict on this node's disk.
func (c *Core) handleGreeting(now time.Time, from coterie.NodeID, payload []byte) error {
	c.enter(now)
	defer c.checkInvariants()
	a := &c.admission
	c.server.trace.greeting(TraceReceive, from)
	r, err := a.peers.Step(from, payload, c.state.committed, &c.state.out)
	if err != nil || r.Peer == "" {
		return err
	}
	if r.Renamed && c.state.log.last() == 0 && a.diskLoss() != 0 {
		// This node has its identity from late messages, which a transport kept from before a recovery. It has no data to mix.
		// A node with a log must keep its identity, or it could bring a second history into the recovered cluster.
		a.takeIdentity(uint64(r.Greeting.Group))
		return nil
	}
	a.noteGreeting(&r)
	if a.ident.supersededBy(&r) {
		c.markDiskLost()
	}
	a.peers.Retract(c.state.log.last(), c.state.meetsEveryMajority)
	if c.server.lead == nil {
		return nil
	}
	if p := c.server.lead.peers.find(r.Peer); p != nil && (r.Learned || r.Disk.Lost()) {
		p.catchUp.restart()
	}
	return nil
}

func (a *admission) noteGreeting(r *greeting.Report) {
	a.bootstrap.observeGreeting(r.Peer, uint64(r.Greeting.Group))
	if r.News { // a lease that ignored a shorter time-out could give stale reads, see leaseTimeout
		a.peers.updateLimits()
		a.reportVersions()
	}
	if part.Reportable(*r, a.state.cfg.driven) {
		a.state.out.Emit(*r)
	}
	if r.Disk.Lost() && a.leavesLossToLeader(r) {
		a.peers.Adopt(r.Peer)
	}
}

// supersededBy reports whether a peer has met a later disk of this node.
//
// Suppose that b acknowledges entry 7, and is restored from last night's copy. Only its peers know that. If b went on voting,
// it could elect a leader without entry 7.
func (id *identity) supersededBy(r *greeting.Report) bool {
	switch {
	case r.Ours == greeting.OlderDisk:
		return id.folder.enrolled()
	case r.Ours != greeting.OtherDisk, r.Greeting.Group == 0:
		return false
	case !r.Greeting.Gated(): // a node of release 2 gives this verdict also on a disk that has been proven
		return false
	}
	// Another cluster has a node of this name too, so a node without an identity believes only the cluster that addresses it.
	return id.group() != 0 || r.Peer == id.caller
}

// introduceSelf tells the members who this node is.
func (a *admission) introduceSelf() {
	a.peers.Say(a.ident.folder.Folder, a.ident.folder.lost != 0, a.state.cfg.shared...)
}

// endLongerPromise ends the promise of an earlier incarnation, when its time has passed.
//
// Without LeaseReads the cluster probably has no leases, and should not wait. So the promise also ends when the leader knows the
// shorter time-out, which cuts its lease. Before that, a campaign could make reads stale; see boundByLongerTimeout.
// The answers of all known members would not do, because a node that lags may not know the leader as a member.
func (c *Core) endLongerPromise() {
	a := &c.admission
	promised := a.ident.folder.timeout
	if promised <= c.state.cfg.ElectionTimeout {
		return
	}
	excused := !c.state.cfg.LeaseReads && a.peers.Informed(c.state.leader)
	if excused || c.state.now >= promised {
		c.server.timer.endLongerPromise()
		a.ident.endLongerPromise()
		a.state.saveBase()
	}
}

// flushGate sends the greetings that are due, and saves the folders that they have shown.
func (a *admission) flushGate() {
	a.peers.Commit(a.state.committed)
	if a.peers.Idle() {
		return
	}
	memory, changed := a.peers.Flush(a.state.clock.time(a.state.now), &a.state.out)
	// Release 2 could not read the folders, so they wait until no member can go back. If they were never saved, a restart would let the
	// older copy of a peer elect a leader without an acknowledged entry.
	if changed && memory.Settled {
		a.ident.folder.remember(memory)
		a.state.saveBase()
	}
}
