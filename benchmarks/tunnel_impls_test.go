package benchmarks

import (
	"context"
	"errors"
	"net"
	"net/http"
	"testing"
	"time"

	grpcraft "github.com/Jille/raft-grpc-transport"
	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/grpctunnel"
	"github.com/coterie-go/coterie/transport/httptunnel"
	"github.com/coterie-go/coterie/transport/tcp"
)

// tunnelService is the name in the certificate that all HTTP and gRPC servers share.
// They require it of their clients too, so the tunnels have nothing left to authorize.
const tunnelService coterie.NodeID = "service"

// tunnelCertificates has one certificate for each node, and one for tunnelService.
type tunnelCertificates map[coterie.NodeID]struct{ Certificate, Key, Roots []byte }

func newTunnelCertificates(b *testing.B) tunnelCertificates {
	ca, err := transport.NewThrowawayCA()
	require.NoError(b, err)
	all := tunnelCertificates{}
	for _, id := range append(clusterIDs[:], tunnelService) {
		pem := all[id]
		pem.Certificate, pem.Key, pem.Roots, err = ca.PEM(id)
		require.NoError(b, err)
		all[id] = pem
	}
	return all
}

func (c tunnelCertificates) identity(id coterie.NodeID) (*transport.Identity, error) {
	return transport.ParseIdentity(c[id].Certificate, c[id].Key, c[id].Roots)
}

// tunnelServer is the owner of a node's port.
type tunnelServer struct {
	link tcp.Config // only the fields that differ between the servers
	// stop begins a graceful stop. Its result waits for the end, which may need the link to close.
	stop func() (wait func() error)
}

// A tunnelImpl starts the server of one node on its listener.
type tunnelImpl func(clusterSettings, net.Listener) (tunnelServer, error)

// tunnelTCP has no server: package tcp owns the port.
func tunnelTCP(s clusterSettings, port net.Listener) (tunnelServer, error) {
	identity, err := s.Certificates.identity(clusterIDs[s.Node])
	stop := func() func() error {
		return func() error { return nil }
	}
	return tunnelServer{tcp.Config{Listener: port, TLS: identity}, stop}, err
}

func tunnelHTTP(s clusterSettings, port net.Listener) (tunnelServer, error) {
	identity, err := s.Certificates.identity(tunnelService)
	if err != nil {
		return tunnelServer{}, err
	}
	listener, err := httptunnel.Listen(s.Addresses[s.Node], func(*http.Request) error { return nil })
	if err != nil {
		return tunnelServer{}, err
	}
	dial, err := httptunnel.Dialer("/cluster", identity.ClientTLS(tunnelService), nil)
	if err != nil {
		return tunnelServer{}, err
	}
	routes := http.NewServeMux()
	routes.Handle("/cluster", listener)
	server := &http.Server{Handler: routes, TLSConfig: identity.ServerTLS(), ReadHeaderTimeout: time.Minute}
	go server.ServeTLS(port, "", "")
	stop := func() func() error {
		err := server.Shutdown(context.Background())
		return func() error { return err }
	}
	return tunnelServer{tcp.Config{Listener: listener, Dial: dial}, stop}, nil
}

// newGRPCServer gives coterie and its peer the same TLS, and the defaults of gRPC otherwise.
func newGRPCServer(s clusterSettings) (*grpc.Server, grpc.DialOption, error) {
	identity, err := s.Certificates.identity(tunnelService)
	if err != nil {
		return nil, nil, err
	}
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(identity.ServerTLS())))
	return server, grpc.WithTransportCredentials(credentials.NewTLS(identity.ClientTLS(tunnelService))), nil
}

func tunnelGRPC(s clusterSettings, port net.Listener) (tunnelServer, error) {
	server, secure, err := newGRPCServer(s)
	if err != nil {
		return tunnelServer{}, err
	}
	listener, err := grpctunnel.Listen(server, s.Addresses[s.Node], func(context.Context) error { return nil })
	if err != nil {
		return tunnelServer{}, err
	}
	dial, err := grpctunnel.Dialer(secure)
	if err != nil {
		return tunnelServer{}, err
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(port) }()
	stop := func() func() error {
		go server.GracefulStop()
		return func() error { return <-served } // Serve returns when GracefulStop has finished
	}
	return tunnelServer{tcp.Config{Listener: listener, Dial: dial}, stop}, nil
}

// start runs a Raft node behind the server. The function stop ends the server, the node and the link, in this order.
func (serve tunnelImpl) start(s clusterSettings, state *clusterState) (node *raft.Node, stop func() error, err error) {
	port, err := net.Listen("tcp", s.Addresses[s.Node])
	if err != nil {
		return nil, nil, err
	}
	server, err := serve(s, port)
	if err != nil {
		return nil, nil, err
	}
	server.link.ID = clusterIDs[s.Node]
	server.link.AcceptUnknown = true
	link, err := tcp.Start(server.link)
	if err != nil {
		return nil, nil, err
	}
	cfg := s.raftConfig(state)
	cfg.Transport = link
	if node, err = raft.Start(cfg); err != nil {
		return nil, nil, err
	}
	return node, func() error {
		wait := server.stop()
		return errors.Join(node.Close(), link.Close(), wait())
	}, nil
}

func (serve tunnelImpl) replica(s clusterSettings, state *clusterState) (clusterReplica, error) {
	node, _, err := serve.start(s, state)
	if err != nil {
		return clusterReplica{}, err
	}
	return raftReplica(node), nil
}

func clusterHashicorpGRPC(s clusterSettings, state *clusterState) (clusterReplica, error) {
	port, err := net.Listen("tcp", s.Addresses[s.Node])
	if err != nil {
		return clusterReplica{}, err
	}
	server, secure, err := newGRPCServer(s)
	if err != nil {
		return clusterReplica{}, err
	}
	manager := grpcraft.New(hraft.ServerAddress(s.Addresses[s.Node]), []grpc.DialOption{secure})
	manager.Register(server)
	go server.Serve(port)
	return hashicorpReplica(s, state, manager.Transport())
}
