package consensus

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/tcp"
)

// addresses finds the members of a cluster. The address that the cluster has committed wins. If that address does not
// answer, or another cluster answers there, the node dials the address in its config file. Thus a node with an old
// config file finds the others. Nodes that have all moved find each other too.
type addresses struct {
	dialer     net.Dialer
	configured map[coterie.NodeID]string
	handshakes bool // the core sends handshakes, so meet is called

	mu     sync.Mutex
	places map[coterie.NodeID]*place
}

// ownBook is the transport.PeerLocator of the network that StartNode opens.
type ownBook struct {
	places *addresses
	link   *tcp.Transport
}

// LocatePeer commits the first address. The places know the configured address, and choose between the two.
func (b ownBook) LocatePeer(id coterie.NodeID, addresses []string, _ bool) error {
	if len(addresses) == 0 {
		b.places.remove(id)
		return b.link.SetPeer(id, "")
	}
	if addresses[0] == "" {
		return nil
	}
	b.places.commit(id, addresses[0])
	return b.link.SetPeer(id, addresses[0])
}

// place is where one member may be.
type place struct {
	candidates []string     // the committed address, then the configured one
	first      int          // the index of the candidate that is dialled first
	conn       *watchedConn // the newest
	made       time.Time
	met        bool // the right node was there
	tries      int  // connections before that, in quick succession
}

func (p *place) meet() {
	p.met = true
	p.tries = 0
}

func (p *place) reject() {
	if len(p.candidates) > 1 && p.conn != nil {
		_ = p.conn.Close() // Dial is called again, and sees that the connection did not last
		p.conn = nil
	}
}

// mayBeForeign reports whether the member has responded on several connections, but never with a handshake.
//
// Suppose that the address leads to another cluster, in which a node has the name of this node. Each connection would cut off that node.
func (p *place) mayBeForeign() bool { return !p.met && p.tries >= noHandshakeTries*len(p.candidates) }

// beginDial returns the candidate that gets the head start, or an error if the node must pause.
func (p *place) beginDial(handshakes bool) (first int, err error) {
	if p.conn != nil && p.conn.unanswered() {
		p.conn = nil
		p.tries = max(p.tries-1, 0)
	}
	since := time.Since(p.made)
	if handshakes && p.mayBeForeign() && since < noHandshakePause {
		return 0, fmt.Errorf("the node at %q has never sent a handshake and may belong to another cluster; retrying in %v",
			p.candidates, (noHandshakePause - since).Round(time.Second))
	}
	if since < proven {
		p.first = (p.first + 1) % len(p.candidates)
	} else {
		p.tries = 0 // the last connection may have lasted
	}
	return p.first, nil
}

func (p *place) connected(conn net.Conn, candidate int) net.Conn {
	p.conn = &watchedConn{Conn: conn}
	p.made = time.Now()
	p.first = candidate
	p.tries++
	return p.conn
}

// watchedConn is a connection that notes whether it has ended before any response. Such a connection proves nothing: a
// proxy accepts and closes connections while its node starts.
type watchedConn struct {
	net.Conn
	answered, failed atomic.Bool
}

func (w *watchedConn) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	if n > 0 {
		w.answered.Store(true)
	}
	return n, w.note(err)
}

func (w *watchedConn) Write(b []byte) (int, error) {
	n, err := w.Conn.Write(b)
	return n, w.note(err)
}

func (w *watchedConn) note(err error) error {
	if err != nil {
		w.failed.Store(true)
	}
	return err
}

func (w *watchedConn) unanswered() bool { return w.failed.Load() && !w.answered.Load() }

const (
	// headStart is how long the first candidate has until the next one is dialled too.
	headStart = 300 * time.Millisecond
	// proven is how long a connection must last to show that the right node is at its end.
	proven = 10 * time.Second
	// noHandshakeTries and noHandshakePause bound how often a node is dialled that responds but never sends a handshake.
	noHandshakeTries = 3
	noHandshakePause = 30 * time.Second
)

func newAddresses(configured map[coterie.NodeID]string) *addresses {
	a := &addresses{configured: configured, places: map[coterie.NodeID]*place{}}
	for id, address := range configured {
		a.places[id] = &place{candidates: []string{address}}
	}
	return a
}

// commit notes the address that the cluster has committed for a member.
func (a *addresses) commit(id coterie.NodeID, address string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	candidates := []string{address}
	if other := a.configured[id]; other != "" && other != address {
		candidates = append(candidates, other)
	}
	p := a.places[id]
	if p != nil && slices.Equal(p.candidates, candidates) {
		return
	}
	a.places[id] = &place{candidates: candidates, met: p != nil && p.met}
}

// meet notes that a member has sent its handshake.
func (a *addresses) meet(id coterie.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.places[id]; p != nil {
		p.meet()
	}
}

func (a *addresses) remove(id coterie.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.places, id)
}

// reject notes that a node of another cluster has answered under the name of a member: the next candidate is tried.
func (a *addresses) reject(id coterie.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.places[id]; p != nil {
		p.reject()
	}
}

// dial is tcp.Config.Dial. The transport names a member by the first candidate.
func (a *addresses) dial(ctx context.Context, address string) (net.Conn, error) {
	a.mu.Lock()
	var p *place
	for _, q := range a.places {
		if q.candidates[0] == address {
			p = q
		}
	}
	if p == nil {
		a.mu.Unlock()
		return a.dialer.DialContext(ctx, "tcp", address)
	}
	first, err := p.beginDial(a.handshakes)
	a.mu.Unlock()
	if err != nil {
		return nil, err
	}
	conn, at, err := a.race(ctx, p.candidates, first)
	if err != nil {
		return nil, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return p.connected(conn, at), nil
}

// race dials the candidates one after the other, each with a head start, and returns the first connection.
func (a *addresses) race(ctx context.Context, candidates []string, first int) (net.Conn, int, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn net.Conn
		at   int
		err  error
	}
	results := make(chan result, len(candidates))
	begun := 0
	ended := 0
	begin := func() {
		at := (first + begun) % len(candidates)
		begun++
		go func() {
			conn, err := a.dialer.DialContext(ctx, "tcp", candidates[at])
			results <- result{conn, at, err}
		}()
	}
	begin()
	timer := time.NewTimer(headStart)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			if begun < len(candidates) {
				begin()
			}
		case r := <-results:
			ended++
			if r.err != nil && ended == len(candidates) {
				return nil, 0, r.err
			}
			if r.err != nil {
				if begun < len(candidates) {
					begin()
				}
				continue
			}
			cancel()
			for ; ended < begun; ended++ { // a dial that was cancelled ends at once
				if late := <-results; late.conn != nil {
					_ = late.conn.Close()
				}
			}
			return r.conn, r.at, nil
		}
	}
}
