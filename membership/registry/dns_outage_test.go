package registry_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/membership/registry"
)

// emptyDNS has no records, and responds to one type of query with SERVFAIL (RFC 1035, section 4.1).
func emptyDNS(failingType byte) *net.Resolver {
	const flagsAt, nameAt = 4, 14 // after the length of the message
	const authoritativeResponse, serverFailure, noSuchName = 0x8580, 2, 3
	respond := func(conn net.Conn) {
		defer conn.Close()
		message := make([]byte, 512)
		n, err := io.ReadAtLeast(conn, message, nameAt)
		if err != nil {
			return
		}
		code := uint16(noSuchName)
		if _, rest, _ := bytes.Cut(message[nameAt:], []byte{0}); rest[1] == failingType {
			code = serverFailure
		}
		binary.BigEndian.PutUint16(message[flagsAt:], authoritativeResponse|code)
		_, _ = conn.Write(message[:n]) // the client retries
	}
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go respond(server)
		return client, nil
	}}
}

func TestOutageOfDNSIsNotAnEmptyService(t *testing.T) {
	const none, typeA, typeAAAA = 0, 1, 28
	for _, failing := range []byte{none, typeA, typeAAAA} {
		dns, err := registry.NewDNS(registry.DNSConfig{Resolver: emptyDNS(failing)})
		require.NoError(t, err)
		for range 40 { // the order of the responses varies
			found, err := dns.Find(t.Context(), registry.Query{Service: "orders.test.:80"})
			require.Empty(t, found)
			require.Equal(t, failing != none, err != nil, "type %d: %v", failing, err)
		}
	}
}
