// Package tunnel has the net.Listener of httptunnel and grpctunnel. A handler of the user's server gives it the connections.
//
// The module grpctunnel of release 7 imports this package, so its API must only grow.
package tunnel

import (
	"context"
	"fmt"
	"net"
	"sync"
)

// Addr is a "host:port" as the peers dial it. The host may be a name.
type Addr string

// Network returns "tcp".
func (Addr) Network() string { return "tcp" }

// String returns the "host:port".
func (a Addr) String() string { return string(a) }

// Listener is a net.Listener without a socket. It is safe for concurrent use.
type Listener struct {
	address   Addr
	conns     chan net.Conn // has no buffer, so each connection has an owner that closes it
	accepting chan struct{} // closed by the first Accept
	closed    chan struct{}

	acceptOnce, closeOnce sync.Once
}

// Listen returns an error if no peer could dial the address.
func Listen(address string) (*Listener, error) {
	if !dialable(address) {
		return nil, fmt.Errorf("address is %q; give the host:port at which the peers reach this server", address)
	}
	return &Listener{address: Addr(address), conns: make(chan net.Conn), accepting: make(chan struct{}), closed: make(chan struct{})}, nil
}

func dialable(address string) bool {
	host, service, err := net.SplitHostPort(address)
	if err != nil || host == "" || net.ParseIP(host).IsUnspecified() {
		return false
	}
	port, err := net.LookupPort("tcp", service)
	return err == nil && port != 0
}

// Addr returns the address that Listen got.
func (l *Listener) Addr() net.Addr { return l.address }

// Accept returns the next offered connection, or net.ErrClosed after Close.
func (l *Listener) Accept() (net.Conn, error) {
	l.acceptOnce.Do(func() { close(l.accepting) })
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close leaves the accepted connections open.
func (l *Listener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return nil
}

// Ready waits for the first call of Accept, because a server may start before its transport. It returns false if the Listener
// is closed, or if ctx is done first. A handler calls it while it can still reject the caller.
func (l *Listener) Ready(ctx context.Context) bool {
	select {
	case <-l.closed:
		return false
	default:
	}
	select {
	case <-l.accepting:
		return true
	case <-l.closed:
		return false
	case <-ctx.Done():
		return false
	}
}

// Offer gives a connection to Accept. If the Listener closes first, Offer closes the connection.
func (l *Listener) Offer(conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.closed:
		_ = conn.Close()
	}
}
