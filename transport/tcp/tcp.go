package tcp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/inlet"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/internal/tunnel"
)

// Transport is a node's coterie.Transport over TCP. It owns one goroutine that accepts, one for each peer that it
// dials or writes to, and one for each connection in each direction. All have ended when Close returns. Every
// method is safe for concurrent use.
type Transport struct {
	cfg      Config
	listener net.Listener
	process  uint64 // a random number that this process generates at its start, not 0
	ping     []byte // a frame with that number
	inlet    inlet.Inlet
	watch    inlet.Watchers[transport.PeerEvent]
	counters counters
	notices  notice.Limiter
	absent   notice.Outages // first contacts that reach no node, by address

	// Strangers can use up the subjects of notices, so the warnings about lost payloads have their own limits.
	drops     notice.Limiter
	unhandled notice.Lasting

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup // counts all goroutines
	down   atomic.Bool    // like closed, for readers without mu

	peers atomic.Pointer[map[coterie.NodeID]*peer] // copied on write, under mu: Send takes no lock to find one

	mu             sync.Mutex // guards the fields below, and changes of peers
	closed         bool
	handshaking    []*inbound // connections without a complete handshake, oldest first
	inbound        map[coterie.NodeID]*inbound
	guests         map[coterie.NodeID]bool   // see SetGuest
	contacts       map[coterie.NodeID]*queue // the payloads of the first contacts in progress
	removedDropped uint64                    // frames that first contacts and the queues of removed peers dropped
}

var (
	_ transport.PartsSender = (*Transport)(nil)
	_ transport.PeerWatcher = (*Transport)(nil)
	_ transport.PeerLocator = (*Transport)(nil)
)

// Start listens, and connects to a peer when there is something to send to it.
func Start(cfg Config) (*Transport, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if err := cfg.checkListen(); err != nil {
		return nil, err
	}
	listener := cfg.Listener
	if listener == nil {
		var err error
		if listener, err = net.Listen("tcp", cfg.Listen); err != nil {
			return nil, fmt.Errorf("tcp: Config.Listen: %w", err)
		}
	}
	t := &Transport{cfg: cfg, listener: listener, process: rand.Uint64() | 1, inbound: make(map[coterie.NodeID]*inbound)}
	t.contacts = make(map[coterie.NodeID]*queue)
	t.guests = make(map[coterie.NodeID]bool)
	t.ping = newPing(t.process)
	t.ctx, t.cancel = context.WithCancel(context.Background())
	// A node is a peer of itself, so that a broadcast needs no exception.
	peers := map[coterie.NodeID]*peer{cfg.ID: newPeer(t, cfg.ID, ownAddress(listener.Addr()))}
	for id, address := range cfg.Peers {
		peers[id] = newPeer(t, id, address)
	}
	t.peers.Store(&peers)
	t.wg.Add(1)
	go t.accept()
	if cfg.TLS != nil {
		t.wg.Go(func() { cfg.TLS.WatchExpiry(t.ctx, cfg.Log, cfg.ID) })
	}
	encryption := slog.Bool("tls", cfg.TLS != nil)
	if _, tunnelled := listener.Addr().(tunnel.Addr); cfg.InsecureSkipNameCheck || tunnelled && cfg.TLS == nil {
		encryption = slog.String("tls", "left to Config.Listener")
	}
	cfg.Log.Info("tcp: listening", "node", cfg.ID, "address", listener.Addr(), encryption)
	return t, nil
}

// ownAddress is where a node reaches itself.
func ownAddress(listening net.Addr) string {
	if a, ok := listening.(*net.TCPAddr); ok && a.IP.IsUnspecified() {
		return net.JoinHostPort("localhost", fmt.Sprint(a.Port))
	}
	return listening.String()
}

// LocalID is the node's id.
func (t *Transport) LocalID() coterie.NodeID { return t.cfg.ID }

// Log returns Config.Log, or its default. A [transport.Mux] on this Transport writes there.
func (t *Transport) Log() *slog.Logger { return t.cfg.Log }

// Addr is the address at which peers are accepted, with the port that was picked.
func (t *Transport) Addr() net.Addr { return t.listener.Addr() }

// Send copies a payload, queues it for a peer, and never blocks. Payloads wait in the queue until there is a connection.
// A payload that was written to a connection that then broke is not sent again. Errors are transport.ErrUnknownPeer,
// transport.ErrTooLarge, coterie.ErrClosed, and coterie.ErrOverloaded while the peer rejects this node because it has
// Config.MaxConns connections.
//
// An id from [transport.At] reaches the node at that address. Send dials it once, and drops the payload if that fails.
// The node must be a peer, unless Config.AcceptUnknown is set: then it becomes a peer for a minute. With TLS it may be any
// node with a valid certificate.
func (t *Transport) Send(to coterie.NodeID, payload []byte) error {
	return t.SendParts(to, nil, payload)
}

// SendParts is Send of a payload given in two parts.
func (t *Transport) SendParts(to coterie.NodeID, head, payload []byte) error {
	if size := len(head) + len(payload); size > t.cfg.MaxPayload {
		return fmt.Errorf("send %d bytes to %s, limit %d: %w", size, to, t.cfg.MaxPayload, transport.ErrTooLarge)
	}
	p := (*t.peers.Load())[to]
	switch {
	case t.down.Load():
		return fmt.Errorf("send from %s: %w", t.cfg.ID, coterie.ErrClosed)
	case p == nil:
		return t.contact(to, head, payload)
	}
	if most := p.most.Load(); most > 0 && uint64(len(head)+len(payload)) > most {
		return fmt.Errorf("send %d bytes to %s, whose Config.MaxPayload is %d: %w", len(head)+len(payload), to, most, transport.ErrTooLarge)
	}
	if full := p.full.Load(); full != nil {
		return fmt.Errorf("send to %s: %w", to, *full)
	}
	p.queue.push(head, payload)
	if !p.running.Load() {
		t.run(p)
	}
	return nil
}

// Receive sets the handler for payloads that arrive, as coterie.Transport says. It is called by one goroutine for
// each connected peer.
func (t *Transport) Receive(handle func(from coterie.NodeID, payload []byte)) {
	t.inlet.Set(handle)
	if t.down.Load() {
		t.inlet.Set(nil)
	}
}

// WatchPeers adds a function that is called when a peer's connection has ended, or when two running processes have one name.
// The function stop removes it; see [transport.PeerWatcher]. WatchPeers panics if handle is nil.
func (t *Transport) WatchPeers(handle func(peer coterie.NodeID, event transport.PeerEvent)) (stop func()) {
	return t.watch.Add(handle)
}

// Peer returns the address at which a peer is dialled, as Config.Peers, SetPeer or LocatePeer gave it. It is empty if
// the peer is unknown.
func (t *Transport) Peer(id coterie.NodeID) (address string) {
	p := (*t.peers.Load())[id]
	if p == nil {
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.address
}

// SetPeer adds a peer or changes its address. After a change the connection to the old address is closed, and the
// queued messages go to the new address. An empty address removes the peer, its queue and the connection to it. The
// connection from the peer is closed too, unless Config.AcceptUnknown permits it. It returns an error for an empty id,
// an address that is not "host:port", and after Close.
func (t *Transport) SetPeer(id coterie.NodeID, address string) error {
	if address != "" {
		if err := checkPeer(id, address); err != nil {
			return fmt.Errorf("tcp: SetPeer: %w", err)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return fmt.Errorf("tcp: SetPeer: %w", coterie.ErrClosed)
	}
	switch p := (*t.peers.Load())[id]; {
	case p != nil && address != "":
		p.move(address)
	case address != "":
		t.add(newPeer(t, id, address))
	case p != nil:
		t.remove(p)
	}
	return nil
}

// LocatePeer gives a peer addresses beside the one from Config.Peers or SetPeer; see transport.PeerLocator. When no
// connection can be made at one address, the next address is dialled. LocatePeer skips an address that is not
// "host:port", and returns an error for it. It also returns an error for an empty id, and after Close.
func (t *Transport) LocatePeer(id coterie.NodeID, addresses []string, moved bool) error {
	if slices.Equal(addresses, []string{""}) {
		return nil
	}
	var valid []string
	var errs []error
	for i, address := range addresses {
		if err := checkPeer(id, address); err != nil {
			errs = append(errs, fmt.Errorf("tcp: LocatePeer: %w", err))
			moved = moved && i > 0
		} else {
			valid = append(valid, address)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return fmt.Errorf("tcp: LocatePeer: %w", coterie.ErrClosed)
	}
	switch p := (*t.peers.Load())[id]; {
	case p == nil && len(valid) > 0:
		p = newPeer(t, id, "")
		p.locate(valid, true)
		t.add(p)
	case p != nil && !p.locate(valid, moved):
		t.remove(p)
	}
	return errors.Join(errs...)
}

// add makes a peer known. The caller holds t.mu.
func (t *Transport) add(p *peer) {
	peers := maps.Clone(*t.peers.Load())
	peers[p.id] = p
	t.peers.Store(&peers)
}

// remove drops a peer, its queue and its connections. The caller holds t.mu.
func (t *Transport) remove(p *peer) {
	peers := maps.Clone(*t.peers.Load())
	delete(peers, p.id)
	t.peers.Store(&peers)
	p.close()
	t.removedDropped += p.queue.droppedFrames()
	t.dismiss(p.id)
}

// run starts a peer's goroutine, unless it runs or must not.
func (t *Transport) run(p *peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed && p.ctx.Err() == nil && p.running.CompareAndSwap(false, true) {
		t.wg.Add(1)
		go p.run()
	}
}

// Close closes the listener and every connection, drops the queued messages, and waits for all goroutines and calls of
// the handler. Closing twice is harmless.
func (t *Transport) Close() error {
	t.mu.Lock()
	t.closed = true
	t.down.Store(true)
	for _, in := range t.handshaking {
		in.cut(coterie.ErrClosed)
	}
	for _, in := range t.inbound {
		in.cut(coterie.ErrClosed)
	}
	for _, p := range *t.peers.Load() {
		p.close()
	}
	t.mu.Unlock()
	t.cancel()
	err := t.listener.Close()
	t.inlet.Set(nil)
	t.watch.Close()
	t.wg.Wait()
	if err != nil && !isClosed(err) {
		return fmt.Errorf("tcp: close: %w", err)
	}
	return nil
}
