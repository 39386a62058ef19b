package transport

import (
	"fmt"
	"log/slog"
	"maps"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/denial"
	"github.com/coterie-go/coterie/internal/inlet"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/seam"
	"github.com/coterie-go/coterie/internal/wire"
)

// The first byte of every payload that a Mux sends is its format. The channel's payload follows the head, up to the end.
const (
	muxFormat  = 1 // the head is the format and the channel number as a varint
	laneFormat = 2 // the head is the format, the channel number and a lane
	sideLane   = 1 // the only lane so far, see SideCarrier
)

// SideCarrier is an optional interface of a transport that carries a second transport between the same nodes. A channel
// of a Mux implements it. consensus.StartNode forwards calls to the leader on it. The Nodes of raft and paxos need none.
type SideCarrier interface {
	// Side returns the second transport. Repeated calls return the same transport until it is closed. It is closed together
	// with the first transport, and uses no channel number. A wrapper returns nil if the underlying transport has no side
	// transport.
	Side() coterie.Transport
}

// PartsSender is an optional interface of a transport that can send a payload in two parts without concatenating them. A
// Mux uses it to prepend the channel number without copying the payload. Package tcp implements it.
//
// SendParts carries data, so it is never looked up behind a wrapper, nor used in a struct that embeds a PartsSender.
type PartsSender interface {
	coterie.Transport
	// SendParts sends head and payload as one payload, as Send would. The caller must not change them afterwards.
	SendParts(to coterie.NodeID, head, payload []byte) error
}

// Mux shares one transport among many protocols. Each protocol has a channel with a number, and the channel is a
// transport of its own. Nodes communicate on a channel if both have opened it. Payloads for a channel that is not open
// are dropped and counted. A channel costs a few hundred bytes and no goroutine, so ten thousand Raft groups may share
// a connection.
//
// A channel forwards the optional interfaces [PeerWatcher], [PeerLocator], [PeerBook] and [DepartureSetter] to the underlying
// transport. A peer keeps an address while any open channel has that address. A channel is also a [SideCarrier].
//
// The Mux logs rare warnings about payloads without a readable header, and about payloads that have found no open channel or
// no handler for a minute. It uses the transport's log if the transport has the method Log() *slog.Logger, as those of tcp
// and udp do. Otherwise it uses slog.Default from Warn up.
//
// The Mux adds a header of 2 to 11 bytes to each payload. That costs one copy, unless the underlying transport is a
// [PartsSender].
//
// Every method is safe for concurrent use.
type Mux struct {
	below  coterie.Transport
	gather PartsSender                // below, if it is one
	watch  *inlet.Watchers[PeerEvent] // has one handler for each channel that is watched
	book   *sharedBook
	once   sync.Once

	mu     sync.Mutex // guards opening and closing of channels; not taken to send or receive
	closed bool
	table  [muxShards]atomic.Pointer[map[uint64]*channel] // copied on write, in shards for the sake of many channels

	malformed, unknown, unhandled atomic.Uint64

	// The limiters are pointers, so that a Mux stays comparable, as in release 7.
	log         *slog.Logger
	unreadable  *notice.Limiter // has one subject, because a sender can choose any number of names
	undelivered *notice.Lasting
}

const muxShards = 64

// forwarded has the optional methods that a channel passes on to the transport below.
type forwarded interface {
	PeerWatcher
	PeerLocator
	PeerBook
	DepartureSetter
}

// NewMux takes ownership of a transport: it sets the transport's handler, and [Mux.Close] closes the transport.
//
// It panics if the transport has a method WatchPeers, SetPeer, LocatePeer or SetDeparted whose signature differs from the
// optional interface. The Mux could never call that method.
func NewMux(below coterie.Transport) *Mux {
	if err := seam.CheckSignatures[forwarded](below); err != nil {
		panic(fmt.Errorf("transport: NewMux: %w", err))
	}
	m := &Mux{below: below, book: newSharedBook(below)}
	m.log = logOf(below)
	m.unreadable, m.undelivered = new(notice.Limiter), new(notice.Lasting)
	m.gather, _ = seam.Outermost[PartsSender](below)
	for i := range m.table {
		m.table[i].Store(&map[uint64]*channel{})
	}
	m.watch = new(inlet.Watchers[PeerEvent])
	if watcher, ok := coterie.As[PeerWatcher](below); ok {
		m.watch.Source = watcher.WatchPeers
	}
	below.Receive(m.deliver)
	return m
}

// logOf returns the log of a transport, or the default log.
func logOf(t coterie.Transport) *slog.Logger {
	var log *slog.Logger
	if logger, ok := coterie.As[interface{ Log() *slog.Logger }](t); ok {
		log = logger.Log()
	}
	return notice.Log(log)
}

// Channel opens a channel to the nodes that have opened the same number. Closing the channel does not affect the Mux or
// its other channels, and the number may then be reused. Channel panics if the number is already open. On a closed Mux it
// returns a closed channel.
func (m *Mux) Channel(number uint64) coterie.Transport {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &channel{lane: lane{mux: m, number: number, head: wire.AppendUvarint([]byte{muxFormat}, number)}}
	if m.closed {
		c.closed.Store(true)
		c.watch.Close()
		return c
	}
	c.watch.Source = m.watch.Add
	shard := m.shard(number)
	if (*shard.Load())[number] != nil {
		panic(fmt.Sprintf("transport: Mux channel %d is already open", number))
	}
	next := maps.Clone(*shard.Load())
	next[number] = c
	shard.Store(&next)
	return c
}

// LocalID returns the id of the local node.
func (m *Mux) LocalID() coterie.NodeID { return m.below.LocalID() }

// Close closes every channel and the underlying transport. Closing twice is harmless.
func (m *Mux) Close() error {
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	err := m.below.Close()
	m.once.Do(func() {
		for i := range m.table {
			for _, c := range *m.table[i].Load() {
				_ = c.Close()
			}
		}
	})
	return err
}

// MuxMetrics counts the payloads that a Mux could not deliver since it was created.
type MuxMetrics struct {
	Malformed uint64 `help:"Payloads without the header of a Mux."`
	Unknown   uint64 `help:"Payloads for a channel that is not open here."`
	Unhandled uint64 `help:"Payloads for a channel without a handler."`
}

// Metrics returns the counters.
func (m *Mux) Metrics() MuxMetrics {
	return MuxMetrics{Malformed: m.malformed.Load(), Unknown: m.unknown.Load(), Unhandled: m.unhandled.Load()}
}

// shard spreads numbers by a multiplicative hash, because numbers may have a stride.
func (m *Mux) shard(number uint64) *atomic.Pointer[map[uint64]*channel] {
	const golden = 0x9e3779b97f4a7c15
	return &m.table[number*golden>>(64-bits.TrailingZeros(muxShards))]
}

func (m *Mux) deliver(from coterie.NodeID, payload []byte) {
	number, rest, err := decodeMux(payload)
	if err != nil {
		total := m.malformed.Add(1)
		if m.unreadable.Due("") {
			m.log.Warn("transport: Mux dropped an unreadable payload; does the sender lack a Mux, or run a newer release?",
				"node", m.LocalID(), "peer", denial.Quote(string(from)), "total", total, "error", err)
		}
		return
	}
	c := (*m.shard(number).Load())[number]
	if c == nil {
		m.unknown.Add(1)
		m.warnUndelivered(from, number, "is not open")
		return
	}
	to := &c.lane
	if payload[0] == laneFormat {
		to = c.side.Load()
	}
	if to == nil || !to.inlet.Deliver(from, rest) {
		m.unhandled.Add(1)
		m.warnUndelivered(from, number, "has no handler")
	}
}

// warnUndelivered logs only a lasting loss, because nodes do not open and close a channel at the same moment.
func (m *Mux) warnUndelivered(from coterie.NodeID, number uint64, reason string) {
	if m.undelivered.DueFor(number) {
		m.log.Warn("transport: Mux drops payloads, because their channel "+reason,
			"node", m.LocalID(), "peer", denial.Quote(string(from)), "channel", number)
	}
}

// decodeMux takes the head off a payload.
func decodeMux(payload []byte) (number uint64, rest []byte, err error) {
	r := wire.NewReader(payload)
	format, err := r.Format(laneFormat, "mux payload")
	if err != nil {
		return 0, nil, err
	}
	number = r.Uvarint()
	if format == laneFormat && r.Byte() != sideLane {
		r.Fail("unknown lane")
	}
	if err := r.Err(); err != nil {
		return 0, nil, fmt.Errorf("transport: mux payload: %w", err)
	}
	if rest = r.Rest(); len(rest) == 0 {
		rest = nil
	}
	return number, rest, nil
}

// lane carries the payloads of a channel, or of its side.
type lane struct {
	mux    *Mux
	number uint64
	head   []byte // ahead of every payload
	inlet  inlet.Inlet
	closed atomic.Bool
}

func (l *lane) LocalID() coterie.NodeID { return l.mux.below.LocalID() }

func (l *lane) Send(to coterie.NodeID, payload []byte) error {
	if l.closed.Load() {
		return l.errClosed("send")
	}
	if l.mux.gather != nil {
		return l.mux.gather.SendParts(to, l.head, payload)
	}
	joined := make([]byte, 0, len(l.head)+len(payload))
	return l.mux.below.Send(to, append(append(joined, l.head...), payload...))
}

func (l *lane) errClosed(action string) error {
	return fmt.Errorf("%s on mux channel %d: %w", action, l.number, coterie.ErrClosed)
}

func (l *lane) Receive(handle func(from coterie.NodeID, payload []byte)) {
	l.inlet.Set(handle)
	if l.closed.Load() {
		l.inlet.Set(nil)
	}
}

func (l *lane) Close() error {
	l.closed.Store(true)
	l.inlet.Set(nil)
	return nil
}

// channel is one protocol's end of a Mux.
type channel struct {
	lane

	side    atomic.Pointer[lane] // nil until Side is called; written under mux.mu
	watch   inlet.Watchers[PeerEvent]
	located map[coterie.NodeID][]string // the addresses that LocatePeer gave; guarded by mux.book.mu
}

var (
	_ forwarded   = (*channel)(nil)
	_ SideCarrier = (*channel)(nil)
)

func (c *channel) Side() coterie.Transport {
	c.mux.mu.Lock()
	defer c.mux.mu.Unlock()
	side := c.side.Load()
	if side == nil || side.closed.Load() && !c.closed.Load() {
		side = &lane{mux: c.mux, number: c.number, head: append(wire.AppendUvarint([]byte{laneFormat}, c.number), sideLane)}
		side.closed.Store(c.closed.Load())
		c.side.Store(side)
	}
	return side
}

func (c *channel) WatchPeers(handle func(peer coterie.NodeID, event PeerEvent)) (stop func()) {
	return c.watch.Add(handle)
}

func (c *channel) Close() error {
	c.closed.Store(true)
	c.mux.mu.Lock()
	if shard := c.mux.shard(c.number); (*shard.Load())[c.number] == c {
		next := maps.Clone(*shard.Load())
		delete(next, c.number)
		shard.Store(&next)
	}
	c.mux.mu.Unlock()
	c.mux.book.release(c)
	c.watch.Close()
	if side := c.side.Load(); side != nil {
		_ = side.Close() // it has no error
	}
	return c.lane.Close()
}

// Log returns the log of the Mux, for another Mux on this channel.
func (c *channel) Log() *slog.Logger { return c.mux.log }
