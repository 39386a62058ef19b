package httptunnel_test

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport/httptunnel"
	"github.com/coterie-go/coterie/transport/tcp"
)

// token is the secret of the nodes. A real service reads it from its configuration.
var token = "Bearer " + rand.Text()

func addToken(r *http.Request) error {
	r.Header.Set("Authorization", token)
	return nil
}

func checkToken(r *http.Request) error {
	if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte(token)) != 1 {
		return errors.New("wrong token")
	}
	return nil
}

// start runs a Raft node on the port of an HTTPS server.
func start(id coterie.NodeID, voters map[coterie.NodeID]string, server *httptest.Server, dir string) (*raft.Node, func()) {
	routes := http.NewServeMux() // the routes of your service
	server.Config.Handler = routes
	server.StartTLS()
	clientTLS := server.Client().Transport.(*http.Transport).TLSClientConfig // it trusts the certificate of the servers

	peers, err := httptunnel.Listen(voters[id], checkToken)
	check(err)
	routes.Handle("GET /cluster", peers)
	dial, err := httptunnel.Dialer("/cluster", clientTLS, addToken)
	check(err)
	link, err := tcp.Start(tcp.Config{ID: id, Listener: peers, Dial: dial, AcceptUnknown: true})
	check(err)
	store, err := kv.New(kv.Config{})
	check(err)
	node, err := raft.Start(raft.Config{
		ID: id, Voters: voters, Dir: dir, StateMachine: store, Transport: link,
	})
	check(err)

	stop := func() {
		check(server.Config.Shutdown(context.Background()))
		check(node.Close())
		check(link.Close())
	}
	return node, stop
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// Three nodes share a key-value store through their HTTPS servers. Usually each is a process of its own.
func Example() {
	dir, err := os.MkdirTemp("", "httptunnel")
	check(err)
	defer os.RemoveAll(dir)
	servers, voters := map[coterie.NodeID]*httptest.Server{}, map[coterie.NodeID]string{}
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		servers[id] = httptest.NewUnstartedServer(nil)
		voters[id] = servers[id].Listener.Addr().String()
	}
	nodes := map[coterie.NodeID]*raft.Node{}
	for id, server := range servers {
		node, stop := start(id, voters, server, filepath.Join(dir, string(id)))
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
