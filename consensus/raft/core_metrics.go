package raft

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// Metrics describes the state of a node, and counts its work since it started.
type Metrics struct {
	Role           State          `help:"The role of this node: 0 is follower, 1 is pre-candidate, 2 is candidate, and 3 is leader."`
	Term           uint64         `metric:"gauge" help:"The current term."`
	Leader         coterie.NodeID `metric:"-"`
	LastIndex      uint64         `metric:"gauge" help:"The last index of the log."`
	FirstIndex     uint64         `metric:"gauge" help:"The first index of the log in memory."`
	CommitIndex    uint64         `metric:"gauge" help:"The last index that is known to be committed."`
	AppliedIndex   uint64         `metric:"gauge" help:"The last index that the state machine has applied."`
	PendingBytes   int            `help:"Bytes of the commands that are not committed yet."`
	UnappliedBytes int            `help:"Bytes of the commands that are committed, but not applied."`
	DiskLost       bool           `help:"It is 1 while this node does not count toward quorums, because it began with an empty or older disk."`
	Removed        bool           `help:"It is 1 while this node knows that it was removed from its cluster."`
	SpoolBytes     int64          `help:"Bytes of log that this node keeps on its disk for a peer that catches up."`
	Problem        string         `metric:"-"` // the trouble that this node knows of, and the remedy; see Core.Metrics
	Members        Membership     `metric:"-"`
	Peers          []PeerMetrics  `metric:"label=peer"` // set on a leader; empty elsewhere
	Diverged       uint64         `help:"Comparisons in which the results or the state of this node differed from the leader's."`

	Counters
}

// Counters count the work of a node since it started. They never decrease.
type Counters struct {
	Proposals      uint64 `help:"Commands that this node has appended as the leader."`
	Committed      uint64 `help:"Entries that this node has passed on as committed."`
	Rejected       uint64 `help:"Proposals and reads that were rejected."`
	Reads          uint64 `help:"Read batches that this node has received."`
	ReadsForwarded uint64 `help:"Read batches that were forwarded to the leader."`
	LeaseReads     uint64 `help:"Read batches that were served under the lease."`
	PreCampaigns   uint64 `help:"Pre-vote rounds that this node has started."`
	Campaigns      uint64 `help:"Elections that this node has started."`
	Elections      uint64 `help:"Elections that this node has won."`
	Resigned       uint64 `help:"Times that this node stepped down because it lacked a quorum."`
	VotesIgnored   uint64 `help:"Vote requests that were ignored because a leader was alive."`
	Truncated      uint64 `help:"Entries that another leader has overwritten."`
	Refusals       uint64 `help:"Appends that a follower rejected because its log differed."`
	SnapshotsSent  uint64 `help:"Snapshot transfers that this node has started."`
	Installs       uint64 `help:"Snapshots that were received and installed."`
	Compactions    uint64 `help:"Times that the log was compacted."`
	ChunkErrors    uint64 `help:"Snapshot chunks that could not be read or written."`
	Transfers      uint64 `help:"Leadership transfers that this node has started."`
	ConfigChanges  uint64 `help:"Membership changes that this node has appended as the leader."`
	Promotions     uint64 `help:"Learners that this node has promoted automatically."`
	Foreign        uint64 `help:"Messages from another cluster that were rejected."`
	DiskLosses     uint64 `help:"Times that this node's disk was found to be an older copy."`
	LostDisks      uint64 `help:"Members, including new members, that had an empty or older disk while this node was the leader."`
}

// PeerMetrics is the leader's view of another member's replication progress.
type PeerMetrics struct {
	ID             coterie.NodeID `metric:"key"`
	Mode           string         `metric:"-"` // "probe", "replicate" or "snapshot"
	Match          uint64         `metric:"gauge" help:"The last index that the peer is known to have."`
	Next           uint64         `metric:"gauge" help:"The index that the leader sends to the peer next."`
	InflightBytes  int            `help:"Bytes that the peer has not acknowledged yet."`
	SnapshotOffset int64          `help:"Bytes of the snapshot that have arrived at the peer."`
	Silent         bool           `help:"It is 1 while the member does not respond to its leader."` // see MemberLost
}

// Metrics returns a copy of the node's counters.
//
// Its Problem says why the node has no leader, that it was removed, or that two clusters claim one node. On a leader it also names
// the voters and witnesses that do not respond. Such a leader still serves, so do not use Problem as a readiness check.
func (c *Core) Metrics() Metrics {
	m := Metrics{
		Role: c.state.role, Term: c.state.term, Leader: c.state.leader, Members: c.state.conf.clone(), DiskLost: c.admission.diskLoss() != 0,
		LastIndex: c.state.log.last(), FirstIndex: c.state.log.start + 1, CommitIndex: c.state.committed, AppliedIndex: c.state.apply.applied,
		PendingBytes: c.state.apply.pending, UnappliedBytes: c.state.apply.unapplied.Bytes, SpoolBytes: c.server.spool.Bytes(),
		Removed: c.server.follow.removed(), Counters: c.state.metrics,
	}
	switch {
	case m.Removed:
		m.Problem = part.RemovedProblem
	case !c.server.timer.hasLeader() && c.server.follow.waitsToJoin():
		m.Problem = part.WaitsToJoin
	case !c.server.timer.hasLeader() && c.foundsAlone() && !c.admission.bootstrap.possible():
		m.Problem = part.WaitsToJoin + "; to bootstrap a new cluster, call Found"
	case !c.server.timer.hasLeader():
		m.Problem = c.admission.problem(c.server.election.attempts)
	default:
		m.Problem = c.admission.conflict.Problem(c.admission.peers.Gate, c.state.directory.Group)
	}
	if c.server.lead == nil {
		return m
	}
	var silentVoters []coterie.NodeID
	for _, p := range c.server.lead.peers.all {
		if p == c.server.lead.peers.self {
			continue
		}
		silent := p.presence.silent.Lasts() && !p.seat.leaving
		m.Peers = append(m.Peers, PeerMetrics{
			ID: p.id, Mode: p.mode.String(), Match: p.match, Next: p.next,
			InflightBytes: p.inflight.bytes, SnapshotOffset: p.snapshotOffset(), Silent: silent,
		})
		if silent && p.seat.votes() {
			silentVoters = append(silentVoters, p.id)
		}
	}
	m.Problem = part.AddSilent(m.Problem, silentVoters)
	return m
}

// LastContact implements [consensus.Driver.LastContact].
func (c *Core) LastContact(now time.Time) time.Time {
	c.enter(now)
	at := c.server.timer.contact
	if l := c.server.lead; l != nil {
		if l.peers.alone {
			return now
		}
		at = max(at, l.contact.At)
	}
	if at == 0 {
		return time.Time{}
	}
	return now.Add(at - c.state.now)
}
