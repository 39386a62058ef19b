package part

import (
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/replica"
)

// SilentTimeouts is for how many election timeouts a member may be silent before its leader reports it.
const SilentTimeouts = 2

// Silence is a leader's report that a member does not respond. The zero value stands for a member that responds.
type Silence struct {
	lasts  bool
	warnAt Instant
}

// Lasts reports whether the silence has begun, and has not ended.
func (s *Silence) Lasts() bool { return s.lasts }

// Begin notes that the member is overdue, and reports whether that is news.
func (s *Silence) Begin(now Instant) (lost bool) {
	if s.lasts {
		return false
	}
	*s = Silence{lasts: true, warnAt: now + notice.Grace}
	return true
}

// End notes a response, and reports whether it ends a silence.
func (s *Silence) End() (found bool) {
	found = s.lasts
	*s = Silence{}
	return found
}

var errSilent = errors.New("start it, check its address and its disk, or remove it")

// Warn emits a warning if the silence has outlasted an ordinary restart. Call it at each heartbeat.
func (s *Silence) Warn(now Instant, protocol string, id coterie.NodeID, out *coterie.Outbox) {
	if s.lasts && now >= s.warnAt {
		s.warnAt = now + notice.Grace
		out.Emit(replica.Warning{Text: protocol + ": member has not responded for over a minute", Peer: id, Err: errSilent})
	}
}

// AddSilent adds the silent voters, if there are any, to the problem of a leader.
func AddSilent(problem string, voters []coterie.NodeID) string {
	if len(voters) == 0 {
		return problem
	}
	if problem != "" {
		problem += "; "
	}
	return problem + fmt.Sprintf("%v do not answer, so the cluster tolerates fewer faults: start them, check their addresses, or remove them", voters)
}
