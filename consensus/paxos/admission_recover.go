package paxos

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// stage is a step of a recovery. The new cluster begins with a snapshot and no log. So no node ever replays the former members
// under the new identity.
type stage uint8

const (
	surveying stage = iota // the node collects the values of the other members, as phase 1 does; nothing changes
	capturing              // it has a new identity, has taken these values as chosen, and waits for a snapshot of them
	spreading              // it has the new members; the other voters fetch the snapshot
)

// recoveryGrace is for how many election timeouts the members may still elect a leader, or answer.
const recoveryGrace = 3

// recovery is a node's share in UnsafeRecover: it either runs a call, or takes part in the call of another node.
// The log changes only after the node has left the previous cluster.
type recovery struct {
	*identity
	server *server
	disk   *diskCheck

	call          *survey // nil unless a call is in progress on this node
	participation participation
}

// begin starts a call.
func (r *recovery) begin(id uint64, voters []coterie.NodeID) error {
	next, err := r.survivingMembers(voters)
	if err != nil {
		return err
	}
	// Two recoveries with this node would each begin a cluster, see mustDecline.
	if r.call != nil || r.frozen() {
		return fmt.Errorf("%w: another recovery is in progress", ErrBusy)
	}
	r.call = newSurvey(r.state, id, next, r.server.supplier.spool.logStart)
	r.participation = participation{}
	return nil
}

// survivingMembers returns the configuration of the named voters.
func (r *recovery) survivingMembers(voters []coterie.NodeID) (*configuration, error) {
	var members []Member
	for _, id := range slices.Compact(slices.Sorted(slices.Values(voters))) {
		if !slices.Contains(r.state.memberIDs(), id) {
			return nil, fmt.Errorf("%w: %s does not know %s as a member; leave it out, or recover on another node", ErrInvalidChange, r.state.cfg.ID, id)
		}
		members = append(members, Member{id, cmp.Or(r.state.confs.newest().address(id), r.state.active()[0].address(id))})
	}
	next, err := newConfiguration(0, members, r.state.cfg.Quorums)
	switch {
	case !slices.Contains(voters, r.state.cfg.ID):
		return nil, fmt.Errorf("%w: the node itself, %s, is not among the voters", ErrInvalidChange, r.state.cfg.ID)
	// If no other member answered, the recovered cluster would begin without any of the acknowledged writes.
	case r.state.log.last() == 0:
		return nil, fmt.Errorf("%w: %s has an empty directory; recover on a node with data", ErrInvalidChange, r.state.cfg.ID)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrInvalidChange, err)
	}
	return next, nil
}

func (r *recovery) end(err error) {
	r.state.out.Emit(Done{ID: r.call.id, Err: err})
	r.call = nil
}

func (r *recovery) due() instant {
	if r.call == nil {
		return never
	}
	return r.call.pace.Due()
}

// proceed takes the steps of the call that are due.
// The survey must conclude first. An earlier recovery could drop acknowledged writes, or begin a second cluster; see survey.conclude.
func (r *recovery) proceed() {
	r.call.repeat()
	switch r.call.stage {
	case surveying:
		lost, err := r.call.conclude()
		if err != nil {
			r.end(err)
		} else if lost {
			r.chooseFound()
		}
	case capturing:
	case spreading:
		done, err := r.call.awaitVoters()
		if done {
			r.end(err)
		}
	}
}

// chooseFound takes the values that phase 1 would propose as chosen, and one more slot for the gap.
func (r *recovery) chooseFound() {
	r.server.becomeFollower("")
	r.server.fetcher.recv.end()
	// The identity comes first. Suppose that the node saved the values, crashed, and came back in the previous cluster.
	// That cluster could choose other values in these slots.
	group := greeting.Draw(r.state.unique())
	if r.directory.Group != 0 {
		group = r.directory.Group&lineage | group&^lineage
	}
	r.leaveCluster(group)
	r.enroll()
	r.state.seeRound(r.state.promised)
	r.state.promiseNextBallot()
	found := &r.call.found
	first := r.state.chosen + 1
	// Any reported or accepted value may be an acknowledged write, which an earlier end would drop.
	last := max(found.last, r.state.log.last()) + 1
	for i := first; i <= last; i++ {
		v := found.valueFor(i, &r.state.log, r.state.promised)
		// Without the gap, the cluster would repeat the fencing tokens of the lost nodes. In an earlier slot, the gap
		// would replace a write.
		if i == last && r.state.owner.Gap != nil {
			v.entry.Internal = false
			v.entry.Command = r.state.owner.Gap
		}
		r.state.learnValue(i, &v)
	}
	for first <= last {
		var record []byte
		record, first = r.state.net.encodeRun(&r.state.log, kindChosen, r.state.promised, first, last)
		r.state.save(record[greeting.EnvelopeBytes:], first-1)
	}
	r.server.advance()
	r.call.beginCapturing()
}

// awaitsSnapshot reports whether a snapshot that ends with the slot holds all values of the recovery.
// beginCluster drops the whole log. With an earlier snapshot, the values behind that snapshot would be lost.
func (r *recovery) awaitsSnapshot(slot uint64) bool {
	return r.isAt(capturing) && slot == r.state.chosen
}

func (r *recovery) isAt(s stage) bool { return r.call != nil && r.call.stage == s }

// beginCluster makes the newest snapshot the beginning of the recovered cluster.
func (r *recovery) beginCluster() {
	r.call.beginSpreading()
	r.state.replaceConfigurations(r.call.next)
	r.state.log.compact(r.state.chosen)
	r.server.supplier.spool.Clear()
	r.state.saveBase()
	r.server.configured()
	r.state.timer.fireAt(r.state.now)
}

// leaveCluster takes the identity of a recovered cluster, and forgets all that the former members have said.
func (r *recovery) leaveCluster(group greeting.ID) {
	r.rename(group)
	r.participation = participation{}
	r.state.told.reset()
	r.server.fetcher.reset()
	r.disk.forgetAll()
}

// joinCluster ends this node's participation, if a received snapshot is of the recovered cluster.
// Under the previous identity, the node would mix two histories; see replayRename. Any other snapshot must not let a lost disk vote.
func (r *recovery) joinCluster(group greeting.ID) {
	if r.participation.awaits(group) {
		r.leaveCluster(group)
	}
}

// participation is the state of a voter that the recovery of another node has named.
type participation struct {
	from  coterie.NodeID
	until instant
	group greeting.ID // the identity of the recovered cluster; 0 until its snapshot is ready
}

// awaits reports whether an identity names the recovered cluster.
// The snapshot of any other cluster could replace this node's data by another history, see transfers.
func (p *participation) awaits(group greeting.ID) bool { return p.group != 0 && p.group == group }

// extend takes a further question of the recovery.
func (p *participation) extend(until instant, m *message) {
	p.until = until
	// An earlier question may name the previous cluster. A snapshot of that cluster would then let a lost disk vote, see joinCluster.
	if m.snapshotReady {
		p.group = m.group
	}
}

// frozen reports whether a recovery keeps this node out of the protocol.
//
// Suppose that b has reported its values to the recovery of a. Then c returns, and chooses x with b.
// The snapshot of a would replace x, although a client has its acknowledgement.
func (r *recovery) frozen() bool {
	return r.state.now < r.participation.until || r.isAt(capturing)
}

// transfers reports whether a message belongs to the transfer of the snapshot from the new identity to the previous one.
//
// These messages bypass the check of the cluster and the gate. Any other snapshot could replace this node's data by another history. A
// Learn for later slots would bring values of the recovered cluster to a node of the previous one.
func (r *recovery) transfers(from coterie.NodeID, m *message) bool {
	switch m.kind {
	case kindLearn:
		return r.isAt(spreading) && r.call.next.has(from) && r.related(m.group) && m.first <= r.call.logStart()
	case kindSnapshot:
		return r.participation.awaits(m.group) && from == r.participation.from && r.frozen()
	default:
		return false
	}
}

// lineage holds the bits of an identity that a recovery keeps. A repeated call thus reaches the voters that the first call has left
// behind, but no foreign cluster.
const lineage greeting.ID = 0xffffffff << 32

// related reports whether an identity may be of this cluster, before or after a recovery.
//
// Suppose that a wrong address leads the recovery of another cluster to this node. Its snapshot would replace this node's data.
func (r *recovery) related(group greeting.ID) bool {
	return group == 0 || r.directory.Group == 0 || group&lineage == r.directory.Group&lineage
}

// step takes a message of a recovery. These messages bypass the gate, because its verdicts may be the reason for the recovery.
func (r *recovery) step(from coterie.NodeID, m *message) {
	switch {
	case from == r.state.cfg.ID || !r.related(m.group):
		r.state.metrics.Foreign++
	case m.kind == kindSurvey:
		r.handleSurvey(from, m)
	case r.call != nil:
		if err := r.call.handleReply(from, m); err != nil {
			r.end(err)
		}
	}
}

func (r *recovery) handleSurvey(from coterie.NodeID, m *message) {
	r.server.book.keep(r.state.now, &r.state.out, from)
	recovered := m.snapshotReady && m.group == r.group()
	busy := !recovered && r.mustDecline(from, m)
	// A named voter must choose nothing after its report, see frozen. For a busy voter, see mustDecline.
	if m.enlists && !busy && !recovered {
		if !r.frozen() {
			r.server.becomeFollower("")
			r.participation = participation{from: from}
		}
		r.participation.extend(r.state.now+recoveryGrace*r.state.cfg.ElectionTimeout, m)
		if m.snapshotReady {
			r.server.fetcher.lag(from, m.through)
		}
	}
	r.state.net.report(from, message{kind: kindSurveyReply, busy: busy, canVote: !r.abstains() && r.state.member()}, m.first)
}

// mustDecline reports whether this node stays out of the recovery of another node.
func (r *recovery) mustDecline(from coterie.NodeID, m *message) bool {
	switch {
	case r.state.led():
		// Suppose that a is only cut off from the leader.
		// Its recovery would take this node out of a working cluster, and begin a second cluster beside it.
		return true
	case r.call != nil, r.frozen() && r.participation.from != from:
		// Suppose that a and c both name b. If b took part in both calls, each would begin a cluster.
		return true
	}
	// Suppose that this node has accepted values since its report. The snapshot lacks them, or would continue with them.
	// Acknowledged writes could be lost, or two histories could mix.
	return m.snapshotReady && r.state.log.last() >= m.through
}
