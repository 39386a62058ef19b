package grpctunnel_test

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/grpctunnel"
	"github.com/coterie-go/coterie/transport/tcp"
)

// token is the secret of the nodes. A real service reads it from its configuration.
var token = bearer("Bearer " + rand.Text())

// bearer is a credentials.PerRPCCredentials.
type bearer string

func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": string(b)}, nil
}

func (bearer) RequireTransportSecurity() bool { return true }

func checkToken(ctx context.Context) error {
	got := metadata.ValueFromIncomingContext(ctx, "authorization")
	if len(got) != 1 || subtle.ConstantTimeCompare([]byte(got[0]), []byte(token)) != 1 {
		return errors.New("wrong token")
	}
	return nil
}

// start runs a Raft node on the port of a gRPC server.
func start(id coterie.NodeID, voters map[coterie.NodeID]string, socket net.Listener, dir string,
	serverTLS, clientTLS credentials.TransportCredentials,
) (*raft.Node, func()) {
	var calls sync.RWMutex // each unary call of your service holds it for reading
	track := func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		calls.RLock()
		defer calls.RUnlock()
		return next(ctx, request)
	}
	server := grpc.NewServer(grpc.Creds(serverTLS), grpc.ChainUnaryInterceptor(track))

	peers, err := grpctunnel.Listen(server, voters[id], checkToken)
	check(err)
	dial, err := grpctunnel.Dialer(grpc.WithTransportCredentials(clientTLS), grpc.WithPerRPCCredentials(token))
	check(err)
	link, err := tcp.Start(tcp.Config{ID: id, Listener: peers, Dial: dial, AcceptUnknown: true})
	check(err)
	store, err := kv.New(kv.Config{})
	check(err)
	node, err := raft.Start(raft.Config{
		ID: id, Voters: voters, Dir: dir, StateMachine: store, Transport: link,
	})
	check(err)
	// Register your own services here.
	go server.Serve(socket)

	stop := func() {
		var stopped sync.WaitGroup
		stopped.Go(server.GracefulStop) // it returns only after the link has closed
		calls.Lock()                    // waits for the calls in progress; a later call finds the node closed
		check(node.Close())
		check(link.Close())
		calls.Unlock()
		stopped.Wait()
	}
	return node, stop
}

// newCredentials stands for the TLS that your service already has.
func newCredentials() (server, client credentials.TransportCredentials) {
	ca, err := transport.NewThrowawayCA()
	check(err)
	identity, err := ca.Identity("shop")
	check(err)
	return credentials.NewTLS(identity.ServerTLS()), credentials.NewTLS(identity.ClientTLS("shop"))
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// Three nodes share a key-value store through their gRPC servers. Usually each is a process of its own.
func Example() {
	dir, err := os.MkdirTemp("", "grpctunnel")
	check(err)
	defer os.RemoveAll(dir)
	sockets, voters := map[coterie.NodeID]net.Listener{}, map[coterie.NodeID]string{}
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		sockets[id], err = net.Listen("tcp", "127.0.0.1:0")
		check(err)
		voters[id] = sockets[id].Addr().String()
	}
	serverTLS, clientTLS := newCredentials()
	nodes := map[coterie.NodeID]*raft.Node{}
	for id, socket := range sockets {
		node, stop := start(id, voters, socket, filepath.Join(dir, string(id)), serverTLS, clientTLS)
		defer stop()
		nodes[id] = node
	}

	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	client, err := kv.NewClient(kv.ClientConfig{Replica: nodes["a"]})
	check(err)
	defer client.Close(ctx)
	_, err = client.Put(ctx, "greeting", []byte("hello"))
	check(err)
	got, err := client.Get(ctx, "greeting")
	check(err)
	fmt.Println(string(got.Value))
	// Output: hello
}
