package raft

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/replica"
)

// This file holds the calls of a Node that change the members or the leader.

// Found lets a node with Config.Join begin a cluster. It does not wait for the election. See [Core.Found] for the conditions.
func (n *Node) Found(ctx context.Context) error {
	var refusal error
	err := n.Do(ctx, func(now time.Time, core *Core) { refusal = core.Found(now) })
	if err != nil {
		return err
	}
	return refusal
}

// AddLearner adds a node that gets the log but does not count, on the leader. It must run, with Config.Join. Promote
// it when it has caught up; or add it with AutoPromote, by Reconfigure.
//
// A member keeps its role and its settings, so a program may call AddLearner at each start. Another address moves it, as [Node.Move] does.
// To take a vote away, call Reconfigure. AddLearner waits for other changes, as [Node.AddVoter] does.
func (n *Node) AddLearner(ctx context.Context, id coterie.NodeID, address string) error {
	return n.join(ctx, Member{ID: id, Address: address, Role: Learner})
}

// AddVoter adds a voter, or promotes a learner. Call it on the leader. The node must run, with Config.Join. It gets its vote when it
// has caught up, and the call returns then. A repeated call changes nothing, and another address moves the member.
//
// The call waits for other changes of the members, so several nodes can join at once. The errors are the same as for Reconfigure, but
// ErrBusy comes only with the error of ctx. The error for a node that does not answer is ErrNotCaughtUp.
func (n *Node) AddVoter(ctx context.Context, id coterie.NodeID, address string) error {
	return n.join(ctx, Member{ID: id, Address: address, Role: Voter})
}

func (n *Node) join(ctx context.Context, wish Member) error {
	if err := n.checkAddresses(Change{Set: []Member{wish}}); err != nil {
		return err
	}
	return n.callInTurn(ctx, func(now time.Time, core *Core, call uint64) {
		member := wish
		switch present, ok := core.state.conf.Find(wish.ID); {
		case ok && (wish.Role == Learner || present.Role == Voter):
			member = present
			member.Address = cmp.Or(wish.Address, present.Address)
		case ok:
			member.Priority = present.Priority
		}
		core.Reconfigure(now, call, Change{Set: []Member{member}})
	})
}

// callInTurn is Call for a change that waits until the other changes have ended.
func (n *Node) callInTurn(ctx context.Context, f func(now time.Time, core *Core, call uint64)) error {
	return n.turns.Run(ctx, ErrBusy, func() error { return n.Call(ctx, f) })
}

// Promote makes a learner a voter, on the leader. It is ErrNotCaughtUp as long as the learner has not applied the log: try
// again. It waits for other changes, as [Node.AddVoter] does.
func (n *Node) Promote(ctx context.Context, id coterie.NodeID) error {
	return n.callInTurn(ctx, func(now time.Time, core *Core, call uint64) { core.Promote(now, call, id) })
}

// Move gives a member another address, on the leader. Its role and its priority stay, and a repeated call changes nothing.
// The errors are the same as for Reconfigure.
//
// If the cluster has no majority without the member, the member must already run at the new address. The same holds for a voter that
// moves in one Reconfigure with the leader. The leader then tries the address for two election time-outs. If the member does not
// answer, writes pause for that time, and the error is coterie.ErrNoQuorum. If the leader changes meanwhile, the error is
// ErrUnknownOutcome: repeat the call. A wrong address is still committed in these cases:
//   - The member is the leader, or had no address, or the majority does not need it.
//   - The leader's Config has this address for the member. Use that if a new connection takes over one election time-out.
//   - The transport falls back to another address at which the member answers.
func (n *Node) Move(ctx context.Context, id coterie.NodeID, address string) error {
	if err := n.checkAddresses(Change{Set: []Member{{ID: id, Address: address}}}); err != nil {
		return err
	}
	return n.Call(ctx, func(now time.Time, core *Core, call uint64) { core.Move(now, call, id, address) })
}

// Remove removes a member. Call it on the leader, which may be that member itself. The id may be added again, with its old
// folder, or with Config.Join and an empty one. A former Witness may come back in any role on its old disk. That disk has no
// data. It counts for no copy until a snapshot that is newer than all of its log has been taken and has arrived: see Snapshot.
//
// The leader of two voters can remove or demote the other voter even if that voter has just failed. The call waits about half an
// election timeout for its response. Without one, the call succeeds and warns in Config.Log: add that node again, or delete its directory.
// Do so too if the call has an unknown outcome. Until then the node's log may show two voters, so it counts as a lost disk.
// If the leader is wiped too, that node can lead without the later writes, unless it has heard of its removal since its last start.
// The same can happen during an election that began before the change. [Config].AlwaysJoint prevents both: the call fails instead.
func (n *Node) Remove(ctx context.Context, id coterie.NodeID) error {
	return n.Reconfigure(ctx, Change{Remove: []coterie.NodeID{id}})
}

// Reconfigure changes the members, on the leader, in one step however many come and go (joint consensus, §6). It
// returns when the new configuration is committed. Errors: ErrInvalidChange, ErrBusy, ErrNotLeader, and
// ErrUnknownOutcome if the leader lost its place or ctx ended meanwhile.
func (n *Node) Reconfigure(ctx context.Context, change Change) error {
	if err := n.checkAddresses(change); err != nil {
		return err
	}
	return n.Call(ctx, func(now time.Time, core *Core, id uint64) { core.Reconfigure(now, id, change) })
}

// checkAddresses refuses addresses that the TCP transport of this package could not dial.
func (n *Node) checkAddresses(change Change) error {
	for _, m := range change.Set {
		if err := part.CheckAddress(m.ID, m.Address); err != nil && n.ownsNetwork {
			return fmt.Errorf("%w: %w", ErrInvalidChange, err)
		}
	}
	return nil
}

// TransferLeadership makes another voter the leader. Call it on the leader. The voter must have answered lately and applied the
// log. If id is empty, such a voter that is furthest in the log takes over. The call returns when this node no longer leads, or
// with ErrTransferFailed. From the choice of the voter on, the cluster accepts no proposals. See [Core.Transfer] for the times.
func (n *Node) TransferLeadership(ctx context.Context, id coterie.NodeID) error {
	return n.Call(ctx, func(now time.Time, core *Core, call uint64) { core.Transfer(now, call, id) })
}

// UnsafeRecover makes the given voters the whole cluster, after the majority has been lost for good. This node must be
// one of them. See [Core.UnsafeRecover] for the risks and the errors.
func (n *Node) UnsafeRecover(ctx context.Context, voters ...coterie.NodeID) error {
	return n.Call(ctx, func(now time.Time, core *Core, id uint64) {
		core.state.cfg.gap = replica.StampGap(core.state.cfg.gap, n.clock)
		core.UnsafeRecover(now, id, voters)
	})
}
