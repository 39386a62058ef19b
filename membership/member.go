package membership

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
)

// State is a member's state as one node sees it.
type State uint8

// The states of a member. Within one incarnation a member only moves down this list. To be alive again, the member itself
// must refute the state with a higher incarnation.
const (
	Alive       State = iota // responding in time
	Suspect                  // not responding; it has a limited time to refute the suspicion
	Unreachable              // the suspicion timed out: crashed or partitioned; it is kept, and retried at a low rate
	Dead                     // declared dead after a timeout or by an operator; not retried
	Left                     // left the group gracefully
)

// String returns "alive", "suspect", "unreachable", "dead" or "left".
func (s State) String() string {
	switch s {
	case Alive:
		return "alive"
	case Suspect:
		return "suspect"
	case Unreachable:
		return "unreachable"
	case Dead:
		return "dead"
	case Left:
		return "left"
	}
	return fmt.Sprintf("state(%d)", uint8(s))
}

// Liveness returns the state as coterie.Detector reports it: Unreachable, Dead and Left are all coterie.Dead.
func (s State) Liveness() coterie.Liveness {
	switch s {
	case Alive:
		return coterie.Alive
	case Suspect:
		return coterie.Suspect
	default:
		return coterie.Dead
	}
}

// Member is a snapshot of one member's state. It is safe to keep and to read concurrently. T is the metadata type, or
// []byte for undecoded metadata. These bytes must not be modified.
type Member[T any] struct {
	ID          coterie.NodeID
	Address     string // the transport address that the member advertises; empty if none
	State       State
	Incarnation uint64    // the version of this state; only the member raises it, and a higher one wins
	Life        uint32    // chosen at random at each start: a new value means that the process was restarted
	Since       time.Time // when this node learned of State
	Meta        T         // the metadata that the member publishes
	Err         error     // nil if Meta is valid; otherwise ErrPending or a decoding error
}

// ErrPending is the Err of a member whose metadata is too large for gossip and is still being fetched. An event reports
// when it has arrived.
var ErrPending = fmt.Errorf("membership: metadata is being fetched")

// Kind is the type of an Event.
type Kind uint8

// The kinds of Event.
const (
	EventJoin    Kind = iota + 1 // the member is new, or is back after Unreachable, Dead or Left; it is Alive or Suspect
	EventUpdate                  // its metadata or address changed, or it restarted before a failure was detected
	EventSuspect                 // it became Suspect
	EventTrust                   // it refuted the suspicion
	EventFail                    // it became Unreachable
	EventDead                    // it was declared Dead
	EventLeave                   // it left gracefully
	EventForget                  // it was removed from the member list; Member is its last state
)

// String returns "join", "update", "suspect", "trust", "fail", "dead", "leave" or "forget".
func (k Kind) String() string {
	names := [...]string{"", "join", "update", "suspect", "trust", "fail", "dead", "leave", "forget"}
	if k == 0 || int(k) >= len(names) {
		return fmt.Sprintf("kind(%d)", uint8(k))
	}
	return names[k]
}

// Event is one change of one member. It is a value, safe to keep.
type Event[T any] struct {
	Kind   Kind
	Member Member[T] // the member after the change
}

// String returns a text such as "suspect b@3", where 3 is the incarnation.
func (e Event[T]) String() string {
	return fmt.Sprintf("%v %s@%d", e.Kind, e.Member.ID, e.Member.Incarnation)
}
