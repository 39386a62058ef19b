package callopt

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/internal/valid"
)

// Grace lets an attempt outlast its timeout while its response is arriving. On a saturated link, the response to a retry
// would only queue behind the first response.
type Grace struct {
	Caller  context.Context // the grace ends with it
	Silence time.Duration   // the grace also ends when no bytes have arrived for so long
	Stalled *Moment         // when silence has last ended a response midway; all attempts of a client share it
}

// A hung server and the backoff of a congested TCP connection look alike. The first stall ends its attempt, so that a failover is quick.
// For stallMemory after it, a response may pause stallFactor times as long. Otherwise no retry on such a link would finish.
const (
	stallMemory = 5 * time.Minute
	stallFactor = 8
)

type graceKey struct{}

// Context returns the parent for the context of an attempt.
func (g *Grace) Context() context.Context { return context.WithValue(g.Caller, graceKey{}, g) }

// WithoutGrace returns a context whose attempts end in time.
func WithoutGrace(ctx context.Context) context.Context {
	return context.WithValue(ctx, graceKey{}, nil)
}

// GraceOf returns the Grace of an attempt, or nil.
func GraceOf(ctx context.Context) *Grace {
	g, _ := ctx.Value(graceKey{}).(*Grace)
	return g
}

// Await reports whether it has received from done within the grace. It gives up when expected returns false, which it calls at
// least once in each Silence.
func (g *Grace) Await(done <-chan struct{}, arrivals *Arrivals, expected func() bool) bool {
	for expected() {
		silent, heard := arrivals.last.age()
		_, midway := arrivals.begun.age()
		limit := g.Silence
		// Only a stall before the last arrival counts. All attempts at a hung server must end together.
		if stall, ok := g.Stalled.age(); midway && ok && silent <= stall && stall < stallMemory {
			limit = stallFactor * valid.Clamp(limit, stallFactor)
		}
		if !heard || silent >= limit {
			if midway {
				g.Stalled.set()
			}
			return false
		}
		select {
		case <-done:
			return true
		case <-g.Caller.Done():
			return false
		case <-time.After(min(limit-silent, g.Silence)):
		}
	}
	return false
}

// Arrivals follows the responses that arrive in parts, one after the other. The zero value is ready to use.
// One goroutine calls Note and Complete.
type Arrivals struct {
	last  Moment
	begun Moment // the first part of an incomplete response
}

// Note records the arrival of a part.
func (a *Arrivals) Note() {
	a.last.set()
	a.begun.at.CompareAndSwap(nil, a.last.at.Load())
}

// Complete records the end of a response.
func (a *Arrivals) Complete() {
	if a.begun.at.Load() != nil {
		a.begun.at.Store(nil)
	}
}

// Busy returns the age of the incomplete response, or 0.
func (a *Arrivals) Busy() time.Duration {
	age, _ := a.begun.age()
	return age
}

// Moment is the time of an event. The zero value is "never". It is safe for concurrent use.
type Moment struct{ at atomic.Pointer[time.Time] }

func (m *Moment) set() { m.at.Store(new(time.Now())) }

func (m *Moment) age() (_ time.Duration, ok bool) {
	at := m.at.Load()
	if at == nil {
		return 0, false
	}
	return time.Since(*at), true
}
