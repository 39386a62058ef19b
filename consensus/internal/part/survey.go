package part

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// RecoveryPatience is how many election timeouts a step of a recovery waits for the named voters.
const RecoveryPatience = 5

// SurveyTimer times a recovery after the loss of a quorum. Such a recovery has steps, and asks the other members throughout.
// The first questions are due at once.
type SurveyTimer struct {
	timeout time.Duration // the election timeout
	began   Instant       // the start of the current step
	due     Instant       // when to ask again
}

// NewSurveyTimer begins the first step.
func NewSurveyTimer(now Instant, electionTimeout time.Duration) SurveyTimer {
	return SurveyTimer{timeout: electionTimeout, began: now}
}

// BeginStep begins another step. The questions keep their pace.
func (t *SurveyTimer) BeginStep(now Instant) { t.began = now }

// After returns when the current step has lasted so many election timeouts.
func (t *SurveyTimer) After(timeouts int) Instant { return t.began + time.Duration(timeouts)*t.timeout }

// Deadline returns when the current step gives up.
func (t *SurveyTimer) Deadline() Instant { return t.After(RecoveryPatience) }

// Due returns when to ask the members.
func (t *SurveyTimer) Due() Instant { return t.due }

// Asked notes that the questions have left. Four of them fit into a timeout, so one lost response makes no member silent.
func (t *SurveyTimer) Asked(now Instant) { t.due = now + t.timeout/4 }

// AskNow makes the questions due.
func (t *SurveyTimer) AskNow(now Instant) { t.due = now }

// SurveyAnswer is the state of a member, as it reports it to a recovery.
type SurveyAnswer struct {
	Group greeting.ID // the member's cluster; 0 if it knows no identity
	Busy  bool        // the member has a leader, or takes part in another recovery
	Lost  bool        // the member cannot vote, for example after the loss of its disk
}

// Survivor holds the last response of a member to a recovery. Only Hear changes it.
type Survivor struct {
	SurveyAnswer
	ID    coterie.NodeID
	heard Instant
}

// NewSurvivor returns a member that has not answered yet.
func NewSurvivor(id coterie.NodeID) Survivor { return Survivor{ID: id, heard: Long} }

// Hear takes a response.
func (s *Survivor) Hear(now Instant, response SurveyAnswer) {
	s.heard = now
	s.SurveyAnswer = response
}

// Answered reports whether the member has answered at any time.
func (s *Survivor) Answered() bool { return s.heard != Long }

// Silent reports whether the member has given no response within the limit.
func (s *Survivor) Silent(now Instant, limit time.Duration) bool { return now-s.heard > limit }

// CanVote reports whether the member could help the old cluster to a quorum. An old response is proof enough.
//
// Suppose that a recovers alone, and that b and c answer once before their link to a fails. If a took them for lost, it would
// begin a second cluster while b and c continue the first.
func (s *Survivor) CanVote() bool { return s.Answered() && !s.Lost }
