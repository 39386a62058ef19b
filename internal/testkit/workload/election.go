package workload

import (
	"fmt"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
)

// Elect measures the first election of new cores, in which the last node must win. It passes all messages at once, so no timer ends.
func Elect[C interface {
	coterie.Core
	Leader() (coterie.NodeID, uint64)
}](b *testing.B, nodes int, newCore func(id coterie.NodeID, peers []coterie.NodeID) (C, error)) {
	b.Helper()
	var ids []coterie.NodeID
	for i := range nodes {
		ids = append(ids, coterie.NodeID(fmt.Sprintf("n%03d", i)))
	}
	now, cores := time.Now(), map[coterie.NodeID]C{}
	b.ReportAllocs()
	for b.Loop() {
		for _, id := range ids {
			core, err := newCore(id, ids)
			Check(b, err)
			core.Tick(now)
			cores[id] = core
		}
		for busy := true; busy; {
			busy = false
			for _, id := range ids {
				for _, m := range cores[id].Ready().Send {
					busy = true
					Check(b, cores[m.To].Step(now, id, m.Payload))
				}
			}
		}
		if leader, _ := cores[ids[0]].Leader(); leader != ids[nodes-1] {
			b.Fatalf("the leader is %q", leader)
		}
	}
}
