package paxos

import (
	"slices"

	"github.com/coterie-go/coterie"
)

// Metrics describes the state of a node, and counts its work since it started.
type Metrics struct {
	Ballot         Ballot         // promised
	Leader         coterie.NodeID `metric:"-"` // that it knows of
	Leads          bool
	LastSlot       uint64   `metric:"gauge"` // of the log
	FirstSlot      uint64   `metric:"gauge"` // of the log in memory
	Chosen         uint64   `metric:"gauge"` // every slot through it is
	Applied        uint64   `metric:"gauge"`
	PendingBytes   int      // of commands that were not emitted yet
	UnappliedBytes int      // of commands emitted, not applied
	Members        []Member `metric:"-"`     // of the newest configuration
	MembersFrom    uint64   `metric:"gauge"` // the slot from which they decide
	Cluster        string   `metric:"-"`     // the cluster's identity; "none" until it has one
	Unsure         bool     // the node only learns, because its disk may have been wiped or replaced by an older copy
	Diverged       uint64   // calls of CompareStates at a leader whose state differed from the state of this Node

	Counters
}

// Counters count the work of a node since it started. They never decrease.
type Counters struct {
	Proposals     uint64 // commands taken by this node as leader
	Committed     uint64 // entries emitted
	Rejected      uint64 // proposals and reads refused
	Reads         uint64
	LeaseReads    uint64 // reads answered by lease
	Polls         uint64 // questions whether the members would promise
	Ballots       uint64 // begun
	Elections     uint64 // ballots whose phase 1 was done
	Resigned      uint64 // for want of a quorum
	Ignored       uint64 // Prepares that came while a leader was alive
	Resent        uint64 // Accepts sent again
	Learns        uint64 // questions for chosen slots
	Learned       uint64 // slots learned by them
	ChunksSent    uint64 // pieces of snapshots
	ChunkErrors   uint64
	Installs      uint64 // snapshots received and installed
	Compactions   uint64
	ConfigChanges uint64
	Foreign       uint64 // messages refused: their senders are of other clusters, or have settings that do not fit
	DiskLosses    uint64 // times that a member knew a newer state of this node's disk
}

// Metrics returns a copy of the node's counters.
func (c *Core) Metrics() Metrics {
	conf := c.confs[len(c.confs)-1]
	return Metrics{
		Ballot: c.promised, Leader: c.leader, Leads: c.lead != nil, LastSlot: c.log.last(), FirstSlot: c.log.start + 1,
		Chosen: c.chosen, Applied: c.applied, PendingBytes: c.pending, UnappliedBytes: c.unapplied.Bytes,
		Members: slices.Clone(conf.members), MembersFrom: conf.from, Counters: c.metrics,
		Cluster: c.folder.Group.String(), Unsure: c.folder.unsure,
	}
}
