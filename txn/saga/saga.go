package saga

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
)

// Step is one part of a saga, or several parts that run in parallel.
type Step struct {
	Name string // required but for Parallel; unique in its definition, and kept from version to version
	// Do does the work. A copy of its result is shown to later steps and to compensations. Do is called again after an
	// error, up to Attempts times, and after a crash. It must return when ctx is done. A panic is an error with the
	// stack, here and in Undo. Do is required, unless Parallel is set.
	Do func(ctx context.Context, call Call) (result []byte, err error)
	// Undo compensates Do, even if Do may not have happened. nil if there is nothing to undo.
	Undo func(ctx context.Context, call Call) error

	Timeout  time.Duration // limits one call of Do or Undo; default 30 s
	Attempts int           // calls of Do, retries included, before the saga is given up; default 3
	Backoff  time.Duration // pause after the first failure, twice as long after each one more; default 100 ms

	Parallel []Step // if set, these run together, and nothing else of Step may be set
}

// Definition is a kind of saga. A new version of a program may add steps to it. A saga that has already begun runs only
// the steps that it began with, so the definition must still have them, in the same order.
type Definition struct {
	Name    string        // required, unique
	Steps   []Step        // required, in order
	Timeout time.Duration // from the beginning until the saga compensates if it is not done; 0 is never
}

// Call is the argument of Do and Undo.
type Call struct {
	Saga    string            // ID of the saga
	Step    string            // name of the step
	Undo    bool              // it is the compensation
	Attempt int               // from 1; starts at 1 again after a restart
	Input   []byte            // the input of the saga; must not be changed
	Results map[string][]byte // the results of the finished steps, by name; must not be changed
}

// Key returns an idempotency key for the called service. The key is the same for every try of one step, or of its
// compensation, and different for every other call.
func (c Call) Key() string { return c.key(c.Undo) }

func (c Call) key(undo bool) string {
	what := "do"
	if undo {
		what = "undo"
	}
	// Lengths, so that no two pairs of names make one key.
	return fmt.Sprintf("%d:%s/%d:%s/%s", len(c.Saga), c.Saga, len(c.Step), c.Step, what)
}

// State is the progress of a saga.
type State byte

// The states. Done, Compensated and Stuck are ends; Retry leaves Stuck.
const (
	Running      State = iota + 1 // steps are being done
	Compensating                  // done steps are being undone
	Done                          // every step is done
	Compensated                   // everything that may have happened is undone
	Stuck                         // a compensation has failed too often
)

// String returns the state's name in lower case.
func (s State) String() string {
	names := [...]string{"unknown", "running", "compensating", "done", "compensated", "stuck"}
	if int(s) < len(names) {
		return names[s]
	}
	return fmt.Sprintf("state(%d)", byte(s))
}

// Status describes one saga.
type Status struct {
	ID         string            `metric:"-"`
	Definition string            `metric:"-"`
	State      State             `help:"The state of the saga: 1 is running, 2 is compensating, 3 is done, 4 is compensated, and 5 is stuck."`
	Begun      time.Time         `metric:"-"`
	Done       []string          `metric:"-"` // steps done, in the order of their ends
	Undo       []string          `metric:"-"` // steps still to be undone, in the order of the definition
	Results    map[string][]byte `metric:"-"` // the results of the finished steps
	Failed     string            `metric:"-"` // the step that failed, or empty: a timeout, or Cancel
	Reason     string            `metric:"-"` // why the saga compensates, or was cancelled
	Trouble    string            `metric:"-"` // the newest error of a compensation that is tried again, or that made it Stuck
}

// Errors of this package. They come wrapped: test with errors.Is.
var (
	// ErrCompensated is returned for a saga that did not succeed and was undone. A *CompensatedError has the reason. To
	// try again, begin a saga with another ID.
	ErrCompensated = errors.New("saga: compensated")
	// ErrStuck is returned for a saga with a compensation that has failed too often. Remove the cause, then call Retry.
	ErrStuck = errors.New("saga: stuck")
	// ErrUnknown is returned for an ID that was never begun or whose finished saga was dropped, and for the name of a
	// missing definition.
	ErrUnknown = errors.New("saga: unknown")
	// ErrExists is returned by Begin and Run for an ID that was begun with another definition or input.
	ErrExists = errors.New("saga: another saga of that ID exists")
	// ErrTooLarge is returned for an input over 1 MiB. A result over 1 MiB fails its step.
	ErrTooLarge = fmt.Errorf("saga: %w: larger than 1 MiB", coterie.ErrTooLarge)
)

// CompensatedError is an ErrCompensated with the reason.
type CompensatedError struct {
	ID     string
	Step   string // that failed; empty for a timeout and for Cancel
	Reason string
}

// Error names the saga, the step and the reason.
func (e *CompensatedError) Error() string {
	if e.Step == "" {
		return fmt.Sprintf("saga: %q compensated: %s", e.ID, e.Reason)
	}
	return fmt.Sprintf("saga: %q compensated: step %q: %s", e.ID, e.Step, e.Reason)
}

// Is reports whether target is ErrCompensated.
func (e *CompensatedError) Is(target error) bool { return target == ErrCompensated }

// rejection is the error of a step that did nothing.
type rejection struct{ err error }

func (r *rejection) Error() string { return r.err.Error() }
func (r *rejection) Unwrap() error { return r.err }

// Rejected wraps an error of Do. It says that certainly nothing happened and that a retry is useless: no seat is left,
// the card is invalid. The saga then compensates at once. If it was the step's first try, this step is not compensated.
func Rejected(err error) error {
	if err == nil {
		err = errors.New("refused")
	}
	return &rejection{err}
}

// IsRejected reports whether an error wraps a result of [Rejected].
func IsRejected(err error) bool { return errors.As(err, new(*rejection)) }

// check returns the stages of a definition: steps that run together.
func (d *Definition) check() ([][]Step, error) {
	if d.Name == "" {
		return nil, errors.New("no name")
	}
	if len(d.Steps) == 0 || d.Timeout < 0 {
		return nil, fmt.Errorf("%q: no steps, or a negative timeout", d.Name)
	}
	if err := valid.Unit("Timeout", d.Timeout); err != nil {
		return nil, fmt.Errorf("%q: %w", d.Name, err)
	}
	names := map[string]bool{}
	stages := make([][]Step, 0, len(d.Steps))
	for _, s := range d.Steps {
		stage := []Step{s}
		if s.Parallel != nil {
			if s.Do != nil || s.Undo != nil || s.Timeout != 0 || s.Attempts != 0 || s.Backoff != 0 || len(s.Parallel) == 0 {
				return nil, fmt.Errorf("%q: a step with Parallel has steps in it and nothing else", d.Name)
			}
			stage = append([]Step(nil), s.Parallel...)
		}
		for i := range stage {
			if err := stage[i].check(); err != nil {
				return nil, fmt.Errorf("%q: %w", d.Name, err)
			}
			if names[stage[i].Name] {
				return nil, fmt.Errorf("%q: step %q twice", d.Name, stage[i].Name)
			}
			names[stage[i].Name] = true
		}
		stages = append(stages, stage)
	}
	return stages, nil
}

func (s *Step) check() error {
	switch {
	case s.Name == "":
		return errors.New("a step without a name")
	case s.Do == nil:
		return fmt.Errorf("step %q has no Do", s.Name)
	case s.Parallel != nil:
		return fmt.Errorf("step %q: Parallel within Parallel", s.Name)
	case s.Timeout < 0 || s.Attempts < 0 || s.Backoff < 0:
		return fmt.Errorf("step %q: negative Timeout, Attempts or Backoff", s.Name)
	}
	if err := valid.Unit("Timeout", s.Timeout); err != nil {
		return fmt.Errorf("step %q: %w", s.Name, err)
	}
	if s.Timeout == 0 {
		s.Timeout = 30 * time.Second
	}
	if s.Attempts == 0 {
		s.Attempts = 3
	}
	if s.Backoff == 0 {
		s.Backoff = 100 * time.Millisecond
	}
	return nil
}

// Config describes an Engine.
type Config struct {
	Journal coterie.Journal // required; the engine's alone, and not closed by it
	Owner   coterie.NodeID  // the owner of these sagas; a journal of another owner is rejected
	// Definitions is required. It must include the definitions of the unfinished sagas in the journal.
	Definitions []Definition
	// MaxOpen limits the unfinished sagas. Default 65,536. Their inputs and results are limited to 256 MiB.
	MaxOpen int
	// Retain is how many of the newest finished sagas are remembered, so that an ID does not run twice.
	// Default 10,000. They are limited to 64 MiB.
	Retain       int
	UndoAttempts int           // calls of one Undo before the saga is Stuck; default 10
	MaxBackoff   time.Duration // longest pause between tries; default 1 min
	// Log gets failed attempts at the level Warn, apart from cancelled attempts and the rejections of Do. It
	// gets panics and stuck sagas at the level Error. Repeats for the same Do or Undo within ten minutes have
	// the level Debug. It also gets a rare warning about a Do or Undo that still runs after its Timeout and
	// after a minute. Default slog.Default from Warn up.
	Log *slog.Logger
}

func (c Config) withDefaults() Config {
	if c.MaxOpen == 0 {
		c.MaxOpen = 1 << 16
	}
	if c.Retain == 0 {
		c.Retain = 10_000
	}
	if c.UndoAttempts == 0 {
		c.UndoAttempts = 10
	}
	if c.MaxBackoff == 0 {
		c.MaxBackoff = time.Minute
	}
	c.Log = notice.Log(c.Log)
	return c
}

func (c Config) validate() error {
	v := valid.New("saga: Config.")
	v.Refuse(c.Journal == nil, "Journal is required")
	v.Refuse(len(c.Definitions) == 0, "Definitions is required")
	v.Refuse(c.MaxOpen < 0, "MaxOpen is negative")
	v.Refuse(c.Retain < 0, "Retain is negative")
	v.Refuse(c.UndoAttempts < 0, "UndoAttempts is negative")
	v.Refuse(c.MaxBackoff < 0, "MaxBackoff is negative")
	return v.Err()
}
