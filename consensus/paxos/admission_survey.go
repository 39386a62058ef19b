package paxos

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// survey is a call of UnsafeRecover in progress, with the responses of the other members. Its stage never goes back.
type survey struct {
	state    *state
	logStart func() uint64 // the last slot that this node can send only in a snapshot

	id        uint64
	stage     stage
	next      *configuration
	survivors []*survivor // all other members; from the stage capturing on, only the named voters
	found     reports
	pace      part.SurveyTimer
}

// survivor is the last response of a member to the survey.
type survivor struct {
	part.Survivor
	named    bool   // it is a voter of the recovered cluster
	next     uint64 // the first slot that it has not reported
	complete bool   // it has reported all its slots
}

func newSurvey(st *state, id uint64, next *configuration, logStart func() uint64) *survey {
	v := &survey{state: st, logStart: logStart, id: id, next: next, pace: part.NewSurveyTimer(st.now, st.cfg.ElectionTimeout)}
	for _, other := range st.memberIDs() {
		if other != st.cfg.ID {
			v.survivors = append(v.survivors, &survivor{Survivor: part.NewSurvivor(other), named: next.has(other), next: st.chosen + 1})
		}
	}
	return v
}

// repeat asks the members and the application again, if that is due.
func (v *survey) repeat() {
	if v.state.now < v.pace.Due() {
		return
	}
	v.pace.Asked(v.state.now)
	for _, s := range v.survivors {
		v.ask(s)
	}
	if v.stage == capturing && v.state.delivery.emitted == v.state.chosen {
		v.state.out.Emit(consensus.SnapshotDue{})
	}
}

func (v *survey) ask(s *survivor) {
	m := message{kind: kindSurvey, ballot: v.state.promised, snapshotReady: v.stage == spreading, through: v.logStart()}
	collects := v.mayCollect()
	m.enlists = s.named && (collects || v.stage != surveying)
	// A voter that reported before it froze could choose further values, which the snapshot would replace; see recovery.frozen.
	if collects && !s.complete {
		m.first = s.next // 0 asks for no values
	}
	v.state.net.send(s.ID, &m)
}

// mayCollect reports whether the survey may freeze the named voters, and ask for values.
//
// Suppose that the call comes during an ordinary election. If the voters froze at once, the call itself would keep the cluster
// from finding its leader.
func (v *survey) mayCollect() bool {
	if v.stage != surveying || v.state.now < v.pace.After(recoveryGrace) || v.state.led() {
		return false
	}
	return !slices.ContainsFunc(v.survivors, func(s *survivor) bool { return s.Busy && !s.Silent(v.state.now, v.state.cfg.ElectionTimeout) })
}

// led reports whether this node has a leader that can commit, other than a lone one. With flexible quorums a node may win each
// election, and resign a timeout later.
// A recovery beside a leader that can commit would begin a second cluster.
func (s *state) led() bool {
	if s.lead != nil {
		return len(s.lead.peers) > 1 && s.now < s.lead.contact.At+s.cfg.ElectionTimeout
	}
	return s.leader != "" && s.timer.leaderIsRecent(s.now) && s.timer.leaderLasts()
}

// handleReply takes the response of a member. An error ends the call.
func (v *survey) handleReply(from coterie.NodeID, m *message) error {
	i := slices.IndexFunc(v.survivors, func(s *survivor) bool { return s.ID == from })
	if i < 0 {
		return nil
	}
	s := v.survivors[i]
	s.Hear(v.state.now, part.SurveyAnswer{Group: m.group, Busy: m.busy, Lost: !m.canVote})
	v.state.seeRound(m.ballot)
	// Suppose that b reports, and then chooses x under a leader. With the previous report, the recovery would drop x.
	if s.Busy {
		// Its values may still change.
		s.complete = false
		s.next = v.state.chosen + 1
	}
	// A part out of order could complete a report that lacks an acknowledged write, see promise.continuedBy.
	if v.stage != surveying || s.Busy || s.complete || m.first != s.next {
		return nil
	}
	if v.cannotMerge(m) {
		return fmt.Errorf("%w: %s has newer data than %s, which ends with slot %d; recover on %[2]s, or stop it to give up its values",
			ErrInvalidChange, from, v.state.cfg.ID, v.state.chosen)
	}
	for i := range m.entries {
		v.found.keep(m.first+uint64(i), m.value(i))
	}
	s.next = m.next
	// A further part may hold acknowledged writes.
	s.complete = m.next == 0
	if !s.complete {
		v.ask(s)
	}
	return nil
}

// cannotMerge reports whether a member has data that its report cannot add to this node's log.
//
// Suppose that b has recovered without a, and has chosen new values since. Under the two identities the same slots hold two histories.
// A recovery on a would mix them, or drop the newer one.
func (v *survey) cannotMerge(reply *message) bool {
	if reply.omitsCompacted() {
		return true
	}
	parted := reply.group != 0 && reply.group != v.state.outer.group()
	return parted && (reply.count > 0 || reply.chosen >= v.state.chosen)
}

// conclude reports whether the quorum is lost, and all values are collected. An error ends the call.
func (v *survey) conclude() (lost bool, err error) {
	// The members need time to answer. A running quorum would otherwise pass for lost, see worksWith.
	if v.state.now < v.pace.After(recoveryGrace) {
		return false, nil
	}
	var silent, busy, healthy []coterie.NodeID
	reporting := false
	// Each of these cases holds the recovery back. The next switch gives the reasons.
	for _, s := range v.survivors {
		switch responses := !s.Silent(v.state.now, v.state.cfg.ElectionTimeout); {
		case responses && s.Busy:
			busy = append(busy, s.ID)
		case responses && !s.complete:
			reporting = true
		case !responses && s.named:
			silent = append(silent, s.ID)
		case s.CanVote() && !s.named:
			healthy = append(healthy, s.ID)
		}
	}
	switch conf := v.state.active()[0]; {
	// A silent voter may hold acknowledged writes, which the snapshot would replace.
	case silent != nil:
		err = fmt.Errorf("paxos: recovery: %v do not respond; start or upgrade them, or leave them out: %w", silent, coterie.ErrNoQuorum)
	case v.state.led() && slices.Equal(conf.members, v.next.members): // an earlier call may have left a voter behind
		v.stage = spreading
		return false, nil
	// In this case and the next, the leader or the other recovery would continue a second cluster.
	case v.state.led():
		err = fmt.Errorf("%w: the cluster has a leader, %s", ErrBusy, v.state.leader)
	case busy != nil:
		err = fmt.Errorf("%w: %v have a leader, or take part in another recovery", ErrBusy, busy)
	// The rest of a report may hold acknowledged writes, which the recovery would drop.
	case reporting:
		return false, nil
	case conf.worksWith(healthy):
		err = fmt.Errorf("%w: the quorum is not lost: %v have responded, and the call does not name them", ErrBusy, healthy)
	default:
		return true, nil
	}
	if v.state.now < v.pace.Deadline() {
		return false, nil // the obstacle may pass
	}
	return false, err
}

// worksWith reports whether these members can elect a leader and choose values by themselves.
//
// Suppose that a recovers alone while b and c run. Then b and c would continue the previous cluster beside the new one.
func (c *configuration) worksWith(ids []coterie.NodeID) bool {
	return isQuorum(c.quorums.Read(), ids) && isQuorum(c.accepts, ids)
}

func (v *survey) beginCapturing() {
	v.stage = capturing
	v.survivors = slices.DeleteFunc(v.survivors, func(s *survivor) bool { return !s.named })
}

func (v *survey) beginSpreading() {
	v.stage = spreading
	v.pace.BeginStep(v.state.now)
	v.next.from = v.state.chosen + 1
}

// awaitVoters reports whether the call has ended, and its result.
func (v *survey) awaitVoters() (done bool, err error) {
	for _, s := range v.survivors {
		if s.Group == v.state.outer.group() {
			continue
		}
		v.pace.BeginStep(v.state.now) // the wait for a leader begins when all voters have the snapshot
		if s.Busy || s.Silent(v.state.now, part.RecoveryPatience*v.state.cfg.ElectionTimeout) {
			return true, fmt.Errorf("paxos: recovery: %s has dropped out; repeat the call, or leave it out: %w", s.ID, coterie.ErrUnknownOutcome)
		}
		return false, nil
	}
	if v.state.leader == "" && v.state.now > v.pace.Deadline() {
		return true, fmt.Errorf("paxos: recovery: the voters have not elected a leader yet; repeat the call: %w", coterie.ErrUnknownOutcome)
	}
	return v.state.leader != "", nil
}
