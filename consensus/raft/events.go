package raft

import (
	"log/slog"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
)

// A Core emits the events of consensus.Core, Compacted, ConfigChanged, Introduced, and the events below. A Node logs them.

// DiskLost is an event of a leader: a member has come with an empty disk, or with an older copy of its disk. It does not
// count until it is up to date. A new member is reported too.
type DiskLost struct {
	ID coterie.NodeID
}

// dataLost is the event that precedes DiskLost on a Node with Config.Log, unless the member is joining.
type dataLost struct {
	peer coterie.NodeID
}

// DiskRestored is an event of a leader: a member whose disk was lost is up to date and counts again.
type DiskRestored struct {
	ID coterie.NodeID
}

// MemberLost is an event of a leader: a member has not answered for two election time-outs.
type MemberLost struct {
	ID coterie.NodeID
}

// MemberFound is an event of a leader: a member that was reported by MemberLost answers again.
type MemberFound struct {
	ID coterie.NodeID
}

// Departed is an event: the node was removed from the cluster, and this node has nothing more to send to it.
type Departed struct {
	ID coterie.NodeID
}

// Leaderless is an event: this node has tried to become the leader several times and failed. It comes again, more and more
// rarely.
type Leaderless struct {
	Attempts uint64
	Unheard  []coterie.NodeID // members that have never answered this node; nodes of release 1 are among them
	Removed  bool             // a leader has answered that this node is no member
	Problem  string           // the reason and the next step, as in Metrics
}

// ClusterExists is an event: this node has an empty folder, and founds no cluster, because another node of Config.Voters
// belongs to one. It waits for the data of that cluster.
type ClusterExists struct {
	ID coterie.NodeID // the other node
}

// reporter logs the events of a node that an operator needs.
type reporter struct {
	log     *slog.Logger
	id      coterie.NodeID
	members Membership
	warned  bool // that the cluster has no identity
}

func (r *reporter) report(event any) {
	switch e := event.(type) {
	case greeting.Report:
		if e.News {
			e.Log(r.log)
		}
	case consensus.Leader:
		r.leader(e)
	case ConfigChanged:
		r.members = e.Members
		if e.Committed && e.Index > 0 {
			r.log.Info("raft: members", "node", r.id, "members", e.Members, "index", e.Index)
		}
	case consensus.Installed:
		r.log.Info("raft: snapshot installed", "node", r.id, "index", e.Index, "bytes", e.Snapshot.Size)
	case MemberLost:
		r.log.Info("raft: member does not answer", "node", r.id, "peer", e.ID)
	case MemberFound:
		r.log.Info("raft: member answers again", "node", r.id, "peer", e.ID)
	case dataLost:
		r.log.Warn("raft: member has an empty or outdated disk; unless it is new, check its data directory", "node", r.id, "peer", e.peer)
	case DiskLost:
		r.log.Info("raft: member is catching up, and does not count toward quorums yet", "node", r.id, "peer", e.ID)
	case DiskRestored:
		r.log.Info("raft: member is up to date and counts", "node", r.id, "peer", e.ID)
	case ClusterExists:
		r.log.Warn("raft: a voter belongs to a cluster, so this node founds none; add this node there, recover that cluster, "+
			"or stop that voter and empty its folder", "node", r.id, "peer", e.ID)
	case part.ConflictFound:
		r.log.Warn("raft: another cluster lists this node", "node", r.id, "problem", e.Problem)
	case Leaderless:
		if e.Removed {
			r.log.Info("raft: the leader says that this node was removed; stop this node, or add it again", "node", r.id)
			return
		}
		r.log.Warn("raft: no leader; the cluster cannot commit", "node", r.id, "problem", e.Problem, "attempts", e.Attempts, "members", r.members, "unheard", e.Unheard)
	}
}

func (r *reporter) leader(e consensus.Leader) {
	if e.ID == "" {
		r.log.Info("raft: no leader known", "node", r.id, "term", e.Term)
		return
	}
	r.log.Info("raft: leader", "node", r.id, "leader", e.ID, "term", e.Term)
	if e.ID == r.id && r.members.Identity == 0 && !r.warned {
		r.warned = true
		r.log.Warn("raft: the cluster has no identity, so it accepts any node under the name of a member. "+
			"It gets one when all members run this version", "node", r.id)
	}
}
