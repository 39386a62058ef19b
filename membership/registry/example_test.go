package registry_test

import (
	"context"
	"fmt"
	"net"

	"github.com/coterie-go/coterie/membership/registry"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

// A server registers, and a client calls it by the name of its service. Each process has a swim.Node and a registry.
func Example() {
	ctx := context.Background()
	node, _ := swim.Start(swim.Config{ID: "a", Group: "shop", Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a")})
	defer node.Close()
	reg, _ := registry.New(registry.Config{Group: node})
	defer reg.Close(ctx)

	server, _ := rpc.NewServer(rpc.ServerConfig{})
	rpc.Handle(server, "place", func(_ context.Context, item string) (string, error) { return "ordered " + item, nil })
	listener, _ := net.Listen("tcp", "127.0.0.1:0")
	go server.Serve(listener)
	defer server.Shutdown(ctx)
	mine, _ := reg.Register(ctx, registry.Instance{Service: "orders", Addr: listener.Addr().String()})
	defer mine.Close(ctx) // says goodbye, then drains

	orders, _ := rpc.NewClient(rpc.ClientConfig{Servers: registry.Servers(reg, registry.Query{Service: "orders"})})
	defer orders.Close()
	fmt.Println(rpc.Call[string, string](ctx, orders, "place", "tea"))
	// Output: ordered tea <nil>
}

func ExampleQuery() {
	reg, _ := registry.NewFixed(
		registry.Instance{Service: "orders", Addr: "10.0.0.1:80", Version: "1.9.0", Attributes: map[string]string{"zone": "eu"}},
		registry.Instance{Service: "orders", Addr: "10.0.0.2:80", Version: "1.10.2", Attributes: map[string]string{"zone": "eu"}},
		registry.Instance{Service: "orders", Addr: "10.0.0.3:80", Version: "1.10.2", Attributes: map[string]string{"zone": "us"}},
	)
	found, _ := reg.Find(context.Background(), registry.Query{
		Service: "orders", Where: []registry.Condition{registry.Equal("zone", "eu"), registry.VersionRange("1.10", "2")},
	})
	fmt.Println(len(found), found[0].Addr)
	// Output: 1 10.0.0.2:80
}
