package udp

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// streamMethods holds the optional methods of Config.Stream. Each field may be nil.
type streamMethods struct {
	book       transport.PeerSetter
	departures transport.DepartureSetter
	guests     guestSetter
}

// guestSetter lets a node connect, as package tcp does. SetPeer would do that too, but it replaces the address that the stream's
// owner has set. Also, closeIdle removes the address of a peer that may still be sending.
type guestSetter interface {
	SetGuest(id coterie.NodeID, welcome bool)
}

func methodsOf(stream coterie.Transport) (m streamMethods) {
	m.book, _ = coterie.As[transport.PeerSetter](stream)
	m.departures, _ = coterie.As[transport.DepartureSetter](stream)
	m.guests, _ = coterie.As[guestSetter](stream)
	return m
}

// admit tells the stream whether a node may connect. The caller holds t.mu, or t is not shared yet.
func (t *Transport) admit(id coterie.NodeID, welcome bool) {
	if _, first := transport.AddressOf(id); t.stream.guests != nil && !first {
		t.stream.guests.SetGuest(id, welcome)
	}
}

// sendStream sends by the stream.
func (t *Transport) sendStream(p *peer, payload []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if book := t.stream.book; book != nil && p.stream.IsZero() && p.id != t.cfg.ID {
		if err := book.SetPeer(p.id, p.address); err != nil {
			return fmt.Errorf("udp: %w", err)
		}
		t.markStream(p)
	}
	if err := t.cfg.Stream.Send(p.id, payload); err != nil {
		return err
	}
	p.stream = time.Now()
	if t.cfg.StreamIdle > 0 && p.idle == nil && p.id != t.cfg.ID {
		p.idle = time.AfterFunc(t.cfg.StreamIdle, func() { t.closeIdle(p) })
	}
	t.counters.streamed.Add(1)
	return nil
}

// closeIdle closes a stream that was not used for StreamIdle.
func (t *Transport) closeIdle(p *peer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.idle == nil || p.stream.IsZero() {
		return
	}
	if left := t.cfg.StreamIdle - time.Since(p.stream); left > 0 {
		p.idle.Reset(left)
		return
	}
	_ = t.stream.book.SetPeer(p.id, "") // it can only be closed
	p.stream, p.idle = time.Time{}, nil
	t.counters.idleStreams.Add(1)
}

// SetDeparted implements [transport.DepartureSetter]. It passes the mark to Config.Stream.
func (t *Transport) SetDeparted(id coterie.NodeID, since time.Time) {
	t.mu.RLock()
	p := t.peers[id]
	t.mu.RUnlock()
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.departed = since
	t.markStream(p)
}

// markStream tells the stream whether a peer has departed. The caller holds p.mu.
func (t *Transport) markStream(p *peer) {
	if t.stream.departures != nil {
		t.stream.departures.SetDeparted(p.id, p.departed)
	}
}
