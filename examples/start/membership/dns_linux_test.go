package main

import (
	"bytes"
	"context"
	"encoding/binary"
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

// dnsResponse responds to a query with one question (RFC 1035, section 4.1).
func dnsResponse(query []byte, records []netip.Addr) []byte {
	const headerBytes, typeA, classIN, authoritativeResponse, noSuchName = 12, 1, 1, 0x8580, 3
	name, rest, _ := bytes.Cut(query[min(headerBytes, len(query)):], []byte{0})
	if len(rest) < 4 {
		return nil
	}
	flags := uint16(authoritativeResponse)
	if len(records) == 0 {
		flags |= noSuchName
	}
	if binary.BigEndian.Uint16(rest) != typeA {
		records = nil
	}
	response := appendWords(nil, binary.BigEndian.Uint16(query), flags, 1, uint16(len(records)), 0, 0)
	response = append(response, query[headerBytes:headerBytes+len(name)+5]...) // the question
	for _, ip := range records {
		// The fields are a pointer to the question's name, the type, the class, a TTL of 0 and the length.
		response = appendWords(response, 0xc000|headerBytes, typeA, classIN, 0, 0, 4)
		response = append(response, ip.AsSlice()...)
	}
	return response
}

func appendWords(b []byte, words ...uint16) []byte {
	for _, word := range words {
		b = binary.BigEndian.AppendUint16(b, word)
	}
	return b
}
