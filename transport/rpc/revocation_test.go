package rpc

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// secured is a server and a client with TLS.
type secured struct {
	ca             *transport.ThrowawayCA
	ids            map[coterie.NodeID]*transport.Identity
	wires          *wires
	server         *Server
	client         *Client
	sent, received lines
}

func newSecured(t *testing.T) *secured {
	t.Helper()
	s := &secured{ca: mustCA(t), wires: newWires()}
	s.ids = map[coterie.NodeID]*transport.Identity{"server": mustIdentity(t, s.ca, "server"), "client": mustIdentity(t, s.ca, "client")}
	s.server = newTestServer(t, ServerConfig{ID: "server", TLS: s.ids["server"]})
	Handle(s.server, "wait", func(ctx context.Context, d time.Duration) (int, error) {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return 0, nil
	})
	serveOn(s.server, s.wires)
	s.client = newTestClient(t, ClientConfig{ID: "client", Peer: "server", TLS: s.ids["client"], Dial: s.wires.tap(&s.sent, &s.received)})
	return s
}

func (s *secured) wait(d time.Duration) error {
	_, err := Call[time.Duration, int](context.Background(), s.client, "wait", d)
	return err
}

func TestARevokedNodeLosesItsConnections(t *testing.T) {
	for revoked, other := range map[coterie.NodeID]coterie.NodeID{"client": "server", "server": "client"} {
		synctest.Test(t, func(t *testing.T) {
			s, ended := newSecured(t), make(chan error, 1)
			go func() { ended <- s.wait(time.Hour) }()
			synctest.Wait()
			require.NoError(t, s.ca.Revoke(s.ids[revoked]))
			require.NoError(t, s.ids[other].Renew(mustIdentity(t, s.ca, other)))
			synctest.Wait()
			require.Zero(t, s.server.Metrics().Connected)
			require.Equal(t, revoked == "client", s.server.Metrics().BadCertificates == 1)
			require.ErrorIs(t, <-ended, coterie.ErrUnknownOutcome)
			require.ErrorIs(t, s.wait(0), ErrUnreachable)
			require.NoError(t, s.ids[revoked].Renew(mustIdentity(t, s.ca, revoked)))
			require.NoError(t, s.wait(0), "with a new certificate")
		})
	}
}

func TestAReloadFailsNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, dir := newSecured(t), t.TempDir()
		ctx, cancel := context.WithCancel(t.Context())
		var all sync.WaitGroup
		defer all.Wait()
		defer cancel()
		for i := range 8 {
			all.Go(func() {
				for ctx.Err() == nil {
					assert.NoError(t, s.wait(time.Duration(i+1)*250*time.Millisecond))
				}
			})
		}
		for id, identity := range s.ids {
			name := func(i int) string { return filepath.Join(dir, fmt.Sprint(id, i)) }
			all.Go(func() {
				_ = transport.WatchIdentity(ctx, identity, transport.WatchConfig{CertFile: name(0), KeyFile: name(1), RootsFile: name(2)})
			})
			for range 2 {
				time.Sleep(5 * time.Second)
				before := identity.Expires()
				cert, key, roots, err := s.ca.PEM(id)
				require.NoError(t, err)
				for i, content := range [][]byte{cert, key, roots} {
					for _, part := range [][]byte{content[:len(content)/2], content} {
						require.NoError(t, os.WriteFile(name(i), part, 0o600))
						time.Sleep(3100 * time.Millisecond)
					}
				}
				require.Greater(t, identity.Expires(), before)
			}
		}
		require.Zero(t, s.client.Metrics().Broken)
	})
}

func TestTheRecordedBytesOfAConnectionRunNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSecured(t)
		require.NoError(t, s.wait(0))
		conn, err := s.wires.Dial(t.Context())
		require.NoError(t, err)
		go func() { _, _ = io.WriteString(conn, s.sent.String()) }()
		_, _ = io.Copy(io.Discard, conn) // until the server closes it
		m := s.server.Metrics()
		require.Equal(t, []uint64{1, 1, 1}, []uint64{m.Methods["wait"].Calls, m.Accepted, m.BadCertificates})
	})
}
