package membership_test

import (
	"context"
	"fmt"
	"log"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
)

// Members publish their metadata as a type that the application defines.
func ExampleAs() {
	type server struct {
		Zone   string
		Weight int
	}
	network := transport.NewNetwork(transport.NetworkConfig{})
	node, err := swim.Start(swim.Config{ID: "a", Group: "shop", Transport: network.Join("a")})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	servers := membership.As(node, membership.JSON[server]())
	if err := servers.Update(context.Background(), server{Zone: "eu", Weight: 3}); err != nil {
		log.Fatal(err)
	}
	for _, m := range servers.Members() {
		fmt.Println(m.ID, m.State, m.Meta.Zone, m.Meta.Weight)
	}
	// Output: a alive eu 3
}

// A node joins a group through a seed, and lists the members.
func Example() {
	ctx := context.Background()
	network := transport.NewNetwork(transport.NetworkConfig{}) // between machines, use transport/udp
	a, err := swim.Start(swim.Config{ID: "a", Group: "shop", Transport: network.Join("a")})
	if err != nil {
		log.Panic(err)
	}
	defer a.Close()
	b, err := swim.Start(swim.Config{ID: "b", Group: "shop", Transport: network.Join("b")})
	if err != nil {
		log.Panic(err)
	}
	defer b.Close()

	err = b.Join(ctx, "a")
	if err != nil {
		log.Panic(err)
	}
	for _, m := range b.Members() {
		if m.State == membership.Alive { // the list also has members that failed or left
			fmt.Println(m.ID, "is up")
		}
	}
	// Output:
	// a is up
	// b is up
}

// A hash ring follows the live members of a group.
func ExampleFollow() {
	node, err := swim.Start(swim.Config{ID: "a", Group: "shop", Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a")})
	if err != nil {
		log.Panic(err)
	}
	defer node.Close()
	ring, err := hashring.NewRing(hashring.Config[coterie.NodeID]{})
	if err != nil {
		log.Panic(err)
	}
	stop, err := membership.Follow(node, func(err error) { log.Print(err) }, ring.Set)
	if err != nil {
		log.Panic(err)
	}
	defer stop()
	fmt.Println(ring.Locate("user:1001"))
	// Output: a
}

// A member owns keys only while its metadata says that it serves. Error checks are omitted.
func ExampleFollowIf() {
	network := transport.NewNetwork(transport.NetworkConfig{})
	a, _ := swim.Start(swim.Config{ID: "a", Group: "shop", Transport: network.Join("a"), Meta: []byte("serving")})
	defer a.Close()
	b, _ := swim.Start(swim.Config{ID: "b", Group: "shop", Transport: network.Join("b"), Meta: []byte("starting")}) // b.Update changes it later
	defer b.Close()
	_ = b.Join(context.Background(), "a")

	ring, _ := hashring.NewRing(hashring.Config[coterie.NodeID]{})
	serves := func(m membership.Member[[]byte]) bool { return string(m.Meta) == "serving" }
	stop, _ := membership.FollowIf(a, serves, func(err error) { fmt.Println(err) }, ring.Set)
	defer stop()
	fmt.Println(len(a.Members()), "members, owners", slices.Collect(ring.Nodes()))
	// Output: 2 members, owners [a]
}
