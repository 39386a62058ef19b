package tcp

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/internal/diagnose"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// outbound is a connection that this node made.
type outbound struct {
	certificates
	address string
	raw     net.Conn
	conn    net.Conn // raw, or TLS over it
	reader  *frame.Reader
	silent  atomic.Bool // a ping is not answered yet
	watched atomic.Bool // listen sets the read deadline after each pong, so a ping must not move it

	pings   uint64        // the pings that were written; used by the peer's goroutine
	answers atomic.Uint64 // the pongs that answered a ping
	heard   chan struct{} // has an element after any pong; of capacity 1
}

// connect returns a connection that the peer has accepted.
func (p *peer) connect(ctx context.Context, address string) (_ *outbound, err error) {
	t := p.t
	t.counters.dials.Add(1)
	defer func() {
		if err != nil && ctx.Err() == nil {
			t.counters.dialErrors.Add(1)
		}
	}()
	var ownEnd time.Time
	if t.cfg.TLS != nil {
		ownEnd = t.cfg.TLS.Expires() // before clientTLS, so that a renewal between the two is not missed
	}
	out, w, err := t.open(ctx, p.id, address, t.clientTLS(p.id))
	if err != nil {
		return nil, err
	}
	if w.rejection == "" {
		out.ownEnd = ownEnd
		out.postpone(reviewInterval)
		return out, nil
	}
	_ = out.raw.Close()
	err = fmt.Errorf("%w: %q", errRejected, w.rejection)
	if strings.HasPrefix(w.rejection, errOverLimit.Error()) {
		err = fmt.Errorf("%w: %w", err, coterie.ErrOverloaded)
	}
	return nil, err
}

// open dials and says hello. The caller closes the connection, also if the welcome is a rejection.
func (t *Transport) open(ctx context.Context, to coterie.NodeID, address string, client *tls.Config) (*outbound, welcome, error) {
	var w welcome
	cfg := &t.cfg
	ctx, cancel := context.WithTimeout(ctx, cfg.HandshakeTimeout)
	defer cancel()
	if cfg.TLS != nil {
		if err := cfg.TLS.Check(cfg.ID); err != nil {
			return nil, w, err // more exact than the peer's error for an expired certificate
		}
	}
	raw, err := cfg.Dial(ctx, address)
	if err != nil {
		return nil, w, err
	}
	if err := cfg.checkConn(raw); err != nil {
		_ = raw.Close()
		return nil, w, err
	}
	out := &outbound{address: address, raw: raw, conn: raw, heard: make(chan struct{}, 1)}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	if cfg.TLS != nil {
		secure := tls.Client(raw, client)
		if err = secure.HandshakeContext(ctx); err == nil {
			out.peerEnd = secure.ConnectionState().PeerCertificates[0].NotAfter
		}
		out.conn = secure
	}
	if err == nil {
		w, err = out.handshake(hello{from: cfg.ID, to: to})
	}
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		_ = raw.Close()
		if ctx.Err() != nil {
			err = fmt.Errorf("%w: %w", ctx.Err(), err)
		}
		return nil, w, diagnose.Dialled(err)
	}
	return out, w, nil
}

// clientTLS returns the configuration for a connection to a node, or nil without Config.TLS.
func (t *Transport) clientTLS(to coterie.NodeID) *tls.Config {
	if t.cfg.TLS == nil {
		return nil
	}
	c := t.cfg.TLS.ClientTLS(to)
	c.DynamicRecordSizingDisabled = true // for throughput; a batch is written at once
	return c
}

// handshake says hello and reads the response.
func (out *outbound) handshake(h hello) (welcome, error) {
	if _, err := out.conn.Write(frame.New(kindHello, h.encode())); err != nil {
		return welcome{}, err
	}
	out.reader = newReader(out.conn, maxHello)
	kind, payload, err := out.reader.Next()
	if err != nil {
		return welcome{}, err
	}
	if kind != kindWelcome {
		return welcome{}, fmt.Errorf("%w: kind %d in place of welcome", frame.ErrBad, kind)
	}
	return decodeWelcome(payload)
}

// exchange writes the queue, and pings, while another goroutine reads the responses to these, until either fails.
// It closes the connection, and returns its successor or an error.
func (p *peer) exchange(ctx context.Context, out *outbound) (*outbound, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if id := p.t.cfg.TLS; id != nil {
		defer id.AfterRevoked(out.conn.(*tls.Conn).ConnectionState(), cancel)()
	}
	stop := context.AfterFunc(ctx, func() { _ = out.raw.Close() })
	defer stop()
	var listenErr error
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		listenErr = p.listen(out)
		_ = out.raw.Close() // this also ends a write in progress
	}()
	next, err := p.write(ctx, out, gone)
	_ = out.raw.Close()
	<-gone
	if next != nil {
		return next, nil
	}
	if err == nil || isClosed(err) {
		err = listenErr
	}
	return nil, cmp.Or(context.Cause(ctx), err)
}

// write writes the queue until a write fails, or the connection has a successor. It returns nothing when the connection has ended.
func (p *peer) write(ctx context.Context, out *outbound, gone <-chan struct{}) (*outbound, error) {
	c, timeout := &p.t.counters, p.t.cfg.IdleTimeout
	_ = out.raw.SetDeadline(time.Time{})
	ticker := time.NewTicker(max(p.t.cfg.DialledIdleTimeout/3, 1))
	defer ticker.Stop()
	ready := make(chan struct{}) // stands for wake where there may be more to write
	close(ready)
	introduced := false // a ping, which has the number of this process, follows the first payloads
	for {
		if !out.review.IsZero() && time.Now().After(out.review) {
			if next, err := p.renew(ctx, out, gone); next != nil || err != nil {
				return next, err
			}
		}
		wake := p.queue.wake
		if b := p.queue.take(); b.frames > 0 {
			n, err := out.writeAll(b.buf[b.head:], timeout)
			c.sentBytes.Add(uint64(n))
			p.queue.recycle(b)
			if err != nil {
				c.lost.Add(uint64(b.frames))
				return nil, err
			}
			c.sent.Add(uint64(b.frames))
			c.writes.Add(1)
			wake = ready
			if !introduced {
				introduced = true
				if err := out.ask(p.t.ping, timeout); err != nil {
					return nil, err
				}
			}
		}
		select {
		case <-gone:
			return nil, nil
		case <-ticker.C:
			p.queue.trim()
			p.logDropped()
			if err := out.ask(p.t.ping, timeout); err != nil {
				return nil, err
			}
		case <-wake:
			if wake != ready {
				// Yield first, so that other senders can queue their frames too, and one write takes all of them.
				// Without this, the write would contain only the frame that woke this goroutine. Hosts of many groups
				// often send at the same moment.
				runtime.Gosched()
			}
		}
	}
}

// maxWrite is how much must be written within a deadline.
const maxWrite = 256 << 10

// writeAll writes a block. A slow peer gets the timeout for each part of the block. A peer that accepts no bytes in that
// time is given up.
func (out *outbound) writeAll(block []byte, timeout time.Duration) (written int, err error) {
	for written < len(block) {
		_ = out.raw.SetWriteDeadline(time.Now().Add(timeout))
		n, err := out.conn.Write(block[written:min(written+maxWrite, len(block))])
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// ask sends a ping, unless the response to an earlier one is awaited.
func (out *outbound) ask(ping []byte, timeout time.Duration) error {
	if !out.silent.CompareAndSwap(false, true) {
		return nil
	}
	if !out.watched.Load() {
		_ = out.raw.SetReadDeadline(time.Now().Add(timeout))
	}
	out.pings++
	_, err := out.writeAll(ping, timeout)
	return err
}

// listen reads the responses to pings until there is an error: the connection's end, or a response that does not come.
//
// With a shorter Config.DialledIdleTimeout, the timeout runs from the last pong. It then also ends a write that is blocked, so that no
// ping can leave. A healthy peer always has a reason for a pong: it gets either data or pings.
func (p *peer) listen(out *outbound) error {
	cfg := &p.t.cfg
	out.reader.Limit = maxHello
	var silence time.Duration // the longest time between two pongs; 0 until the peer has told its interval
	for {
		kind, payload, err := out.reader.Next()
		if err != nil {
			return err
		}
		if kind != kindPong {
			return fmt.Errorf("%w: kind %d out of place", frame.ErrBad, kind)
		}
		response, err := decodePong(payload)
		if err != nil {
			return err
		}
		if response.signInterval > 0 && cfg.DialledIdleTimeout < cfg.IdleTimeout {
			silence = min(max(cfg.DialledIdleTimeout, 3*response.signInterval), cfg.IdleTimeout)
			out.watched.Store(true)
		}
		var deadline time.Time
		if silence > 0 {
			deadline = time.Now().Add(silence)
		}
		_ = out.raw.SetReadDeadline(deadline)
		out.silent.Store(false)
		if response.maxPayload > 0 {
			p.most.Store(response.maxPayload)
			out.answers.Add(1)
		}
		select {
		case out.heard <- struct{}{}:
		default:
		}
		if response.conflict != "" {
			p.reportConflict(response.conflict)
		}
	}
}
