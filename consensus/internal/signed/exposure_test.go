package signed

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/rpc"
)

// agreeable is a replica that gives each request the same reply.
type agreeable struct{ coterie.Replica }

func (agreeable) Propose(context.Context, []byte) ([]byte, error) { return reply(nil, nil), nil }

// serveFour serves four replicas. The first of them, as many as rejecting, take each caller for another machine.
func serveFour(t *testing.T, rejecting int) map[coterie.NodeID]string {
	addrs := map[coterie.NodeID]string{}
	for i, id := range []coterie.NodeID{"a", "b", "c", "d"} {
		handler := Server{Protocol: "test", Self: Introduction{ID: id, Replicas: 4}, Driver: agreeable{}, Log: new(testkit.Log).Logger()}.Handler()
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if i < rejecting {
				r.RemoteAddr = "192.0.2.99:50000"
			}
			handler.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		addrs[id] = server.URL
	}
	return addrs
}

func TestDialFailsAtOnceIfTooManyReplicasRejectIt(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := Dial(ctx, "test", ClientConfig{Addrs: serveFour(t, 3)})
	require.ErrorIs(t, err, rpc.ErrForbidden)
	require.ErrorContains(t, err, "pass consensus.Insecure()")
	require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
	require.NoError(t, ctx.Err())

	client, err := Dial(ctx, "test", ClientConfig{Addrs: serveFour(t, 2)})
	require.NoError(t, err, "f+1 replicas are enough")
	require.NoError(t, client.Close())
}

func TestDialRejectsAPlainURLBeyondTheLoopback(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // so that nothing is dialled
	cfg := ClientConfig{Addrs: map[coterie.NodeID]string{"a": "http://192.0.2.7:8080"}}
	_, err := Dial(ctx, "test", cfg)
	require.ErrorIs(t, err, exposure.ErrExposed)
	require.Regexp(t, `^test: ClientConfig.Addrs, replica "a": .* use https, or set Insecure`, err.Error())

	cfg.Insecure = true
	_, err = Dial(ctx, "test", cfg)
	require.ErrorIs(t, err, context.Canceled)
}

func TestCallFailsAtOnceIfTheNamesHaveMovedBeyondTheLoopback(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	read := func(insecure bool) error {
		client, err := newClient("test", ClientConfig{Addrs: serveFour(t, 0), Insecure: insecure})
		require.NoError(t, err)
		defer client.Close()
		client.http.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return testkit.Far(conn), nil
		}
		_, err = client.Read(ctx, nil)
		return err
	}
	require.ErrorIs(t, read(false), exposure.ErrExposed)
	require.NoError(t, read(true))
}
