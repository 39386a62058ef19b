package broadcast_test

import (
	"context"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/replication/broadcast"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// Semi-active replication: all nodes apply each command in one order, and only node a answers. After its crash the client
// takes the result of a majority. The client does not send the command again, so no node applies it twice.
func Example_semiActive() {
	ctx, network := context.Background(), transport.NewNetwork(transport.NetworkConfig{})
	peers, nodes := []coterie.NodeID{"a", "b", "c"}, map[coterie.NodeID]*broadcast.Node{}
	results := map[coterie.NodeID]map[string]chan string{} // by node and command; a service uses request IDs and remote calls
	for _, id := range peers {
		state, own, link := "", map[string]chan string{"x": make(chan string, 1), "y": make(chan string, 1)}, network.Join(id)
		defer link.Close()
		node, err := broadcast.Start(broadcast.Config{
			ID: id, Peers: peers, Order: broadcast.Total, Transport: link, Journal: new(host.MemoryJournal),
			Resend: 10 * time.Millisecond, ElectionTimeout: 50 * time.Millisecond,
			Handle: func(event any) {
				if d, ok := event.(broadcast.Delivered); ok {
					state += string(d.Payload)
					own[string(d.Payload)] <- state
				}
			},
		})
		if err != nil {
			panic(err)
		}
		defer node.Close()
		nodes[id], results[id] = node, own
	}

	call := func(command string) {
		if _, err := nodes["c"].Broadcast(ctx, []byte(command)); err != nil { // the client runs beside node c
			panic(err)
		}
		ask := func(ctx context.Context, id coterie.NodeID) (string, error) {
			select {
			case result := <-results[id][command]:
				return result, nil
			case <-nodes[id].Done():
				return "", coterie.ErrClosed
			case <-ctx.Done():
				return "", ctx.Err()
			}
		}
		if result, err := ask(ctx, "a"); err == nil {
			fmt.Println("node a answers", result)
			return
		}
		result, err := quorum.MajorityValue(quorum.Call(ctx, quorum.Majority(peers...), nil, ask))
		fmt.Println("a majority answers", result, err)
	}
	call("x")
	nodes["a"].Close()
	call("y")
	// Output:
	// node a answers x
	// a majority answers xy <nil>
}
