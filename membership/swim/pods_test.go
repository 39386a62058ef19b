package swim_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
	"github.com/coterie-go/coterie/transport/udp"
)

// stack selects the transports below a member.
type stack struct{ udp, tcp, mux, tls bool }

var (
	onUDP     = stack{udp: true}
	onTCP     = stack{tcp: true}
	onMux     = stack{tcp: true, mux: true}
	onBoth    = stack{udp: true, tcp: true, mux: true}
	allStacks = []stack{onUDP, onTCP, onBoth, {tcp: true, mux: true, tls: true}}

	serviceName = transport.At("service.test.:7946")
)

func podAddress(host int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 7, byte(host >> 8), byte(host)}), 7946)
}

// cloud runs packages udp and tcp and a DNS server in memory.
type cloud struct {
	stack
	t                  *testing.T
	ca                 *transport.ThrowawayCA
	starts             uint64
	sockets, listeners sync.Map // by address
	blocked            sync.Map // has the addresses that get no datagrams and no new connections
	records            atomic.Pointer[[]int]
	lookups, misses    atomic.Int64 // misses are dials and datagrams that reach nobody
}

// inClouds runs a test in a bubble for each stack.
func inClouds(t *testing.T, stacks []stack, test func(*testing.T, *cloud)) {
	defer func(previous *net.Resolver) { net.DefaultResolver = previous }(net.DefaultResolver)
	for _, s := range stacks {
		c := &cloud{stack: s}
		c.publish()
		net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: c.dialDNS}
		_, err := net.DefaultResolver.LookupHost(t.Context(), "service.test.") // net must make its global channels outside a bubble
		require.Error(t, err)
		t.Run(fmt.Sprintf("%+v", s), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c.t = t
				c.ca, err = transport.NewThrowawayCA()
				require.NoError(t, err)
				test(t, c)
			})
		})
	}
}

// publish sets the hosts that serviceName lists.
func (c *cloud) publish(hosts ...int) { c.records.Store(&hosts) }

func (c *cloud) dialDNS(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		query := make([]byte, 512)
		if _, err := io.ReadAtLeast(far, query, 2); err == nil {
			response := c.respond(query[2:])
			_, _ = far.Write(slices.Concat(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response))
		}
	}()
	return near, nil
}

// respond turns a query for serviceName into its response (RFC 1035, section 4.1).
func (c *cloud) respond(query []byte) []byte {
	const header, typeA, classIN = 12, 1, 1
	const typeAt = header + len(".service.test.")
	var hosts []int
	if binary.BigEndian.Uint16(query[typeAt:]) == typeA {
		c.lookups.Add(1)
		hosts = *c.records.Load()
	}
	response, _ := binary.Append(query[:2:2], binary.BigEndian, []uint16{0x8480, 1, uint16(len(hosts)), 0, 0})
	response = append(response, query[header:typeAt+4]...)
	for _, host := range hosts {
		response, _ = binary.Append(response, binary.BigEndian, []uint16{0xc000 | header, typeA, classIN, 0, 0, net.IPv4len})
		response = append(response, podAddress(host).Addr().AsSlice()...)
	}
	return response
}

// route returns the socket or listener at an address, or nil.
func (c *cloud) route(table *sync.Map, address string) any {
	target, ok := table.Load(address)
	if _, blocked := c.blocked.Load(address); blocked || !ok {
		c.misses.Add(1)
		return nil
	}
	return target
}

func (c *cloud) dial(ctx context.Context, address string) (net.Conn, error) {
	if l, ok := c.route(&c.listeners, address).(*testkit.Pipes); ok {
		return l.Dial(ctx)
	}
	return nil, errors.New("connection refused")
}

// mailbox stands for a UDP socket. An empty datagram closes it.
type mailbox struct {
	net.PacketConn
	cloud     *cloud
	datagrams chan []byte
}

func (m mailbox) LocalAddr() net.Addr { return &net.UDPAddr{} }

func (m mailbox) Close() error {
	m.datagrams <- nil
	return nil
}

func (m mailbox) ReadFromUDPAddrPort(b []byte) (n int, from netip.AddrPort, err error) {
	if n = copy(b, <-m.datagrams); n == 0 {
		err = net.ErrClosed
	}
	return n, from, err
}

func (m mailbox) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	if other, ok := m.cloud.route(&m.cloud.sockets, to.String()).(mailbox); ok {
		other.datagrams <- slices.Clone(b)
	}
	return len(b), nil
}

// pod is a member with its transports.
type pod struct {
	*swim.Node
	books []transport.PeerBook
	mux   *transport.Mux
	crash func()
}

// start starts a member at a host. The default ID is "pod-" and the host's number.
func (c *cloud) start(host int, cfg swim.Config) *pod {
	if cfg.ID == "" {
		cfg.ID = coterie.NodeID(fmt.Sprint("pod-", host))
	}
	if cfg.Group == "" && cfg.Keys == nil && !cfg.UnsafeAcceptUnnamed {
		cfg.Group = "test"
	}
	c.starts++
	cfg.Seed = c.starts
	cfg.Address = podAddress(host).String()
	p := &pod{}
	link := c.connect(p, cfg.ID, cfg.Address)
	cfg.Transport = link
	if c.mux {
		p.mux = transport.NewMux(link)
		cfg.Transport = p.mux.Channel(1)
	}
	var err error
	p.Node, err = swim.Start(cfg)
	require.NoError(c.t, err)
	p.crash = sync.OnceFunc(func() {
		c.sockets.Delete(cfg.Address)
		c.listeners.Delete(cfg.Address)
		require.NoError(c.t, errors.Join(p.Close(), link.Close()))
	})
	c.t.Cleanup(p.crash)
	return p
}

func (c *cloud) connect(p *pod, id coterie.NodeID, address string) (link coterie.Transport) {
	var err error
	if c.tcp {
		cfg := tcp.Config{ID: id, Listener: testkit.NewPipes(), Dial: c.dial, AcceptUnknown: true, Insecure: !c.tls}
		if c.tls {
			cfg.TLS, err = c.ca.Identity(id)
			require.NoError(c.t, err)
		}
		c.listeners.Store(address, cfg.Listener)
		link, err = tcp.Start(cfg)
		require.NoError(c.t, err)
		p.books = append(p.books, link.(transport.PeerBook))
	}
	if c.udp {
		conn := mailbox{cloud: c, datagrams: make(chan []byte, 256)}
		c.sockets.Store(address, conn)
		link, err = udp.Start(udp.Config{ID: id, Conn: conn, Stream: link, Insecure: true})
		require.NoError(c.t, err)
		p.books = append(p.books, link.(transport.PeerBook))
	}
	return link
}

// join starts a member, and joins through serviceName.
func (c *cloud) join(host int, cfg swim.Config) *pod {
	c.t.Helper()
	p := c.start(host, cfg)
	require.NoError(c.t, joinWithin(p.Node, time.Minute, serviceName))
	return p
}

func joinWithin(n *swim.Node, timeout time.Duration, seeds ...coterie.NodeID) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return n.Join(ctx, seeds...)
}

// requireGroup requires that each pod sees as many live members as there are pods, after some virtual time.
func requireGroup(t *testing.T, after time.Duration, pods ...*pod) {
	t.Helper()
	time.Sleep(after)
	for i, p := range pods {
		require.Equal(t, len(pods), alive(p.Node), "pod %d of the list", i)
	}
}
