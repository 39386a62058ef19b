package paxos

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Metrics describes the state of a node, and counts its work since it started.
type Metrics struct {
	Ballot         Ballot         `help:"The ballot that this node has promised."`
	Leader         coterie.NodeID `metric:"-"` // the leader that this node knows of
	Leads          bool           `help:"It is 1 while this node leads."`
	LastSlot       uint64         `metric:"gauge" help:"The last slot of the log."`
	FirstSlot      uint64         `metric:"gauge" help:"The first slot of the log in memory."`
	Chosen         uint64         `metric:"gauge" help:"The slot through which every slot is chosen."`
	Applied        uint64         `metric:"gauge" help:"The last slot that the state machine has applied."`
	PendingBytes   int            `help:"Bytes of the commands that are not committed yet."`
	UnappliedBytes int            `help:"Bytes of the commands that are committed, but not applied."`
	SpoolBytes     int64          `help:"Bytes of log that this node keeps on its disk for a peer that catches up."`
	Problem        string         `metric:"-"` // why this node has no leader, or that two clusters claim one node; with the remedy
	Members        []Member       `metric:"-"` // the members of the newest configuration
	MembersFrom    uint64         `metric:"gauge" help:"The slot from which the newest members decide."`
	Cluster        string         `metric:"-"` // the cluster's identity; "none" until it has one
	Unsure         bool           `help:"It is 1 while the node does not vote, because its disk may have been wiped or replaced by an older copy."`
	Diverged       uint64         `help:"Calls of CompareStates at a leader whose state differed from the state of this node."`

	Counters
}

// Counters count the work of a node since it started. They never decrease.
type Counters struct {
	Proposals     uint64 `help:"Commands that this node has accepted as the leader."`
	Committed     uint64 `help:"Entries that this node has emitted as committed."`
	Rejected      uint64 `help:"Proposals and reads that were rejected."`
	Reads         uint64 `help:"Read batches requested on this node."`
	LeaseReads    uint64 `help:"Read batches served from the lease."`
	Polls         uint64 `help:"Times that this node has asked whether the members would promise."`
	Ballots       uint64 `help:"Ballots that this node has begun."`
	Elections     uint64 `help:"Ballots of this node that completed phase 1."`
	Resigned      uint64 `help:"Times that this node stepped down because it lacked a quorum."`
	Ignored       uint64 `help:"Prepare messages that came while a leader was alive."`
	Resent        uint64 `help:"Accept messages that were sent again."`
	Learns        uint64 `help:"Requests for chosen slots."`
	Learned       uint64 `help:"Slots that this node has learned by its requests."`
	ChunksSent    uint64 `help:"Snapshot chunks that were sent."`
	ChunkErrors   uint64 `help:"Snapshot chunks that could not be read or written."`
	Installs      uint64 `help:"Snapshots that were received and installed."`
	Compactions   uint64 `help:"Times that the log was compacted."`
	ConfigChanges uint64 `help:"Membership changes."`
	Foreign       uint64 `help:"Messages that were rejected because the sender belongs to another cluster, or has incompatible settings."`
	DiskLosses    uint64 `help:"Times that a member knew a newer state of this node's disk."`
}

// Metrics returns a copy of the node's counters.
func (c *Core) Metrics() Metrics {
	conf := c.state.confs.newest()
	return Metrics{
		Ballot: c.state.promised, Leader: c.state.leader, Leads: c.state.lead != nil, LastSlot: c.state.log.last(), FirstSlot: c.state.log.start + 1,
		Chosen: c.state.chosen, Applied: c.state.delivery.applied, PendingBytes: c.state.delivery.pending, UnappliedBytes: c.state.delivery.unapplied.Bytes,
		Members: slices.Clone(conf.members), MembersFrom: conf.from, Counters: c.state.metrics,
		Cluster: c.admission.folder.Group.String(), Unsure: c.admission.folder.unsure,
		SpoolBytes: c.server.supplier.spool.Bytes(), Problem: c.diagnosis.problem(),
	}
}

// LastContact implements [consensus.Driver.LastContact].
func (c *Core) LastContact(now time.Time) time.Time {
	c.enter(now)
	at := c.server.state.timer.contact
	if l := c.state.lead; l != nil {
		at = max(at, l.contact.At)
	}
	if at == 0 {
		return time.Time{}
	}
	return now.Add(at - c.state.now)
}
