package explore

import "slices"

// step is one move of one node.
type step struct {
	node int
	move
	lose uint8 // in a script, in place of a move: the nodes that lose the messages on their way to them, as a bit mask
}

// walk follows one run and numbers its messages.
type walk struct {
	*search
	opening opening
	at      state
	steps   []step
	script  int      // how many of the steps belong to the script
	letters []letter // in flight
	counts  [maxNodes][maxNodes]int
	ids     uint64 // given to messages so far
}

type letter struct {
	message uint32
	number  int // counts the messages with the same sender and receiver, from 1
	id      uint64
}

// start makes the first starts of all nodes.
func (w *walk) start() {
	var sent []uint32
	for node, m := range w.opening[:len(w.nodes)] {
		w.at[node] = m.cell
		w.at[len(w.nodes)] += m.cost
		sent = append(sent, w.effects[m.effect].sent...)
	}
	for _, p := range w.parcels(sent) {
		w.at[p.to] = w.arrive(w.at[p.to], p.inbox)
	}
	w.post(sent)
}

func (w *walk) post(sent []uint32) {
	for _, m := range sent {
		w.ids++
		count := &w.counts[sender(m)][receiver(m)]
		*count++
		w.letters = append(w.letters, letter{m, *count, w.ids})
	}
}

// take makes one step.
func (w *walk) take(s step) {
	w.steps = append(w.steps, s)
	w.carry(s)
	for node := range w.nodes {
		if s.lose>>node&1 != 0 {
			w.at[node] = w.cell(w.cells[w.at[node]].local, 0)
		}
	}
	if s.lose == 0 && s.cell != none {
		w.at = w.after(&w.at, s.node, s.move)
	}
}

// carry updates the letters in flight by a step, and returns those that the step delivers or loses.
func (w *walk) carry(s step) (taken []letter) {
	if s.lose != 0 {
		w.letters = slices.DeleteFunc(w.letters, func(l letter) bool { return s.lose>>receiver(l.message)&1 != 0 })
		return nil
	}
	e := &w.effects[s.effect]
	for n, m := range e.in.messages() {
		i := w.find(m)
		if taken = append(taken, w.letters[i]); s.again>>n&1 == 0 {
			w.letters = slices.Delete(w.letters, i, i+1)
		}
	}
	w.post(e.sent)
	return taken
}

// judgeStep makes one step, and returns the violation that it ends in.
func (w *walk) judgeStep(s step) error {
	w.take(s)
	reason := w.effects[s.effect].err
	if reason == nil {
		reason = w.judge(w.viewsOf(&w.at))
	}
	if reason != nil {
		return w.violation(reason)
	}
	return nil
}

// find returns the oldest one of equal messages.
func (w *walk) find(message uint32) int {
	return slices.IndexFunc(w.letters, func(l letter) bool { return l.message == message })
}
