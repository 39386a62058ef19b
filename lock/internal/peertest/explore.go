package peertest

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// Entrant is the view of a node in a model with a lost message.
type Entrant[V comparable] struct {
	View    V
	Entered bool
}

// WithALoss returns a model in which one message may be lost, and each node with a call must still get the lock.
// holding is the view of a holder. Timers fire in the new model, so it ignores no field.
func WithALoss[V comparable](m explore.Model[V], holding V) explore.Model[Entrant[V]] {
	return explore.Model[Entrant[V]]{
		Nodes: m.Nodes, New: m.New, Calls: m.Calls, Begin: m.Begin, Losses: 1, MaxStates: m.MaxStates,
		View: func(core coterie.Core, before Entrant[V], events []any) Entrant[V] {
			v := m.View(core, before.View, events)
			return Entrant[V]{v, before.Entered || v == holding}
		},
		Always: func(nodes []Entrant[V]) error {
			views := make([]V, len(nodes))
			for i, node := range nodes {
				views[i] = node.View
			}
			return m.Always(views)
		},
		Finally: func(nodes []Entrant[V]) error {
			for _, call := range m.Calls {
				if call.Name == "request" && !nodes[slices.Index(m.Nodes, call.Node)].Entered {
					return fmt.Errorf("%s waits forever", call.Node)
				}
			}
			return nil
		},
	}
}
