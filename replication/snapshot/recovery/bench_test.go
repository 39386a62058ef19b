package recovery_test

import (
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/replication/snapshot/recovery"
)

// forwarder sends each input to a second node, which emits an event.
type forwarder struct{ coterie.Outbox }

func (f *forwarder) Replay([]byte) error  { return nil }
func (f *forwarder) Tick(time.Time)       {}
func (f *forwarder) Ready() coterie.Ready { return f.Take() }
func (f *forwarder) Step(_ time.Time, from coterie.NodeID, payload []byte) error {
	if from == "" {
		f.Send("node-1", payload)
	} else {
		f.Emit(true)
	}
	return nil
}

// One operation is an input of 100 bytes and its message to a second core, in a millisecond of virtual time, without a disk.
func BenchmarkInput(b *testing.B) {
	for _, method := range []recovery.Method{recovery.Pessimistic, recovery.Causal, recovery.Optimistic, recovery.Coordinated} {
		b.Run("method="+method.String(), func(b *testing.B) {
			group := workload.NewCarrier(b, 2, func(id coterie.NodeID, all []coterie.NodeID, _ uint64) (*recovery.Core, error) {
				return recovery.Wrap(new(forwarder), recovery.Config{
					ID: id, Members: all, Method: method, State: func(coterie.Core) ([]byte, error) { return nil, nil },
					Restore: func([]byte) (coterie.Core, error) { return new(forwarder), nil },
				})
			})
			payload, events := make([]byte, 100), 0
			group.Handle = func(any) { events++ }
			b.ReportAllocs()
			for b.Loop() {
				workload.Check(b, group.Cores[0].Input(group.Now, payload))
				workload.Check(b, group.Tick(time.Millisecond))
			}
			for range 3 { // an event waits until no rollback can reach it
				workload.Check(b, group.Tick(time.Second))
			}
			if events != b.N {
				b.Fatalf("%d events of %d", events, b.N)
			}
		})
	}
}
