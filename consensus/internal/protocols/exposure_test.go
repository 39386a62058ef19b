package protocols

import (
	"crypto/ed25519"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/epaxos"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

// portSettings are the fields that decide whether a node is exposed.
type portSettings struct {
	dir, listen string
	tls         *transport.Identity
	insecure    bool
}

// unusedMachine is for nodes that fail at their start.
type unusedMachine struct{ epaxos.StateMachine }

func signingKeys() (members map[coterie.NodeID]string, public map[coterie.NodeID]ed25519.PublicKey, ofA ed25519.PrivateKey) {
	members, public = map[coterie.NodeID]string{}, map[coterie.NodeID]ed25519.PublicKey{}
	for i, id := range []coterie.NodeID{"d", "c", "b", "a"} {
		public[id], ofA, _ = ed25519.GenerateKey(nil)
		members[id] = fmt.Sprint("127.0.0.1:", i+1)
	}
	return members, public, ofA
}

func startErrors() map[string]func(portSettings) error {
	members, keys, key := signingKeys()
	failure := func(_ any, err error) error { return err }
	return map[string]func(portSettings) error{
		"raft": func(s portSettings) error {
			return failure(raft.Start(raft.Config{
				ID: "a", Voters: members, StateMachine: new(swarmtest.Sum), Dir: s.dir, Listen: s.listen, TLS: s.tls, Insecure: s.insecure,
			}))
		},
		"paxos": func(s portSettings) error {
			return failure(paxos.Start(paxos.Config{
				ID: "a", Voters: members, StateMachine: new(swarmtest.Sum), Dir: s.dir, Listen: s.listen, TLS: s.tls, Insecure: s.insecure,
			}))
		},
		"epaxos": func(s portSettings) error {
			return failure(epaxos.Start(epaxos.Config{
				ID: "a", Peers: members, StateMachine: unusedMachine{}, Dir: s.dir, Listen: s.listen, TLS: s.tls, Insecure: s.insecure,
			}))
		},
		"pbft": func(s portSettings) error {
			return failure(pbft.Start(pbft.Config{
				ID: "a", Voters: members, Keys: keys, Key: key, StateMachine: new(swarmtest.Sum),
				Dir: s.dir, Listen: s.listen, TLS: s.tls, Insecure: s.insecure,
			}))
		},
		"hotstuff": func(s portSettings) error {
			return failure(hotstuff.Start(hotstuff.Config{
				ID: "a", Voters: members, Keys: keys, Key: key, StateMachine: new(swarmtest.Sum),
				Dir: s.dir, Listen: s.listen, TLS: s.tls, Insecure: s.insecure,
			}))
		},
		"tendermint": func(s portSettings) error {
			return failure(tendermint.Start(tendermint.Config{
				ID: "a", Voters: members, Keys: keys, Key: key, StateMachine: new(swarmtest.Sum),
				Dir: s.dir, Listen: s.listen, TLS: s.tls, Insecure: s.insecure,
			}))
		},
	}
}

// No process can listen on the port 99999. So that error shows that a node has tried, and the test opens no port.
func TestStartBeyondTheLoopbackNeedsTLSOrInsecure(t *testing.T) {
	ca, err := transport.NewThrowawayCA()
	require.NoError(t, err)
	identity, err := ca.Identity("a")
	require.NoError(t, err)
	for protocol, start := range startErrors() {
		t.Run(protocol, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			err := start(portSettings{dir: dir, listen: ":99999"})
			require.ErrorIs(t, err, exposure.ErrExposed)
			require.Regexp(t, "^"+protocol+": Config.TLS is nil, .* set TLS, or set Insecure", err.Error())
			require.NoDirExists(t, dir)

			require.ErrorContains(t, start(portSettings{dir: dir, listen: "127.0.0.1:99999"}), "invalid port")
			require.ErrorContains(t, start(portSettings{dir: dir, listen: ":99999", tls: identity}), "invalid port")
			require.ErrorContains(t, start(portSettings{dir: dir, listen: ":99999", insecure: true}), "invalid port")
		})
	}
}

func TestByzantineHandlersRejectStrangers(t *testing.T) {
	members, keys, key := signingKeys()
	link := func() coterie.Transport {
		end := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		t.Cleanup(func() { _ = end.Close() })
		return end
	}
	var logs [3]testkit.Log
	started := func(node io.Closer, err error) {
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, node.Close()) })
	}
	p, err := pbft.Start(pbft.Config{
		ID: "a", Voters: members, Keys: keys, Key: key, StateMachine: new(swarmtest.Sum), Dir: t.TempDir(), Transport: link(), Log: logs[0].Logger(),
	})
	started(p, err)
	h, err := hotstuff.Start(hotstuff.Config{
		ID: "a", Voters: members, Keys: keys, Key: key, StateMachine: new(swarmtest.Sum), Dir: t.TempDir(), Transport: link(), Log: logs[1].Logger(),
	})
	started(h, err)
	m, err := tendermint.Start(tendermint.Config{
		ID: "a", Voters: members, Keys: keys, Key: key, StateMachine: new(swarmtest.Sum), Dir: t.TempDir(), Transport: link(), Log: logs[2].Logger(),
	})
	started(m, err)

	ask := func(handler http.Handler) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/status", nil)
		r.RemoteAddr = "192.0.2.99:50000"
		handler.ServeHTTP(w, r)
		return w
	}
	for i, handler := range []http.Handler{pbft.Serve(p), hotstuff.Serve(h), tendermint.Serve(m)} {
		response := ask(handler)
		require.Equal(t, http.StatusForbidden, response.Code)
		require.Contains(t, response.Body.String(), "client certificates, or pass consensus.Insecure()")
		require.Contains(t, logs[i].String(), "HTTP request rejected")
	}
	open := consensus.Insecure()
	for _, handler := range []http.Handler{pbft.Serve(p, open), hotstuff.Serve(h, open), tendermint.Serve(m, open)} {
		require.Equal(t, http.StatusOK, ask(handler).Code)
	}
}
