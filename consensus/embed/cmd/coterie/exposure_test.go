package main

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

func TestClientNeedsInsecureForPlainHTTPBeyondTheLoopback(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // so that nothing is dialled
	get := func(flags ...string) result {
		var out, log output
		code := execute(&run{ctx: ctx, words: append([]string{"get", "key"}, flags...), out: &out, log: &log})
		return result{code, out.String(), log.String()}
	}
	get("-url", "192.0.2.7:8080").fails(t, exitUsage, "use https with -roots-file, -cert-file and -key-file, or give -insecure")
	get("-url", "https://192.0.2.7:8080").fails(t, exitFailed, "context canceled")
	get("-url", "192.0.2.7:8080", "-insecure").fails(t, exitFailed, "context canceled")
	t.Setenv("COTERIE_INSECURE", "true")
	get("-url", "192.0.2.7:8080").fails(t, exitFailed, "context canceled")
}

func TestServeAdmitsACertificateFromAnotherMachine(t *testing.T) {
	ca, err := transport.NewThrowawayCA()
	require.NoError(t, err)
	own, err := ca.Identity("single")
	require.NoError(t, err)
	admin, err := ca.Identity("admin")
	require.NoError(t, err)
	node, err := embed.Start(embed.Config{Dir: t.TempDir(), TLS: own})
	require.NoError(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	served := make(chan error)
	go func() {
		served <- serveNode(ctx, node, node.Handler(), testkit.Outward(listener), slog.New(slog.DiscardHandler))
	}()
	defer func() {
		stop()
		require.NoError(t, <-served)
	}()

	client := http.Client{Transport: &http.Transport{TLSClientConfig: admin.ClientTLS("single"), DisableKeepAlives: true}}
	response, err := client.Get("https://" + listener.Addr().String() + "/metrics")
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, http.StatusOK, response.StatusCode)
}
