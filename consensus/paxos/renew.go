package paxos

import (
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// A renewal lets a lost disk count again:
//
//  1. The leader meets an unsure member. Then it proposes the present members once more, as a new configuration.
//  2. A quorum without that member chooses all slots before the new configuration. The former disk has voted on no later slot.
//  3. The member learns these slots, and the leader tells it that it counts.
//
// The former disk may also have promised a higher ballot, and that promise may still be on its way. The new disk would break it.
// So no other ballot outlives a renewal: a node must learn of the configuration before it can propose there, and then gives up
// its ballot. Release 3 lacks this rule, so there is no renewal until all members are upgraded.
type renewal struct {
	unsure   map[coterie.NodeID]greeting.ID // the incarnations that the leader had met before its proposal
	since    instant                        // since when these are unsure
	proposed bool                           // the configuration is not chosen yet
	from     uint64                         // its first slot; 0 until it is chosen
}

// renewDisks takes the next step of a renewal, at each heartbeat.
func (c *Core) renewDisks() {
	l := c.lead
	r := &l.renewal
	if !c.cfg.driven || r.proposed || l.change != nil || len(c.active()) > 1 || !c.current() {
		return
	}
	present := c.unsureMembers()
	for id, incarnation := range present {
		if r.unsure[id] != incarnation {
			*r = renewal{unsure: present, since: c.now}
		}
	}
	switch {
	case len(present) == 0:
		*r = renewal{}
	case r.from != 0:
		for _, id := range slices.Sorted(maps.Keys(present)) {
			c.send(id, &message{kind: kindWhole, ballot: c.bid.ballot, chosen: r.from - 1, epoch: uint64(present[id])})
		}
	case c.now-r.since < c.cfg.ElectionTimeout: // a late first voter needs only the greetings
	case len(c.peers.Without(replica.Current.Name)) == 0:
		r.proposed = true
		value := appendMembers(nil, c.confs.newest().members)
		for _, id := range slices.Sorted(maps.Keys(r.unsure)) {
			g, _ := c.peers.Find(id)
			value = wire.AppendUint64(wire.AppendString(value, id), uint64(g.Disk))
		}
		c.enqueue(value)
	}
}

// retireDisks takes a value of the protocol's own that this node accepts or learns. In a renewal, the names and the new disks
// follow the members. Each later quorum has an acceptor of that value, which refuses the former disks.
func (c *Core) retireDisks(slot uint64, value []byte) {
	r := wire.NewReader(value)
	if len(value) == 0 || !c.booted() || len(readMembers(&r)) == 0 {
		return
	}
	for r.Err() == nil && r.Len() > 0 {
		id, disk := coterie.NodeID(r.String()), greeting.ID(r.Uint64())
		c.peers.Retire(id, disk, slot)
	}
}

// unsureMembers returns the incarnation of each member of this cluster that only learns.
func (c *Core) unsureMembers() (found map[coterie.NodeID]greeting.ID) {
	for _, m := range c.confs.newest().members {
		g, _ := c.peers.Find(m.ID)
		if !c.says(m.ID, unsure) || g.Group == 0 || c.peers.Refusal(m.ID) != nil {
			continue
		}
		if found == nil {
			found = map[coterie.NodeID]greeting.ID{}
		}
		found[m.ID] = c.incarnationOf(m.ID)
	}
	return found
}

// noteRenewal takes a renewal that was chosen in a slot, before it is adopted.
func (c *Core) noteRenewal(slot uint64, conf *configuration) {
	s, e := c.log.at(slot)
	c.retireDisks(slot, e.Command)
	switch {
	case c.bid == nil:
	case c.lead == nil || c.log.ballot(s.origin) != c.bid.ballot:
		c.becomeFollower("")
	case c.lead.renewal.proposed:
		c.lead.renewal.proposed, c.lead.renewal.from = false, conf.from
	}
}

// handleWhole ends the loss of this node's disk, once the node has caught up.
func (c *Core) handleWhole(from coterie.NodeID, m *message) {
	meant := c.folder.unsure && c.folder.Group != 0 && greeting.ID(m.epoch) == c.folder.Incarnations[0]
	if meant && from == c.leader && m.ballot == c.promised && c.chosen >= m.chosen {
		c.proveDisk(m.chosen)
	}
}
