package main

import "net"

// dropper closes the connections of blocked addresses, so that they cost no TLS handshake.
// It cannot see a token, so it also shuts out the honest users behind such an address.
type dropper struct {
	net.Listener
	gateway *gateway
}

// Accept returns the next connection of an address that is not blocked.
func (d dropper) Accept() (net.Conn, error) {
	for {
		conn, err := d.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if !d.gateway.callers.Get(addressKey(conn.RemoteAddr().String())).isBlocked() {
			return conn, nil
		}
		d.gateway.dropped.Add(1)
		_ = conn.Close() // nothing was written
	}
}
