package access

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
)

const (
	recheckEvery   = time.Minute      // the time between two checks of the token of a stream or of a waiting call
	recheckTimeout = 30 * time.Second // ends the context of Config.Verify in such a check
)

// rechecks has the tokens of the streams and the waiting calls. All holds of one token share one timer, and one call of Verify.
type rechecks struct {
	mu      sync.Mutex // guards byToken and its values; a hold's lock comes first
	byToken map[string]*recheck
}

// recheck asks again about one token, until its last hold has left.
type recheck struct {
	token  string
	holds  map[*hold]struct{}
	timer  *time.Timer
	ctx    context.Context // has the values of the first call, because Verify may need them
	cancel context.CancelFunc
}

// join adds a hold. The first check is due when the Guard forgets the token.
func (g *Guard) join(h *hold) {
	g.rechecks.mu.Lock()
	defer g.rechecks.mu.Unlock()
	r := g.rechecks.byToken[h.token]
	if r == nil {
		r = &recheck{token: h.token, holds: map[*hold]struct{}{}}
		r.ctx, r.cancel = context.WithCancel(context.WithoutCancel(h.Context))
		r.timer = time.AfterFunc(g.tokens.timeLeft(h.token), func() { g.recheck(r) })
		g.rechecks.byToken[h.token] = r
	}
	r.holds[h] = struct{}{}
}

// leave removes a hold that has joined. The last hold stops the timer, and cancels a running Verify.
func (g *Guard) leave(h *hold) {
	g.rechecks.mu.Lock()
	defer g.rechecks.mu.Unlock()
	r := g.rechecks.byToken[h.token]
	delete(r.holds, h)
	if len(r.holds) == 0 {
		r.timer.Stop()
		r.cancel()
		delete(g.rechecks.byToken, h.token)
	}
}

// schedule sets the time of the next check, unless all holds have left. It returns the holds.
func (g *Guard) schedule(r *recheck) []*hold {
	g.rechecks.mu.Lock()
	defer g.rechecks.mu.Unlock()
	if len(r.holds) > 0 {
		r.timer.Reset(recheckEvery)
	}
	return slices.Collect(maps.Keys(r.holds))
}

// recheck passes the issuer's current decision to the holds of a token.
func (g *Guard) recheck(r *recheck) {
	// The next check is scheduled first, so that a Verify that never returns does not end the checks.
	if len(g.schedule(r)) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx, recheckTimeout)
	defer cancel()
	caller := g.tokens.find(r.token)
	var err error
	if caller == nil {
		err = catch.Call(func() (err error) {
			caller, err = g.ask(ctx, r.token)
			return err
		})
	}
	// The period starts again after Verify. Otherwise the next check could come just before the Guard forgets the token.
	holds := g.schedule(r)
	switch {
	case len(holds) == 0:
	case err == nil:
		for _, h := range holds {
			h.update(*caller)
		}
	case ctx.Err() != nil, isOutage(err):
		g.warnOfOutage(err)
	default:
		for _, h := range holds {
			h.withdraw()
		}
	}
}

// isOutage reports whether an error of Verify says nothing about the token. A new call fails after any error, and can be
// repeated. But a Verify that passes on the error of its network or its store must not end all streams at once.
//
// It does not test for net.Error, because the error of a deleted key file is one too.
func isOutage(err error) bool {
	_, panicked := catch.Panicked(err)
	if panicked || errors.As(err, new(*net.OpError)) || errors.As(err, new(*net.DNSError)) || errors.As(err, new(*url.Error)) {
		return true
	}
	outages := []error{
		coterie.ErrOverloaded, coterie.ErrUnknownOutcome, coterie.ErrNoQuorum, coterie.ErrNotLeader, coterie.ErrClosed,
		context.DeadlineExceeded, context.Canceled,
	}
	return slices.ContainsFunc(outages, func(outage error) bool { return errors.Is(err, outage) })
}

// warnOfOutage omits the error, because its text may quote the token.
func (g *Guard) warnOfOutage(err error) {
	if p, ok := catch.Panicked(err); ok {
		if g.notices.Due("panic in a recheck") {
			g.cfg.Log.Error("access: Config.Verify has panicked; open streams go on with unchecked tokens", "stack", p.Stack)
		}
	} else if g.notices.Due("outage in a recheck") {
		g.cfg.Log.Warn("access: Config.Verify cannot decide; open streams go on with unchecked tokens")
	}
}
