package tcp

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/transport/internal/diagnose"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// errRejected is returned when the peer rejects this node.
var errRejected = errors.New("rejected by the peer")

// peer is the sending side of this node to another: a queue, and the goroutine that connects and writes.
type peer struct {
	t       *Transport
	id      coterie.NodeID
	queue   *queue
	running atomic.Bool // the goroutine was started
	// unwanted is set when LocatePeer has left only the owner's address. The next failure then drops the queue, because a
	// removed node would otherwise be dialled forever.
	unwanted atomic.Bool

	ctx  context.Context // ends with the peer, or the Transport
	stop context.CancelFunc
	rush chan struct{}         // has an element when a pause before the next attempt should end; of capacity 1
	most atomic.Uint64         // bytes of a payload that the peer takes; 0 if that is not known
	full atomic.Pointer[error] // why the peer rejected the last connection, if it has too many; nil else

	lost time.Time // since when no connection could be made, zero while there is one; used by the peer's goroutine

	mu      sync.Mutex         // guards the fields below
	address string             // the candidate that is dialled
	owners  string             // the address from Config.Peers or SetPeer; may be empty
	located []string           // the addresses from LocatePeer
	leave   context.CancelFunc // ends the current connection or attempt
}

func newPeer(t *Transport, id coterie.NodeID, address string) *peer {
	p := &peer{t: t, id: id, queue: newQueue(t.cfg.QueueBytes), address: address, owners: address, rush: make(chan struct{}, 1)}
	p.ctx, p.stop = context.WithCancel(t.ctx)
	return p
}

// move sets the owner's address, and changes to it.
func (p *peer) move(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.owners = address
	p.use(address)
}

// locate replaces the addresses from LocatePeer. It reports whether the peer still has an address.
func (p *peer) locate(addresses []string, moved bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.located = addresses
	p.unwanted.Store(len(addresses) == 0)
	all := p.candidates()
	if len(all) > 0 && (moved && len(addresses) > 0 || !slices.Contains(all, p.address)) {
		p.use(all[0])
	}
	return len(all) > 0
}

// candidates returns all addresses of the peer. The caller holds p.mu.
func (p *peer) candidates() []string {
	if p.owners == "" || slices.Contains(p.located, p.owners) {
		return p.located
	}
	return append(slices.Clip(p.located), p.owners)
}

// skip changes from an address that has failed to the next candidate. It returns the number of candidates.
func (p *peer) skip(failed string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := p.candidates()
	if i := slices.Index(all, failed); i >= 0 && p.address == failed {
		p.address = all[(i+1)%len(all)]
	}
	return len(all)
}

// use makes the peer leave the connection to its old address. The caller holds p.mu.
func (p *peer) use(address string) {
	if p.address == address {
		return
	}
	p.address = address
	if p.leave != nil {
		p.leave()
	}
	p.hurry()
}

// hurry ends a pause between attempts to connect.
func (p *peer) hurry() {
	select {
	case p.rush <- struct{}{}:
	default:
	}
}

// attempt returns the data for the next attempt: a context that move ends, and the current address.
func (p *peer) attempt() (context.Context, context.CancelFunc, string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ctx, cancel := context.WithCancel(p.ctx)
	p.leave = cancel
	return ctx, cancel, p.address
}

// run connects when there is something to send, writes, and connects again when that fails.
func (p *peer) run() {
	defer p.t.wg.Done()
	defer p.stop()
	failures, skipped := 0, 0
	for p.awaitWork() {
		ctx, cancel, address := p.attempt()
		began := time.Now()
		connected, err := p.connectAndWrite(ctx, address)
		moved := ctx.Err() != nil
		cancel()
		if p.ctx.Err() != nil {
			return
		}
		if moved || time.Since(began) > p.t.cfg.MaxBackoff {
			failures = 0 // only a connection that lasts resets the count
		}
		if moved {
			continue
		}
		p.logFailure(address, err)
		if skipped++; !connected && skipped < p.skip(address) {
			continue // each candidate is dialled once between two pauses
		}
		skipped = 0
		if p.unwanted.Swap(false) {
			p.queue.dropAll()
		}
		p.pause(failures)
		failures++
	}
}

// awaitWork returns true when there is something to send, false when the peer is removed.
func (p *peer) awaitWork() bool {
	for p.queue.empty() {
		select {
		case <-p.queue.wake:
		case <-p.ctx.Done():
			return false
		}
	}
	return p.ctx.Err() == nil
}

// pause waits before the next attempt. The pause grows with each failure. It has jitter, so that the peers of a
// restarted node do not all come back in the same instant.
func (p *peer) pause(failures int) {
	timer := time.NewTimer(backoff.Policy{First: p.t.cfg.MinBackoff, Longest: p.t.cfg.MaxBackoff}.Pause(failures))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-p.rush:
	case <-p.ctx.Done():
	}
}

// connectAndWrite makes a connection and writes to it until it breaks or ctx is done.
func (p *peer) connectAndWrite(ctx context.Context, address string) (connected bool, err error) {
	t := p.t
	t.counters.dials.Add(1)
	out, err := p.connect(ctx, address)
	p.full.Store(nil)
	p.most.Store(0)
	if err != nil {
		if ctx.Err() == nil {
			t.counters.dialErrors.Add(1)
		}
		if full := err; errors.Is(full, coterie.ErrOverloaded) {
			p.full.Store(&full)
		}
		return false, err
	}
	p.logConnected(address)
	err = p.exchange(ctx, out)
	if ctx.Err() == nil {
		t.counters.broken.Add(1)
		t.counters.countStream(err)
		t.cfg.Log.Info("tcp: peer lost", "node", t.cfg.ID, "peer", p.id, "address", address, "error", err)
	}
	return true, err
}

func (p *peer) logConnected(address string) {
	what := "tcp: peer connected"
	if !p.lost.IsZero() {
		what = "tcp: peer found again"
	}
	p.lost = time.Time{}
	p.t.cfg.Log.Info(what, "node", p.t.cfg.ID, "peer", p.id, "address", address)
}

// logFailure warns, rarely, of a peer that rejects this node or is not a node. It warns of a peer that cannot be reached after
// three times the longest pause, because the nodes of a cluster do not start at the same moment.
func (p *peer) logFailure(address string, err error) {
	if p.lost.IsZero() {
		p.lost = time.Now()
	}
	level := slog.LevelDebug
	lasts := errors.Is(err, errRejected) || diagnose.Certain(err) || time.Since(p.lost) >= 3*p.t.cfg.MaxBackoff
	if lasts && p.t.notices.Due("reach "+string(p.id)) {
		level = slog.LevelWarn
	}
	p.t.cfg.Log.Log(p.t.ctx, level, "tcp: peer cannot be reached", "node", p.t.cfg.ID, "peer", p.id, "address", address,
		"since", p.lost, "error", err)
}

// outbound is a connection that this node made.
type outbound struct {
	raw    net.Conn
	conn   net.Conn  // raw, or TLS over it
	ends   time.Time // end of the peer's certificate; zero without TLS
	reader *frame.Reader
	silent atomic.Bool // a ping is not answered yet
}

// connect dials and says hello.
func (p *peer) connect(ctx context.Context, address string) (*outbound, error) {
	cfg := &p.t.cfg
	ctx, cancel := context.WithTimeout(ctx, cfg.HandshakeTimeout)
	defer cancel()
	if cfg.TLS != nil {
		if err := cfg.TLS.Check(cfg.ID); err != nil {
			return nil, err // more exact than the peer's error for an expired certificate
		}
	}
	raw, err := cfg.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	out := &outbound{raw: raw, conn: raw}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	if cfg.TLS != nil {
		secure := tls.Client(raw, p.clientTLS())
		if err = secure.HandshakeContext(ctx); err == nil {
			out.ends = secure.ConnectionState().PeerCertificates[0].NotAfter
		}
		out.conn = secure
	}
	if err == nil {
		err = p.handshake(out)
	}
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		_ = raw.Close()
		if ctx.Err() != nil {
			err = fmt.Errorf("%w: %w", ctx.Err(), err)
		}
		return nil, diagnose.Dialled(err)
	}
	return out, nil
}

func (p *peer) clientTLS() *tls.Config {
	c := p.t.cfg.TLS.ClientTLS(p.id)
	c.DynamicRecordSizingDisabled = true // for throughput; a batch is written at once
	return c
}

// handshake says hello and reads the response.
func (p *peer) handshake(out *outbound) error {
	if _, err := out.conn.Write(frame.New(kindHello, hello{from: p.t.cfg.ID, to: p.id}.encode())); err != nil {
		return err
	}
	out.reader = newReader(out.conn, maxHello)
	kind, payload, err := out.reader.Next()
	if err != nil {
		return err
	}
	if kind != kindWelcome {
		return fmt.Errorf("%w: kind %d in place of welcome", frame.ErrBad, kind)
	}
	w, err := decodeWelcome(payload)
	if err == nil && w.rejection != "" {
		err = fmt.Errorf("%w: %q", errRejected, w.rejection)
		if strings.HasPrefix(w.rejection, errOverLimit.Error()) {
			err = fmt.Errorf("%w: %w", err, coterie.ErrOverloaded)
		}
	}
	return err
}

// exchange writes the queue, and pings, while another goroutine reads the responses to these, until either fails.
func (p *peer) exchange(ctx context.Context, out *outbound) error {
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
	err := p.write(out, gone)
	_ = out.raw.Close()
	<-gone
	if err == nil || isClosed(err) {
		err = listenErr
	}
	return cmp.Or(context.Cause(ctx), err)
}

// write writes the queue until a write fails. It returns nil when the connection has ended.
func (p *peer) write(out *outbound, gone <-chan struct{}) error {
	c, timeout := &p.t.counters, p.t.cfg.IdleTimeout
	_ = out.raw.SetDeadline(time.Time{})
	ticker := time.NewTicker(max(timeout/3, 1))
	defer ticker.Stop()
	ready := make(chan struct{}) // stands for wake where there may be more to write
	close(ready)
	introduced := false // a ping, which has the number of this process, follows the first payloads
	for {
		if !out.ends.IsZero() && time.Now().After(out.ends) {
			return fmt.Errorf("%w at %s", errExpired, out.ends.UTC().Format(time.RFC3339))
		}
		wake := p.queue.wake
		if b := p.queue.take(); b.frames > 0 {
			n, err := out.writeAll(b.buf[b.head:], timeout)
			c.sentBytes.Add(uint64(n))
			p.queue.recycle(b)
			if err != nil {
				c.lost.Add(uint64(b.frames))
				return err
			}
			c.sent.Add(uint64(b.frames))
			c.writes.Add(1)
			wake = ready
			if !introduced {
				introduced = true
				if err := out.ask(p.t.ping, timeout); err != nil {
					return err
				}
			}
		}
		select {
		case <-gone:
			return nil
		case <-ticker.C:
			p.queue.trim()
			if err := out.ask(p.t.ping, timeout); err != nil {
				return err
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
	_ = out.raw.SetReadDeadline(time.Now().Add(timeout))
	_, err := out.writeAll(ping, timeout)
	return err
}

// listen reads the responses to pings until there is an error: the connection's end, or a response that does not come.
func (p *peer) listen(out *outbound) error {
	out.reader.Limit = maxHello
	for {
		kind, payload, err := out.reader.Next()
		if err != nil {
			return err
		}
		if kind != kindPong {
			return fmt.Errorf("%w: kind %d out of place", frame.ErrBad, kind)
		}
		_ = out.raw.SetReadDeadline(time.Time{})
		out.silent.Store(false)
		response, err := decodePong(payload)
		if err != nil {
			return err
		}
		if response.maxPayload > 0 {
			p.most.Store(response.maxPayload)
		}
		if response.conflict != "" {
			p.reportConflict(response.conflict)
		}
	}
}
