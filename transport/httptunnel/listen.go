package httptunnel

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport/internal/tunnel"
)

// protocol is the value of the header Upgrade. It needs no version, because the frames of package tcp have a format byte.
const protocol = "coterie"

const switching = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + protocol + "\r\n\r\n"

// Listener is an [http.Handler] for your server, and a [net.Listener] for tcp.Config.Listener. It is safe for concurrent use.
type Listener struct {
	conns     *tunnel.Listener
	authorize func(*http.Request) error
}

// Listen returns a Listener, and opens no port. The address is the "host:port" at which the peers reach this server, or its
// proxy. The node sends to itself at that address, and package swim announces it.
//
// The function authorize is required, and is called concurrently. It returns nil to admit a request. Otherwise the caller gets
// status 403. The error is neither sent nor logged, because it may name a secret.
func Listen(address string, authorize func(*http.Request) error) (*Listener, error) {
	conns, err := tunnel.Listen(address)
	v := valid.New("httptunnel: ")
	v.Refuse(err != nil, "%w", err)
	v.Refuse(authorize == nil, "authorize is nil; without it, each client of the server could pose as a node")
	if err := v.Err(); err != nil {
		return nil, err
	}
	return &Listener{conns: conns, authorize: authorize}, nil
}

// Addr returns the address that [Listen] got.
func (l *Listener) Addr() net.Addr { return l.conns.Addr() }

// Accept returns the next tunnel. After Close it returns [net.ErrClosed].
func (l *Listener) Accept() (net.Conn, error) { return l.conns.Accept() }

// Close makes the Listener reject further requests with status 503. The server and the accepted tunnels stay open.
// The Close of the tcp.Transport calls it, so a new Transport needs a new Listener. Closing twice is harmless.
func (l *Listener) Close() error { return l.conns.Close() }

// ServeHTTP turns the connection of an authorized request into a tunnel, and returns. The tunnel outlives the request.
// Before the first call of Accept, requests wait.
func (l *Listener) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case l.authorize(r) != nil:
		reject(w, http.StatusForbidden, "the caller is not authorized")
	case r.ProtoMajor != 1:
		reject(w, http.StatusHTTPVersionNotSupported, "only HTTP/1.1 has Upgrade; a proxy must not use HTTP/2 for this path")
	case !strings.EqualFold(r.Header.Get("Upgrade"), protocol):
		w.Header().Set("Upgrade", protocol)
		reject(w, http.StatusUpgradeRequired, "the header Upgrade is missing; a proxy must pass on Upgrade and Connection, over HTTP/1.1")
	case !l.conns.Ready(r.Context()):
		reject(w, http.StatusServiceUnavailable, "the transport of this node is closed")
	default:
		l.upgrade(w)
	}
}

func (l *Listener) upgrade(w http.ResponseWriter) {
	// The server's buffer is empty, because a Dialer sends nothing more until it has the response.
	raw, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		reject(w, http.StatusInternalServerError, "a middleware, such as http.TimeoutHandler, hides Hijack; mount the Listener outside of it")
		return
	}
	opened := conn{raw}
	if _, err := io.WriteString(opened, switching); err != nil {
		_ = opened.Close()
		return
	}
	l.conns.Offer(opened)
}

// reject also ends the connection, which a server without an IdleTimeout would keep forever.
func reject(w http.ResponseWriter, status int, reason string) {
	w.Header().Set("Connection", "close")
	http.Error(w, reason, status)
}

// conn is an open tunnel. It hides the server's TLS, in which package tcp would look for a certificate with the id of a node.
type conn struct{ net.Conn }

// LocalAddr is not a TCP address, so that packages tcp and rpc do not take the tunnel for a plain socket.
func (c conn) LocalAddr() net.Addr { return tunnel.Addr(c.Conn.LocalAddr().String()) }

// Close skips the last alert of TLS. That write waits for 5 s if the peer has stopped reading, and package tcp closes under a lock.
func (c conn) Close() error {
	if secure, ok := c.Conn.(*tls.Conn); ok {
		return secure.NetConn().Close()
	}
	return c.Conn.Close()
}
