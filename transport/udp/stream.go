package udp

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// admit tells a stream of package tcp whether a node may connect. The caller holds t.mu, or t is not shared yet.
func (t *Transport) admit(id coterie.NodeID, welcome bool) {
	if _, first := transport.AddressOf(id); t.setGuest != nil && !first {
		t.setGuest(id, welcome)
	}
}

// sendStream sends by the stream.
func (t *Transport) sendStream(p *peer, payload []byte) error {
	book, ok := t.cfg.Stream.(transport.PeerSetter)
	p.mu.Lock()
	defer p.mu.Unlock()
	if ok && p.stream.IsZero() && p.id != t.cfg.ID {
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
	_ = t.cfg.Stream.(transport.PeerSetter).SetPeer(p.id, "") // it can only be closed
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
	if stream, ok := t.cfg.Stream.(transport.DepartureSetter); ok {
		stream.SetDeparted(p.id, p.departed)
	}
}
