package main

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// useNameServer sends all DNS queries of this process to one server.
func useNameServer(address string) {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", address)
	}}
}

// startNameServer resolves every name to the result of records, and returns the server's address.
func startNameServer(t *testing.T, records func() []netip.Addr) string {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	var server sync.WaitGroup
	t.Cleanup(func() {
		require.NoError(t, conn.Close())
		server.Wait()
	})
	server.Go(func() {
		query := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			_, _ = conn.WriteTo(dnsResponse(query[:n], records()), from) // the client retries
		}
	})
	return conn.LocalAddr().String()
}
