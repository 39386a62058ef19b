package paxos

import (
	"fmt"

	"github.com/coterie-go/coterie"
)

// ErrRemoved is returned by a node that was removed from its cluster. The call had no effect. Use another node.
// The error of Propose, Read and Reconfigure also matches [coterie.ErrNotLeader].
//
// The node serves again when it is added again. If it has missed its removal, it learns of it when it has caught up from a member that
// it knows. A node that waits to join with an empty directory does not return ErrRemoved.
var ErrRemoved = fmt.Errorf("paxos: this node is no longer a member of the cluster: %w", coterie.ErrClosed)

// learnTimeouts is the number of election timeouts after a start in which a member hears from a running peer.
const learnTimeouts = 5

// removal is an event: this node has learned of its removal, or has restarted after it.
type removal struct{}

// removed reports whether this node was a member on its current disk, and is not a member any more.
//
// A node that joins learns configurations without itself too. But only a member is asked for a promise or a vote, and the promise
// outlasts a restart. A node that hears a leader, or whose disk does not count, may not have learned of its addition yet.
//
// A restart can forget that the addition was chosen. So a node that starts outside the members first gives them time to tell it.
func (d *diagnosis) removed() bool {
	if !d.wasMember && d.state.now < learnTimeouts*d.state.cfg.ElectionTimeout {
		return false
	}
	hasVoted := !d.state.promised.IsZero() && !d.directory.unsure
	return d.state.leader == "" && hasVoted && d.group() != 0 && !d.state.member()
}

// announceRemoval ends a batch. It tells the application when a removal begins or ends.
func (d *diagnosis) announceRemoval() {
	d.wasMember = d.wasMember || d.state.member()
	if d.removed() == d.announced {
		return
	}
	d.announced = !d.announced
	if !d.announced {
		d.state.facts.Removed.Store(nil)
		return
	}
	d.state.facts.Removed.Store(&ErrRemoved)
	d.state.out.Emit(removal{})
}

// repeatReturnAddress tells the members where to respond. If this node was removed while it was down, they have forgotten its address.
func (i *identity) repeatReturnAddress() {
	address := i.state.confs.newest().address(i.state.cfg.ID)
	if address == "" || i.group() == 0 {
		return
	}
	if i.returnAddress != address {
		i.returnAddress = address
		i.introduce()
	}
	for _, id := range i.state.memberIDs() {
		if id != i.state.cfg.ID {
			i.peers.Ask(id) // the member may have restarted since the last handshake
		}
	}
}

// rejection returns the reason why this node takes no calls at all, or nil.
func (c *Core) rejection() error {
	if c.diagnosis.removed() {
		return fmt.Errorf("%w: %w", ErrRemoved, c.state.notLeader())
	}
	return c.admission.conflict.Rejection()
}
