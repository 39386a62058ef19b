package conditions

import (
	"context"
	"net"
	"slices"
	"time"
)

// All remote clients share one link to the group, so a failover gains them no bandwidth.
var (
	uplink   = link{"clients", "nodes"}
	downlink = link{"nodes", "clients"}
)

// packetBytes is the unit in which connections take turns on a link.
const packetBytes = 4 << 10

// port is a net.Listener in virtual time.
type port struct {
	accepted chan net.Conn
	open     context.Context
	close    context.CancelFunc
}

func (p *port) Addr() net.Addr { return &net.TCPAddr{} }
func (p *port) Close() error   { p.close(); return nil }

func (p *port) Accept() (net.Conn, error) {
	select {
	case conn := <-p.accepted:
		return conn, nil
	case <-p.open.Done():
		return nil, net.ErrClosed
	}
}

// server is an rpc.Server or an http.Server.
type server interface {
	Serve(net.Listener) error
	Close() error
}

// listen runs a server for each node until the scenario ends. The address for dial is the name of a node.
func (g *group) listen(serverOf func(*node) server) (dial func(ctx context.Context, address string) (net.Conn, error)) {
	ports := map[id]*port{}
	for _, n := range g.ids {
		p := &port{accepted: make(chan net.Conn)}
		p.open, p.close = context.WithCancel(g.trial.ctx)
		ports[n] = p
		s := serverOf(g.process(n).node)
		go s.Serve(p)
		g.closeAtEnd(s.Close)
	}
	return func(_ context.Context, address string) (net.Conn, error) {
		p := ports[id(address)]
		atClient, near := net.Pipe()
		atServer, far := net.Pipe()
		select {
		case p.accepted <- atServer:
		case <-p.open.Done():
			return nil, errDown
		}
		go g.carry(uplink, near, far)
		go g.carry(downlink, far, near)
		return atClient, nil
	}
}

func (g *group) closeAtEnd(f func() error) { context.AfterFunc(g.trial.ctx, func() { f() }) }

// carry moves one direction of a connection across a link. The connections share the link evenly.
func (n *network) carry(l link, from, to net.Conn) {
	defer from.Close()
	defer to.Close()
	socketBuffer := make([]byte, 32<<10)
	for {
		length, err := from.Read(socketBuffer)
		if err != nil {
			return
		}
		for packet := range slices.Chunk(socketBuffer[:length], packetBytes) {
			wait, _ := n.occupy(l, len(packet)) // one packet for each connection cannot fill the queue
			time.Sleep(wait)
			if _, err := to.Write(packet); err != nil {
				return
			}
		}
	}
}
