package rpc

import (
	"time"

	"github.com/coterie-go/coterie/internal/resend"
)

// A fixed timeout is either slow after a loss, or wasteful while the handlers are slow. So on a transport with a resend.Order, a
// call sends its inquiry early: after about twice the time that the recent calls took, and then at growing intervals.
// It needs no probe first. The request is sent again only if the server has neither a handler nor a response in progress for it.

// earlyCheck lets a try be overdue before its tryTimeout. The zero value does not.
type earlyCheck struct {
	after  time.Duration
	began  time.Time
	order  *resend.Order
	breaks uint64 // order.Breaks at the beginning
}

// planEarlyCheck doubles the time for each repeat. On a link that reorders, each try could otherwise end before its response.
func (c *datagramCall) planEarlyCheck(now time.Time, order *resend.Order) {
	const mostDoublings = 8 // enough to reach any sensible tryTimeout, and too few to overflow
	after := c.flow.usual.Timeout(len(c.payload), 1) << min(c.repeats, mostDoublings)
	c.early = earlyCheck{after: min(after, c.tryTimeout), began: now, order: order, breaks: order.Breaks()}
}

// checksEarly reports whether an early check can prove a loss. It cannot after the transport has carried fragments.
//
// Suppose that an inquiry overtakes the fragments of its request. The server would know no such call, and the request would travel again.
func (c *datagramCall) checksEarly() bool {
	return c.early.after > 0 && c.early.order.Breaks() == c.early.breaks
}

func (c *datagramCall) earlyInterval(now time.Time) time.Duration {
	return min(max(c.early.after, now.Sub(c.early.began)/2), c.tryTimeout)
}

// inquireEarly asks about a late call. Many late calls usually mean a slow server, so one of them asks for all.
// If a call was lost since the last check, each late call asks for itself.
func (e *Endpoint) inquireEarly(now time.Time, c *datagramCall, out []outgoing) []outgoing {
	f := c.flow
	lossy := now.Sub(f.lostAt) <= c.earlyInterval(now)
	if !lossy && now.Before(f.nextInquiry) {
		return out
	}
	f.nextInquiry = now.Add(c.early.after)
	return e.inquire(c, out)
}

// endEarly ends a try that the server does not know, unless its response comes soon.
// On a link that reorders, that response may be just behind the response to the inquiry.
func (e *Endpoint) endEarly(c *datagramCall) {
	const mostReordering = 50 * time.Millisecond // the time of a call includes its handler, which says nothing about the link
	time.AfterFunc(min(c.early.after/2, mostReordering), func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.calls[c.id] != nil {
			c.flow.lostAt = time.Now()
			e.finish(c, errTryTimeout)
		}
	})
}

// measure takes the successful response of a try. The kept response to an earlier try comes sooner than a new call's would.
func (c *datagramCall) measure(now time.Time) {
	if c.checksEarly() && c.repeats == 0 {
		c.flow.usual.Observe(len(c.payload), now.Sub(c.sent))
	}
}

// noteLongResponse lets the server report a call as running while its long response may be on the link.
//
// Suppose that the link reorders, and the response to an inquiry overtakes the long response. The call would be repeated, and
// so would that long response.
func (e *Endpoint) noteLongResponse(key remoteCall, bytes int) {
	if e.order == nil || resend.IsShort(bytes) {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.leaving[key] = true
	time.AfterFunc(min(resend.DefaultTransfer(bytes), longestLeaving), func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.leaving, key)
	})
}

// longestLeaving bounds the time that noteLongResponse adds to the repair of a lost response.
const longestLeaving = 2 * time.Second
