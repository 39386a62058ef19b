package main

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/transporttest"
)

func TestContract(t *testing.T) {
	transporttest.Run(t, func(t *testing.T, ids ...coterie.NodeID) *transporttest.Cluster {
		cluster, servers := &transporttest.Cluster{MaxPayload: maxPayload}, map[coterie.NodeID]*httptest.Server{}
		for _, id := range ids {
			link := newHTTPTransport(id, "secret", http.DefaultClient)
			servers[id] = httptest.NewServer(link)
			cluster.Nodes = append(cluster.Nodes, link)
		}
		for _, link := range cluster.Nodes {
			for id, server := range servers {
				require.NoError(t, link.(*httpTransport).SetPeer(id, server.URL))
			}
		}
		cluster.Close = func() {
			for _, server := range servers {
				server.Close()
			}
		}
		return cluster
	})
}

func TestWrongSecretOrNodeIsRejected(t *testing.T) {
	server := httptest.NewServer(newHTTPTransport("b", "secret", nil))
	defer server.Close()
	require.ErrorContains(t, newHTTPTransport("a", "guess", server.Client()).post(server.URL, batch{To: "b"}), "401")
	require.ErrorContains(t, newHTTPTransport("a", "secret", server.Client()).post(server.URL, batch{To: "c"}), "400")
}

func TestRaftAndPaxosRunOnIt(t *testing.T) {
	require.NoError(t, errors.Join(run("raft"), run("paxos")))
}
