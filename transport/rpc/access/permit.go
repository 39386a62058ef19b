package access

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/denial"
	"github.com/coterie-go/coterie/transport/rpc"
)

// permit is the context of an admitted call.
type permit struct {
	context.Context
	guard  *Guard
	caller *Caller
	method string
	policy *Policy // the policy that has admitted the call
	outer  *permit // an earlier permit of the same call, or nil

	missing func() denial.Missing // explains a denial to the log and the caller; nil if the caller learns no reason
}

func (p *permit) Value(key any) any {
	if _, ok := key.(callopt.PermitKey); ok {
		return p
	}
	return p.Context.Value(key)
}

func permitOf(ctx context.Context) *permit {
	p, _ := ctx.Value(callopt.PermitKey{}).(*permit)
	return p
}

// CallerOf returns the caller of an admitted call. In other contexts it returns the zero Caller, which has no role.
func CallerOf(ctx context.Context) Caller {
	if p := permitOf(ctx); p != nil {
		return *p.caller
	}
	return Caller{}
}

// SetPolicy replaces the policy; nil permits nothing. Before it returns, it ends the streams and the waiting calls that the new
// policy does not permit without a condition. It runs no condition, because the request belongs to its handler by then.
func (g *Guard) SetPolicy(p *Policy) {
	g.policy.Store(cmp.Or(p, &Policy{}))
	for h := range g.holds.Range {
		h.(*hold).check(false)
	}
}

// lookAgain bounds a timer, because a timer stands still while the machine is suspended and ignores jumps of the wall clock.
const lookAgain = 10 * time.Second

// hold watches the right of a stream or of a waiting call.
type hold struct {
	*permit
	mu    sync.Mutex  // guards the fields below
	end   func(error) // nil after the lapse or the release
	timer *time.Timer
}

// Hold implements callopt.Permit.
func (p *permit) Hold(end func(error)) (release func()) {
	var once sync.Once
	first := func(reason error) { once.Do(func() { p.guard.ended.Add(1); end(reason) }) }
	var holds []*hold
	for each := p; each != nil; each = each.outer {
		h := &hold{permit: each, end: first}
		holds = append(holds, h)
		h.guard.holds.Store(h, nil)
		h.check(false)
	}
	return func() {
		for _, h := range holds {
			h.check(true)
			h.guard.holds.Delete(h)
		}
	}
}

// revoked returns the error of a call that a new policy ends.
func (h *hold) revoked() error {
	// Each new policy ends a call that a condition has admitted, although the caller may still have the right.
	if !h.policy.Allows(h, *h.caller, h.method, nil) {
		return rpc.ErrForbidden
	}
	err := h.deny()
	err.NotRun = false
	return err
}

func (h *hold) check(last bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.timer != nil {
		h.timer.Stop()
	}
	switch policy := h.guard.policy.Load(); {
	case h.end == nil:
	case h.caller.expired(time.Now()):
		h.end(rpc.ErrUnauthenticated)
	case policy != h.policy && !policy.Allows(h, *h.caller, h.method, nil):
		h.end(h.revoked())
	case !last:
		if !h.caller.Expires.IsZero() {
			h.timer = time.AfterFunc(min(time.Until(h.caller.Expires), lookAgain), func() { h.check(false) })
		}
		return
	}
	h.end = nil
}
