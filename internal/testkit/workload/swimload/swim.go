// Package swimload holds the shared benchmark work of membership/swim.
package swimload

import (
	"fmt"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport/sim"
)

// SwimSim measures one simulated second of a SWIM group, after its members have joined.
func SwimSim(b *testing.B, members int) {
	b.Helper()
	world, err := sim.New(sim.Config{Seed: 1})
	workload.Check(b, err)
	name := func(i int) coterie.NodeID { return coterie.NodeID(fmt.Sprintf("node-%03d", i)) }
	for i := range members {
		workload.Check(b, world.Add(name(i), sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
			core, err := swim.NewCore(swim.Config{ID: name(i), Group: "test", Seed: uint64(i+1)<<20 + incarnation, Seeds: []coterie.NodeID{name(0)}})
			workload.Check(b, err)
			return core, nil
		}}))
	}
	last := name(members - 1)
	workload.Check(b, world.RunUntil(func() bool { return world.Core(last).(*swim.Core).Metrics().Members == members }, time.Minute))
	workload.Check(b, world.Run(30*time.Second))
	workload.Repeat(b, func() error { return world.Run(time.Second) })
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "sim-s/s")
}
