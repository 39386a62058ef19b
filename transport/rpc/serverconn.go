package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/internal/diagnose"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// Reasons to turn a connection away or cut it off.
var (
	errTLS       = errors.New("tls handshake")
	errElsewhere = errors.New("not the node looked for")
	errSilent    = errors.New("silent for too long")
	errProtocol  = errors.New("frame out of place")
	errHandshake = errors.New("no hello in time")
	errExpired   = errors.New("the peer's certificate has expired")
)

// serverConn is a connection that a client made.
type serverConn struct {
	server        *Server
	raw           net.Conn
	conn          net.Conn // raw, or TLS over it
	out           outbox
	pulse         pulse
	from          coterie.NodeID
	ends          time.Time     // end of the client's certificate; zero without TLS
	shown         time.Time     // end of the certificate that the server showed; zero without TLS; guarded by server.mu
	most          int           // bytes of a response that both sides allow
	sign          time.Duration // the time between keep-alives while much data arrives, so that the client does not consider the server dead
	signed        time.Time     // when the last keep-alive was sent; used by the goroutine that reads
	inside        bool          // a frame has begun but is incomplete after one read; used by the goroutine that reads
	slots         slots         // used by the goroutine that reads
	awaited       bool          // the client may have the welcome, so Shutdown waits for it; guarded by server.mu
	handshakeDone bool          // the welcome is written, so other frames may follow; guarded by server.mu
	reason        atomic.Pointer[error]
	running       atomic.Int64  // calls in progress
	gone          chan struct{} // closed when the connection has ended

	mu    sync.Mutex // guards calls
	calls map[uint64]*call
}

// admit starts to serve a connection, unless there are too many.
func (s *Server) admit(raw net.Conn) {
	c := &serverConn{server: s, raw: raw, gone: make(chan struct{}), calls: make(map[uint64]*call)}
	s.mu.Lock()
	over := s.closed || s.draining
	full := len(s.conns) >= s.cfg.MaxConns || s.handshake >= s.cfg.MaxHandshakes
	if !over && !full {
		s.conns[c] = struct{}{}
		s.open.Add(1)
		s.handshake++
		s.wg.Add(1)
		go c.serve()
	}
	s.mu.Unlock()
	if over || full {
		_ = raw.Close()
	}
	if full && !over {
		s.counters.overLimit.Add(1)
		if s.notices.Due("full") {
			s.cfg.Log.Warn("rpc: connection rejected; raise ServerConfig.MaxConns or MaxHandshakes", "node", s.cfg.ID,
				"address", raw.RemoteAddr(), "MaxConns", s.cfg.MaxConns, "MaxHandshakes", s.cfg.MaxHandshakes)
		}
	}
}

// cut closes the connection. The goroutine that serves it sees to the rest.
func (c *serverConn) cut(reason error) {
	c.reason.CompareAndSwap(nil, &reason)
	_ = c.raw.Close()
}

func (c *serverConn) serve() {
	s := c.server
	defer s.wg.Done()
	defer close(c.gone)
	timer := time.AfterFunc(s.cfg.HandshakeTimeout, func() { c.cut(errHandshake) })
	reader, err := c.handshake()
	timer.Stop()
	s.mu.Lock()
	s.handshake--
	c.handshakeDone = err == nil
	if err == nil && s.draining {
		c.out.pushNote(kindGoAway, note{})
	}
	s.mu.Unlock()
	if err == nil {
		s.counters.accepted.Add(1)
		err = c.read(reader)
	}
	if reason := c.reason.Load(); reason != nil {
		err = *reason
	}
	s.counters.count(err)
	level := slog.LevelDebug
	host, _, _ := net.SplitHostPort(fmt.Sprint(c.raw.RemoteAddr()))
	if !diagnose.HungUp(err) && !errors.Is(err, net.ErrClosed) && s.notices.Due(host+" "+string(c.from)) {
		level = slog.LevelWarn
	}
	s.cfg.Log.Log(s.ctx, level, "rpc: connection ended", "peer", c.from, "address", c.raw.RemoteAddr(), "error", err)
	c.end(fmt.Errorf("rpc: connection ended: %w", err))
	s.mu.Lock()
	delete(s.conns, c)
	s.open.Add(-1)
	s.mu.Unlock()
}

// end ends every call, except at-most-once calls, for which the client will ask again. These end with the server.
func (c *serverConn) end(err error) {
	_ = c.raw.Close()
	c.out.close(err)
	c.mu.Lock()
	calls := c.calls
	c.calls = nil
	c.mu.Unlock()
	for _, each := range calls {
		if each.stream != nil {
			each.stream.finish(context.Canceled)
		}
		if each.tag.session == 0 {
			each.cancel(context.Canceled)
			continue
		}
		stop := context.AfterFunc(c.server.ctx, func() { each.cancel(context.Canceled) })
		each.AfterFunc(func() { stop() })
	}
}

// handshake reads the id of the node that connects, and accepts it or answers with the reason of the rejection.
func (c *serverConn) handshake() (*frame.Reader, error) {
	cfg := &c.server.cfg
	c.conn = c.raw
	if cfg.TLS != nil {
		shown := cfg.TLS.Expires()
		secure := tls.Server(c.raw, cfg.TLS.ServerTLS())
		if err := secure.HandshakeContext(c.server.ctx); err != nil {
			return nil, fmt.Errorf("%w: %w", errTLS, c.explain(err))
		}
		c.conn, c.ends, c.shown = secure, secure.ConnectionState().PeerCertificates[0].NotAfter, shown
	}
	c.out.to, c.out.fail, c.out.wg, c.out.most = c.conn, c.cut, &c.server.wg, cfg.QueueBytes
	reader := &frame.Reader{From: c, Limit: maxHello, What: "rpc frame"}
	k, body, err := reader.Next()
	if err != nil {
		return nil, c.explain(err)
	}
	if k != kindHello {
		return nil, fmt.Errorf("%w: kind %d in place of hello", errProtocol, k)
	}
	h, err := decodeHello(body)
	if err != nil {
		if rejection := diagnose.RefuseTCP(body); rejection != nil {
			_, _ = c.conn.Write(rejection)
			err = fmt.Errorf("%w: a node of package tcp", err)
		}
		return nil, err
	}
	w := welcome{settings: ownSettings(cfg.MaxMessage, cfg.IdleTimeout, cfg.Compress)}
	c.out.compress = cfg.Compress && h.features&hasCompress != 0
	if exposed := exposure.CheckConn(c.conn); exposed != nil && cfg.localOnly() {
		err = exposed
	} else if h.to != "" && h.to != cfg.ID {
		err = fmt.Errorf("%w: this is %q, not %q", errElsewhere, cfg.ID, h.to)
	} else if secure, ok := c.conn.(*tls.Conn); ok {
		err = transport.CheckPeer(secure.ConnectionState(), h.from)
	}
	if err == nil {
		err = h.check("client")
	}
	if err == nil {
		err = c.markAwaited()
	}
	if err != nil {
		w = welcome{rejection: wire.Clip(err.Error(), maxHello/2), code: Failed}
	}
	c.from, c.most, c.sign, c.signed = h.from, h.largest(cfg.MaxMessage), h.idle/beats, time.Now()
	c.pulse.maxBeats = beats
	if _, werr := c.conn.Write(frame.New(kindWelcome, w.encode())); err == nil {
		err = werr
	}
	reader.Limit, reader.Skim = cfg.MaxMessage+maxOverhead, maxVarint
	return reader, err
}

// markAwaited makes Shutdown wait for the connection, or returns an error if it is too late for that. It must come before
// the welcome, because the client sends requests as soon as it has read the welcome.
func (c *serverConn) markAwaited() error {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	if c.server.parting {
		return fmt.Errorf("the server is shutting down: %w", coterie.ErrClosed)
	}
	c.awaited = true
	return nil
}

// explain names the mistake if only one side uses TLS, and tells it to the client, which understands a plain frame.
func (c *serverConn) explain(err error) error {
	mistake := diagnose.OneSidedTLS(err)
	if mistake == nil {
		return err
	}
	rejection := welcome{rejection: "TLS is on one side only: enable TLS on both sides or on neither", code: Failed}
	_, _ = c.raw.Write(frame.New(kindWelcome, rejection.encode()))
	return fmt.Errorf("%w: %w", err, mistake)
}

// Read reads from the connection, and records the time as a sign of life of the client. While much data comes over a
// slow link, Read sends signs of life without a ping, because the client's ping waits behind megabytes in flight.
func (c *serverConn) Read(b []byte) (int, error) {
	n, err := c.conn.Read(b)
	if !c.ends.IsZero() && time.Now().After(c.ends) {
		return 0, fmt.Errorf("%w at %s", errExpired, c.ends.UTC().Format(time.RFC3339)) // data that came after it is dropped
	}
	c.pulse.hear()
	if c.inside && c.sign > 0 {
		c.sendKeepAlive(time.Now())
	}
	c.inside = true
	return n, err
}

func (c *serverConn) sendKeepAlive(now time.Time) {
	if now.Sub(c.signed) >= c.sign {
		c.signed = now
		c.out.pushNote(kindPong, note{})
	}
}

// read takes frames until the connection ends.
func (c *serverConn) read(reader *frame.Reader) error {
	if id := c.server.cfg.TLS; id != nil {
		defer id.AfterRevoked(c.conn.(*tls.Conn).ConnectionState(), c.cut)()
	}
	var now time.Time
	for {
		fresh := !reader.Buffered()
		if fresh {
			c.out.awaitRoom(c.server.cfg.QueueBytes)
		}
		c.inside = false
		k, body, err := nextFrame(reader, c.out.compress)
		if err != nil {
			if err = c.skipped(err); err != nil {
				return err
			}
			continue
		}
		if fresh {
			now = time.Now() // once for all frames of one read
			c.sendKeepAlive(now)
		}
		switch k {
		case kindRequest:
			err = c.request(body, now)
		case kindCancel, kindEnd:
			err = c.note(k, body)
		case kindCredit:
			err = c.note(k, body)
		case kindMessage:
			err = c.message(body)
		case kindToken:
			err = c.slots.change(body)
		case kindPing:
			c.out.pushNote(kindPong, note{})
		default:
			err = fmt.Errorf("%w: kind %d", errProtocol, k)
		}
		if err != nil {
			return err
		}
	}
}

// skipped rejects the call, and no other, whose request or message was over the limit. Only a faulty client sends one,
// because the welcome states ServerConfig.MaxMessage.
func (c *serverConn) skipped(err error) error {
	id, large := skippedCall(err, "message")
	if large == nil {
		return err
	}
	c.server.counters.tooLarge.Add(1)
	if each := c.lookup(id); each == nil {
		large.NotRun = true
		c.reject(id, large)
	} else if each.stream != nil {
		each.stream.finish(large)
	}
	return nil
}

// request starts a call. An error means that the client broke the protocol.
func (c *serverConn) request(body []byte, now time.Time) error {
	var q request
	if err := q.decode(body); err != nil {
		return err
	}
	if q.slot != 0 {
		q.token = c.slots.get(q.slot)
	}
	each, failure := c.server.newCall(&q, c, now)
	if failure != nil {
		c.reject(q.id, failure)
		return nil
	}
	each.peer, each.verified = c.from, c.server.cfg.TLS != nil
	if q.window > 0 {
		cfg := &c.server.cfg
		each.stream = newStream(each, q.id, &c.out, c.most, cfg.Window, int(min(q.window, 1<<30)))
		each.stream.forms = q.forms
	}
	c.mu.Lock()
	if c.calls[q.id] != nil {
		c.mu.Unlock()
		return fmt.Errorf("%w: call %d is in progress", errProtocol, q.id)
	}
	c.calls[q.id] = each
	c.mu.Unlock()
	c.running.Add(1)
	if failure := c.server.start(each); failure != nil {
		c.forget(each)
		c.reject(q.id, failure)
		return nil
	}
	if each.stream != nil {
		c.out.pushNote(kindCredit, note{q.id, uint64(c.server.cfg.Window)})
	}
	return nil
}

// reject answers a call that does not run.
func (c *serverConn) reject(id uint64, failure *Error) {
	p := response{id: id, err: failure}
	_ = c.out.push(kindResponse, p.appendHead(nil), nil, 0, behind)
}

func (c *serverConn) lookup(id uint64) *call {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.calls[id]
}

// note handles a message about a running call, and ignores it if the call has ended meanwhile.
func (c *serverConn) note(k kind, body []byte) error {
	n, err := decodeNote(body, k == kindCredit)
	if err != nil {
		return err
	}
	each := c.lookup(n.id)
	switch {
	case each == nil:
		return nil
	case k == kindCancel:
		c.server.counters.canceled.Add(1)
		each.cancel(context.Canceled)
		return nil
	case each.stream == nil:
		return fmt.Errorf("%w: kind %d for call %d, which is no stream", errProtocol, k, n.id)
	case k == kindCredit:
		return each.stream.addCredit(n.amount)
	}
	each.stream.end()
	return nil
}

func (c *serverConn) message(body []byte) error {
	id, payload, err := decodeMessage(body)
	if err != nil {
		return err
	}
	each := c.lookup(id)
	switch {
	case each == nil:
		return nil
	case each.stream == nil:
		return fmt.Errorf("%w: message for call %d, which is no stream", errProtocol, id)
	case len(payload) > c.server.cfg.MaxMessage:
		c.server.counters.tooLarge.Add(1)
		each.stream.finish(tooLarge("message", len(payload), c.server.cfg.MaxMessage))
		return nil
	}
	return each.stream.deliver(payload)
}

// forget removes a call from the connection.
func (c *serverConn) forget(each *call) (others bool) {
	c.mu.Lock()
	delete(c.calls, each.id)
	c.mu.Unlock()
	return c.running.Add(-1) > 0
}

func (c *serverConn) quiet(each *call) { c.forget(each) }

func (c *serverConn) answer(each *call, buf []byte, failure *Error, payload []byte) []byte {
	if each.stream != nil {
		each.stream.finish(nil)
	}
	by := inline
	if c.forget(each) {
		by = crowded
	}
	if len(payload) > c.most && failure == nil {
		failure = tooLarge("answer", len(payload), c.most)
	}
	p := response{id: each.id, err: failure}
	var small [16]byte
	head := small[:0]
	if failure == nil {
		head = append(wire.AppendUvarint(head, p.id), 0)
	} else {
		head, payload = p.appendHead(nil), nil
	}
	if each.sent != nil {
		c.out.pushShared(kindResponse, head, payload)
		c.out.afterWrite(each.sent)
		return buf
	}
	_ = c.out.push(kindResponse, head, payload, 0, by) // if the connection is broken the client knows
	if cap(payload) > cap(buf) && failure == nil && each.stream == nil && each.tag.session == 0 {
		return payload // the buffer has grown
	}
	return buf
}
