package stream

import (
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
)

// ErrEnd is returned by a [Source] that will never have another event. When all sources have ended, every window closes
// forever. It is not io.EOF, which a broken connection or an empty record can cause.
var ErrEnd = errors.New("stream: the source has ended")

// The reasons that OnLate gets.
var (
	ErrLate   = errors.New("stream: the event is behind the watermark")
	ErrAhead  = errors.New("stream: the event is more than MaxAhead after its time in the log")
	ErrNoTime = errors.New("stream: the event has no time between the years 1900 and 2100")
	ErrNoSpan = errors.New("stream: Assign.Func has no span for the event")
)

// Errors for saved data, which stays unchanged. Data of a newer format gives a [*coterie.FormatError].
var (
	// ErrCorrupt is returned for damaged or missing data. See "Going back" in the package comment.
	ErrCorrupt = errors.New("stream: the saved state is damaged")
	// ErrOtherTask is returned for the data of a task with another name. Give each task its own journal.
	ErrOtherTask = errors.New("stream: the saved state belongs to another task")
	// ErrMismatch is returned for state that fits no operator or source of this program. Undo the change, or see [Config.Drop].
	ErrMismatch = errors.New("stream: the saved state does not fit the program")
)

// LimitError reports an event that an operator has rejected for lack of room. It is a [coterie.ErrOverloaded].
// Raise the limit, or set Skip or Idle if a silent source holds the watermark back. The limit must hold all events that come
// before a source counts as idle, which in a Task takes two more polls.
type LimitError struct {
	Key   any    // the key of the event
	Field string // "MaxKeys" or "MaxPartial"
	Limit int
}

// Error names the key and the limit.
func (e *LimitError) Error() string {
	return fmt.Sprintf("stream: an event of the key %.200q is rejected, because %s is %d", fmt.Sprint(e.Key), e.Field, e.Limit)
}

// Unwrap returns [coterie.ErrOverloaded].
func (e *LimitError) Unwrap() error { return coterie.ErrOverloaded }
