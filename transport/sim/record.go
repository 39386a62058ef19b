package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Record is an entry that a program adds to a Trace by itself.
type Record struct {
	At   time.Duration // since the start of the trace; entries are added in the order of time
	Kind string        // as [Trace.WriteJSON] names them: "start", "send", "receive", "event", "crash", "violation", ...
	Node coterie.NodeID
	Peer coterie.NodeID // a message's receiver for "send" and "lost", its sender for "receive" and "reject"
	// ID connects the entries of one message or one fault. For "start" it is the incarnation, and for "save" and
	// "saved" the number of records.
	ID      uint64
	Payload []byte // must not be changed afterwards
	Text    string
	Size    int32 // bytes of a message whose Payload is not given
}

// NewTrace returns a Trace for a run without a World, to be filled by Add. describer turns payloads into text; nil
// shows their first bytes.
func NewTrace(start time.Time, describer coterie.Describer, nodes ...coterie.NodeID) *Trace {
	w := &World{cfg: Config{Start: start}, index: map[coterie.NodeID]int32{}}
	t := &Trace{}
	t.begin(w)
	for _, id := range nodes {
		if _, ok := w.index[id]; !ok {
			w.index[id] = int32(len(w.nodes))
			w.nodes = append(w.nodes, &node{w: w, id: id, index: int32(len(w.nodes))})
			t.tellers = append(t.tellers, describer)
		}
	}
	return t
}

// Add adds an entry. The error names the field of the Record that is wrong. A Trace is not safe for concurrent use.
func (t *Trace) Add(r Record) error {
	if t.w == nil {
		return errNoWorld
	}
	kind := slices.Index(traceNames[:], r.Kind)
	if kind < 0 {
		return fmt.Errorf("sim: Record.Kind %q is none of %q", r.Kind, traceNames)
	}
	e := entry{at: int64(r.At), id: r.ID, node: -1, peer: -1, kind: traceKind(kind), payload: r.Payload, text: r.Text, size: r.Size}
	for _, end := range []struct {
		field string
		id    coterie.NodeID
		to    *int32
	}{{"Node", r.Node, &e.node}, {"Peer", r.Peer, &e.peer}} {
		i, ok := t.w.index[end.id]
		switch {
		case ok:
			*end.to = i
		case end.id != "":
			return fmt.Errorf("sim: Record.%s %q is not a node of the trace", end.field, end.id)
		}
	}
	if e.node < 0 && e.kind < traceCut || e.peer < 0 && e.concernsTwo() {
		return fmt.Errorf("sim: Record of kind %q lacks Node or Peer", r.Kind)
	}
	t.add(e)
	return nil
}

// concernsTwo reports whether the entry needs a peer.
func (e *entry) concernsTwo() bool {
	switch e.kind {
	case traceSend, traceReceive, traceReject, traceLost, traceCut, traceJoin:
		return true
	default:
		return false
	}
}
