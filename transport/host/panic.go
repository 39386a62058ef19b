package host

import (
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/waiting"
)

// PanicError is the error of [Host.Err] after the core, a call or the event handler has panicked.
type PanicError struct {
	Value any    // the argument of panic
	Input string // the input of the core at that moment
	Stack string
}

func newPanicError(value any, input string) *PanicError {
	if relayed, ok := value.(*waiting.Panic); ok {
		return &PanicError{Value: relayed.Value, Input: input, Stack: relayed.Stack}
	}
	return &PanicError{Value: value, Input: input, Stack: string(debug.Stack())}
}

// Error returns the value and the input; Stack is left out.
func (e *PanicError) Error() string { return fmt.Sprintf("host: panic on %s: %v", e.Input, e.Value) }

// withStack adds the stack to the attributes of a log line, if err is from a panic.
func withStack(err error, attributes ...any) []any {
	if p, ok := errors.AsType[*PanicError](err); ok {
		return append(attributes, "stack", p.Stack)
	}
	return attributes
}

// input describes the core's current work, for a PanicError.
type input struct {
	what    string
	from    coterie.NodeID // the sender, if the input is a message
	payload []byte         // the payload, if the input is a message
}

// String shows a message as hexadecimal digits, a long one in part.
func (in input) String() string {
	const most = 1024
	switch {
	case in.from == "":
		return in.what
	case len(in.payload) > most:
		return fmt.Sprintf("%s from %s: %x... (%d bytes)", in.what, in.from, in.payload[:most], len(in.payload))
	}
	return fmt.Sprintf("%s from %s: %x", in.what, in.from, in.payload)
}
