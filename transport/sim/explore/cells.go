package explore

import "slices"

// Budgets are spent in one number: 8 bits each for crashes, repeats, timers and losses.
const (
	oneCrash  = 1
	oneRepeat = 1 << 8
	oneTimer  = 1 << 16
	oneLoss   = 1 << 24

	anyFault = 0xff * (oneCrash | oneRepeat | oneLoss)
)

// cell is a node with the messages that are on their way to it. A state of the run is one cell for each node.
type cell struct {
	local, inbox uint32
	listed       bool
	fresh        bool // as in the local state
	moves        []move
}

// move is one step that a node can make.
type move struct {
	cell    uint32 // the node's next cell
	effect  uint32 // the effect whose messages the other nodes get
	cost    uint32 // the part of the budgets that the move uses
	newView bool   // the view of the node changes
	again   uint8  // bit 0 is set if the first message stays in flight, bit 1 if the second does
	turns   uint8  // for the timer of a retry: how many nodes have had their turn, this node included
}

func (s *space) cell(local, inbox uint32) uint32 {
	key := uint64(local)<<32 | uint64(inbox)
	n, ok := s.cellOf[key]
	if !ok {
		n = uint32(len(s.cells))
		s.cells, s.cellOf[key] = append(s.cells, cell{local: local, inbox: inbox, fresh: s.locals[local].fresh}), n
		s.bytes += 96
	}
	return n
}

// arrival is an entry of space.arrivals. Its key is never 0, because inbox 0 is empty.
type arrival struct {
	key  uint64
	cell uint32
}

const recentBits = 14

// arrive returns the cell that a cell becomes when messages are sent to it.
func (s *space) arrive(at, inbox uint32) uint32 {
	key := uint64(at)<<32 | uint64(inbox)
	recent := &s.recent[key*0x9e3779b97f4a7c15>>(64-recentBits)]
	if recent.key == key {
		return recent.cell
	}
	n, ok := s.arrivals[key]
	if !ok {
		c := &s.cells[at]
		all := slices.Concat(s.inboxes[c.inbox], s.inboxes[inbox])
		slices.Sort(all)
		n = s.cell(c.local, s.inbox(all))
		s.arrivals[key] = n
		s.bytes += 32
	}
	*recent = arrival{key, n}
	return n
}

// without returns an inbox that lacks one copy of each given message.
func (s *space) without(inbox uint32, messages ...uint32) uint32 {
	rest := slices.Clone(s.inboxes[inbox])
	for _, m := range messages {
		if i := slices.Index(rest, m); i >= 0 {
			rest = slices.Delete(rest, i, i+1)
		}
	}
	return s.inbox(rest)
}

// moves lists the steps of a node, whatever they cost.
func (s *space) moves(at uint32) []move {
	if c := &s.cells[at]; c.listed {
		return c.moves
	}
	moves := s.list(s.cells[at], false)
	s.cells[at].listed, s.cells[at].moves = true, moves
	s.bytes += int64(16 * len(moves))
	return moves
}

// list returns the steps of a node. If idle is set, it includes those that change nothing.
func (s *space) list(c cell, idle bool) []move {
	l := lister{space: s, from: c, idle: idle}
	l.deliveries()
	r := s.locals[c.local].rest
	l.add(plain(inCall), c.inbox, move{})
	if r.timer && s.timers > 0 {
		l.add(plain(inTimer), c.inbox, move{cost: oneTimer})
	}
	if r.syncing {
		l.add(plain(inSynced), c.inbox, move{})
	}
	if s.crashes > 0 {
		l.add(plain(inPause), c.inbox, move{})
	}
	return slices.Clip(l.moves)
}

// lister collects the moves of one cell.
type lister struct {
	*space
	from  cell
	idle  bool // steps that change nothing are listed too
	moves []move
}

// distinct returns the different messages of an inbox.
func (s *space) distinct(inbox uint32) []uint32 {
	return slices.Compact(slices.Clone(s.inboxes[inbox]))
}

func (l *lister) deliveries() {
	for _, first := range l.distinct(l.from.inbox) {
		in := input{kind: inMessage, first: first, second: none}
		left := l.without(l.from.inbox, first)
		l.deliver(in, left, move{})
		if l.repeats > 0 {
			l.deliver(in, l.from.inbox, move{cost: oneRepeat, again: 1})
		}
		if l.losses > 0 && (l.idle || !l.safetyOnly) {
			in.kind = inLoss
			l.add(in, left, move{cost: oneLoss})
		}
	}
}

// deliver adds the delivery of a message in time and late, and the batches that begin with it.
func (l *lister) deliver(in input, left uint32, m move) {
	l.add(in, left, m)
	if l.timers > 0 && l.locals[l.from.local].late && l.mayBeLate(in.first) && (in.second == none || l.mayBeLate(in.second)) {
		late := in
		late.late = true
		l.add(late, left, m)
	}
	if !l.pairs || in.second != none {
		return
	}
	for _, in.second = range l.distinct(left) {
		l.deliver(in, l.without(left, in.second), m)
		if l.repeats > uint32(m.again) {
			l.deliver(in, left, move{cost: m.cost + oneRepeat, again: m.again | 2})
		}
	}
}

func (s *space) mayBeLate(m uint32) bool {
	return s.late == nil || s.late(s.nodes[sender(m)], s.nodes[receiver(m)], s.blobs[content(m)])
}

// add adds the effect of an input, and the crashes that interrupt it. inbox is the node's inbox after the step.
func (l *lister) add(in input, inbox uint32, m move) {
	whole := l.effect(l.from.local, in)
	l.take(whole, inbox, m)
	for _, n := range l.effects[whole].interrupted {
		l.take(n, inbox, m)
	}
}

func (l *lister) take(n, inbox uint32, m move) {
	e := &l.effects[n]
	switch {
	case e.err == nil && e.after == none: // a call that is not possible yet
	case e.after == l.from.local && len(e.sent) == 0 && !l.idle && (inbox == l.from.inbox || l.safetyOnly):
		// The step changes nothing, or only uses up a message. The state that keeps the message reaches the same views.
	default:
		l.moves = append(l.moves, l.move(n, inbox, m))
	}
}

// move completes m by an effect and the inbox after it. The cell of a move that ends in an error is none.
func (s *space) move(n, inbox uint32, m move) move {
	e := &s.effects[n]
	m.cell, m.effect, m.cost = none, n, m.cost+uint32(len(e.crashes))*oneCrash
	if e.err == nil {
		m.cell, m.newView = s.cell(e.after, inbox), e.before == none || s.locals[e.after].view != s.locals[e.before].view
	}
	return m
}
