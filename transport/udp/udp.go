package udp

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/denial"
	"github.com/coterie-go/coterie/internal/inlet"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/transport"
)

// Transport is a node's coterie.Transport over UDP. It owns the goroutine that reads, and while a host name is being
// resolved one more; all are finished when Close returns. Every method is safe for concurrent use.
type Transport struct {
	cfg      Config
	conn     packetConn
	inlet    inlet.Inlet
	counters counters
	notices  notice.Limiter
	stream   streamMethods

	drops                 notice.Limiter // by the reason alone, because a sender can choose any number of names
	unhandled, unreadable notice.Lasting
	misdirected           notice.Lasting // in a deploy, a new node may get the address of a node that has just left
	unresolved            notice.Outages // by address; a name may appear in DNS only after its node has started

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup // counts all goroutines
	down   atomic.Bool

	// A node's payloads may come by both ways, so its lock is held while the handler runs. Nodes share the locks by a hash,
	// so that past nodes cost no memory.
	speakers [256]sync.Mutex
	hashSeed maphash.Seed

	mu     sync.RWMutex // guards the fields below
	peers  map[coterie.NodeID]*peer
	closed bool
}

// packetConn is a *net.UDPConn, or a replacement in a test.
type packetConn interface {
	net.PacketConn
	ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error)
	WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error)
}

// peer is a node that can be sent to.
type peer struct {
	id coterie.NodeID

	mu        sync.Mutex // guards the fields below
	address   string
	at        netip.AddrPort // not valid while it is unknown
	resolved  time.Time      // when at became known, of a host name; zero if address is an IP
	resolving bool
	departed  time.Time   // the mark of SetDeparted
	stream    time.Time   // when the stream was last sent to; zero if it is not open
	idle      *time.Timer // closes it
}

// resolveAgain is how long the address of a host name is used before it is looked up again. For an id that
// transport.At has made, the time is one second.
const resolveAgain = time.Minute

// Start opens the socket. The error names every field of Config that is wrong.
func Start(cfg Config) (*Transport, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	conn, err := open(cfg)
	if err != nil {
		return nil, err
	}
	t := &Transport{
		cfg: cfg, conn: conn, stream: methodsOf(cfg.Stream),
		peers: make(map[coterie.NodeID]*peer), hashSeed: maphash.MakeSeed(),
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.peers[cfg.ID] = newPeer(cfg.ID, ownAddress(conn.LocalAddr()))
	for id, address := range cfg.Peers {
		t.peers[id] = newPeer(id, address)
		t.admit(id, true)
	}
	if cfg.Stream != nil {
		cfg.Stream.Receive(t.deliver)
	}
	t.wg.Add(1)
	go t.read()
	cfg.Log.Info("udp: listening", "node", cfg.ID, "address", conn.LocalAddr())
	return t, nil
}

func open(cfg Config) (packetConn, error) {
	conn := cfg.Conn
	if conn == nil {
		var err error
		if conn, err = net.ListenPacket("udp", cfg.Listen); err != nil {
			return nil, fmt.Errorf("udp: Config.Listen: %w", err)
		}
	}
	c, ok := conn.(packetConn)
	if !ok {
		return nil, fmt.Errorf("udp: Config.Conn is a %T, which cannot be used like a *net.UDPConn", conn)
	}
	if b, ok := conn.(interface{ SetReadBuffer(bytes int) error }); ok {
		if err := b.SetReadBuffer(cfg.ReadBuffer); err != nil {
			_ = conn.Close()
			return nil, fmt.Errorf("udp: Config.ReadBuffer: %w", err)
		}
	}
	return c, nil
}

// ownAddress is where a node reaches itself.
func ownAddress(listening net.Addr) string {
	if a, ok := listening.(*net.UDPAddr); ok && a.IP.IsUnspecified() {
		loopback := net.IPv6loopback
		if a.IP.To4() != nil {
			loopback = net.IPv4(127, 0, 0, 1)
		}
		return net.JoinHostPort(loopback.String(), fmt.Sprint(a.Port))
	}
	return listening.String()
}

func newPeer(id coterie.NodeID, address string) *peer {
	p := &peer{id: id}
	p.move(address)
	return p
}

// move sets a peer's address. The caller holds mu, or the peer is not shared yet.
func (p *peer) move(address string) {
	p.address, p.resolved = address, time.Time{}
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		at = netip.AddrPort{}
	}
	p.at = unmap(at)
}

// Log returns Config.Log, or its default. A [transport.Mux] on this Transport writes there.
func (t *Transport) Log() *slog.Logger { return t.cfg.Log }

// LocalID is the node's id.
func (t *Transport) LocalID() coterie.NodeID { return t.cfg.ID }

// Addr is the address of the socket, with the port that was picked.
func (t *Transport) Addr() net.Addr { return t.conn.LocalAddr() }

// Send sends a payload by a datagram, or by Config.Stream if it has more than MaxDatagram bytes. An id that
// transport.At has made sends a datagram to the node at that address; the stream does not take such ids. While the name
// of a peer's host is being resolved datagrams to it are lost. Errors are transport.ErrUnknownPeer,
// transport.ErrTooLarge and coterie.ErrClosed. Errors of the network are counted and logged.
func (t *Transport) Send(to coterie.NodeID, payload []byte) error {
	if len(payload) > t.cfg.MaxDatagram && t.cfg.Stream == nil {
		return fmt.Errorf("send %d bytes to %s, limit %d: %w", len(payload), to, t.cfg.MaxDatagram, transport.ErrTooLarge)
	}
	if t.down.Load() {
		return fmt.Errorf("send from %s: %w", t.cfg.ID, coterie.ErrClosed)
	}
	t.mu.RLock()
	p := t.peers[to]
	t.mu.RUnlock()
	address, first := transport.AddressOf(to)
	if p == nil && first {
		if _, err := netip.ParseAddrPort(address); err == nil {
			p = newPeer(to, address) // not stored: it has no lookup to remember, and nobody would remove it
		}
	}
	switch {
	case p == nil && (!first || t.SetPeer(to, address) != nil):
		return fmt.Errorf("send to %q: %w", to, transport.ErrUnknownPeer)
	case p == nil:
		return t.Send(to, payload)
	case len(payload) > t.cfg.MaxDatagram && first:
		return fmt.Errorf("send %d bytes to %s, limit %d: %w", len(payload), to, t.cfg.MaxDatagram, transport.ErrTooLarge)
	case len(payload) > t.cfg.MaxDatagram:
		return t.sendStream(p, payload)
	case first:
		to = ""
	}
	at := t.locate(p)
	if !at.IsValid() {
		t.counters.unresolved.Add(1)
		return nil
	}
	buffer := buffers.Get().(*[]byte)
	*buffer = appendDatagram((*buffer)[:0], t.cfg.ID, to, payload)
	n, err := t.conn.WriteToUDPAddrPort(*buffer, at)
	buffers.Put(buffer)
	if err != nil {
		t.counters.sendErrors.Add(1)
		if t.ctx.Err() == nil && t.notices.Due(string(to)) {
			t.cfg.Log.Warn("udp: cannot send", "node", t.cfg.ID, "peer", to, "address", at, "error", err)
		}
		return nil
	}
	t.counters.sent.Add(1)
	t.counters.sentBytes.Add(uint64(n))
	return nil
}

// buffers are datagrams under construction: the kernel copies them, so that they can be used again at once.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// locate returns where a peer is, as far as is known, and has its name resolved if that was not done lately.
func (t *Transport) locate(p *peer) netip.AddrPort {
	p.mu.Lock()
	defer p.mu.Unlock()
	named := !p.at.IsValid() || !p.resolved.IsZero()
	if named && !p.resolving && time.Since(p.resolved) > resolveAgain {
		t.mu.RLock()
		if !t.closed {
			p.resolving = true
			t.wg.Add(1)
			go t.resolve(p, p.address)
		}
		t.mu.RUnlock()
	}
	return p.at
}

func (t *Transport) resolve(p *peer, address string) {
	defer t.wg.Done()
	at, err := lookUp(t.ctx, address)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.resolving = false
	switch {
	case p.address != address: // moved meanwhile
	case err != nil:
		if t.ctx.Err() == nil {
			t.unresolved.Log(t.cfg.Log, address, "udp: cannot resolve", "node", t.cfg.ID, "peer", p.id, "address", address, "error", err)
		}
		p.resolved = time.Now().Add(time.Second - resolveAgain) // once a second
	default:
		t.unresolved.End(address)
		p.at, p.resolved = at, time.Now()
		if _, first := transport.AddressOf(p.id); first {
			// Such an id serves the first contact, which is rare and is repeated while the host does not answer.
			p.resolved = p.resolved.Add(time.Second - resolveAgain)
		}
	}
}

func lookUp(ctx context.Context, address string) (netip.AddrPort, error) {
	host, service, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := net.DefaultResolver.LookupPort(ctx, "udp", service)
	if err != nil {
		return netip.AddrPort{}, err
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return netip.AddrPort{}, err
	}
	for _, ip := range ips {
		if ip = ip.Unmap(); ip.Is4() {
			return netip.AddrPortFrom(ip, uint16(port)), nil
		}
	}
	return netip.AddrPortFrom(ips[0], uint16(port)), nil // LookupNetIP returns one at least, or an error
}

func unmap(at netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(at.Addr().Unmap(), at.Port()) }

// Receive sets the handler for payloads that arrive, by either way, as coterie.Transport says.
func (t *Transport) Receive(handle func(from coterie.NodeID, payload []byte)) {
	t.inlet.Set(handle)
	if t.down.Load() {
		t.inlet.Set(nil)
	}
}

// Peer returns the address of a peer as Config.Peers or SetPeer gave it, or the address in an id from transport.At. It is
// empty if the peer is unknown.
func (t *Transport) Peer(id coterie.NodeID) (address string) {
	t.mu.RLock()
	p := t.peers[id]
	t.mu.RUnlock()
	if p == nil {
		if address, ok := transport.AddressOf(id); ok {
			return address
		}
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.address
}

// SetPeer adds a peer, or moves one; its stream follows. An empty address removes the peer. It returns an error for an
// empty id, an address that is not "host:port", and after Close.
func (t *Transport) SetPeer(id coterie.NodeID, address string) error {
	if address != "" {
		if err := checkPeer(id, address); err != nil {
			return fmt.Errorf("udp: SetPeer: %w", err)
		}
	}
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		return fmt.Errorf("udp: SetPeer: %w", coterie.ErrClosed)
	}
	p := t.peers[id]
	t.admit(id, address != "")
	switch {
	case address == "":
		delete(t.peers, id)
	case p == nil:
		t.peers[id] = newPeer(id, address)
	}
	t.mu.Unlock()
	if p == nil {
		return nil
	}
	if address != "" {
		defer t.locate(p) // a host name is looked up now, so that the next datagram is not lost
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.address == address {
		return nil
	}
	open := !p.stream.IsZero()
	p.move(address)
	if book := t.stream.book; book != nil && open {
		if address == "" {
			p.stream = time.Time{}
		}
		return book.SetPeer(id, address)
	}
	return nil
}

// maxPause is the longest wait before the next read when one after another fails.
const maxPause = 100 * time.Millisecond

// read is the goroutine that reads the socket.
func (t *Transport) read() {
	defer t.wg.Done()
	buffer := make([]byte, 1<<16)
	pauses, failures := backoff.Policy{First: time.Microsecond, Longest: maxPause}, 0
	for {
		n, source, err := t.conn.ReadFromUDPAddrPort(buffer)
		switch {
		case errors.Is(err, net.ErrClosed) || t.down.Load():
			return
		case err != nil:
			// The error may come from an earlier send to a port without a listener. Or the socket is broken, and every
			// read fails at once.
			t.counters.readErrors.Add(1)
			if t.unreadable.Due() {
				t.cfg.Log.Warn("udp: cannot read", "node", t.cfg.ID, "error", err)
			}
			_ = pauses.Wait(t.ctx, failures) // the next read fails after Close
			failures++
			continue
		}
		failures = 0
		t.take(buffer[:n], source)
	}
}

// take passes the payload of a datagram to the handler.
func (t *Transport) take(datagram []byte, source netip.AddrPort) {
	from, to, payload, err := readDatagram(datagram)
	if err != nil {
		total := t.counters.malformed.Add(1)
		t.cfg.Log.Debug("udp: datagram", "node", t.cfg.ID, "error", err)
		if t.drops.Due("malformed") {
			t.cfg.Log.Warn("udp: unreadable datagram dropped; does the sender use another protocol, or a newer release?",
				"node", t.cfg.ID, "address", source, "total", total, "error", err)
		}
		return
	}
	if to != nil && string(to) != string(t.cfg.ID) {
		total := t.counters.misdirected.Add(1)
		if t.misdirected.Due() {
			t.cfg.Log.Warn("udp: datagram for another node dropped; the sender has a wrong or outdated address for that node",
				"node", t.cfg.ID, "peer", denial.Quote(string(from)), "address", source, "to", denial.Quote(string(to)), "total", total)
		}
		return
	}
	t.counters.received.Add(1)
	t.counters.receivedBytes.Add(uint64(len(payload)))
	t.deliver(coterie.NodeID(from), append(make([]byte, 0, len(payload)), payload...))
}

// deliver calls the handler, for one node one call at a time.
func (t *Transport) deliver(from coterie.NodeID, payload []byte) {
	t.mu.RLock()
	known := t.peers[from] != nil
	t.mu.RUnlock()
	if t.cfg.RefuseUnknown && !known {
		total := t.counters.strangers.Add(1)
		if t.drops.Due("stranger") {
			t.cfg.Log.Warn("udp: payload dropped, because its sender is not among the peers and Config.RefuseUnknown is set",
				"node", t.cfg.ID, "peer", denial.Quote(string(from)), "total", total)
		}
		return
	}
	if t.cfg.Stream != nil {
		speaker := t.speaker(from)
		speaker.Lock()
		defer speaker.Unlock()
	}
	if !t.inlet.Deliver(from, payload) {
		total := t.counters.unhandled.Add(1)
		if t.unhandled.Due() {
			t.cfg.Log.Warn("udp: payloads are dropped, because Receive has set no handler",
				"node", t.cfg.ID, "peer", denial.Quote(string(from)), "total", total)
		}
	}
}

// speaker returns the lock of a node, which never changes.
func (t *Transport) speaker(from coterie.NodeID) *sync.Mutex {
	return &t.speakers[maphash.String(t.hashSeed, string(from))%uint64(len(t.speakers))]
}

// Close closes the socket and the stream, and waits for all goroutines and calls of the handler. Closing twice is
// harmless.
func (t *Transport) Close() error {
	t.mu.Lock()
	t.closed = true
	t.down.Store(true)
	peers := t.peers
	t.peers = make(map[coterie.NodeID]*peer)
	t.mu.Unlock()
	for _, p := range peers {
		p.mu.Lock()
		if p.idle != nil {
			p.idle.Stop()
			p.idle = nil
		}
		p.mu.Unlock()
	}
	t.cancel()
	err := t.conn.Close()
	if errors.Is(err, net.ErrClosed) {
		err = nil
	}
	if t.cfg.Stream != nil {
		err = errors.Join(err, t.cfg.Stream.Close())
	}
	t.inlet.Set(nil)
	t.wg.Wait()
	if err != nil {
		return fmt.Errorf("udp: close: %w", err)
	}
	return nil
}
