package explore

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
)

// Script makes the steps that come before an exploration: deep bugs need a run that leads up to them. A step that is not
// possible ends the script, and is the error of Check. With Model.SlowDisk, each step waits for its saves.
// A step that names an unknown node is an error too.
type Script struct {
	w   *walk
	err error
}

// begin starts all nodes and plays the script.
func (x *search) begin(o opening) (*walk, error) {
	w := &walk{search: x, opening: o}
	for node, id := range x.nodes {
		if o[node].cell == none {
			return nil, w.violation(fmt.Errorf("start of %s: %w", id, x.effects[o[node].effect].err))
		}
	}
	w.start()
	if err := x.judge(x.viewsOf(&w.at)); err != nil {
		return nil, w.violation(err)
	}
	if !x.scripting {
		return w, x.print.rejection
	}
	s := &Script{w: w}
	x.space.begin(s)
	if err := cmp.Or(x.print.rejection, s.err); err != nil {
		return nil, err
	}
	return w, w.endScript()
}

// endScript numbers the state of each node again, as the exploration compares states.
func (w *walk) endScript() error {
	w.script, w.scripting = len(w.steps), false
	for node := range w.nodes {
		c := w.cells[w.at[node]]
		m, err := w.remake(c.local)
		if err != nil {
			return err
		}
		w.incarnations[node] = m.lasting.incarnation
		at, _ := w.settle(m, w.locals[c.local])
		w.at[node] = w.cell(at, c.inbox)
	}
	w.judged = map[state]bool{w.viewsOf(&w.at): true} // the views of the script have no images under Model.Symmetric
	return nil
}

// Timer lets the timer of a node fire.
func (s *Script) Timer(node coterie.NodeID) { s.do("Timer", node, plain(inTimer)) }

// Wait lets time pass at nodes until just before their timers are due.
func (s *Script) Wait(nodes ...coterie.NodeID) {
	for _, node := range nodes {
		s.do("Wait", node, plain(inWait))
	}
}

// Call makes the next call of a node.
func (s *Script) Call(node coterie.NodeID) { s.do("Call", node, plain(inCall)) }

// Crash restarts a node.
func (s *Script) Crash(node coterie.NodeID) { s.do("Crash", node, plain(inPause)) }

// maxScript is how many messages one Deliver may deliver.
const maxScript = 10_000

// Deliver delivers messages, the oldest first, until none is left between the given nodes. No node means all.
func (s *Script) Deliver(nodes ...coterie.NodeID) {
	s.check("Deliver", nodes...)
	if len(nodes) == 0 {
		nodes = s.w.nodes
	}
	within := func(l letter) bool {
		return slices.Contains(nodes, s.w.nodes[sender(l.message)]) && slices.Contains(nodes, s.w.nodes[receiver(l.message)])
	}
	for n := 0; s.err == nil; n++ {
		i := slices.IndexFunc(s.w.letters, within)
		if i < 0 {
			return
		}
		if n == maxScript {
			s.err = fmt.Errorf("explore: Model.Begin: Deliver does not end after %d messages", n)
			return
		}
		m := s.w.letters[i].message
		s.do("Deliver", s.w.nodes[receiver(m)], input{kind: inMessage, first: m, second: none})
	}
}

// Pass delivers the messages that are now in flight from one node to another, the oldest first. The responses stay in flight.
func (s *Script) Pass(from, to coterie.NodeID) {
	s.check("Pass", from, to)
	for _, l := range slices.Clone(s.w.letters) {
		if s.w.nodes[sender(l.message)] == from && s.w.nodes[receiver(l.message)] == to {
			s.do("Pass", to, input{kind: inMessage, first: l.message, second: none})
		}
	}
}

// Lose loses all messages in flight to the given nodes. No node means all.
func (s *Script) Lose(nodes ...coterie.NodeID) {
	s.check("Lose", nodes...)
	mask := uint8(0)
	for i, id := range s.w.nodes {
		if len(nodes) == 0 || slices.Contains(nodes, id) {
			mask |= 1 << i
		}
	}
	if s.err == nil {
		s.w.take(step{lose: mask})
	}
}

// check ends the script if a step names a node that the model lacks.
func (s *Script) check(name string, nodes ...coterie.NodeID) {
	for _, node := range nodes {
		if s.err == nil && !slices.Contains(s.w.nodes, node) {
			s.err = fmt.Errorf("explore: Model.Begin: %s(%q): no such node", name, node)
		}
	}
}

func (s *Script) do(name string, node coterie.NodeID, in input) {
	if s.check(name, node); s.err != nil {
		return
	}
	w, i := s.w, slices.Index(s.w.nodes, node)
	c := w.cells[w.at[i]]
	n := uint32(none)
	if in.kind != inTimer && in.kind != inWait || w.locals[c.local].timer {
		n = w.effect(c.local, in)
	}
	if in.kind == inPause {
		n = w.crashed(n, []crash{{}})
	}
	if n == none || w.effects[n].err == nil && w.effects[n].after == none {
		s.err = fmt.Errorf("explore: Model.Begin: %s(%q) is not possible at step %d", name, node, len(w.steps)+1)
		return
	}
	m := w.move(n, w.without(c.inbox, in.messages()...), move{})
	m.cost = 0
	if s.err = w.judgeStep(step{node: i, move: m}); s.err == nil && w.locals[w.effects[n].after].syncing {
		s.do(name, node, plain(inSynced))
	}
}
