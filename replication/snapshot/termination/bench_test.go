package termination_test

import (
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/replication/snapshot/termination"
)

// One operation sends 100 bytes of work from the root to a node that then becomes idle, with all control messages.
func BenchmarkWork(b *testing.B) {
	b.Run("detector=dijkstra-scholten", func(b *testing.B) { handOut(b, termination.NewDijkstraScholten) })
	b.Run("detector=huang", func(b *testing.B) { handOut(b, termination.NewHuang) })
	b.Run("detector=safra", func(b *testing.B) { handOut(b, termination.NewSafra) })
}

func handOut(b *testing.B, newNode func(termination.Config) (*termination.Node, error)) {
	b.Helper()
	type letter struct {
		from, to coterie.NodeID
		message  []byte
	}
	var inFlight []letter
	members, nodes := []coterie.NodeID{"root", "worker"}, map[coterie.NodeID]*termination.Node{}
	for _, id := range members {
		send := func(to coterie.NodeID, message []byte) { inFlight = append(inFlight, letter{id, to, message}) }
		node, err := newNode(termination.Config{ID: id, Members: members, Root: "root", Send: send})
		workload.Check(b, err)
		nodes[id] = node
	}
	deliver := func() {
		for i := 0; i < len(inFlight); i++ { // a delivery may append
			l := inFlight[i]
			_, busy, err := nodes[l.to].Received(l.from, l.message)
			workload.Check(b, err)
			if busy {
				nodes[l.to].Idle()
			}
		}
		inFlight = inFlight[:0]
	}
	root, work := nodes["root"], make([]byte, 100)
	b.ReportAllocs()
	for b.Loop() {
		workload.Check(b, root.Sent("worker", work))
		deliver()
	}
	root.Idle()
	if deliver(); !root.Terminated() {
		b.Fatal("the job did not end")
	}
}
