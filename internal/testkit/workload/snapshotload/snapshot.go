// Package snapshotload holds the shared benchmark work of replication/snapshot.
package snapshotload

import (
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/replication/snapshot"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// relay passes each message to the next node. It does no other work, which is the worst case for a wrapper.
type relay struct {
	coterie.Outbox
	next coterie.NodeID
	left int
}

func (r *relay) Replay([]byte) error  { return nil }
func (r *relay) Tick(time.Time)       {}
func (r *relay) Ready() coterie.Ready { return r.Take() }

func (r *relay) Step(_ time.Time, _ coterie.NodeID, payload []byte) error {
	if r.left--; r.left >= 0 {
		r.Send(r.next, payload)
	} else if r.left == -1 {
		r.Emit("done")
	}
	return nil
}

// wrapStateless lets a core without state take part in cuts.
func wrapStateless(core coterie.Core, id coterie.NodeID, all []coterie.NodeID) (*snapshot.Core, error) {
	return snapshot.Wrap(core, snapshot.Config{ID: id, Members: all, State: func(coterie.Core) ([]byte, error) { return nil, nil }})
}

// Relay sends a message of 100 bytes around three hosts in memory. One operation is one hop. If wrap is set, the cores
// are wrapped for cuts.
func Relay(b *testing.B, wrap bool) {
	b.Helper()
	network, done := transport.NewNetwork(transport.NetworkConfig{}), make(chan any, 3)
	for i, id := range workload.GroupIDs {
		r := &relay{next: workload.GroupIDs[(i+1)%3], left: b.N / 3}
		if i == 2 {
			r.Send(r.next, make([]byte, 100))
		}
		var core coterie.Core = r
		if wrap {
			wrapped, err := wrapStateless(r, id, workload.GroupIDs)
			workload.Check(b, err)
			core = wrapped
		}
		link := network.Join(id)
		workload.Cleanup(b, link.Close)
		h, err := host.Start(core, host.Config{
			Transport: link, Journal: new(host.MemoryJournal), Handle: func(_ time.Time, e any) { done <- e },
		})
		workload.Check(b, err)
		workload.Cleanup(b, h.Close)
	}
	b.ReportAllocs()
	<-done
}

// Cut takes one cut of so many idle cores in each operation.
func Cut(b *testing.B, nodes int) {
	b.Helper()
	group := workload.NewCarrier(b, nodes, func(id coterie.NodeID, all []coterie.NodeID, _ uint64) (*snapshot.Core, error) {
		return wrapStateless(new(relay), id, all)
	})
	cuts := 0
	group.Handle = func(event any) {
		workload.Check(b, event.(snapshot.Cut).Err)
		cuts++
	}
	b.ReportAllocs()
	for b.Loop() {
		_, err := group.Cores[0].Take(group.Now)
		workload.Check(b, err)
		workload.Check(b, group.Run())
	}
	if cuts != b.N {
		b.Fatalf("%d of %d cuts ended", cuts, b.N)
	}
}
