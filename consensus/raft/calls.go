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

// Found bootstraps a cluster from a node with Config.Join. It does not wait for the election. See [Core.Found] for the
// conditions.
func (n *Node) Found(ctx context.Context) error {
	var rejection error
	err := n.Do(ctx, func(now time.Time, core *Core) { rejection = core.Found(now) })
	if err != nil {
		return err
	}
	return rejection
}

// AddLearner adds a non-voting member. Call it on the leader. The new node must be running with Config.Join. Call
// [Node.Promote] when it has caught up, or use [Node.AddVoter] for both steps. [Node.Reconfigure] can add a learner with
// AutoPromote.
//
// An existing member keeps its role and settings, so a program may call AddLearner at each start. A different address moves
// the member, as [Node.Move] does. To demote a voter, call Reconfigure. AddLearner waits for other membership changes to
// finish.
func (n *Node) AddLearner(ctx context.Context, id coterie.NodeID, address string) error {
	return n.join(ctx, Member{ID: id, Address: address, Role: Learner})
}

// AddVoter adds a voter, or promotes a learner. Call it on the leader. The new node must be running with Config.Join. The
// call returns when the node has caught up and become a voter. It is idempotent, and a different address moves the member.
//
// The call waits for other membership changes, so several nodes can join at once. It returns the errors of
// [Node.Reconfigure], but [ErrBusy] only when ctx is done. It returns [ErrNotCaughtUp] if the node does not respond.
func (n *Node) AddVoter(ctx context.Context, id coterie.NodeID, address string) error {
	return n.join(ctx, Member{ID: id, Address: address, Role: Voter})
}

func (n *Node) join(ctx context.Context, wanted Member) error {
	if err := n.checkAddresses(Change{Set: []Member{wanted}}); err != nil {
		return err
	}
	return n.callInTurn(ctx, func(now time.Time, core *Core, call uint64) {
		member := wanted
		switch current, ok := core.state.conf.Find(wanted.ID); {
		case ok && (wanted.Role == Learner || current.Role == Voter):
			member = current
			member.Address = cmp.Or(wanted.Address, current.Address)
		case ok:
			member.Priority = current.Priority
		}
		core.Reconfigure(now, call, Change{Set: []Member{member}})
	})
}

// callInTurn is Call for a change that waits until the other changes have ended.
func (n *Node) callInTurn(ctx context.Context, f func(now time.Time, core *Core, call uint64)) error {
	return n.turns.Run(ctx, ErrBusy, func() error { return n.Call(ctx, f) })
}

// Promote makes a learner a voter. Call it on the leader. It returns [ErrNotCaughtUp] until the learner has applied the log;
// retry then. It waits for other membership changes to finish.
func (n *Node) Promote(ctx context.Context, id coterie.NodeID) error {
	return n.callInTurn(ctx, func(now time.Time, core *Core, call uint64) { core.Promote(now, call, id) })
}

// Move changes a member's address, and keeps its role and priority. Call it on the leader. It is idempotent, and returns the
// errors of [Node.Reconfigure]. If the transport has only SetPeer, also update its addresses and [Config].Voters before the next restart.
//
// If the cluster has no majority without the member, the member must already run at the new address. The same holds for a
// voter that moves in one Reconfigure with the leader. The leader then tries the address for two election timeouts. If the
// member does not respond, writes pause for that time, and the error is coterie.ErrNoQuorum. If the leader changes meanwhile,
// the error is ErrUnknownOutcome: retry. A wrong address is still committed in these cases:
//   - The member is the leader, or had no address, or the majority does not need it.
//   - The leader's Config has this address for the member. Use that if a new connection takes longer than an election timeout.
//   - The transport falls back to another address at which the member responds.
func (n *Node) Move(ctx context.Context, id coterie.NodeID, address string) error {
	if err := n.checkAddresses(Change{Set: []Member{{ID: id, Address: address}}}); err != nil {
		return err
	}
	return n.Call(ctx, func(now time.Time, core *Core, call uint64) { core.Move(now, call, id, address) })
}

// Remove removes a member. Call it on the leader, which may remove itself. The id may be added again, with its old directory,
// or with Config.Join and an empty directory. A removed witness may return in any role on its old disk, which has no data. It
// does not count toward commits until it receives a snapshot newer than its whole log: see [consensus.Driver.Snapshot].
//
// Shrinking from two voters to one can lose acknowledged writes, if the remaining voter later loses its disk.
// Set [Config].AlwaysJoint to rule that out: the call then fails unless both voters respond.
//
// Without that option, the leader removes or demotes the other voter even if that voter has just failed. It waits about half
// an election timeout for a response, then succeeds and warns in Config.Log. After that warning, or after an unknown outcome,
// delete the directory of the removed node, or add the node again. Otherwise this can happen:
//  1. The log of the removed node still shows two voters.
//  2. The leader acknowledges more writes, and then restarts with an empty disk.
//  3. It votes for the removed node, which leads without those writes.
//
// A node that has heard of its removal since its last start does not ask for that vote. But an election that began before the
// change can have the same result.
func (n *Node) Remove(ctx context.Context, id coterie.NodeID) error {
	return n.Reconfigure(ctx, Change{Remove: []coterie.NodeID{id}})
}

// Reconfigure adds, removes or updates any number of members in one change (joint consensus, §6). Call it on the leader. It
// returns when the new configuration is committed.
//
// Its errors include [ErrInvalidChange], [ErrBusy] and [coterie.ErrNotLeader]. It returns [coterie.ErrUnknownOutcome] if the
// leader is deposed or ctx is done first. [Core.Reconfigure] has the errors for members that are down.
func (n *Node) Reconfigure(ctx context.Context, change Change) error {
	if err := n.checkAddresses(change); err != nil {
		return err
	}
	return n.Call(ctx, func(now time.Time, core *Core, id uint64) { core.Reconfigure(now, id, change) })
}

// checkAddresses rejects addresses that the TCP transport of this package could not dial.
func (n *Node) checkAddresses(change Change) error {
	for _, m := range change.Set {
		if err := part.CheckAddress(m.ID, m.Address); err != nil && n.ownsNetwork {
			return fmt.Errorf("%w: %w", ErrInvalidChange, err)
		}
	}
	return nil
}

// TransferLeadership makes another voter the leader. Call it on the leader. The voter must have responded recently and
// applied the log. An empty id selects the eligible voter with the longest log. The call returns when this node has stepped
// down, or with [ErrTransferFailed]. Once the target is chosen, proposals are rejected until the transfer ends. See
// [Core.Transfer] for the timeouts.
func (n *Node) TransferLeadership(ctx context.Context, id coterie.NodeID) error {
	return n.Call(ctx, func(now time.Time, core *Core, call uint64) { core.Transfer(now, call, id) })
}

// UnsafeRecover forces a new cluster of the given voters, after a permanent loss of quorum. This node must be one of them.
// See [Core.UnsafeRecover] for the risks and the errors.
func (n *Node) UnsafeRecover(ctx context.Context, voters ...coterie.NodeID) error {
	return n.Call(ctx, func(now time.Time, core *Core, id uint64) {
		core.state.cfg.owner.Gap = replica.StampGap(core.state.cfg.owner.Gap, n.clock)
		core.UnsafeRecover(now, id, voters)
	})
}
