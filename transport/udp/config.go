package udp

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/seam"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport"
)

// Config configures a Transport.
type Config struct {
	ID coterie.NodeID // required: this node
	// Listen is the address to receive at, as "host:port". Port 0 picks a free port. It is required unless
	// Conn is set.
	Listen string
	Peers  map[coterie.NodeID]string // the other nodes' addresses, "host:port"; SetPeer changes them

	// Insecure permits an address beyond the loopback. Each host that reaches the port can then send as any
	// node. So the network must be private, or each protocol above must authenticate, as swim does with Keys.
	Insecure bool

	// RefuseUnknown drops datagrams from nodes that are not among the peers. It protects against mistakes,
	// not against attackers.
	RefuseUnknown bool

	// MaxDatagram is the largest payload, in bytes, that goes by datagram, 1 to 60,000. The default is 1100.
	// With two names of 60 bytes and the headers, such a datagram fits into 1280 bytes, which every IPv6
	// network carries whole. Without a Stream the default is 1400: larger datagrams may travel in fragments,
	// which some networks lose.
	MaxDatagram int
	ReadBuffer  int // bytes that the kernel may hold until they are read, as far as it lets; default 1 MiB

	// Stream carries payloads above MaxDatagram. Without a Stream they are rejected. If it has a method
	// SetPeer, as package tcp has, the Transport passes a peer's address to it before the first payload to
	// that peer. The Transport owns it: it sets its handler, and Close closes it.
	//
	// A tcp.Transport accepts connections from the peers of this Transport, by its method SetGuest. Any other
	// Stream, such as the channel of a Mux, must know the peers itself, or accept unknown peers.
	Stream coterie.Transport
	// StreamIdle closes a peer's stream, by SetPeer with no address, when nothing was sent on it for this
	// time. Default 0, never.
	StreamIdle time.Duration

	Conn net.PacketConn // receives instead of Listen, a *net.UDPConn or a compatible type; Close closes it
	// Log gets the peers that cannot be sent to, and dropped datagrams. Default slog.Default from Warn up.
	Log *slog.Logger
}

func (c Config) withDefaults() Config {
	if c.MaxDatagram == 0 && c.Stream == nil {
		c.MaxDatagram = 1400
	}
	c.MaxDatagram = cmp.Or(c.MaxDatagram, 1100)
	c.ReadBuffer = cmp.Or(c.ReadBuffer, 1<<20)
	c.Log = notice.Log(c.Log)
	return c
}

// maxID bounds a node's id, so that two of them and the largest datagram fit a UDP packet.
const maxID = 1 << 10

// validate names every field that is wrong.
func (c Config) validate() error {
	v := valid.New("udp: Config.")
	v.Require(c.ID != "", "ID is required")
	v.Require(len(c.ID) <= maxID, "ID is longer than %d bytes", maxID)
	v.Require(c.Listen != "" || c.Conn != nil, "Listen is required")
	v.Refuse(!c.Insecure && c.exposed(), "Insecure is required beyond the loopback, because a datagram proves no sender; "+
		"set it on a private network, or if the protocol above has keys, as swim can; otherwise use package tcp with TLS")
	v.Require(c.MaxDatagram >= 1 && c.MaxDatagram <= 60_000, "MaxDatagram is %d, not 1 to 60,000", c.MaxDatagram)
	v.Require(c.ReadBuffer >= 0, "ReadBuffer is negative")
	v.Require(c.StreamIdle >= 0, "StreamIdle is negative")
	for id, address := range c.Peers {
		if err := checkPeer(id, address); err != nil {
			v.Fail("Peers: %w", err)
		}
	}
	if c.Stream != nil {
		v.Require(c.Stream.LocalID() == c.ID, "Stream belongs to %q, not to %q", c.Stream.LocalID(), c.ID)
		v.Require(methodsOf(c.Stream).book != nil || c.StreamIdle == 0, "StreamIdle needs a Stream that has SetPeer, or a wrapper with Unwrap")
		err := seam.CheckSignatures[interface {
			transport.PeerSetter
			transport.DepartureSetter
		}](c.Stream)
		v.Require(err == nil, "Stream: %w", err)
	}
	return v.Err()
}

// exposed reports whether other machines can reach the socket.
func (c Config) exposed() bool {
	if _, usable := c.Conn.(packetConn); usable {
		return exposure.Beyond(c.Conn.LocalAddr())
	}
	return c.Listen != "" && exposure.CheckListen(c.Listen) != nil
}

func checkPeer(id coterie.NodeID, address string) error {
	if id == "" {
		return errors.New("empty node id")
	}
	if len(id) > maxID {
		return fmt.Errorf("node id of %d bytes, at most %d", len(id), maxID)
	}
	if _, port, err := net.SplitHostPort(address); err != nil {
		return fmt.Errorf("address of %s: %w", id, err)
	} else if _, err := net.LookupPort("udp", port); err != nil {
		return fmt.Errorf("address of %s: %w", id, err)
	}
	return nil
}
