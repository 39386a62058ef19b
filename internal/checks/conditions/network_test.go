package conditions

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/inlet"
	"github.com/coterie-go/coterie/transport"
)

type id = coterie.NodeID

// link is one direction between two nodes of a group.
type link struct{ from, to id }

// network joins the processes of one group. It keeps messages in order, and reports closed connections as TCP does.
// transport.Network has no delay, no one-way cut and no events of peers.
type network struct {
	mu          sync.Mutex
	delay       time.Duration // of a message, one way
	lossPercent int           // the share of messages that are lost at random
	limit       int           // bytes of the longest payload
	sockets     map[id]*socket
	cut         map[link]bool
	detours     map[link]*network // links whose address leads to the node of that name in another group
	recorded    map[link][][]byte // the first payloads of lane 0, if the map is not nil

	metered atomic.Bool    // throttle has been called
	rate    int            // bytes a second on each link; 0 is unlimited
	wires   map[link]*wire // the links that have carried bytes

	sentBytes atomic.Int64 // the payload bytes for running nodes
	stray     atomic.Int64 // the messages for nodes that do not run

	plain   bool // the transports have only four methods, reorder messages, and have short queues
	random  *rand.Rand
	severed func() bool // reports that all links are cut; may be nil

	site  string              // a part of each address; empty if the nodes use no addresses
	sites map[string]*network // all networks that an address can lead to
}

func newNetwork() *network {
	return &network{
		delay: time.Millisecond, limit: 16 << 20, sockets: map[id]*socket{}, cut: map[link]bool{}, detours: map[link]*network{},
		wires: map[link]*wire{}, random: rand.New(rand.NewPCG(1, 1)),
	}
}

// change calls f with the lock held.
func (n *network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *network) isSevered() (severed bool) {
	n.change(func() { severed = n.severed != nil && n.severed() })
	return severed
}

// drop loses all further messages from one node to another.
func (n *network) drop(from, to id) { n.change(func() { n.cut[link{from, to}] = true }) }

// wire is the load of one link.
type wire struct {
	bytes int       // since the last throttle
	free  time.Time // when the last of these bytes has left
}

// wireQueue is the number of bytes that may wait for a link, as in package tcp.
const wireQueue = 16 << 20

// throttle sets the rate of all links, and restarts their counts.
func (n *network) throttle(rate int) {
	n.metered.Store(true)
	n.change(func() {
		n.rate = rate
		for _, w := range n.wires {
			w.bytes = 0
		}
	})
}

// occupy queues bytes on a link, and returns the time until they have left. It reports false if the queue is full.
func (n *network) occupy(l link, bytes int) (wait time.Duration, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w := n.wires[l]
	if w == nil {
		w = new(wire)
		n.wires[l] = w
	}
	wait = max(time.Until(w.free), 0)
	if n.rate > 0 {
		if wait > transferTime(wireQueue, n.rate) {
			return 0, false
		}
		wait += transferTime(bytes, n.rate)
	}
	if wait > 0 {
		wait++ // two timers of one instant would fire in any order
		w.free = time.Now().Add(wait)
	}
	w.bytes += bytes
	return wait, true
}

func transferTime(bytes, rate int) time.Duration {
	return time.Duration(bytes) * time.Second / time.Duration(rate)
}

// traffic returns the bytes since the last throttle, on all links and on the busiest one.
func (n *network) traffic() (all, busiest int) {
	n.change(func() {
		for _, w := range n.wires {
			all += w.bytes
			busiest = max(busiest, w.bytes)
		}
	})
	return all, busiest
}

// packet is a payload, or an event of the sender's connection.
type packet struct {
	due     time.Time
	from    id
	lane    int
	payload []byte
	event   transport.PeerEvent
}

// socket connects one process to the network. Each lane is a transport of its own.
type socket struct {
	net     *network
	id      id
	inbox   chan packet
	done    chan struct{}
	lanes   [2]lane
	disk    *disk             // for applications that fetch data from a peer
	queued  map[id]int        // messages on their way, by receiver, if the network is plain
	located map[id][]*network // where the addresses of each peer lead
}

func (n *network) plug(name id) *socket {
	s := &socket{net: n, id: name, inbox: make(chan packet, 1024), done: make(chan struct{})}
	s.queued, s.located = map[id]int{}, map[id][]*network{}
	for i := range s.lanes {
		s.lanes[i].socket, s.lanes[i].number = s, i
	}
	n.change(func() { n.sockets[name] = s })
	go s.deliver()
	return s
}

// unplug closes the connections of a process for good.
func (s *socket) unplug() {
	s.reset()
	s.net.change(func() { delete(s.net.sockets, s.id) })
	close(s.done)
}

// reset tells the peers that the connections of a process have closed. The process itself notices nothing.
func (s *socket) reset() {
	var peers []id
	s.net.change(func() {
		for peer := range s.net.sockets {
			peers = append(peers, peer)
		}
	})
	for _, peer := range without(peers, s.id) {
		for i := range s.lanes {
			s.post(peer, packet{lane: i, event: transport.PeerClosed})
		}
	}
}

// post sends a packet as soon as the link is free.
func (s *socket) post(to id, p packet) {
	if !s.net.metered.Load() || to == s.id {
		s.transmit(to, p)
		return
	}
	wait, ok := s.net.occupy(link{s.id, to}, len(p.payload))
	switch {
	case ok && wait == 0:
		s.transmit(to, p)
	case ok:
		time.AfterFunc(wait, func() { s.transmit(to, p) })
	}
}

func (s *socket) transmit(to id, p packet) {
	n, l := s.net, link{s.id, to}
	n.mu.Lock()
	lost, target := n.cut[l] || n.sockets[s.id] != s, n.detours[l]
	lost = lost || n.lossPercent > 0 && to != s.id && n.random.IntN(100) < n.lossPercent
	p.from, p.due = s.id, time.Now().Add(n.delay)
	if n.recorded != nil && p.lane == 0 && len(p.payload) > 0 && len(n.recorded[l]) < 100 {
		n.recorded[l] = append(n.recorded[l], p.payload)
	}
	n.mu.Unlock()
	if lost || n.isSevered() {
		return
	}
	if target == nil {
		target = n
	}
	target.change(func() {
		receiver := target.sockets[to]
		if receiver == nil {
			n.stray.Add(1)
			return
		}
		n.sentBytes.Add(int64(len(p.payload)))
		select {
		case receiver.inbox <- p:
		default: // a full queue loses the message
		}
	})
}

// shortQueue is the number of messages to one peer that a plain transport holds.
const shortQueue = 32

// scatter posts a packet after up to 2 ms, or drops it if the queue is full.
func (s *socket) scatter(to id, p packet) {
	s.net.change(func() {
		if s.queued[to] == shortQueue {
			return
		}
		s.queued[to]++
		time.AfterFunc(time.Duration(s.net.random.Int64N(int64(2*time.Millisecond))), func() {
			s.net.change(func() { s.queued[to]-- })
			s.post(to, p)
		})
	})
}

// diskOf returns the disk of the process to which the address of a peer leads, or nil.
func (s *socket) diskOf(peer id) (d *disk) {
	var target *network
	s.net.change(func() { target = cmp.Or(s.net.detours[link{s.id, peer}], s.net) })
	target.change(func() {
		if other := target.sockets[peer]; other != nil {
			d = other.disk
		}
	})
	return d
}

func (s *socket) deliver() {
	for {
		select {
		case <-s.done:
			return
		case p := <-s.inbox:
			time.Sleep(time.Until(p.due))
			s.lanes[p.lane].take(p)
		}
	}
}

// lane is a coterie.Transport and a transport.PeerWatcher.
type lane struct {
	socket *socket
	number int

	mu     sync.Mutex // held while a handler runs
	handle func(id, []byte)
	watch  inlet.Watchers[transport.PeerEvent]
}

func (l *lane) LocalID() id  { return l.socket.id }
func (l *lane) Close() error { l.Receive(nil); return nil }

func (l *lane) Send(to id, payload []byte) error {
	if limit := l.socket.net.limit; len(payload) > limit {
		return fmt.Errorf("send %d bytes to %s, limit %d: %w", len(payload), to, limit, transport.ErrTooLarge)
	}
	if p := (packet{lane: l.number, payload: payload}); l.socket.net.plain {
		l.socket.scatter(to, p)
	} else {
		l.socket.post(to, p)
	}
	return nil
}

func (l *lane) Receive(handle func(id, []byte)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.handle = handle
}

func (l *lane) WatchPeers(handle func(id, transport.PeerEvent)) (stop func()) {
	return l.watch.Add(handle)
}

func (l *lane) take(p packet) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case p.event == 0 && l.handle != nil:
		l.handle(p.from, p.payload)
	case p.event != 0:
		l.watch.Deliver(p.from, p.event)
	}
}

// locatingLane is also a transport.PeerLocator. As package tcp does, it tries the next address when nobody listens at the current one.
type locatingLane struct{ *lane }

func (l locatingLane) LocatePeer(peer id, addresses []string, moved bool) error {
	s := l.socket
	s.net.change(func() {
		if len(addresses) == 0 || addresses[0] == "" {
			return
		}
		s.located[peer] = nil
		for _, address := range addresses {
			_, site, _ := strings.Cut(strings.TrimSuffix(address, ":7000"), ".")
			s.located[peer] = append(s.located[peer], s.net.sites[site])
		}
		if way := (link{s.id, peer}); moved || !slices.Contains(s.located[peer], s.net.detours[way]) {
			s.net.detours[way] = s.located[peer][0]
		}
	})
	return nil
}

func (l locatingLane) Send(to id, payload []byte) error {
	if s := l.socket; s.diskOf(to) == nil {
		s.net.change(func() {
			if all, way := s.located[to], (link{s.id, to}); len(all) > 0 {
				s.net.detours[way] = all[(slices.Index(all, s.net.detours[way])+1)%len(all)]
			}
		})
	}
	return l.lane.Send(to, payload)
}
