package paxos

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/quorum"
)

// Member is a node of a configuration.
type Member struct {
	ID      coterie.NodeID
	Address string // the node's address; empty if the transport knows it
}

func compareMembers(a, b Member) int { return strings.Compare(string(a.ID), string(b.ID)) }

// configuration is the set of members that decides on the slots from one on, until the next configuration.
type configuration struct {
	from    uint64
	members []Member // sorted
	quorums quorum.ReadWrite
	accepts quorum.System // the quorums of phase 2
	wins    quorum.Set    // the last set that was found to be a phase 2 quorum; most votes are alike
	sum     uint64        // see print; 0 until it is needed
}

func newConfiguration(from uint64, members []Member, quorums func([]coterie.NodeID) (quorum.ReadWrite, error)) (*configuration, error) {
	c := &configuration{from: from, members: members}
	if len(members) == 0 {
		return c, nil // a node that joins has no members yet
	}
	ids := make([]coterie.NodeID, len(members))
	for i, m := range members {
		if m.ID == "" {
			return nil, errors.New("a member's ID is empty")
		}
		// Config.Quorums may depend on the order. Nodes with different orders could count quorums that do not meet.
		if i > 0 && members[i-1].ID >= m.ID {
			return nil, fmt.Errorf("members %q and %q are not in order", members[i-1].ID, m.ID)
		}
		ids[i] = m.ID
	}
	var err error
	if c.quorums, err = quorums(ids); err != nil {
		return nil, err
	}
	if len(c.quorums.Nodes()) == 0 {
		return nil, errors.New("there is no quorum")
	}
	for _, id := range c.quorums.Nodes() {
		if !slices.Contains(ids, id) {
			return nil, fmt.Errorf("node %q is in the quorum system, but is not a member", id)
		}
	}
	c.accepts = c.quorums.Write()
	return c, nil
}

func (c *configuration) has(id coterie.NodeID) bool {
	return slices.ContainsFunc(c.members, func(m Member) bool { return m.ID == id })
}

// address returns the address of a member, or "".
func (c *configuration) address(id coterie.NodeID) string {
	if i, ok := slices.BinarySearchFunc(c.members, Member{ID: id}, compareMembers); ok {
		return c.members[i].Address
	}
	return ""
}

// chooses reports whether the votes are a phase 2 quorum.
//
// Suppose that a applies x by its own vote alone. Then b and c complete phase 1 without hearing of x, and choose y.
func (c *configuration) chooses(votes quorum.Set) bool {
	if votes == c.wins && votes != 0 {
		return true
	}
	if !c.accepts.IsQuorum(votes) {
		return false
	}
	c.wins = votes
	return true
}

func isQuorum(system quorum.System, ids []coterie.NodeID) bool {
	return system.IsQuorum(system.Set(ids...))
}

// The encoding of members is their count, then ID and address of each. It is the value of a configuration's slot.
func appendMembers(b []byte, members []Member) []byte {
	b = wire.AppendUvarint(b, uint64(len(members)))
	for _, m := range members {
		b = wire.AppendString(wire.AppendString(b, m.ID), m.Address)
	}
	return b
}

func readMembers(r *wire.Reader) []Member {
	members := make([]Member, r.Count(2))
	for i := range members {
		members[i] = Member{coterie.NodeID(r.String()), r.String()}
		if i > 0 && members[i-1].ID >= members[i].ID {
			r.Fail("members are not in order")
		}
	}
	return members
}

// configurations lists the configurations since the base, oldest first. The list is never empty.
type configurations []*configuration

func (cs configurations) newest() *configuration { return cs[len(cs)-1] }

// since returns the configurations that decide on a slot and on all later slots. The slot must be after the base.
// Under another configuration, two quorums of a slot need not meet; see leadership.countVotes.
func (cs configurations) since(slot uint64) configurations {
	i := len(cs) - 1
	for i > 0 && cs[i].from > slot {
		i--
	}
	return cs[i:]
}
