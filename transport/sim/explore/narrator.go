package explore

import (
	"fmt"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

// violation makes the steps of the walk once more and writes down what happens.
func (w *walk) violation(reason error) error {
	n := narrator{walk: walk{search: w.search}}
	_ = guard(func() error { // a panic of New is the violation
		n.describer, _ = n.make(n.nodes[0], 1).(coterie.Describer)
		return nil
	})
	n.trace = sim.NewTrace(epoch, n.describer, n.nodes...)
	for node, m := range w.opening[:len(w.nodes)] {
		if err := n.tell(step{node: node, move: m}, m.cost > 0); err != nil {
			return err
		}
	}
	for i, s := range w.steps {
		n.step, n.lines = i+1, 0
		if err := n.tell(s, !w.scripting && i >= w.script); err != nil {
			return err
		}
	}
	n.add(sim.Record{Kind: "violation", Text: reason.Error()})
	return &ViolationError{Err: reason, Steps: len(w.steps), Run: strings.Join(n.tokens, " "), Text: n.text.String(), Trace: n.trace}
}

// narrator writes down a run.
type narrator struct {
	walk
	describer coterie.Describer
	text      strings.Builder
	tokens    []string
	trace     *sim.Trace
	step      int
	lines     int      // the number of lines in this step
	receives  []letter // the messages that this step receives
	sends     uint64   // id of the newest message
}

// tell writes down one step, and its token if Replay needs the token.
func (n *narrator) tell(s step, token bool) error {
	if token {
		n.tokens = append(n.tokens, n.token(s))
	}
	n.sends = n.ids
	if n.receives = n.carry(s); s.lose != 0 {
		return nil
	}
	e := &n.effects[s.effect]
	m, err := n.machineBefore(e)
	if err != nil {
		return err
	}
	m.noting = true
	if e.in.kind == inLoss {
		m.note(note{kind: "lose", peer: n.nodes[sender(e.in.first)], payload: n.blobs[content(e.in.first)]})
	}
	_, _ = m.play(e.in, e.crashes) // the caller knows the only possible error, the violation
	for _, line := range m.notes {
		n.write(n.nodes[s.node], line)
	}
	return nil
}

// add puts an entry into the trace. One step takes a millisecond.
func (n *narrator) add(r sim.Record) {
	n.lines++
	r.At = time.Duration(n.step)*time.Millisecond + time.Duration(min(n.lines, 900))*time.Microsecond
	if err := n.trace.Add(r); err != nil {
		panic(err) // the nodes and kinds are our own
	}
}

func (n *narrator) write(id coterie.NodeID, line note) {
	said := line.text
	if line.payload != nil {
		said = fmt.Sprintf("%q", line.payload)
		if n.describer != nil {
			said = n.describer.Describe(line.payload)
		}
	}
	r := sim.Record{Kind: line.kind, Node: id, Peer: line.peer, Payload: line.payload, Text: line.text}
	switch line.kind {
	case "start":
		r.ID, said = uint64(line.number), fmt.Sprintf("incarnation %d", line.number)
	case "send":
		n.sends++
		r.ID, said = n.sends, fmt.Sprintf("to %s: %s", line.peer, said)
	case "receive":
		said = fmt.Sprintf("from %s: %s", line.peer, said)
		if line.peer != id { // a message to the node itself was sent at the same moment
			r.ID, n.receives = n.receives[0].id, n.receives[1:]
		}
	case "lose":
		said = fmt.Sprintf("from %s: %s", line.peer, said)
		r = sim.Record{Kind: "event", Node: id, Text: "lost " + said}
	case "reject":
		said = line.text
		r = sim.Record{Kind: "event", Node: id, Text: "refused: " + said}
	case "call", "timer":
		r.Kind, r.Text = "event", strings.TrimSpace(line.kind+" "+line.text)
	case "save":
		r.ID = 1
	}
	fmt.Fprintf(&n.text, "%4d %s %s %s\n", n.step, id, line.kind, said)
	n.add(r)
	if line.kind == "save" {
		n.add(sim.Record{Kind: "saved", Node: id, ID: 1})
	}
}
