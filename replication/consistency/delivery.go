package consistency

import (
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

// Delivery is one message handed to the application of one node.
type Delivery struct {
	At   coterie.NodeID // the node that delivered it
	From coterie.NodeID // the node that sent it
	Name string         // for reports
	Time clock.Vector   // vector time of its sending, in which that event of From is counted
}

// Misdelivery is a pair of messages that a node delivered against causal order. The sending of Early happened before
// the sending of Late, but the node delivered Late first. Both are indices of the trace.
type Misdelivery struct {
	At          coterie.NodeID
	Late, Early int
}

// CausalDelivery returns all pairs of messages that a node delivered against causal order (Birman, Schiper and
// Stephenson 1991, §3). The pairs are in the order of the trace. The trace must list each node's deliveries in their
// order; the deliveries of different nodes may be interleaved in any way. A message that was never delivered is not
// reported. A trace without violations takes time linear in its size.
func CausalDelivery(trace []Delivery) []Misdelivery {
	type node struct {
		delivered []int
		known     clock.Vector // the highest counts among the times of all delivered messages
	}
	nodes := make(map[coterie.NodeID]*node)
	var found []Misdelivery
	for i := range trace {
		d := &trace[i]
		n := nodes[d.At]
		if n == nil {
			n = &node{}
			nodes[d.At] = n
		}
		// A delivered message that counts as many of the sender's events as d was sent after d, or is d.
		if n.known.Get(d.From) >= d.Time.Get(d.From) {
			for _, j := range n.delivered {
				if d.Time.Compare(trace[j].Time) == clock.Before {
					found = append(found, Misdelivery{At: d.At, Late: j, Early: i})
				}
			}
		}
		n.known.Merge(d.Time)
		n.delivered = append(n.delivered, i)
	}
	return found
}

// Explain describes the violation in one sentence, given the trace.
func (m Misdelivery) Explain(trace []Delivery) string {
	early, late := &trace[m.Early], &trace[m.Late]
	return fmt.Sprintf("%s delivered %q of %s before %q of %s, which had been sent before it", m.At, late.Name, late.From,
		early.Name, early.From)
}
