package simtest_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// ticker is a core that ticks once a second.
type ticker struct {
	coterie.Outbox
	now time.Time
}

func (c *ticker) Replay([]byte) error                          { return nil }
func (c *ticker) Step(time.Time, coterie.NodeID, []byte) error { return nil }
func (c *ticker) Ready() coterie.Ready                         { c.Wake(c.now.Add(time.Second)); return c.Take() }
func (c *ticker) Tick(now time.Time)                           { c.now = now }

func ExampleSeeds() {
	test := func(t *testing.T) {
		simtest.Seeds(t, 1000, func(t *testing.T, seed uint64) {
			world, err := sim.New(sim.Config{Seed: seed})
			require.NoError(t, err)
			ids := []coterie.NodeID{"a", "b"}
			for _, id := range ids {
				require.NoError(t, world.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) { return &ticker{}, nil }}))
			}
			require.NoError(t, world.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: ids})))
		})
	}
	fmt.Println(passes(test))
	// Output: true
}

// passes runs a test within an Example. It hides the lines of go test -v, which would count as the Example's output.
func passes(test func(*testing.T)) bool {
	defer func(stdout *os.File) { os.Stdout = stdout }(os.Stdout)
	os.Stdout = nil
	return testing.RunTests(func(string, string) (bool, error) { return true, nil }, []testing.InternalTest{{Name: "TestTicker", F: test}})
}
