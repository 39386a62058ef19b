// Package exposure has the rule that keeps strangers out. Beyond the loopback, a socket needs TLS, and an HTTP handler needs
// a client certificate or a guard. A caller of this package skips the checks of sockets if its Config has TLS or Insecure.
package exposure

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
)

// ErrExposed is in each error about a socket without TLS.
var ErrExposed = errors.New("other machines could read and forge its traffic")

func reject(address any) error {
	return fmt.Errorf("%v is beyond the loopback, so %w; set TLS, or set Insecure if only trusted hosts can reach it", address, ErrExposed)
}

// Beyond reports whether an address is a TCP or UDP address beyond the loopback. The address of all interfaces is one.
// The address of a Unix socket, a pipe or a tunnel is not.
func Beyond(address net.Addr) bool {
	switch a := address.(type) {
	case *net.TCPAddr:
		return a != nil && !a.IP.IsLoopback()
	case *net.UDPAddr:
		return a != nil && !a.IP.IsLoopback()
	}
	return false
}

// CheckAddr rejects a socket's own address if it is beyond the loopback.
func CheckAddr(address net.Addr) error {
	if Beyond(address) {
		return reject(address)
	}
	return nil
}

// CheckListen is [CheckAddr] for a "host:port" on which nothing listens yet. It resolves a name as net.Listen does.
// It accepts a host that does not resolve, because net.Listen reports that. It ignores the port.
func CheckListen(address string) error {
	anyPort := address
	if host, _, err := net.SplitHostPort(address); err == nil {
		anyPort = net.JoinHostPort(host, "0")
	}
	if resolved, err := net.ResolveTCPAddr("tcp", anyPort); err == nil && Beyond(resolved) {
		return reject(address)
	}
	return nil
}

// CheckListener rejects a plain TCP socket beyond the loopback. Any other listener may add TLS, so it passes.
// Each of its connections needs [CheckConn].
func CheckListener(l net.Listener) error {
	if _, plain := l.(*net.TCPListener); plain {
		return CheckAddr(l.Addr())
	}
	return nil
}

// CheckTarget rejects a "host:port" to dial if the host is an IP address beyond the loopback. A name passes, because it may
// resolve late, and differently each time. Each connection needs [CheckConn].
func CheckTarget(address string) error {
	target, err := netip.ParseAddrPort(address)
	if ip := target.Addr().Unmap(); err != nil || ip.IsLoopback() || ip.IsUnspecified() {
		return nil //nolint:nilerr // it is a name
	}
	return reject(address)
}

// CheckConn rejects a TCP connection to or from another machine, unless the connection has TLS of its own, and the peer has shown
// a certificate. A server must call it after its first read, because that read completes the handshake.
//
// A tunnel passes: its local address is not a TCP address, and its ends have checked each other.
func CheckConn(conn net.Conn) error {
	if _, socket := conn.LocalAddr().(*net.TCPAddr); !socket || !Beyond(conn.RemoteAddr()) {
		return nil
	}
	secure, ok := conn.(interface{ ConnectionState() tls.ConnectionState })
	if !ok {
		return reject(conn.RemoteAddr())
	}
	if state := secure.ConnectionState(); state.HandshakeComplete && len(state.PeerCertificates) == 0 {
		return fmt.Errorf("%v is beyond the loopback, and has shown no certificate; let the listener require one, or set Insecure", conn.RemoteAddr())
	}
	return nil
}
