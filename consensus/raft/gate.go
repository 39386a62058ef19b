package raft

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// gate judges the messages of the members by their greetings, and keeps the limits that all members share. No limit exceeds this
// node's own.
type gate struct {
	*greeting.Gate
	maxCommand   int           // the smallest Config.MaxCommandBytes of all members
	leastTimeout time.Duration // the shortest election time-out of all members; a lease rests on the promise of each member
}

// updateLimits computes the limits again after a new greeting.
func (g *gate) updateLimits() {
	g.maxCommand = int(g.Least("MaxCommandBytes"))
	g.leastTimeout = time.Duration(g.Least("ElectionTimeout"))
}

// passes reports whether the gate lets a message in. A few messages count in no quorum, and are needed before the sender is Open.
func (c *Core) passes(from coterie.NodeID, tag greeting.Tag, m *message) bool {
	switch c.peers.Judge(from, tag) {
	case greeting.Open, greeting.Mending: // a mending node marks its answers, see disk.go
		return true
	case greeting.Stale: // an empty node must hear that its cluster exists, and a candidate may need it, see askUnsure
		if g, _ := c.peers.Find(from); m.lost != 0 && !g.Gated() {
			c.peers.Adopt(from) // a node of release 2 has no other way to say that it has saved the loss
		}
		return m.lost != 0 || m.pre && (m.kind == kindVote && m.index == 0 || m.kind == kindVoteReply)
	case greeting.Unjudged: // this node may lack the sender's address, or the sender has renamed the cluster in a recovery
		return m.kind == kindIntroduce || m.kind == kindVote && m.pre && m.forced
	case greeting.Refused:
	}
	return false
}

// applyVerdicts acts on the verdicts of a greeting: this node's on the peer's disk, and the peer's on this node's disk.
func (c *Core) applyVerdicts(r greeting.Report) {
	if r.Disk.Lost() && (c.group() == 0 || !r.Greeting.Gated() && !c.ident.folder.memory.Settled) {
		c.peers.Adopt(r.Peer) // the leader sees to it that the disk does not count
	}
	switch {
	case r.Ours == greeting.OlderDisk && c.ident.folder.Starts > 0:
		c.markDiskLost()
	case r.Ours == greeting.OtherDisk && r.Greeting.Gated() && r.Greeting.Group != 0 && (c.group() != 0 || r.Peer == c.ident.caller):
		// Another cluster has a node of this name too, so a node without an identity believes only the cluster that addresses it.
		// A node of release 2 gives this verdict also on a disk that has been proven.
		c.markDiskLost()
	}
	c.peers.Retract(c.log.last(), c.meetsEveryMajority)
	if c.lead == nil || c.lead.find(r.Peer) == nil {
		return
	}
	p := c.lead.find(r.Peer)
	if r.Learned || r.Disk.Lost() { // it has restarted
		p.outrun, p.stride = false, stride{}
	}
	if r.Learned && r.Disk == greeting.SameDisk && r.Greeting.Gated() && c.peers.Verdict(r.Peer) == greeting.Open {
		c.takeBack(p)
	}
}

// flushGate sends the greetings that are due, and saves the folders that they have shown.
func (c *Core) flushGate() {
	c.peers.Commit(c.committed)
	c.peers.Ready(c.clock.time(c.now), &c.out)
	if m, ok := c.peers.Changed(); ok && m.Settled {
		c.ident.folder.memory = m
		c.saveBase()
	}
}
