package overlay_test

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/overlay"
	"github.com/coterie-go/coterie/transport/sim"
)

// Node a reaches c through b, until b loses its link to c.
func ExampleLinkState() {
	world, _ := sim.New(sim.Config{Seed: 1})
	graph := map[coterie.NodeID]overlay.Links{"a": {"b": 1, "c": 5}, "b": {"a": 1, "c": 1}, "c": {"a": 5, "b": 1}}
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		world.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			core, _ := overlay.NewLinkState(overlay.Config{ID: id, Links: graph[id]})
			return core, nil
		}})
	}
	world.Run(time.Second)
	fmt.Println(world.Core("a").(*overlay.LinkState).Routes()["c"])
	world.Do("b", func(now time.Time, b coterie.Core) { b.(*overlay.LinkState).SetLinks(now, overlay.Links{"a": 1}) })
	world.Run(time.Second)
	fmt.Println(world.Core("a").(*overlay.LinkState).Routes()["c"])
	// Output:
	// {b 2}
	// {c 5}
}
