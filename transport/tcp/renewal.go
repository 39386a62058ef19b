package tcp

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"time"
)

// A receiver drops the data that arrives after the end of the sender's certificate, and the sender cannot see that loss.
// So a sender with a renewed certificate replaces its connection some minutes before that end. It also replaces the connection
// when either certificate has ended:
//
//  1. It stops writing payloads, and waits until the peer has read all of them. The peer cuts a replaced connection at once.
//  2. It dials while the old connection is still open. The peer would otherwise report PeerClosed, and Raft would hold an election.
//  3. If the dial fails, it stays on the old connection until a certificate ends.
//
// The payloads wait for about four round trips meanwhile. So each connection has its own random time. If a leader on slow links
// replaced all its connections at the renewal, its followers would miss it together, and would elect another leader.

const (
	maxAhead       = 15 * time.Minute // the earliest replacement, before the end of the old certificate
	reviewInterval = time.Second      // the shortest time between two looks for a renewal
	renewalRetry   = time.Minute      // the pause after a failed dial with a renewed certificate
)

// certificates holds the times that limit a connection with TLS. They are zero without TLS.
type certificates struct {
	ownEnd, peerEnd time.Time // the ends of the certificates in the handshake
	review          time.Time // the next call of peer.renew
	planned         bool      // a renewal was seen, and review is the time of the replacement
}

// plan sets the time of the replacement. The last third of the window stays free for a backlog, a retry and a peer's fast clock.
func (c *certificates) plan() {
	left := time.Until(c.ownEnd)
	third := max(min(left, maxAhead)/3, 1)
	c.planned = true
	c.postpone(left - third - rand.N(2*third))
}

// postpone sets the next review, at the end of a certificate at the latest. Without TLS the review stays zero.
func (c *certificates) postpone(by time.Duration) {
	c.review = time.Now().Add(by)
	for _, end := range [...]time.Time{c.ownEnd, c.peerEnd} {
		if end.Before(c.review) {
			c.review = end
		}
	}
	c.review = c.review.Round(0) // certificates end by the wall clock, which also runs while the machine is suspended
}

// renew returns the successor of a connection with an outdated certificate. It returns neither a connection nor an error
// if the old connection stays in use.
func (p *peer) renew(ctx context.Context, out *outbound, gone <-chan struct{}) (*outbound, error) {
	t := p.t
	ended := time.Now().After(out.ownEnd) || time.Now().After(out.peerEnd)
	if !ended && !t.cfg.TLS.Expires().After(out.ownEnd) {
		out.postpone(reviewInterval)
		return nil, nil
	}
	if !ended && !out.planned {
		out.plan()
		return nil, nil
	}
	if err := out.drain(t.ping, t.cfg.IdleTimeout, gone); err != nil {
		return nil, err
	}
	next, err := p.connect(ctx, out.address)
	switch now := time.Now(); {
	case err == nil:
		return next, nil
	case now.After(out.peerEnd):
		return nil, fmt.Errorf("%w at %s", errExpired, out.peerEnd.UTC().Format(time.RFC3339))
	case now.After(out.ownEnd) || ctx.Err() != nil:
		return nil, err
	}
	if t.notices.Due("renew " + string(p.id)) {
		t.cfg.Log.Warn("tcp: cannot connect with the renewed certificate; the connection with the previous one stays until its end",
			"node", t.cfg.ID, "peer", p.id, "address", out.address, "end", out.ownEnd, "error", err)
	}
	out.postpone(renewalRetry)
	return nil, nil
}

// drain waits until the peer has read everything that was written: it then answers one more ping. A peer that is still
// reading sends signs of life, and each of them restarts the timeout.
func (out *outbound) drain(ping []byte, timeout time.Duration, gone <-chan struct{}) error {
	out.silent.Store(false) // so that ask sends a ping behind the last payload
	if err := out.ask(ping, timeout); err != nil {
		return err
	}
	for out.answers.Load() < out.pings {
		select {
		case <-out.heard:
		case <-gone:
			return net.ErrClosed
		case <-time.After(timeout):
			return os.ErrDeadlineExceeded
		}
	}
	return nil
}
