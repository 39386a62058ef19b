package scuttlebutt_test

import (
	"context"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/scuttlebutt"
	"github.com/coterie-go/coterie/transport"
)

func Example() {
	ctx, network, peers := context.Background(), transport.NewNetwork(transport.NetworkConfig{}), []coterie.NodeID{"a", "b"}
	changes := make(chan scuttlebutt.Change, 1)
	a, _ := scuttlebutt.Start(scuttlebutt.Config{ID: "a", Group: "shop", Peers: peers, Transport: network.Join("a")})
	defer a.Close()
	b, _ := scuttlebutt.Start(scuttlebutt.Config{
		ID: "b", Group: "shop", Peers: peers, Transport: network.Join("b"), OnChange: func(c scuttlebutt.Change) { changes <- c },
	})
	defer b.Close()

	_ = a.Set(ctx, "load", "0.7")
	<-changes
	fmt.Println(b.Values(ctx, "load"))
	// Output: map[a:0.7] <nil>
}
