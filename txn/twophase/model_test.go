package twophase

import (
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/txn"
)

// modelledTxn is a transaction as an observer sees it: in the messages, in the events and at the resources.
type modelledTxn struct {
	id          txn.ID
	coordinator coterie.NodeID
	members     []coterie.NodeID
	shares      map[coterie.NodeID]*share
	outcome     outcome
}

// share is one member's part of a transaction.
type share struct {
	vote     txn.Vote // the resource's vote, if it still has the work
	proposal uint64   // the time that the resource proposes with Yes
	state    workState

	promised  bool // the member has sent Yes
	refused   bool // the member has told another member that it will never vote Yes, and is not dismissed yet
	dismissed bool // the member has received "aborted" from the coordinator
	informed  bool // the member has asked its resource to commit, since its last start
	ackSent   bool
	ackTaken  bool // the coordinator has received the acknowledgement

	request request // the coordinator's last request to the member
}

// request is a Prepare or a decision to commit. The coordinator repeats it until the member responds.
type request struct {
	kind kind
	sent time.Time
	wait time.Duration // the least time until the repetition
}

const modelResend = time.Second

// workState is the state of a share at its resource.
type workState string

const (
	workStaged    workState = ""
	workPrepared  workState = "prepared"
	workCommitted workState = "committed"
	workReleased  workState = "released" // after the vote ReadOnly
	workDiscarded workState = "discarded"
)

// commitTime is the greatest proposal.
func (x *modelledTxn) commitTime() (at uint64) {
	for _, s := range x.shares {
		if s.vote == txn.Yes {
			at = max(at, s.proposal)
		}
	}
	return at
}

func (s *share) prepare() txn.Vote {
	switch {
	case s.state != workStaged && s.state != workPrepared:
		return txn.No
	case s.vote == txn.Yes:
		s.state = workPrepared
	case s.vote == txn.ReadOnly:
		s.state = workReleased
	}
	return s.vote
}

func (x *modelledTxn) commit(t *rapid.T, name coterie.NodeID, at clock.Timestamp) {
	require.Equal(t, committed, x.outcome, "%s commits %s", name, x.id)
	require.Equal(t, x.commitTime(), at.Time, "the commit time of %s at %s", x.id, name)
	x.shares[name].state = workCommitted
}

func (x *modelledTxn) abort(t *rapid.T, name coterie.NodeID) {
	if s := x.shares[name]; s.state == workStaged || s.state == workPrepared {
		require.NotEqual(t, committed, x.outcome, "%s aborts %s", name, x.id)
		s.state = workDiscarded
	}
}

func (x *modelledTxn) decide(t *rapid.T, e Decided) {
	require.Equal(t, pending, x.outcome, "%s is decided twice", x.id)
	if !e.Committed {
		x.outcome = aborted
		return
	}
	x.outcome = committed
	require.Equal(t, Decided{ID: x.id, Committed: true, Time: clock.Timestamp{Time: x.commitTime()}}, e)
	for name, s := range x.shares {
		agreed := s.state == workReleased || s.state == workPrepared && s.promised
		require.True(t, agreed, "%s commits without %s: %+v", x.id, name, s)
	}
}

func (x *modelledTxn) crash(name coterie.NodeID) {
	if s := x.shares[name]; s != nil {
		s.informed = false
		if s.state == workStaged {
			s.state = workDiscarded
		}
	}
	if name != x.coordinator {
		return
	}
	if x.outcome == pending {
		x.outcome = aborted
	}
	for _, s := range x.shares {
		s.request = request{}
	}
}

// requireBackoff notes a request. The wait before each repetition doubles, as Config.Resend says.
func (s *share) requireBackoff(t *rapid.T, now time.Time, k kind) {
	wait := modelResend
	if last := s.request; last.kind == k {
		require.GreaterOrEqual(t, now.Sub(last.sent), last.wait, "the wait before the repeated %v", k)
		wait = min(2*last.wait, 16*modelResend)
	}
	s.request = request{k, now, wait}
}

func (x *modelledTxn) noteSent(t *rapid.T, from coterie.NodeID, m message) {
	switch s := x.shares[from]; {
	case m.kind == kindVote && m.vote == txn.Yes:
		require.False(t, s.refused, "%s votes for %s after it has refused", from, x.id)
		s.promised = true
	case m.kind == kindInquire:
		require.False(t, s.informed, "%s asks for the outcome of %s, which it knows", from, x.id)
	case m.kind == kindAck:
		s.ackSent = true
	case m.kind == kindResponse && m.outcome == aborted && from != x.coordinator && !s.promised && !s.dismissed:
		s.refused = true
	}
}

func (x *modelledTxn) noteReceived(from, to coterie.NodeID, m message) {
	switch {
	case m.kind == kindAck:
		x.shares[from].ackTaken = true
	case m.outcome == aborted && from == x.coordinator:
		x.shares[to].dismissed = true
		x.shares[to].refused = false
	}
}

// requireDecision takes the transaction from the coordinator's journal, or nil. A commit must stay there until each member
// has acknowledged it.
func (x *modelledTxn) requireDecision(t *rapid.T, got *coord) {
	var waiting []coterie.NodeID
	if got != nil {
		if x.outcome != committed || got.phase != Committing || got.time != x.commitTime() {
			t.Fatalf("%s is %v, with the commit time %d, but the journal has %+v", x.id, x.outcome, x.commitTime(), got)
		}
		waiting = got.waiting(saidYes)
	}
	for name, s := range x.shares {
		waits := slices.Contains(waiting, name)
		if want := x.outcome == committed && s.promised; waits != want && !s.ackTaken {
			t.Fatalf("%s is %v, and %s has %+v, but the journal waits for %v", x.id, x.outcome, name, s, waiting)
		}
	}
}

// requirePromise takes the transaction from a member's journal, or nil.
func (x *modelledTxn) requirePromise(t *rapid.T, name coterie.NodeID, got *part) {
	s := x.shares[name]
	var right bool
	switch {
	case got == nil:
		inDoubt := s.promised && s.state == workPrepared
		right = !inDoubt && !s.refused
	case got.coordinator != x.coordinator || s.ackSent:
	case got.phase == Refused:
		right = !s.promised
	case s.dismissed && !s.promised: // a checkpoint lists a dismissed refusal as prepared, and the coordinator aborts it again
		right = true
	case got.phase == Prepared:
		rightTime := got.time == s.proposal || x.outcome == committed && got.time == x.commitTime()
		right = s.promised && rightTime && slices.Equal(got.members, x.members)
	}
	if !right {
		t.Fatalf("%s among %v: %s has %+v, but its journal has %+v", x.id, x.members, name, s, got)
	}
}

func (x *modelledTxn) requireEnd(t *rapid.T) {
	require.NotEqual(t, pending, x.outcome, x.id)
	for name, s := range x.shares {
		want := workDiscarded
		if x.outcome == committed {
			want = workCommitted
		}
		if s.state != workReleased {
			require.Equal(t, want, s.state, "%s at %s", x.id, name)
		}
	}
}
