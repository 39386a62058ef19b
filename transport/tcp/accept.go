package tcp

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/internal/diagnose"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// inbound is a connection from another node. It receives payloads, and sends only the welcome and pongs.
type inbound struct {
	raw    net.Conn
	conn   net.Conn  // raw, or TLS over it
	ends   time.Time // end of the peer's certificate; zero without TLS
	ownEnd time.Time // end of the certificate that this node has shown; zero without TLS
	reader *frame.Reader
	from   coterie.NodeID        // the peer; empty until it is admitted
	reason atomic.Pointer[error] // why cut has closed the connection
	done   chan struct{}         // closed when nothing more will be read from it

	processes lineage  // the processes that pings have shown under this name; used by the goroutine that serves the connection
	rival     net.Addr // address of the connection that this one replaced, if any
}

// cut closes the connection. The goroutine that serves it sees to the rest.
func (in *inbound) cut(reason error) {
	in.reason.CompareAndSwap(nil, &reason)
	_ = in.raw.Close()
}

// why is the reason for which the connection was cut, else err.
func (in *inbound) why(err error) error {
	if reason := in.reason.Load(); reason != nil {
		return *reason
	}
	return err
}

func isClosed(err error) bool { return errors.Is(err, net.ErrClosed) }

// accept admits connections until the listener is closed.
func (t *Transport) accept() {
	defer t.wg.Done()
	pauses, failures := backoff.Policy{First: 5 * time.Millisecond, Longest: time.Second}, 0
	for {
		raw, err := t.listener.Accept()
		switch {
		case err == nil:
			failures = 0
			t.admit(raw)
		case t.ctx.Err() != nil:
			return
		default:
			// Most likely there is no file descriptor left. Those that end will make room; to spin until then helps
			// nobody.
			pause := pauses.Pause(failures)
			failures++
			if t.notices.Due("accept") {
				t.cfg.Log.Warn("tcp: accept", "node", t.cfg.ID, "error", err, "retry", pause)
			}
			if backoff.Sleep(t.ctx, pause) != nil {
				return
			}
		}
	}
}

// admit starts to serve a connection. When too many connections have not finished their handshake, admit closes the
// oldest, because it is the least likely to finish. Silent connections therefore do not lock the peers out.
func (t *Transport) admit(raw net.Conn) {
	in := &inbound{raw: raw, done: make(chan struct{})}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		_ = raw.Close()
		return
	}
	if len(t.handshaking) >= t.cfg.MaxHandshakes {
		t.handshaking[0].cut(errOverLimit)
		t.handshaking = slices.Delete(t.handshaking, 0, 1)
	}
	t.handshaking = append(t.handshaking, in)
	t.wg.Add(1)
	go t.serve(in)
}

// serve does the handshake on a connection, and reads from it until it ends.
func (t *Transport) serve(in *inbound) {
	defer t.wg.Done()
	defer func() { _ = in.raw.Close() }()
	before, err := t.handshake(in)
	if before != nil {
		// Its goroutine may be calling the handler still, and a peer has one at a time.
		<-before.done
		in.processes, in.rival = before.processes, before.raw.RemoteAddr()
	}
	switch {
	case errors.Is(err, errAskedForID):
	case err != nil:
		err = in.why(err)
		t.counters.countHandshake(err)
		t.log("tcp: connection rejected", in, err)
	default:
		t.counters.accepted.Add(1)
		t.log("tcp: accepted", in, nil)
		if p := (*t.peers.Load())[in.from]; p != nil {
			p.mu.Lock()
			p.hurry() // it is there again
			p.mu.Unlock()
		}
		err = in.why(t.read(in))
		t.counters.countStream(err)
		t.log("tcp: disconnected", in, err)
	}
	t.mu.Lock()
	last := t.inbound[in.from] == in
	if last {
		delete(t.inbound, in.from)
	}
	last = last && !t.closed
	t.mu.Unlock()
	if last {
		t.watch.Deliver(in.from, transport.PeerClosed)
	}
	close(in.done)
}

// log writes at level Warn why a connection was rejected or cut off, rarely for one peer or address.
func (t *Transport) log(what string, in *inbound, err error) {
	level := slog.LevelDebug
	if err != nil && !diagnose.HungUp(err) && !errors.Is(err, errRenewed) {
		subject := string(in.from)
		if subject == "" {
			subject, _, _ = net.SplitHostPort(fmt.Sprint(in.raw.RemoteAddr()))
		}
		if t.notices.Due(what + subject) {
			level = slog.LevelWarn
		}
	}
	t.cfg.Log.Log(t.ctx, level, what, "node", t.cfg.ID, "peer", in.from, "address", in.raw.RemoteAddr(), "error", err)
}

// handshake reads the id of the node that connects, and registers the connection if it is permitted. before is the
// connection that it replaces.
func (t *Transport) handshake(in *inbound) (before *inbound, err error) {
	defer func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.finishHandshake(in)
	}()
	_ = in.raw.SetDeadline(time.Now().Add(t.cfg.HandshakeTimeout))
	in.conn = in.raw
	if t.cfg.TLS != nil {
		in.ownEnd = t.cfg.TLS.Expires()
		secure := tls.Server(in.raw, t.cfg.TLS.ServerTLS())
		if err := secure.HandshakeContext(t.ctx); err != nil {
			return nil, fmt.Errorf("%w: %w", errTLS, in.explain(err))
		}
		in.conn, in.ends = secure, secure.ConnectionState().PeerCertificates[0].NotAfter
	}
	in.reader = newReader(in.conn, maxHello)
	kind, payload, err := in.reader.Next()
	if err != nil {
		return nil, in.explain(err)
	}
	if kind != kindHello {
		return nil, fmt.Errorf("%w: kind %d in place of hello", frame.ErrBad, kind)
	}
	h, err := decodeHello(payload)
	if err != nil {
		if rejection := diagnose.RefuseRPC(payload); rejection != nil {
			_, _ = in.conn.Write(rejection)
			err = fmt.Errorf("%w: a client of package rpc", err)
		}
		return nil, err
	}
	err = cmp.Or(t.cfg.checkConn(in.conn), t.checkName(in.conn, h.from))
	if err == nil {
		before, err = t.register(in, h)
	}
	var response welcome
	if err != nil {
		response.rejection = wire.Clip(err.Error(), maxHello/2) // it may list all names of a certificate
	}
	if _, werr := in.conn.Write(frame.New(kindWelcome, response.encode())); err == nil && werr != nil {
		err = werr
	}
	return before, err
}

// checkName returns an error if a connection has TLS, and the client's certificate does not name the node.
func (t *Transport) checkName(conn net.Conn, from coterie.NodeID) error {
	secure, ok := conn.(*tls.Conn)
	if !ok || t.cfg.InsecureSkipNameCheck {
		return nil
	}
	err := transport.CheckPeer(secure.ConnectionState(), from)
	if err != nil && t.cfg.TLS == nil {
		// The remedy comes first, because the peer gets only the beginning of a long text.
		return fmt.Errorf("the Listener of %s has its own TLS; if the nodes share a certificate, set tcp.Config.InsecureSkipNameCheck: %w",
			t.cfg.ID, err)
	}
	return err
}

// explain names the mistake if only one side uses TLS, and tells it to the other side, which understands a plain frame.
func (in *inbound) explain(err error) error {
	mistake := diagnose.OneSidedTLS(err)
	if mistake == nil {
		return err
	}
	_, _ = in.raw.Write(frame.New(kindWelcome, welcome{"TLS is on one side only: enable TLS on both sides or on neither"}.encode()))
	return fmt.Errorf("%w: %w", err, mistake)
}

// finishHandshake removes a connection from the list of unfinished handshakes. The caller holds t.mu.
func (t *Transport) finishHandshake(in *inbound) {
	t.handshaking = slices.DeleteFunc(t.handshaking, func(other *inbound) bool { return other == in })
}

// register lets a connection in, or says why not. A peer has one connection to this node, the newest: if the one
// before seems to be alive here, that may be all there is of it.
func (t *Transport) register(in *inbound, h hello) (before *inbound, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, coterie.ErrClosed
	}
	if err := in.why(nil); err != nil {
		return nil, err // admit has closed it, so it must not replace a working connection
	}
	if h.to != t.cfg.ID {
		return nil, elsewhere(t.cfg.ID, h.to)
	}
	if !t.accepts(h.from) {
		return nil, fmt.Errorf("%s: %w of %s; add it there with SetPeer, or set tcp.Config.AcceptUnknown", h.from, errStranger, t.cfg.ID)
	}
	before = t.inbound[h.from]
	if before == nil && len(t.inbound) >= t.cfg.MaxConns {
		return nil, fmt.Errorf("%w: %d, the limit of Config.MaxConns at %s", errOverLimit, len(t.inbound), t.cfg.ID)
	}
	if before != nil {
		reason := errReplaced
		if in.ends.After(before.ends) || in.ownEnd.After(before.ownEnd) {
			reason = errRenewed
		}
		before.cut(reason)
		t.counters.replaced.Add(1)
	}
	// The peer writes payloads as soon as it has the welcome. They would be lost if admit could still close the connection.
	t.finishHandshake(in)
	in.from = h.from
	t.inbound[h.from] = in
	return before, nil
}

// read passes a peer's messages to the handler until the connection ends.
func (t *Transport) read(in *inbound) error {
	if id := t.cfg.TLS; id != nil {
		defer id.AfterRevoked(in.conn.(*tls.Conn).ConnectionState(), in.cut)()
	}
	source := &intake{in: in, t: t, signed: time.Now()}
	defer source.count()
	in.reader.Limit, in.reader.Skim = t.cfg.MaxPayload, 1
	in.reader.From = source
	_ = in.raw.SetDeadline(time.Time{})
	for {
		kind, payload, err := in.reader.Next()
		if err != nil {
			if skipped := (*frame.SkippedError)(nil); errors.As(err, &skipped) && skipped.Kind == kindData {
				t.counters.tooLarge.Add(1)
				t.log("tcp: payload over Config.MaxPayload dropped", in, err)
				continue
			}
			return err
		}
		switch kind {
		case kindData:
			source.payloads++
			source.bytes += uint64(len(payload))
			if !t.inlet.Deliver(in.from, payload) {
				t.dropUnhandled(in)
			}
		case kindPing:
			process, err := processOf(payload)
			if err != nil {
				return err
			}
			if err := source.sign(time.Now(), t.answer(in, process)); err != nil {
				return err
			}
		default:
			return fmt.Errorf("%w: kind %d out of place", frame.ErrBad, kind)
		}
	}
}

// dropUnhandled counts a payload that found no handler.
func (t *Transport) dropUnhandled(in *inbound) {
	total := t.counters.unhandled.Add(1)
	if t.unhandled.Due() {
		t.cfg.Log.Warn("tcp: payloads are dropped, because Receive has set no handler", "node", t.cfg.ID, "peer", in.from, "total", total)
	}
}

// intake is the reader below a peer's frameReader. It fails after a silence of the peer. It adds up the received
// messages between two reads, because a shared counter touched at every small message costs as much as the message.
type intake struct {
	in       *inbound
	t        *Transport
	deadline time.Time // set last
	signed   time.Time // when the peer last got a sign of life
	payloads uint64    // the payloads that the metrics do not count yet
	bytes    uint64    // the size of those payloads
}

// Read moves the deadline if it was last moved a while ago. While much data comes over a slow link, Read sends signs of
// life without a ping, because the peer's ping waits behind megabytes in flight.
func (i *intake) Read(b []byte) (int, error) {
	i.count()
	now, timeout := time.Now(), i.t.cfg.IdleTimeout
	if latest := now.Add(timeout); latest.Sub(i.deadline) > timeout/16 {
		i.deadline = latest
		_ = i.in.raw.SetReadDeadline(latest)
	}
	if now.Sub(i.signed) > signInterval(i.t.cfg.IdleTimeout) {
		if err := i.sign(now, pong{}); err != nil {
			return 0, err
		}
	}
	n, err := i.in.conn.Read(b)
	if ends := i.in.ends; !ends.IsZero() && time.Now().After(ends) {
		return 0, fmt.Errorf("%w at %s", errExpired, ends.UTC().Format(time.RFC3339)) // data that came after it is dropped
	}
	return n, err
}

// sign sends a pong.
func (i *intake) sign(now time.Time, response pong) error {
	i.signed = now
	_ = i.in.raw.SetWriteDeadline(now.Add(i.t.cfg.IdleTimeout))
	_, err := i.in.conn.Write(response.frame())
	return err
}

func (i *intake) count() {
	if i.payloads > 0 {
		i.t.counters.received.Add(i.payloads)
		i.t.counters.receivedBytes.Add(i.bytes)
		i.payloads, i.bytes = 0, 0
	}
}
