package dht_test

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring/dht"
	"github.com/coterie-go/coterie/transport/sim"
)

// Fifty nodes join through n0. After the crash of a key's node, its successor has the key.
func ExampleNewChord() {
	world, _ := sim.New(sim.Config{Seed: 1})
	var found dht.Found
	for i := range 50 {
		id := coterie.NodeID(fmt.Sprint("n", i))
		world.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			core, _ := dht.NewChord(dht.Config{ID: id, Bootstrap: []coterie.NodeID{"n0"}})
			return core, sim.EventFunc(func(_ time.Time, event any) { found = event.(dht.Found) })
		}})
	}
	for range 2 {
		world.Run(time.Minute)
		world.Do("n7", func(now time.Time, core coterie.Core) { core.(dht.Core).Lookup(now, dht.Hash("song.ogg")) })
		world.Run(time.Second)
		fmt.Println(found.Nodes, "hops:", found.Hops)
		world.Crash(found.Nodes[0])
	}
	// Output:
	// [n17] hops: 2
	// [n5] hops: 2
}
