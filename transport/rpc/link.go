package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/transport/internal/diagnose"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// connLink carries calls over connections, and makes them when they are needed. Small calls have a connection of their
// own. They would wait behind large messages on a shared one.
type connLink struct {
	core         *clientCore
	wg           sync.WaitGroup
	small, large lane

	waiters sync.Pool // holds *waiter

	mu     sync.Mutex // guards the fields below
	conns  map[*clientConn]struct{}
	back   chan struct{} // closed when a connection is made; nil if no call waits for that
	closed bool

	watch  sync.Once                 // starts the goroutine that warns of the client's certificate
	lost   atomic.Pointer[time.Time] // since when the server is out of reach; nil if it is not known to be
	notice notice.Limiter
}

// lane is one of the connections of a connLink, with its later replacements.
type lane struct {
	live       atomic.Pointer[clientConn] // takes new calls; nil if there is none
	dialing    *dialing                   // nil if no goroutine dials; guarded by connLink.mu
	rejections atomic.Pointer[rejections] // nil after a dial that succeeded
	spared     atomic.Pointer[time.Time]  // when the server had no room for one more connection; nil if it had
}

// largeMessage is the size in bytes from which a message goes by the large lane. On a link of 2 MB/s it takes 8 ms.
const largeMessage = 16 << 10

// spare is how long a client uses the other lane after the server had no room for a second connection.
const spare = time.Minute

// connected returns a channel that is closed when there is a connection.
func (l *connLink) connected() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	back := l.back
	if back == nil {
		back = make(chan struct{})
		if l.small.live.Load() != nil || l.large.live.Load() != nil {
			close(back)
		} else {
			l.back = back
		}
	}
	return back
}

// conn returns the connection for a call. A server that has room for one connection gets no second.
func (l *connLink) conn(ctx context.Context, q *request) (*clientConn, error) {
	on, other := &l.small, &l.large
	large := len(q.payload) >= largeMessage || q.window > 0 || q.large != nil && q.large.Load()
	// The lanes trade places while a long response has taken the small lane.
	if blocked := on.live.Load().occupied() && !other.live.Load().occupied(); large != blocked {
		on, other = other, on
	}
	if c := on.live.Load(); c != nil {
		return c, nil
	}
	second := other.live.Load()
	if since := on.spared.Load(); second != nil && since != nil && time.Since(*since) < spare {
		return second, nil
	}
	c, err := l.connAfterBackoff(ctx, on)
	if err == nil || second == nil || ctx.Err() != nil || errors.Is(err, coterie.ErrClosed) {
		return c, err
	}
	on.spared.Store(new(time.Now()))
	return second, nil
}

// dialing is an attempt to connect that calls wait for.
type dialing struct {
	done chan struct{}
	conn *clientConn
	err  error
}

func newConnLink(c *clientCore) *connLink {
	return &connLink{core: c, conns: make(map[*clientConn]struct{})}
}

func (l *connLink) close() {
	l.mu.Lock()
	l.closed = true
	conns := make([]*clientConn, 0, len(l.conns))
	for c := range l.conns {
		conns = append(conns, c)
	}
	l.mu.Unlock()
	l.core.cancel()
	defer l.wg.Wait()
	catch.Each(conns, func(c *clientConn) { c.end(coterie.ErrClosed) }) // a function of WatchStream may panic
}

// connOf returns the connection of a lane that takes calls.
func (l *connLink) connOf(ctx context.Context, on *lane) (*clientConn, error) {
	if c := on.live.Load(); c != nil {
		return c, nil
	}
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil, fmt.Errorf("rpc: client: %w", coterie.ErrClosed)
	}
	if c := on.live.Load(); c != nil {
		l.mu.Unlock()
		return c, nil
	}
	d := on.dialing
	if d == nil {
		d = &dialing{done: make(chan struct{})}
		on.dialing = d
		l.wg.Add(1)
		go l.dial(on, d)
	}
	l.mu.Unlock()
	select {
	case <-d.done:
		return d.conn, d.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, ctx.Err())
	}
}

// dial connects, for all the calls that wait.
func (l *connLink) dial(on *lane, d *dialing) {
	defer l.wg.Done()
	ctx, cancel := context.WithTimeout(l.core.ctx, l.core.cfg.DialTimeout)
	defer cancel()
	l.core.dials.Add(1)
	conn, reader, err := l.connect(ctx, on)
	if err != nil {
		l.logFailure(err)
	} else {
		l.logConnected(conn.raw.RemoteAddr())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	defer close(d.done)
	on.dialing = nil
	switch {
	case l.closed:
		if err == nil {
			_ = conn.raw.Close()
		}
		d.err = fmt.Errorf("rpc: client: %w", coterie.ErrClosed)
	case err != nil:
		l.core.dialErrors.Add(1)
		d.err = fmt.Errorf("%w: %w", ErrUnreachable, err)
		on.rejected(d.err)
	default:
		on.rejections.Store(nil)
		d.conn = conn
		l.conns[conn] = struct{}{}
		on.live.Store(conn)
		if l.back != nil {
			close(l.back)
			l.back = nil
		}
		l.wg.Add(2)
		go conn.read(reader)
		go conn.keep()
	}
}

func (l *connLink) connect(ctx context.Context, on *lane) (*clientConn, *frame.Reader, error) {
	cfg := &l.core.cfg
	if cfg.TLS != nil {
		if err := cfg.TLS.Check(cfg.ID); err != nil {
			return nil, nil, err // more exact than the server's error for an expired certificate
		}
	}
	raw, err := cfg.Dial(ctx)
	if err != nil {
		return nil, nil, err
	}
	if err := exposure.CheckConn(raw); err != nil && cfg.localOnly() {
		_ = raw.Close()
		return nil, nil, err
	}
	c := &clientConn{link: l, lane: on, raw: raw, calls: make(map[uint64]*waiter), done: make(chan struct{})}
	reader := &frame.Reader{Limit: maxHello, What: "rpc frame"}
	c.conn = &heardConn{Conn: raw, client: c, frames: reader}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	if cfg.TLS != nil {
		c.shown = cfg.TLS.Expires()
		secure := tls.Client(c.conn, cfg.TLS.ClientTLS(cfg.Peer))
		if err = secure.HandshakeContext(ctx); err == nil {
			c.ends = secure.ConnectionState().PeerCertificates[0].NotAfter
		}
		c.conn = secure
	}
	c.out.to, c.out.fail, c.out.wg, c.out.most = c.conn, c.end, &l.wg, cfg.QueueBytes
	reader.From = c.conn
	if err == nil {
		err = c.handshake(reader)
	}
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		_ = raw.Close()
		if ctx.Err() != nil {
			err = fmt.Errorf("%w: %w", ctx.Err(), err)
		}
		return nil, nil, diagnose.Dialled(err)
	}
	reader.Limit, reader.Skim = cfg.MaxMessage+maxOverhead, maxVarint
	return c, reader, nil
}

// waiter is a call that waits for its response.
type waiter struct {
	done   chan struct{} // has capacity 1; signals that the fields below are set
	reply  response
	err    error // in place of a response
	stream *stream
	size   int64

	head []byte // a buffer
}

// waiter returns a waiter that is used again. Each link has its own: a channel must not leave a synctest bubble.
func (l *connLink) waiter() *waiter {
	if w, ok := l.waiters.Get().(*waiter); ok {
		return w
	}
	return &waiter{done: make(chan struct{}, 1)}
}

func (l *connLink) recycle(w *waiter) {
	w.reply, w.err, w.stream, w.size = response{}, nil, nil, 0
	if cap(w.head) <= 1<<10 {
		l.waiters.Put(w)
	}
}

// maxInline is the number of unread bytes up to which a caller writes its request itself. The buffers of a connection
// hold that many bytes, so the write does not block even if the server is slow.
const maxInline = 32 << 10

// pause waits before a call tries one more connection. The second one comes at once, because the first may just have
// ended. If a server completes the handshake and then closes each connection, the pauses before the next attempt grow.
func (l *connLink) pause(ctx context.Context, again int) error {
	if again < 2 {
		return nil
	}
	cfg := &l.core.cfg
	timer := time.NewTimer(cfg.pauses().Pause(again - 2))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-l.core.ctx.Done(): // conn says so
	case <-ctx.Done():
		return fmt.Errorf("%w: connections end at once: %w", ErrUnreachable, ctx.Err())
	}
	return nil
}

// start sends a request; w then gets the response. An error means that nothing was sent. The contexts are as in link.call.
func (l *connLink) start(tryCtx, callCtx context.Context, q *request, w *waiter) (*clientConn, error) {
	for {
		c, err := l.offer(tryCtx, callCtx, q, w)
		if err == nil {
			return c, nil
		}
		if err := l.core.awaitRoom(tryCtx, err, &q.roomUntil); err != nil {
			return nil, err
		}
	}
}

// offer is start without a wait for room in the queue.
func (l *connLink) offer(tryCtx, callCtx context.Context, q *request, w *waiter) (*clientConn, error) {
	for again := 0; ; again++ {
		if err := l.pause(tryCtx, again); err != nil {
			return nil, err
		}
		c, err := l.conn(tryCtx, q)
		if err != nil {
			return nil, err
		}
		if len(q.payload) > c.most {
			return nil, fmt.Errorf("rpc: request of %d bytes, at most %d at the server: %w", len(q.payload), c.most, ErrTooLarge)
		}
		w.size = int64(len(q.payload)+len(q.token)) + messageOverhead
		id, n, err := c.register(w)
		if errors.Is(err, errAway) {
			c.leave()
			continue
		}
		if err != nil {
			return nil, err
		}
		q.id, q.conn, q.slot = id, c, slotOf(q.token)
		if deadline, ok := callCtx.Deadline(); ok {
			q.timeout = uint64(max(time.Until(deadline)/time.Microsecond, 1))
		}
		by := inline
		switch {
		case c.sent.Load() > maxInline:
			by = behind
		case n > 1:
			by = crowded
		}
		w.head = q.appendHead(w.head[:0])
		err = c.out.pushAs(q.slot, q.token, kindRequest, w.head, q.payload, l.core.cfg.QueueBytes, by)
		if err == nil {
			return c, nil
		}
		if c.take(id, unsent) == nil { // the connection has ended, and said so
			if w.stream != nil {
				return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
			}
			<-w.done
		}
		w.err = nil
		if errors.Is(err, coterie.ErrOverloaded) {
			return nil, &fullQueueError{&c.out, len(w.head) + len(q.payload)}
		}
		c.leave()
	}
}

func (l *connLink) call(tryCtx, callCtx context.Context, q *request) ([]byte, error) {
	w := l.waiter()
	c, err := l.start(tryCtx, callCtx, q, w)
	if err != nil {
		l.recycle(w)
		return nil, err
	}
	grace := callopt.GraceOf(tryCtx)
	if grace != nil && !c.graced.Load() {
		c.graced.Store(true)
	}
	select {
	case <-w.done:
	case <-tryCtx.Done():
		if grace != nil && c.awaitQueued(grace, w) {
			break
		}
		if c.take(q.id, givenUp) != nil {
			l.recycle(w)
			if callCtx.Err() != nil {
				c.out.pushNote(kindCancel, note{id: q.id})
			}
			return nil, fmt.Errorf("rpc: call %s: %w (%w)", q.method, tryCtx.Err(), coterie.ErrUnknownOutcome)
		}
		<-w.done
	}
	payload, failure, err := w.reply.payload, w.reply.err, w.err
	l.recycle(w)
	if large := len(payload) >= largeMessage; q.large != nil && q.large.Load() != large && err == nil {
		q.large.Store(large) // the next response is expected to be as large
	}
	if err != nil {
		return nil, err
	}
	if failure != nil {
		return nil, failure
	}
	return payload, nil
}

// open starts a stream. release gives it up if it has not ended.
func (l *connLink) open(ctx context.Context, m *clientMethod, f forms) (s *stream, release func(), err error) {
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}
	cfg := &l.core.cfg
	w := &waiter{stream: newStream(ctx, 0, nil, cfg.MaxMessage, cfg.Window, 0)}
	s = w.stream
	began := time.Now()
	m.running.Add(1)
	q := &request{method: m.name, trace: TraceOf(ctx), window: uint64(cfg.Window), forms: f}
	q.token, _ = callopt.TokenOf(ctx)
	c, err := l.start(ctx, ctx, q, w)
	if err != nil {
		m.running.Add(-1)
		m.observe(time.Since(began), true)
		return nil, nil, err
	}
	// No other code has the stream yet, and the goroutine that reads the connection takes its lock.
	s.mu.Lock()
	s.id, s.out, s.limit = q.id, &c.out, c.most
	s.mu.Unlock()
	giveUp := func() {
		if c.take(q.id, givenUp) != nil {
			c.out.pushNote(kindCancel, note{id: q.id})
			err := ctx.Err()
			if err == nil {
				err = context.Canceled
			}
			s.finish(err)
		}
	}
	stop := context.AfterFunc(ctx, giveUp)
	var once sync.Once
	return s, func() {
		once.Do(func() {
			defer func() { // a function of WatchStream may panic
				s.mu.Lock()
				failed := s.failureLocked() != nil
				s.mu.Unlock()
				m.running.Add(-1)
				m.observe(time.Since(began), failed)
			}()
			stop()
			giveUp()
		})
	}, nil
}
