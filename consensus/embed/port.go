package embed

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/consensus/internal/connlimit"
	"github.com/coterie-go/coterie/internal/backoff"
)

const (
	// peerMark is the first byte that a peer sends. Neither a TLS record nor a frame of package rpc begins with it.
	peerMark = 0xc0
	// A connection has markTimeout for its first byte.
	markTimeout = 5 * time.Second
	// maxBorrowed bounds the silent connections beyond Budget.MaxUnknown. It is the default of rpc.ServerConfig.MaxConns.
	maxBorrowed = 4096
)

// dialPeer is tcp.Config.Dial. It resolves the name again at each call.
func dialPeer(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write([]byte{peerMark}); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// port shares one listener between the transport of the peers and the rpc server of the clients.
type port struct {
	listener       net.Listener
	peers, clients *branch
	budget         *connlimit.Budget // bounds the clients, but not the peers
	log            *slog.Logger
	wg             sync.WaitGroup

	mu       sync.Mutex
	silent   []net.Conn // these have sent no byte yet; the oldest first
	borrowed int        // the places of clients that silent connections use
}

func newPort(l net.Listener, budget *connlimit.Budget, log *slog.Logger) *port {
	p := &port{listener: l, peers: newBranch(l), clients: newBranch(l), budget: budget, log: log}
	p.wg.Go(p.accept)
	return p
}

func (p *port) accept() {
	pauses := backoff.Policy{First: 5 * time.Millisecond, Longest: time.Second}
	for failures := 0; ; failures++ {
		conn, err := p.listener.Accept()
		if err == nil {
			failures = -1
			p.admit(conn)
		} else if errors.Is(err, net.ErrClosed) || pauses.Wait(p.peers.open, failures) != nil { // most likely no file descriptor is left
			break
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range p.silent {
		_ = conn.Close()
	}
}

// admit closes the oldest silent connection only if it can borrow no place. After a restart all clients connect at once, and
// accept runs far ahead of their first bytes.
func (p *port) admit(conn net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.silent = append(p.silent, conn)
	switch {
	case len(p.silent) <= p.budget.MaxUnknown():
	case p.borrowed < maxBorrowed && p.budget.Borrow():
		p.borrowed++
	default:
		_ = p.silent[0].Close()
		p.silent = slices.Delete(p.silent, 0, 1)
	}
	p.wg.Go(func() { p.route(conn) })
}

func (p *port) route(conn net.Conn) {
	first := make([]byte, 1)
	_ = conn.SetReadDeadline(time.Now().Add(markTimeout))
	_, err := io.ReadFull(conn, first)
	_ = conn.SetReadDeadline(time.Time{})
	p.forget(conn)
	switch {
	case err != nil:
		_ = conn.Close()
	case first[0] == peerMark:
		p.peers.give(conn)
	default:
		p.giveClient(&rewound{conn, first})
	}
}

// forget removes a connection from the silent ones, unless admit has done so.
func (p *port) forget(conn net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.silent = slices.DeleteFunc(p.silent, func(c net.Conn) bool { return c == conn })
	if p.borrowed > max(len(p.silent)-p.budget.MaxUnknown(), 0) {
		p.borrowed--
		p.budget.Return()
	}
}

// giveClient closes a connection beyond the budget. The client tries again, until its call ends.
func (p *port) giveClient(conn net.Conn) {
	if counted, ok := p.budget.Admit(conn, p.log); ok {
		p.clients.give(counted)
	} else {
		_ = conn.Close()
	}
}

func (p *port) Close() error {
	err := errors.Join(p.listener.Close(), p.peers.Close(), p.clients.Close())
	p.wg.Wait()
	return err
}

// rewound is a connection whose first bytes are read a second time.
type rewound struct {
	net.Conn
	first []byte
}

func (r *rewound) Read(b []byte) (int, error) {
	if len(r.first) == 0 {
		return r.Conn.Read(b)
	}
	n := copy(b, r.first)
	r.first = r.first[n:]
	return n, nil
}

// branch is the listener of one side of a port.
type branch struct {
	net.Listener // for Addr only
	conns        chan net.Conn
	open         context.Context // ends with Close
	end          context.CancelFunc
}

func newBranch(l net.Listener) *branch {
	b := &branch{Listener: l, conns: make(chan net.Conn)}
	b.open, b.end = context.WithCancel(context.Background())
	return b
}

func (b *branch) give(conn net.Conn) {
	select {
	case b.conns <- conn:
	case <-b.open.Done():
		_ = conn.Close()
	}
}

func (b *branch) Accept() (net.Conn, error) {
	select {
	case conn := <-b.conns:
		return conn, nil
	case <-b.open.Done():
		return nil, net.ErrClosed
	}
}

func (b *branch) Close() error {
	b.end()
	return nil
}
