package raft

import "github.com/coterie-go/coterie"

// Metrics describes the state of a node, and counts its work since it started.
type Metrics struct {
	Role           State
	Term           uint64         `metric:"gauge"`
	Leader         coterie.NodeID `metric:"-"`
	LastIndex      uint64         `metric:"gauge"` // of the log
	FirstIndex     uint64         `metric:"gauge"` // of the log in memory
	CommitIndex    uint64         `metric:"gauge"`
	AppliedIndex   uint64         `metric:"gauge"`
	PendingBytes   int            // of commands that were not emitted yet
	UnappliedBytes int            // of commands emitted, not applied
	DiskLost       bool           // this node began with an empty or older disk, and does not count for majorities yet
	Members        Membership     `metric:"-"`
	Peers          []PeerMetrics  `metric:"label=peer"` // of a leader; empty elsewhere
	Diverged       uint64         // calls of CompareStates at a leader whose state differed from the state of this Node

	Counters
}

// Counters count the work of a node since it started. They never decrease.
type Counters struct {
	Proposals      uint64 // appended to the log of this node as leader
	Committed      uint64 // entries emitted
	Rejected       uint64 // proposals and reads refused
	Reads          uint64
	ReadsForwarded uint64 // reads put to the leader
	LeaseReads     uint64 // reads answered by lease
	PreCampaigns   uint64
	Campaigns      uint64
	Elections      uint64 // won
	Resigned       uint64 // for want of a quorum
	VotesIgnored   uint64 // asked for while a leader was alive
	Truncated      uint64 // entries replaced by another leader's
	Refusals       uint64 // by followers whose log was another
	SnapshotsSent  uint64 // transfers begun
	Installs       uint64 // snapshots received and installed
	Compactions    uint64
	ChunkErrors    uint64
	Transfers      uint64 // of leadership, begun
	ConfigChanges  uint64 // appended by this node as leader
	Promotions     uint64 // of learners, by the leader itself
	Foreign        uint64 // messages of another cluster, refused
	DiskLosses     uint64 // times that this node's disk was found to be an older copy
	LostDisks      uint64 // members that came with an empty or older disk while this node led
}

// PeerMetrics is a leader's knowledge of another member.
type PeerMetrics struct {
	ID             coterie.NodeID `metric:"key"`
	Mode           string         `metric:"-"` // "probe", "replicate" or "snapshot"
	Match, Next    uint64         `metric:"gauge"`
	InflightBytes  int
	SnapshotOffset int64 // bytes of the snapshot that have arrived
}

// Metrics returns a copy of the node's counters.
func (c *Core) Metrics() Metrics {
	m := Metrics{Counters: c.metrics}
	m.Role, m.Term, m.Leader = c.role, c.term, c.leader
	m.LastIndex, m.FirstIndex, m.CommitIndex, m.AppliedIndex = c.log.last(), c.log.start+1, c.committed, c.applied
	m.PendingBytes, m.UnappliedBytes = c.pending, c.unapplied.Bytes
	m.DiskLost = c.folder.lost != 0
	m.Members = c.conf.clone()
	if c.lead != nil {
		for _, p := range c.lead.peers {
			if p != c.lead.self {
				pm := PeerMetrics{ID: p.id, Mode: p.mode.String(), Match: p.match, Next: p.next, InflightBytes: p.inflightBytes}
				if p.transfer != nil {
					pm.SnapshotOffset = p.transfer.Offset()
				}
				m.Peers = append(m.Peers, pm)
			}
		}
	}
	return m
}
