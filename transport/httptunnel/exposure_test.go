package httptunnel

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/internal/diagnose"
)

// far makes each connection of a dialer report an address beyond the loopback.
func far(d *dialer) {
	connect := d.connect
	d.connect = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := connect(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return testkit.Far(conn), nil
	}
}

func TestPlainHTTPBeyondTheLoopbackNeedsInsecure(t *testing.T) {
	var requests atomic.Int32
	peers, err := Listen("node:80", func(*http.Request) error {
		requests.Add(1)
		return nil
	})
	require.NoError(t, err)
	server := httptest.NewServer(peers)
	defer server.Close()
	go func() {
		if accepted, err := peers.Accept(); err == nil {
			_ = accepted.Close()
		}
	}()

	dial, err := Dialer("/cluster", nil, nil, far)
	require.NoError(t, err)
	_, err = dial(t.Context(), server.Listener.Addr().String())
	require.ErrorContains(t, err, "httptunnel.Insecure")
	require.True(t, diagnose.Certain(err), "package tcp would wait a minute before it warns")
	require.Zero(t, requests.Load(), "the credentials have travelled")

	dial, err = Dialer("/cluster", nil, nil, far, Insecure())
	require.NoError(t, err)
	opened, err := dial(t.Context(), server.Listener.Addr().String())
	require.NoError(t, err)
	require.NoError(t, exposure.CheckConn(opened), "package tcp would ask for Insecure again")
	require.NoError(t, opened.Close())
}
