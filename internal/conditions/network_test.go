package conditions

import (
	"fmt"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

type id = coterie.NodeID

// link is one direction between two nodes of a group.
type link struct{ from, to id }

// network joins the processes of one group. It keeps messages in order, and reports closed connections as TCP does.
// transport.Network has no delay, no one-way cut and no events of peers.
type network struct {
	mu       sync.Mutex
	delay    time.Duration // of a message, one way
	limit    int           // bytes of the longest payload
	sockets  map[id]*socket
	cut      map[link]bool
	detours  map[link]*network // links whose address leads to the node of that name in another group
	recorded map[link][][]byte // the first payloads of lane 0, if the map is not nil
}

func newNetwork() *network {
	return &network{
		delay: time.Millisecond, limit: 16 << 20, sockets: map[id]*socket{}, cut: map[link]bool{}, detours: map[link]*network{},
	}
}

// change calls f with the lock held.
func (n *network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// drop loses all further messages from one node to another.
func (n *network) drop(from, to id) { n.change(func() { n.cut[link{from, to}] = true }) }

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
	net   *network
	id    id
	inbox chan packet
	done  chan struct{}
	lanes [2]lane
}

func (n *network) plug(name id) *socket {
	s := &socket{net: n, id: name, inbox: make(chan packet, 1024), done: make(chan struct{})}
	for i := range s.lanes {
		s.lanes[i].socket, s.lanes[i].number = s, i
	}
	n.change(func() { n.sockets[name] = s })
	go s.deliver()
	return s
}

// unplug closes the connections of a process.
func (s *socket) unplug() {
	var peers []id
	s.net.change(func() {
		for peer := range s.net.sockets {
			peers = append(peers, peer)
		}
	})
	for _, peer := range peers {
		for i := range s.lanes {
			s.post(peer, packet{lane: i, event: transport.PeerClosed})
		}
	}
	s.net.change(func() { delete(s.net.sockets, s.id) })
	close(s.done)
}

func (s *socket) post(to id, p packet) {
	n, l := s.net, link{s.id, to}
	n.mu.Lock()
	lost, target := n.cut[l] || n.sockets[s.id] != s, n.detours[l]
	p.from, p.due = s.id, time.Now().Add(n.delay)
	if n.recorded != nil && p.lane == 0 && len(p.payload) > 0 && len(n.recorded[l]) < 100 {
		n.recorded[l] = append(n.recorded[l], p.payload)
	}
	n.mu.Unlock()
	if lost {
		return
	}
	if target == nil {
		target = n
	}
	target.change(func() {
		if receiver := target.sockets[to]; receiver != nil {
			select {
			case receiver.inbox <- p:
			default: // a full queue loses the message
			}
		}
	})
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
	watch  func(id, transport.PeerEvent)
}

func (l *lane) LocalID() id  { return l.socket.id }
func (l *lane) Close() error { l.Receive(nil); return nil }

func (l *lane) Send(to id, payload []byte) error {
	if limit := l.socket.net.limit; len(payload) > limit {
		return fmt.Errorf("send %d bytes to %s, limit %d: %w", len(payload), to, limit, transport.ErrTooLarge)
	}
	l.socket.post(to, packet{lane: l.number, payload: payload})
	return nil
}

func (l *lane) Receive(handle func(id, []byte)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.handle = handle
}

func (l *lane) WatchPeers(watch func(id, transport.PeerEvent)) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watch = watch
	return true
}

func (l *lane) take(p packet) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case p.event == 0 && l.handle != nil:
		l.handle(p.from, p.payload)
	case p.event != 0 && l.watch != nil:
		l.watch(p.from, p.event)
	}
}
