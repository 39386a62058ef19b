package fleet_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/cache/fleet"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// Three clients cache the files of a shared directory. A write calls back each client with a copy, and returns when all copies are gone.
func Example_files() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	dir, err := os.MkdirTemp("", "files")
	check(err)
	defer os.RemoveAll(dir)
	directory, err := os.OpenRoot(dir)
	check(err)
	defer directory.Close()

	network := transport.NewNetwork(transport.NetworkConfig{})
	master, err := raft.Start(raft.Config{
		ID: "m", Voters: map[coterie.NodeID]string{"m": ""}, StateMachine: &fleet.Master{},
		Transport: network.Join("m"), Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
	})
	check(err)
	defer master.Close()

	clients := map[coterie.NodeID]*fleet.Node[[]byte]{}
	for _, id := range []coterie.NodeID{"ann", "bob", "cem"} {
		clients[id], err = fleet.Start(fleet.Config[[]byte]{
			Master: master, Transport: network.Join(id), MaxBytes: 64 << 20,
			HotAfter: 1, // the first read leaves a copy at the client
			Load:     func(_ context.Context, name string) ([]byte, error) { return directory.ReadFile(name) },
			Store:    func(_ context.Context, name string, data []byte) error { return directory.WriteFile(name, data, 0o600) },
		})
		check(err)
		defer clients[id].Close()
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	read := func(id coterie.NodeID) {
		data, err := clients[id].Get(ctx, "menu.txt")
		check(err)
		m := clients[id].Metrics()
		fmt.Printf("%s reads %s: hits %d, copies called back %d\n", id, data, m.Hits, m.EvictedByWrite)
	}

	check(clients["ann"].Set(ctx, "menu.txt", []byte("soup")))
	read("bob")
	read("bob")
	check(clients["ann"].Set(ctx, "menu.txt", []byte("salad")))
	read("bob")
	// Output:
	// bob reads soup: hits 0, copies called back 0
	// bob reads soup: hits 1, copies called back 0
	// bob reads salad: hits 1, copies called back 1
}
