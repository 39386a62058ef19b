package callopt

import (
	"context"
	"sync/atomic"
	"time"
)

// Grace lets an attempt outlast its timeout while its response is arriving. On a saturated link, the response to a retry
// would only queue behind the first response.
type Grace struct {
	caller  context.Context
	silence time.Duration
}

type graceKey struct{}

// WithGrace returns the parent for the context of an attempt. The grace ends with ctx, or when no bytes have arrived for the silence.
func WithGrace(ctx context.Context, silence time.Duration) context.Context {
	return context.WithValue(ctx, graceKey{}, &Grace{ctx, silence})
}

// GraceOf returns the Grace of [WithGrace], or nil.
func GraceOf(ctx context.Context) *Grace {
	g, _ := ctx.Value(graceKey{}).(*Grace)
	return g
}

// Await reports whether it has received from done within the grace. It gives up when expected returns false, which it calls at
// least once in each silence. A nil Grace gives up at once.
func (g *Grace) Await(done <-chan struct{}, arrivals *Arrivals, expected func() bool) bool {
	for g != nil && expected() {
		last := arrivals.last.Load()
		if last == nil || time.Since(*last) >= g.silence {
			return false
		}
		select {
		case <-done:
			return true
		case <-g.caller.Done():
			return false
		case <-time.After(g.silence - time.Since(*last)):
		}
	}
	return false
}

// Arrivals knows when a part of a response has last arrived. The zero value is ready to use. It is safe for concurrent use.
type Arrivals struct{ last atomic.Pointer[time.Time] }

// Note records an arrival.
func (a *Arrivals) Note() { a.last.Store(new(time.Now())) }
