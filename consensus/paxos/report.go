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
	log *slog.Logger
	id  coterie.NodeID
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
		if slices.ContainsFunc(e.Members, func(m Member) bool { return m.ID == r.id }) {
			r.log.Info("paxos: members", "node", r.id, "members", e.Members, "slot", e.From)
			return
		}
		r.log.Warn("paxos: this node is not a member of the cluster; call Reconfigure with it to add it", "node", r.id,
			"members", e.Members, "slot", e.From)
	case leaderless:
		r.log.Warn("paxos: no leader", "node", r.id, "problem", string(e))
	case Unsure:
		if e.Lost {
			r.log.Warn("paxos: this node has lost its disk or runs on an older copy, so it only learns until a leader lets it count; "+
				"if a member is down or runs an earlier release, call Reconfigure without this node, and then with it", "node", r.id, "members", e.Members)
			return
		}
		r.log.Warn("paxos: this node is new, and waits for the other first voters to confirm that no cluster exists; check "+
			"whether they run, and their addresses", "node", r.id, "members", e.Members)
	}
}

// leaderless is an event with Metrics.Problem. It comes at the 4th time-out without a leader, the 8th and so on.
type leaderless string

func (c *Core) reportLeaderless() {
	c.polls++
	if c.cfg.driven && c.polls >= 4 && bits.OnesCount64(c.polls) == 1 {
		c.out.Emit(leaderless(c.problem()))
	}
}

// problem explains why this node has no leader, or returns "".
func (c *Core) problem() string {
	switch {
	case !c.booted() || (c.leader != "" && c.polls < 4):
		return ""
	case c.frozen():
		return fmt.Sprintf("a recovery waits for the snapshot of %s: if that lasts, read the log of that node", cmp.Or(c.summons.from, c.cfg.ID))
	case !c.member():
		return "this node is no member: call Reconfigure with it"
	case c.folder.unsure && !c.knowsOfLoss() && c.isNew():
		return "this node is new, and waits for the other first voters: start them, or check their addresses"
	}
	lost := func(id coterie.NodeID) bool { return c.says(id, unsure) || (id == c.cfg.ID && c.folder.unsure) }
	voters := c.active()[0].accepts
	if isQuorum(voters, slices.DeleteFunc(c.memberIDs(), lost)) {
		voters = c.active()[0].quorums.Read()
	}
	return c.roll.Explain(c.now, part.Standstill{
		Self: c.cfg.ID, Voters: voters, Peers: c.peers, Campaigns: c.polls > 1 && !c.folder.unsure,
		Timeout: c.cfg.ElectionTimeout,
		Lost:    lost,
	})
}
