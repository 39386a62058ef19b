package rpc

import (
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// clientConn is a connection to the server.
type clientConn struct {
	link  *connLink
	lane  *lane
	raw   net.Conn
	conn  net.Conn // raw, or TLS over it
	out   outbox
	pulse pulse
	ends  time.Time     // end of the server's certificate; zero without TLS
	shown time.Time     // end of the certificate that the client showed; zero without TLS
	most  int           // bytes of a request that both sides allow
	beat  time.Duration // between pings, so that neither side takes the other for dead
	sent  atomic.Int64  // bytes of requests that the server may not have read yet
	done  chan struct{} // closed when it has ended, and nothing more is written

	arrivals callopt.Arrivals // follows the frames that take several reads
	graced   atomic.Bool      // a call has had a callopt.Grace

	mu        sync.Mutex // guards the fields below
	calls     map[uint64]*waiter
	next      uint64
	answered  uint64 // the newest call that has got a response
	abandoned int64  // the bytes in sent that belong to abandoned calls
	until     uint64 // the newest abandoned call; a response to it or to a later call shows that the server has read them
	away      bool   // the connection takes no more calls
	beats     int    // the beats since the last call
	err       error  // why the connection ended
}

func (c *clientConn) handshake(reader *frame.Reader) error {
	cfg := &c.link.core.cfg
	own := ownSettings(cfg.MaxMessage, cfg.IdleTimeout, cfg.Compress)
	if _, err := c.conn.Write(frame.New(kindHello, hello{cfg.ID, cfg.Peer, own}.encode())); err != nil {
		return err
	}
	k, body, err := reader.Next()
	if err != nil {
		return err
	}
	if k != kindWelcome {
		return fmt.Errorf("%w: kind %d in place of welcome", errProtocol, k)
	}
	w, err := decodeWelcome(body)
	if err != nil {
		return err
	}
	if w.rejection != "" {
		return fmt.Errorf("rejected by the server: %q", w.rejection)
	}
	if err := w.check("server"); err != nil {
		return err
	}
	c.most = w.largest(cfg.MaxMessage)
	c.out.compress = cfg.Compress && w.features&hasCompress != 0
	c.beat = min(cfg.IdleTimeout, w.idle) / beats
	c.pulse.maxBeats = beatsIn(cfg.IdleTimeout, c.beat)
	return nil
}

// errAway is a connection that takes no more calls.
var errAway = errors.New("rpc: connection takes no more calls")

// register gives a call its number, and returns the number of calls in flight, this one included.
func (c *clientConn) register(w *waiter) (id uint64, n int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.err != nil || c.away:
		return 0, 0, errAway
	case len(c.calls) >= c.link.core.cfg.MaxCalls:
		return 0, 0, fmt.Errorf("rpc: %d calls in progress: %w", len(c.calls), coterie.ErrOverloaded)
	}
	c.next++
	c.calls[c.next] = w
	c.sent.Add(w.size)
	return c.next, len(c.calls), nil
}

// errBroken is the error of the calls in progress when their connection ends.
var errBroken = errors.New("the connection broke before the response came")

// taking is why a call is taken off a connection.
type taking uint8

const (
	answered taking = iota
	unsent
	givenUp // while its request may be anywhere
)

// take takes a call off the connection, nil if it is not there any more.
func (c *clientConn) take(id uint64, why taking) *waiter {
	read := int64(0)
	c.mu.Lock()
	w := c.calls[id]
	delete(c.calls, id)
	switch {
	case w == nil:
	case why == givenUp:
		c.abandoned, c.until = c.abandoned+w.size, max(c.until, id)
	default:
		read = w.size
	}
	if why == answered {
		c.answered = max(c.answered, id)
	}
	if why == answered && id >= c.until {
		read, c.abandoned, c.until = read+c.abandoned, 0, 0
	}
	last := c.away && len(c.calls) == 0
	c.mu.Unlock()
	if read != 0 {
		c.sent.Add(-read)
	}
	if last {
		c.end(errAway)
	}
	return w
}

// read takes frames until the connection ends.
func (c *clientConn) read(reader *frame.Reader) {
	defer c.link.wg.Done()
	if id := c.link.core.cfg.TLS; id != nil {
		defer id.AfterRevoked(c.conn.(*tls.Conn).ConnectionState(), c.end)()
	}
	for {
		k, body, err := nextFrame(reader, c.out.compress)
		c.arrivals.Complete()
		if err == nil {
			err = c.frame(k, body)
		} else {
			err = c.skipped(err)
		}
		if err != nil {
			c.end(err)
			return
		}
	}
}

// skipped ends the call, and no other, whose response or message was over the limit. Only a faulty server sends one,
// because the hello states ClientConfig.MaxMessage.
func (c *clientConn) skipped(err error) error {
	id, large := skippedCall(err, "answer")
	if large == nil {
		return err
	}
	w := c.take(id, answered)
	switch {
	case w == nil:
	case w.stream == nil:
		w.reply = response{id: id, err: large}
		w.done <- struct{}{}
	default:
		c.out.pushNote(kindCancel, note{id: id})
		w.stream.finish(large)
	}
	return nil
}

func (c *clientConn) frame(k kind, body []byte) error {
	switch k {
	case kindResponse:
		return c.response(body)
	case kindMessage:
		id, payload, err := decodeMessage(body)
		if err != nil {
			return err
		}
		if s := c.stream(id); s != nil {
			return s.deliver(payload)
		}
	case kindCredit:
		n, err := decodeNote(body, true)
		if err != nil {
			return err
		}
		if s := c.stream(n.id); s != nil {
			return s.addCredit(n.amount)
		}
	case kindGoAway:
		c.leave()
		c.mu.Lock()
		c.away = true
		last := len(c.calls) == 0
		c.mu.Unlock()
		if last {
			return errAway
		}
	case kindPong: // the server reads
		c.out.moved.Add(1)
	default:
		return fmt.Errorf("%w: kind %d", errProtocol, k)
	}
	return nil
}

func (c *clientConn) stream(id uint64) *stream {
	c.mu.Lock()
	defer c.mu.Unlock()
	if w := c.calls[id]; w != nil {
		return w.stream
	}
	return nil
}

func (c *clientConn) response(body []byte) error {
	var p response
	if err := p.decode(body); err != nil {
		return err
	}
	w := c.take(p.id, answered)
	switch {
	case w == nil: // given up meanwhile
	case w.stream == nil:
		w.reply = p
		w.done <- struct{}{}
	case p.err != nil:
		w.stream.finish(p.err)
	default:
		w.stream.end()
		w.stream.finish(nil)
	}
	return nil
}

// leave makes new calls go by another connection.
func (c *clientConn) leave() {
	if m := c.link.core.member; c.lane.live.CompareAndSwap(c, nil) && m != nil {
		nudge(m.wake)
	}
}

// end closes the connection, and ends its calls with an error.
func (c *clientConn) end(reason error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = reason
	calls := c.calls
	c.calls = nil
	c.mu.Unlock()
	c.leave()
	_ = c.raw.Close()
	c.out.close(reason)
	close(c.done)
	c.link.mu.Lock()
	delete(c.link.conns, c)
	c.link.mu.Unlock()
	if !errors.Is(reason, coterie.ErrClosed) && !errors.Is(reason, errAway) {
		c.link.core.broken.Add(1)
		cfg := &c.link.core.cfg
		cfg.Log.Info("rpc: server lost", "node", cfg.ID, "peer", cfg.Peer, "address", c.raw.RemoteAddr(), "error", reason)
	}
	err := fmt.Errorf("rpc: %w: %w", errBroken, errkind.Unknown(reason))
	catch.Each(slices.Collect(maps.Values(calls)), func(w *waiter) { // a function of WatchStream may panic
		if w.stream != nil {
			w.stream.finish(err)
			return
		}
		w.err = err
		w.done <- struct{}{}
	})
}

// maxUnused is after how many beats without a call the connection for large messages is closed, which leaves its place at
// the server to others. With the default IdleTimeout it is five minutes.
const maxUnused = 80

// outdated reports whether the connection is to be closed now. It takes no more calls when the client's certificate was
// renewed, or when large messages have long not needed it.
func (c *clientConn) outdated() bool {
	id := c.link.core.cfg.TLS
	renewed := id != nil && !id.Expires().Equal(c.shown)
	spare := c.lane == &c.link.large && c.link.small.live.Load() != nil
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.beats++; len(c.calls) > 0 {
		c.beats = 0
	}
	c.away = c.away || renewed || spare && c.beats > maxUnused
	return c.away && len(c.calls) == 0
}

// keep asks the server for signs of life.
func (c *clientConn) keep() {
	defer c.link.wg.Done()
	ticker := time.NewTicker(max(c.beat, 1))
	defer ticker.Stop()
	ping := wire.AppendUvarint(nil, 0)
	for {
		select {
		case <-c.done:
			return
		case <-ticker.C:
		}
		if dead := c.pulse.beat(&c.out); dead && !c.paused() {
			c.end(errSilent)
			<-c.done // another goroutine may be ending it; Close of the Client must wait for that
			return
		}
		if !c.ends.IsZero() && time.Now().After(c.ends) {
			c.end(fmt.Errorf("%w at %s", errExpired, c.ends.UTC().Format(time.RFC3339)))
			continue
		}
		if c.outdated() {
			c.end(errAway)
			continue
		}
		_ = c.out.push(kindPing, nil, ping, 0, behind) // if the connection is broken this ends
	}
}
