package embed

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/replica"
)

// form runs while this node has no log. It bootstraps a cluster, or asks to join one. A node that has a log never asks again, so a
// removed node stays removed.
func (n *Node) form() {
	pauses := backoff.Policy{First: 10 * time.Millisecond, Longest: n.cfg.ElectionTimeout / 2}
	begun := time.Now()
	if len(n.cfg.Peers) == 1 && !n.alone() {
		_ = backoff.Sleep(n.running, replica.BootstrapDelay(n.cfg.ElectionTimeout))
	}
	for round := 0; ; round++ {
		if m, err := n.look(n.running); m.LastIndex > 0 || errors.Is(err, coterie.ErrClosed) {
			return
		}
		reason := n.tryToForm(n.survey(n.running, slices.Sorted(maps.Keys(n.cfg.Peers))))
		n.forming.Store(&reason)
		if pauses.Wait(n.running, round) != nil {
			return
		}
		waited := time.Since(begun)
		level := notice.Level(waited)
		if m, _ := n.look(n.running); m.LastIndex == 0 && waited > 3*n.cfg.ElectionTimeout && n.notices.Due(level.String()+reason.Error()) {
			n.cfg.Log.Log(n.running, level, "embed: this node has no cluster yet", "node", n.cfg.ID, "reason", reason)
		}
	}
}

// tryToForm acts on one round of reports, and returns the reason why the node still waits.
func (n *Node) tryToForm(reports map[coterie.NodeID]report) error {
	ids := slices.Sorted(maps.Keys(n.cfg.Peers))
	var silent, initialMembers, members []coterie.NodeID
	for _, id := range ids {
		switch r, answered := reports[id]; {
		case !answered:
			silent = append(silent, id)
		case !r.Empty && r.Problem == "":
			if len(members) > 0 && reports[members[0]].Problem == "" && r.foreign(reports[members[0]].Cluster) {
				return fmt.Errorf("embed: nodes %s and %s serve two clusters; stop the wrong one, or correct Config.Peers", members[0], id)
			}
			members = slices.Insert(members, 0, id) // it knows the leader, so it is asked first
		case !r.Empty:
			members = append(members, id)
		case r.Found:
			initialMembers = append(initialMembers, id)
		}
	}
	// A rejected node may be the leader, or a member of the cluster that a lone peer has forgotten.
	if n.cfg.Guard != nil && n.link != nil && n.link.Metrics().Strangers > 0 && (len(members) > 0 || len(ids) == 1) {
		return errors.New("embed: this node is empty, and has rejected an unknown node, which its log names; " +
			"with Config.Guard, restart it with all members in Config.Peers")
	}
	if len(members) > 0 {
		return n.join(members[0], reports[members[0]])
	}
	if len(silent) > 0 {
		return n.unanswered(silent)
	}
	for _, id := range ids {
		if !slices.Equal(reports[id].Peers, ids) {
			return fmt.Errorf("embed: node %s has the peers %v, and this node has %v; initial members need the same Config.Peers", id, reports[id].Peers, ids)
		}
	}
	if len(initialMembers) == 0 {
		return errors.New("embed: all peers are empty; set Config.Found to bootstrap a cluster, or check that their directories are mounted")
	}
	if n.lostLog != nil {
		return n.lostLog
	}
	n.machine.mayBootstrap.Store(true)
	if initialMembers[0] == n.cfg.ID { // several candidates would split the votes
		if err := n.permitBootstrap(); err != nil {
			n.machine.mayBootstrap.Store(false)
			return fmt.Errorf("embed: %w; name all members in Config.Peers, or stop the nodes of a previous cluster", err)
		}
	}
	return fmt.Errorf("embed: node %s is bootstrapping the cluster", initialMembers[0])
}

// permitBootstrap is Found of the Raft node without its waits. A node without a port need not listen, and form has waited for any other.
func (n *Node) permitBootstrap() error {
	var rejection error
	if err := n.raft.Do(n.running, func(now time.Time, core *raft.Core) { rejection = core.Found(now) }); err != nil {
		return err
	}
	return rejection
}

func (n *Node) others() []coterie.NodeID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.cfg.Peers)), func(id coterie.NodeID) bool { return id == n.cfg.ID })
}

func (n *Node) unanswered(silent []coterie.NodeID) error {
	if len(silent) == 0 {
		return errors.New("embed: this node is starting")
	}
	if n.cfg.Guard != nil {
		return fmt.Errorf("embed: this node is empty, and %v have not answered; start them, add this node to their cluster, or correct "+
			"Config.Peers or the certificates", silent)
	}
	return fmt.Errorf("embed: this node is empty, and %v have not answered; start them, or correct Config.Peers or the certificates on "+
		"either side; a member with a new address needs a move", silent)
}

// join asks a member to add this node, unless its cluster lists this node already.
func (n *Node) join(member coterie.NodeID, r report) error {
	if member != n.cfg.ID && !slices.Contains(r.Members, n.cfg.ID) {
		if !n.cfg.Join {
			return fmt.Errorf("embed: node %s belongs to the cluster of %v; add this node there, or set Config.Join", member, r.Members)
		}
		ctx, cancel := context.WithTimeout(n.running, 5*n.cfg.ElectionTimeout)
		defer cancel()
		if _, err := ask[string](ctx, n, member, methodChange, change{opAdd, n.cfg.ID, n.peers.address}); err != nil {
			return fmt.Errorf("embed: node %s has not added this node: %w", member, err)
		}
	}
	return fmt.Errorf("embed: this node waits for the data of the cluster of node %s; %s", member, needsLeader)
}

const (
	recovery    = "if most members have lost their data, recover on a node that has data, and then empty the directories of nodes that do not join it"
	needsLeader = "that needs a leader that reaches this node; " + recovery
)
