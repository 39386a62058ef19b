package testkit

import "net"

// farAddress is from the range for documentation. It is only a label: nothing dials it.
var farAddress = &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 7000}

// Outward wraps a listener on the loopback. The listener and its connections report addresses beyond the loopback.
func Outward(l net.Listener) net.Listener { return outward{l} }

type outward struct{ net.Listener }

func (outward) Addr() net.Addr { return farAddress }

func (l outward) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return Far(conn), nil
}

// Far wraps a connection on the loopback, so that both its ends report addresses beyond the loopback.
func Far(conn net.Conn) net.Conn { return far{conn} }

type far struct{ net.Conn }

func (far) LocalAddr() net.Addr  { return farAddress }
func (far) RemoteAddr() net.Addr { return farAddress }
