package part

import (
	"fmt"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/quorum"
)

// RollCall finds out why a group has no leader. It holds the time of each member's last message. The zero value is ready to use.
type RollCall struct{ heard map[coterie.NodeID]Instant }

// Hear notes a message of a member. Call it while no leader is known.
func (r *RollCall) Hear(now Instant, id coterie.NodeID) {
	if r.heard == nil {
		r.heard = map[coterie.NodeID]Instant{}
	}
	r.heard[id] = now
}

// Standstill describes a node without a leader.
type Standstill struct {
	Self      coterie.NodeID
	Voters    quorum.System
	Peers     *greeting.Gate
	Lost      func(coterie.NodeID) bool // the protocol's own knowledge of disks that do not count, also of this node's
	Campaigns bool                      // the node asks the voters, so their silence means something
	Timeout   time.Duration             // of elections
}

// Explain names the voters that are missing, and the next step for each kind.
func (r *RollCall) Explain(now Instant, s Standstill) string {
	var reasons []string
	var lost, silent []coterie.NodeID
	var healthy quorum.Set
	for _, id := range s.Voters.Nodes() {
		heard, ever := r.heard[id]
		switch verdict := s.Peers.Verdict(id); {
		case s.Peers.Refusal(id) != nil:
			reasons = append(reasons, s.Peers.Refusal(id).Error())
		case verdict.Lost(), s.Lost(id):
			lost = append(lost, id)
			continue
		case s.Campaigns && id != s.Self && (!ever || now-heard > 3*s.Timeout):
			silent = append(silent, id)
		}
		healthy |= s.Voters.Set(id)
	}
	if lost != nil && s.Voters.IsQuorum(healthy) {
		reasons = append(reasons, fmt.Sprintf("%v have empty or older disks, and count again once the other voters have a leader", lost))
	} else if lost != nil {
		reasons = append(reasons, fmt.Sprintf("%v have empty or older disks, and the other voters are no quorum: "+
			"start them on their own disks, or call UnsafeRecover on the node with the newest data", lost))
	}
	if silent != nil {
		reasons = append(reasons, fmt.Sprintf("%v do not answer: start them, or check their addresses", silent))
	}
	if len(s.Voters.Nodes()) == 0 {
		return WaitsToJoin
	}
	if reasons == nil {
		return "no leader reaches this node; if that lasts, ask the other voters, and check the links and the syncs of the disks"
	}
	return strings.Join(reasons, "; ")
}
