package transport

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/inlet"
)

// Errors that Send returns in all transports of this library. They are returned wrapped: test with [errors.Is]. A closed
// transport returns [coterie.ErrClosed].
var (
	// ErrUnknownPeer is returned by Send to a node that the transport cannot reach. In memory the node has never
	// joined; over a network it has no address.
	ErrUnknownPeer = errors.New("transport: unknown peer")
	// ErrTooLarge is returned by Send for a payload over the transport's limit.
	ErrTooLarge = fmt.Errorf("transport: payload %w", coterie.ErrTooLarge)
)

// NetworkConfig configures a Network. The zero value is ready to use.
type NetworkConfig struct {
	// Direct makes Send call the receiver's handler itself when possible, which saves the wake-up of a
	// goroutine for each message. It is for handlers that only queue, such as the handler of package host.
	// Such a handler must not take a lock that a sender may hold. Without Direct another goroutine delivers
	// every message.
	Direct bool
	// MaxPayload is the maximum payload size in bytes; default 16 MiB.
	MaxPayload int
	// QueueBytes bounds the queue from one node to another. Each message counts as its payload plus 64 bytes.
	// When the queue is full, the newest message is dropped. Default 64 MiB.
	QueueBytes int
}

func (c NetworkConfig) withDefaults() NetworkConfig {
	if c.MaxPayload == 0 {
		c.MaxPayload = 16 << 20
	}
	if c.QueueBytes == 0 {
		c.QueueBytes = 64 << 20
	}
	return c
}

// messageOverhead is added to the size of each queued message, so that empty messages are bounded too.
const messageOverhead = 64

// Network connects nodes of one process, in memory. Messages from one node to another stay in order. A message is lost
// only if the queue is full, the link is cut or the receiver has no handler.
//
// It is for tests, examples and nodes that share a process. For seeded fault injection use package sim.
//
// Every method is safe for concurrent use.
type Network struct {
	cfg NetworkConfig

	mu    sync.Mutex // guards the maps; taken before a link's lock, never held while a handler runs
	ports map[coterie.NodeID]*port
	links map[coterie.NodeID]map[coterie.NodeID]*link // by receiver, then sender
}

// NewNetwork returns an empty network.
func NewNetwork(cfg NetworkConfig) *Network {
	return &Network{
		cfg:   cfg.withDefaults(),
		ports: make(map[coterie.NodeID]*port),
		links: make(map[coterie.NodeID]map[coterie.NodeID]*link),
	}
}

// Join adds a node and returns its transport. A node that has closed its transport may join again. Join panics if the id
// is empty or already in use.
func (n *Network) Join(id coterie.NodeID) coterie.Transport {
	if id == "" {
		panic("transport: Network.Join without an id")
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ports[id] != nil {
		panic(fmt.Sprintf("transport: %q has already joined the network", id))
	}
	p := &port{net: n, id: id, opened: make(map[coterie.NodeID]*link)}
	p.links.Store(&map[coterie.NodeID]*link{})
	n.ports[id] = p
	n.linkLocked(id, id) // from now on the id is known, also after it leaves
	for _, l := range n.links[id] {
		l.connect(p)
	}
	return p
}

// Cut makes the network drop every message sent between a and b, in both directions, until Heal. Messages that were
// queued before Cut still arrive. The nodes need not have joined.
func (n *Network) Cut(a, b coterie.NodeID) { n.setCut(a, b, true) }

// Heal restores the link between a and b after [Network.Cut].
func (n *Network) Heal(a, b coterie.NodeID) { n.setCut(a, b, false) }

func (n *Network) setCut(a, b coterie.NodeID, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range []*link{n.linkLocked(a, b), n.linkLocked(b, a)} {
		l.mu.Lock()
		l.cut = cut
		l.mu.Unlock()
	}
}

// NetworkMetrics counts the messages of a Network since it was created.
type NetworkMetrics struct {
	Sent      uint64 `help:"Payloads that Send has accepted."`
	Delivered uint64 `help:"Payloads that were handed to a handler."`
	Dropped   uint64 `help:"Payloads that were lost because a queue was full."`
	Lost      uint64 `help:"Payloads on a cut link, or for a node that has left or has no handler."`
}

// Metrics returns the counters. Messages in flight may not be counted yet.
func (n *Network) Metrics() NetworkMetrics {
	n.mu.Lock()
	defer n.mu.Unlock()
	var sum NetworkMetrics
	for _, incoming := range n.links {
		for _, l := range incoming {
			l.mu.Lock()
			sum.Sent += l.metrics.Sent
			sum.Delivered += l.metrics.Delivered
			sum.Dropped += l.metrics.Dropped
			sum.Lost += l.metrics.Lost
			l.mu.Unlock()
		}
	}
	return sum
}

// linkLocked returns the link from one node to another and makes it if need be; n.mu is held.
func (n *Network) linkLocked(from, to coterie.NodeID) *link {
	incoming := n.links[to]
	if incoming == nil {
		incoming = make(map[coterie.NodeID]*link)
		n.links[to] = incoming
	}
	l := incoming[from]
	if l == nil {
		l = &link{from: from, direct: n.cfg.Direct, limit: n.cfg.QueueBytes}
		if p := n.ports[to]; p != nil && !p.closed.Load() { // Close waits for deliveries, so no new one may begin
			l.to = p
		}
		incoming[from] = l
	}
	return l
}

// port is a node's end of the network.
type port struct {
	net    *Network
	id     coterie.NodeID
	inlet  inlet.Inlet
	links  atomic.Pointer[map[coterie.NodeID]*link] // by receiver; a copy of opened, so that Send takes no lock to find one
	drains sync.WaitGroup                           // goroutines that deliver to this port
	closed atomic.Bool
	once   sync.Once

	opened map[coterie.NodeID]*link // guarded by net.mu
	missed int                      // links that were not found in the copy since it was made; guarded by net.mu
}

func (p *port) LocalID() coterie.NodeID { return p.id }

func (p *port) Receive(handle func(from coterie.NodeID, payload []byte)) {
	p.inlet.Set(handle)
	if p.closed.Load() {
		p.inlet.Set(nil)
	}
}

func (p *port) Send(to coterie.NodeID, payload []byte) error {
	if p.closed.Load() {
		return fmt.Errorf("send from %s: %w", p.id, coterie.ErrClosed)
	}
	if len(payload) > p.net.cfg.MaxPayload {
		return fmt.Errorf("send %d bytes to %s, limit %d: %w", len(payload), to, p.net.cfg.MaxPayload, ErrTooLarge)
	}
	l := (*p.links.Load())[to]
	if l == nil {
		if l = p.open(to); l == nil {
			return fmt.Errorf("send to %q: %w", to, ErrUnknownPeer)
		}
	}
	l.send(slices.Clip(payload)) // several receivers may get one payload, and append to it
	return nil
}

// open finds a link that the copy does not have; nil if no such node ever joined. It makes a new copy only when as many
// were missed as it will have: one for each new link would take time by the square of their number.
func (p *port) open(to coterie.NodeID) *link {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	l := p.opened[to]
	if l == nil {
		if p.net.links[to][to] == nil {
			return nil
		}
		l = p.net.linkLocked(p.id, to)
		p.opened[to] = l
	}
	if p.missed++; p.missed >= len(p.opened) {
		links := maps.Clone(p.opened)
		p.links.Store(&links)
		p.missed = 0
	}
	return l
}

func (p *port) Close() error {
	p.once.Do(func() {
		p.closed.Store(true)
		p.net.mu.Lock()
		for _, l := range p.net.links[p.id] {
			l.disconnect()
		}
		p.net.mu.Unlock()
		p.inlet.Set(nil)
		p.drains.Wait()
		p.net.mu.Lock()
		delete(p.net.ports, p.id)
		p.net.mu.Unlock()
	})
	return nil
}

// link carries messages one way between two nodes and calls the receiver's handler for one message at a time.
type link struct {
	from   coterie.NodeID
	direct bool
	limit  int // bytes, with overhead

	mu      sync.Mutex // never held while a handler runs
	to      *port      // nil while the receiver is not there
	cut     bool
	running bool     // some goroutine is calling the handler, and looks into the queue afterwards
	queue   [][]byte // waits while running
	spare   [][]byte // the queue's other array; nil while it is being delivered
	bytes   int      // in queue, with overhead
	metrics NetworkMetrics
}

// send delivers at once or queues. It runs the handler on the caller's goroutine at most once, so that handlers that
// answer each other neither recurse without end nor keep Send from returning.
func (l *link) send(payload []byte) {
	l.mu.Lock()
	to := l.to
	l.metrics.Sent++
	switch {
	case to == nil || l.cut:
		l.metrics.Lost++
	case l.direct && !l.running:
		l.running = true
		l.mu.Unlock()
		l.deliverDirect(to, payload)
		return
	case l.bytes+len(payload)+messageOverhead > l.limit:
		l.metrics.Dropped++
	default:
		l.queue = append(l.queue, payload)
		l.bytes += len(payload) + messageOverhead
		if !l.running {
			l.drainOrRest()
		}
	}
	l.mu.Unlock()
}

// deliverDirect calls the handler for a caller that has set running. The link goes on after a panic of the handler.
func (l *link) deliverDirect(to *port, payload []byte) {
	delivered := true
	defer func() {
		l.mu.Lock()
		l.count(delivered)
		l.drainOrRest()
		l.mu.Unlock()
	}()
	delivered = to.inlet.Deliver(l.from, payload)
}

// drainOrRest starts a goroutine to deliver the queued messages, if there are any. The caller holds l.mu, and no other
// goroutine delivers.
func (l *link) drainOrRest() {
	l.running = len(l.queue) > 0 && l.to != nil
	if l.running {
		l.to.drains.Add(1)
		go l.drain(l.to)
	}
}

// drain delivers until the queue is empty.
func (l *link) drain(to *port) {
	defer to.drains.Done()
	l.mu.Lock()
	for len(l.queue) > 0 {
		batch := l.queue
		l.queue, l.spare, l.bytes = l.spare[:0], nil, 0
		l.mu.Unlock()
		delivered := uint64(0)
		for _, payload := range batch {
			if to.inlet.Deliver(l.from, payload) {
				delivered++
			}
		}
		clear(batch)
		l.mu.Lock()
		l.metrics.Delivered += delivered
		l.metrics.Lost += uint64(len(batch)) - delivered
		if cap(batch) <= maxSpare {
			l.spare = batch
		}
	}
	l.running = false
	l.mu.Unlock()
}

// maxSpare is the longest queue whose array is kept for the next one.
const maxSpare = 4096

func (l *link) count(delivered bool) {
	if delivered {
		l.metrics.Delivered++
	} else {
		l.metrics.Lost++
	}
}

func (l *link) connect(p *port) {
	l.mu.Lock()
	l.to = p
	l.mu.Unlock()
}

// disconnect removes the receiver and the messages that wait for it: a node that joins again is a new incarnation.
func (l *link) disconnect() {
	l.mu.Lock()
	l.to = nil
	l.metrics.Lost += uint64(len(l.queue))
	clear(l.queue)
	l.queue, l.bytes = l.queue[:0], 0
	l.mu.Unlock()
}
