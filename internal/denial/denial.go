// Package denial carries the explanation of a denied call between the packages embed, kv and access. Package access knows only
// methods, and keeps its reasons to itself. Package embed knows the rights of a policy file, and tells them to its callers.
package denial

import (
	"context"
	"strconv"

	"github.com/coterie-go/coterie/internal/wire"
)

// Missing is a right that a caller lacks.
type Missing struct {
	Right  string // in the words of a policy file; empty if no right permits the request
	Object string // for the log, such as `the key "a"`; empty if the right has no object
	// Alias takes the place of Object for the caller. It is required if Object comes from the data, and not from the request.
	Alias string
}

// String returns the text for the caller.
func (m Missing) String() string {
	switch {
	case m.Right == "":
		return "no right permits this kind of request"
	case m.Alias != "":
		return "the caller lacks the right " + m.Right + " for " + m.Alias
	case m.Object != "":
		return "the caller lacks the right " + m.Right + " for " + m.Object
	}
	return "the caller lacks the right " + m.Right
}

// Request is a request for access.Guard.Admit whose denial names the missing right.
type Request struct {
	Value any  // the request for the conditions of the policy
	Deny  bool // no policy permits the request
	// Missing is called only for a denial. That may happen on another goroutine, if a new policy ends the wait of an admitted call.
	Missing func() Missing
}

// ExplainedError is an error whose text is meant for the caller. A kv.Guard passes it on, and hides the text of each other error.
type ExplainedError struct{ Err error }

// Error returns the text of Err.
func (e ExplainedError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e ExplainedError) Unwrap() error { return e.Err }

type leaseKey struct{}

// ForLease marks the check of the keys of a lease. The caller has not named these keys, and must not learn them.
func ForLease(ctx context.Context) context.Context { return context.WithValue(ctx, leaseKey{}, true) }

// IsForLease reports whether the context comes from [ForLease].
func IsForLease(ctx context.Context) bool { return ctx.Value(leaseKey{}) != nil }

const maxQuotedBytes = 128

// Quote makes a name from a request safe for a log and a terminal. Three dots follow the quotes of a truncated name.
func Quote(name string) string {
	if len(name) > maxQuotedBytes {
		return strconv.Quote(wire.Clip(name, maxQuotedBytes)) + "..."
	}
	return strconv.Quote(name)
}
