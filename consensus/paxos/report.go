package paxos

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/bits"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
)

// reporter logs the events of a node that an operator needs.
type reporter struct {
	log     *slog.Logger
	id      coterie.NodeID
	joining bool // the node has Config.Join, and no configuration has listed it since its start
}

func (r *reporter) report(event any) {
	switch e := event.(type) {
	case greeting.Report:
		if e.News {
			e.Log(r.log)
		}
	case consensus.Leader:
		r.log.Info("paxos: leader", "node", r.id, "leader", e.ID, "round", e.Term)
	case consensus.Installed:
		r.log.Info("paxos: snapshot installed", "node", r.id, "slot", e.Index, "bytes", e.Snapshot.Size)
	case consensus.Upgraded:
		r.log.Info("paxos: the cluster has an identity", "node", r.id, "version", e.Version)
	case ConfigChanged:
		r.reportMembers(e)
	case part.ConflictFound:
		r.log.Warn("paxos: another cluster lists this node", "node", r.id, "problem", e.Problem)
	case leaderless:
		r.log.Warn("paxos: no leader", "node", r.id, "problem", string(e))
	case Unsure:
		if e.Lost {
			r.log.Warn("paxos: this node has lost its disk or runs on an older copy, and does not vote until a leader confirms the disk; "+
				"if a member is down or runs an earlier release, call Reconfigure without this node, and then with it", "node", r.id, "members", e.Members)
			return
		}
		r.log.Warn("paxos: not bootstrapping yet: waiting for the other initial voters to confirm that no cluster exists; check "+
			"that they are running, and their addresses", "node", r.id, "members", e.Members)
	}
}

// reportMembers warns a node that is not a member, unless it is joining. Every join replays the configurations that precede it.
func (r *reporter) reportMembers(e ConfigChanged) {
	attrs := []any{"node", r.id, "members", e.Members, "slot", e.From}
	switch {
	case slices.ContainsFunc(e.Members, func(m Member) bool { return m.ID == r.id }):
		r.joining = false
		r.log.Info("paxos: members", attrs...)
	case r.joining:
		r.log.Info("paxos: joining; waiting to be added with AddVoter or Reconfigure", attrs...)
	default:
		r.log.Warn("paxos: this node is not a member of the cluster; add it with AddVoter or Reconfigure", attrs...)
	}
}

// leaderless is an event with Metrics.Problem. It comes at the 4th time-out without a leader, the 8th and so on.
type leaderless string

// diagnosis tells the operator why a node has no leader. No decision of the protocol depends on it.
type diagnosis struct {
	*identity
	disk     *diskCheck
	recovery *recovery
	conflict *part.Conflict
	roll     part.RollCall
}

// hear notes a message of a node.
func (d *diagnosis) hear(from coterie.NodeID) {
	if d.state.leader == "" && d.state.confs.newest().has(from) {
		d.roll.Hear(d.state.now, from)
	}
}

func (d *diagnosis) reportLeaderless() {
	d.state.countPoll()
	if d.state.cfg.driven && d.state.polls >= 4 && bits.OnesCount64(d.state.polls) == 1 {
		d.state.out.Emit(leaderless(d.problem()))
		if m, ok := d.state.ownAddress(d.state.nextBallot()); ok {
			d.state.net.toMembers(&m) // a wiped initial voter needs it to report a conflict
		}
	}
}

// problem explains why this node has no leader, or that two clusters claim one node. Otherwise it returns "".
func (d *diagnosis) problem() string {
	switch {
	case !d.state.booted():
		return ""
	case d.state.leader != "" && d.state.polls < 4:
		return d.conflict.Problem(d.peers, d.group())
	case d.recovery.frozen():
		source := cmp.Or(d.recovery.participation.from, d.state.cfg.ID)
		return fmt.Sprintf("recovery is waiting for a snapshot from %s: if this persists, check that node's log", source)
	case !d.state.member():
		return "this node is not a member: add it with AddVoter or Reconfigure"
	case d.awaitsInitialVoters() && !d.disk.knowsOfLoss():
		return "this node is new, and is waiting for the other initial voters: start them, or check their addresses"
	}
	lost := func(id coterie.NodeID) bool { return d.says(id, unsure) || (id == d.state.cfg.ID && d.folder.unsure) }
	voters := d.state.active()[0].accepts
	if isQuorum(voters, slices.DeleteFunc(d.state.memberIDs(), lost)) {
		voters = d.state.active()[0].quorums.Read()
	}
	return d.roll.Explain(d.state.now, part.Standstill{
		Self: d.state.cfg.ID, Voters: voters, Peers: d.peers, Campaigns: d.state.polls > 1 && !d.folder.unsure,
		Timeout: d.state.cfg.ElectionTimeout,
		Lost:    lost,
	})
}
