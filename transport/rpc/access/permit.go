package access

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/denial"
	"github.com/coterie-go/coterie/transport/rpc"
)

// permit is the context of an admitted call.
type permit struct {
	context.Context
	guard  *Guard
	caller *Caller // the caller at the admission
	method string
	policy *Policy // the policy that has admitted the call
	outer  *permit // an earlier permit of the same call, or nil

	missing func() denial.Missing // explains a denial to the log and the caller; nil if the caller learns no reason

	rechecked atomic.Pointer[Caller] // the caller of the newest recheck, or nil
}

// latest returns the caller as its issuer has last described it.
func (p *permit) latest() *Caller { return cmp.Or(p.rechecked.Load(), p.caller) }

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
// During a stream or a wait, the result follows the later results of Config.Verify.
func CallerOf(ctx context.Context) Caller {
	if p := permitOf(ctx); p != nil {
		return *p.latest()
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

// joinAfter is the age at which a hold joins the rechecks of its token. So a short stream or wait does not take their lock.
const joinAfter = time.Second

// hold watches the right of a stream or of a waiting call.
type hold struct {
	*permit
	token string // empty for a caller with a certificate

	mu        sync.Mutex  // guards the fields below
	end       func(error) // nil after the lapse or the release
	timer     *time.Timer
	joined    bool // the hold takes part in the rechecks of its token
	withdrawn bool // Verify has rejected the token
}

// Hold implements callopt.Permit.
func (p *permit) Hold(end func(error)) (release func()) {
	var once sync.Once
	first := func(reason error) { once.Do(func() { p.guard.ended.Add(1); end(reason) }) }
	var holds []*hold
	for each := p; each != nil; each = each.outer {
		h := &hold{permit: each, token: rpc.TokenOf(each), end: first}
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

// revoked returns the error of a call that a new policy or a lost role ends.
func (h *hold) revoked() error {
	// Each new policy ends a call that a condition has admitted, although the caller may still have the right.
	if !h.policy.Allows(h, *h.caller, h.method, nil) {
		return rpc.ErrForbidden
	}
	err := h.deny()
	err.NotRun = false
	return err
}

// check ends the call if its right has lapsed, and otherwise sets the timer. The last check ends the hold in any case.
func (h *hold) check(last bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.end == nil {
		return
	}
	if h.timer != nil {
		h.timer.Stop()
	}
	reason := h.lapse()
	if reason == nil && !last {
		h.setTimer()
		return
	}
	if reason != nil {
		h.end(reason)
	}
	h.end = nil
	if h.joined {
		h.guard.leave(h)
	}
}

// lapse returns the reason for which the call must end, or nil. The caller holds mu.
func (h *hold) lapse() error {
	caller, policy := h.latest(), h.guard.policy.Load()
	if h.withdrawn || caller.expired(time.Now()) {
		return rpc.ErrUnauthenticated
	}
	changed := policy != h.policy || caller != h.caller && !caller.hasRoles(h.caller.Roles)
	if changed && !policy.Allows(h, *caller, h.method, nil) {
		return h.revoked()
	}
	return nil
}

// setTimer schedules the next look at the token, if there is one. The caller holds mu.
func (h *hold) setTimer() {
	wait := lookAgain
	mustJoin := h.token != "" && !h.joined
	if mustJoin {
		wait = joinAfter
	}
	if expires := h.latest().Expires; !expires.IsZero() {
		wait = min(wait, time.Until(expires))
	} else if !mustJoin {
		return
	}
	h.timer = time.AfterFunc(wait, h.look)
}

// look runs on the timer.
func (h *hold) look() {
	h.mu.Lock()
	if h.end != nil && h.token != "" && !h.joined {
		h.joined = true
		h.guard.join(h)
	}
	h.mu.Unlock()
	h.check(false)
}

// update takes the caller that Verify has returned in a recheck. The call never outlasts the first end of its token.
func (h *hold) update(caller Caller) {
	if end := h.latest().Expires; !end.IsZero() && !caller.expired(end) {
		caller.Expires = end
	}
	h.rechecked.Store(&caller)
	h.check(false)
}

// withdraw ends the call, because Verify has rejected its token.
func (h *hold) withdraw() {
	h.mu.Lock()
	h.withdrawn = true
	h.mu.Unlock()
	h.check(false)
}
