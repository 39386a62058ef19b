package registry

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/coterie-go/coterie"
)

// Registry knows the instances of services. Its methods are safe for concurrent use. Callers must not change the
// Attributes of the instances that they get.
type Registry interface {
	// Register adds an instance, and keeps it registered until the Registration is closed. The context bounds only this
	// call. A read-only registry returns errors.ErrUnsupported.
	Register(ctx context.Context, instance Instance) (*Registration, error)
	// Find returns the instances that match, sorted by id or by Query.Near. An unknown service has no instances.
	Find(ctx context.Context, q Query) ([]Instance, error)
	// Watch yields the instances that match, first as they are and then after changes. It may repeat a list. It continues
	// after a temporary error. It ends with an error if the query is invalid, ctx is done, or the registry is closed.
	Watch(ctx context.Context, q Query) iter.Seq2[List, error]
}

// List is one response of a watch.
type List struct {
	Instances []Instance
	// Left has the ids of the previous list that said goodbye, were removed, or no longer match. Any other missing instance
	// has lost contact with the registry, and may still work.
	Left []string
}

// Errors of the registries. They come wrapped: test with errors.Is.
var (
	// ErrInvalid is returned for a name, an instance or a query that breaks a rule. The text names the rule.
	ErrInvalid = errors.New("registry: invalid")
	// ErrNotFound is returned by Remove for an instance that is not registered.
	ErrNotFound = fmt.Errorf("registry: no such instance%.0w", coterie.ErrNotFound)
	// ErrRemoved ends a Registration that an operator removed or a newer registration replaced. Call Register to return.
	ErrRemoved = errors.New("registry: instance was removed or replaced")
)

// Metrics counts the work of a registry in this process.
type Metrics struct {
	Registered  int    `help:"Registrations that this process keeps."`
	Rewrites    uint64 `help:"Entries that were written again after a loss, a change of health or a failed update."`
	WriteErrors uint64 `help:"Writes in the background that failed."`
	Malformed   uint64 `help:"Entries of other processes that were skipped."`
}
