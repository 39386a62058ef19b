package tcp

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// Config configures a Transport.
type Config struct {
	ID coterie.NodeID // required: this node
	// Listen is the local address to listen on, as "host:port". Port 0 picks a free port. It is required
	// unless Listener is set.
	Listen string
	Peers  map[coterie.NodeID]string // the other nodes' addresses, "host:port"; SetPeer changes them

	// TLS proves the id of each node by mutual TLS 1.3. Beyond the loopback it is required, unless Listener
	// and Dial bring a tunnel or their own TLS.
	TLS *transport.Identity
	// Insecure permits connections beyond the loopback without TLS. Payloads then travel unencrypted, and
	// each host that reaches the port can act as any node. With TLS it has no effect.
	Insecure bool

	// AcceptUnknown accepts connections from nodes that are not among the peers. With TLS, their
	// certificate must still name them. By default they are rejected.
	//
	// Set it for a group whose members can change, as in raft, paxos, embed and swim, or call SetPeer on each
	// node for each new member. Otherwise a restarted member can reject a leader that has joined meanwhile,
	// and a seed of swim rejects each new member.
	AcceptUnknown bool

	// InsecureSkipNameCheck is for a Listener and a Dial that bring their own TLS, with one certificate for
	// all nodes. By default, if Listener returns a *tls.Conn, the client's certificate must name the node
	// that the client claims to be. This field switches that check off. It must not be set together with TLS.
	//
	// Each client that Listener admits can then pose as any node: it can vote, send log entries, and displace
	// that node's connection. So Listener must require and verify a client certificate that only the nodes
	// have. Do not base access control on a sender's id. As over any Transport, rpc.VerifiedPeer is empty, so
	// package access grants nothing to that id. Package embed trusts the ids of a given Transport, so its
	// Guard does not stop a client that poses as a member.
	InsecureSkipNameCheck bool

	// MaxPayload limits the bytes of one payload, sent or received. The lower limit of the two nodes applies.
	// Default 8 MiB.
	MaxPayload int
	// QueueBytes limits the bytes that wait for one peer; beyond it the oldest payload is dropped. As many
	// bytes again may be in the middle of a write. Default 16 MiB.
	QueueBytes int
	MaxConns   int // peers connected to this node at a time; one more is rejected; default 1024

	// MaxHandshakes bounds the connections without a complete handshake. For one more the oldest is closed,
	// and its node dials again. A silent connection takes about 12 KiB. With TLS, a stranger can make it
	// buffer a message of 256 KiB. The default is MaxConns, so that all peers can connect at once, but at
	// least 128 and at most 4096.
	MaxHandshakes int

	HandshakeTimeout time.Duration // for dialling, TLS and hello together, on each side; default 5 s
	// IdleTimeout closes a connection that is silent, or makes no progress, for this long. Default 15 s.
	IdleTimeout time.Duration
	MinBackoff  time.Duration // the first pause between attempts to connect, doubling; default 20 ms
	MaxBackoff  time.Duration // the longest; each is shortened at random by up to a half; default 1 s

	// DialledIdleTimeout replaces IdleTimeout for the silence on a connection that this node has dialled. A
	// short one lets the node dial again soon after a firewall has dropped the connection, or the peer has
	// moved. It costs three pings in each timeout. A peer gets at least 3 s, because it responds once a
	// second on a saturated link. Default IdleTimeout, which is also the most.
	DialledIdleTimeout time.Duration

	// Listener accepts the peers, in place of Listen. Close closes it. Its connections are closed under a
	// lock, so their Close must not call the Transport.
	Listener net.Listener
	Dial     func(ctx context.Context, address string) (net.Conn, error) // default a net.Dialer over tcp
	// Log receives the peers that are found, lost or rejected, and dropped payloads.
	// Default slog.Default from Warn up.
	Log *slog.Logger
}

// withDefaults replaces zero fields with their defaults.
func (c Config) withDefaults() Config {
	c.MaxPayload = cmp.Or(c.MaxPayload, 8<<20)
	c.QueueBytes = cmp.Or(c.QueueBytes, 16<<20)
	c.MaxConns = cmp.Or(c.MaxConns, 1024)
	c.MaxHandshakes = cmp.Or(c.MaxHandshakes, min(max(c.MaxConns, 128), 4096))
	c.HandshakeTimeout = cmp.Or(c.HandshakeTimeout, 5*time.Second)
	c.IdleTimeout = cmp.Or(c.IdleTimeout, 15*time.Second)
	c.DialledIdleTimeout = min(cmp.Or(c.DialledIdleTimeout, c.IdleTimeout), c.IdleTimeout)
	c.MinBackoff = cmp.Or(c.MinBackoff, 20*time.Millisecond)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, max(time.Second, c.MinBackoff))
	if c.Dial == nil {
		var d net.Dialer
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return d.DialContext(ctx, "tcp", address)
		}
	}
	c.Log = notice.Log(c.Log)
	return c
}

// signInterval is the longest time between two signs of life on an accepted connection, while data arrives.
func signInterval(idleTimeout time.Duration) time.Duration { return min(idleTimeout/4, time.Second) }

// validate names every field that is wrong.
func (c Config) validate() error {
	v := valid.New("tcp: Config.")
	switch {
	case c.ID == "":
		v.Fail("ID is required")
	case len(c.ID) > maxID:
		v.Fail("ID is longer than %d bytes", maxID)
	}
	v.Refuse(c.Listen == "" && c.Listener == nil, "Listen is required")
	for id, address := range c.Peers {
		if err := checkPeer(id, address); err != nil {
			v.Fail("Peers: %w", err)
		}
	}
	if c.TLS != nil {
		err := errors.Join(c.TLS.Check(c.ID), c.TLS.CheckUsage(x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth))
		v.Refuse(err != nil, "TLS: %w", err)
		// Suppose that both were allowed. The holder of b's certificate could pose as a, although TLS promises proven ids.
		v.Refuse(c.InsecureSkipNameCheck, "InsecureSkipNameCheck must not be set with TLS; it is for the TLS of a Listener")
	}
	v.Refuse(c.MaxPayload < 0 || c.MaxPayload > frame.MaxLength, "MaxPayload is %d, not 1 to %d", c.MaxPayload, frame.MaxLength)
	v.Refuse(c.QueueBytes < c.MaxPayload+frame.HeaderSize,
		"QueueBytes is %d, less than a payload of MaxPayload %d takes", c.QueueBytes, c.MaxPayload)
	for _, f := range []struct {
		name  string
		value int64
	}{
		{"MaxConns", int64(c.MaxConns)},
		{"MaxHandshakes", int64(c.MaxHandshakes)},
		{"HandshakeTimeout", int64(c.HandshakeTimeout)},
		{"IdleTimeout", int64(c.IdleTimeout)},
		{"DialledIdleTimeout", int64(c.DialledIdleTimeout)},
		{"MinBackoff", int64(c.MinBackoff)},
	} {
		v.Refuse(f.value < 0, "%s is negative", f.name)
	}
	v.Refuse(c.MaxBackoff < c.MinBackoff, "MaxBackoff is less than MinBackoff")
	return v.Err()
}

// localOnly reports whether plain connections must stay on the loopback.
func (c Config) localOnly() bool { return c.TLS == nil && !c.Insecure }

// checkListen fails the start of a node that would reject all other machines.
func (c Config) checkListen() error {
	v := valid.New("tcp: Config.")
	switch {
	case !c.localOnly():
	case c.Listener != nil:
		err := exposure.CheckListener(c.Listener)
		v.Refuse(err != nil, "Listener: %w", err)
	default:
		err := exposure.CheckListen(c.Listen)
		v.Refuse(err != nil, "Listen: %w", err)
	}
	return v.Err()
}

// checkConn rejects a plain connection beyond the loopback.
func (c Config) checkConn(conn net.Conn) error {
	if !c.localOnly() {
		return nil
	}
	return exposure.CheckConn(conn)
}

// maxID bounds a node's id, so that a hello of two fits its frame.
const maxID = 1 << 10

func checkPeer(id coterie.NodeID, address string) error {
	if id == "" {
		return errors.New("empty node id")
	}
	if len(id) > maxID {
		return fmt.Errorf("node id of %d bytes, at most %d", len(id), maxID)
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		return fmt.Errorf("address of %s: %w", id, err)
	}
	return nil
}
