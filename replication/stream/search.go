package stream

// choice describes the events that a search looks for.
type choice struct {
	tests uint64 // the event passes one of these tests
	spent bool   // the event may be spent
}

func (e *held[T, K]) fits(c choice) bool { return e.passes&c.tests != 0 && (c.spent || !e.Spent) }

// stretch is a state, with the index of the next event that the state forbids. Up to that event, a later start has only
// fewer events to choose from. So if a search fails from one index of a stretch, it fails from all later indexes.
type stretch struct{ state, stop int }

// next returns the index of the first seen event from i on that fits, or else the number of seen events.
func (m *matcher[T, K]) next(h *history[T, K], i int, c choice) int {
	for end := min(i+m.near, len(h.seen)); i < end; i++ {
		if h.seen[i].fits(c) {
			return i
		}
	}
	if i == len(h.seen) {
		return i
	}
	return h.jump(i, c)
}

// jump is next for long distances. An event that does not fit will never fit, so later calls can jump over it.
func (h *history[T, K]) jump(i int, c choice) int {
	if h.jumps == nil {
		h.jumps = map[choice][]int32{}
	}
	jumps := h.jumps[c]
	jumps = append(jumps, make([]int32, len(h.seen)-len(jumps))...)
	h.jumps[c] = jumps
	found := i
	for found < len(h.seen) && !h.seen[found].fits(c) {
		found += 1 + int(jumps[found])
	}
	for i < found {
		following := i + 1 + int(jumps[i])
		jumps[i] = int32(found - i - 1)
		i = following
	}
	return found
}

// search puts a match into m.path, last event first. At an expiry the match begins with the oldest event, and may end in a Not.
func (m *matcher[T, K]) search(h *history[T, K], expiry bool) bool {
	m.failed = nil
	m.path = m.path[:0]
	if expiry {
		return m.matchWith(h, m.automaton.start, 0, expiry)
	}
	return m.matchFrom(h, m.automaton.start, 0, expiry)
}

// matchFrom reports whether the events from index i on complete a partial match that is in a state.
func (m *matcher[T, K]) matchFrom(h *history[T, K], state, i int, expiry bool) bool {
	at := m.stretchAt(h, state, i)
	if expiry && m.automaton.states[state].final && at.stop == len(h.seen) {
		return true
	}
	end, tried := m.failed[at]
	if !tried {
		end = min(at.stop+1, len(h.seen)) // a forbidden event may still serve the next step
	}
	for j := i; j < end; j++ {
		j = m.candidate(h, state, j)
		if j < end && m.matchWith(h, state, j, expiry) {
			return true
		}
	}
	if m.failed == nil {
		m.failed = map[stretch]int{}
	}
	m.failed[at] = min(i, end)
	return false
}

// matchWith is matchFrom for matches that take event i.
func (m *matcher[T, K]) matchWith(h *history[T, K], state, i int, expiry bool) bool {
	e := h.seen[i]
	for _, edge := range m.automaton.states[state].edges {
		if e.fits(m.choiceFor(state, edge)) && (edge.to == 0 || m.matchFrom(h, edge.to, i+1, expiry)) {
			m.path = append(m.path, e)
			return true
		}
	}
	return false
}

// candidate returns the first index from i on that is worth a call of matchWith, or else the number of seen events.
func (m *matcher[T, K]) candidate(h *history[T, K], state, i int) int {
	first := len(h.seen)
	for _, edge := range m.automaton.states[state].edges {
		from := i
		if m.failed != nil {
			target := m.stretchAt(h, edge.to, i+1)
			if failedAt, tried := m.failed[target]; tried && failedAt <= i+1 {
				from = target.stop
			}
		}
		first = min(first, m.next(h, from, m.choiceFor(state, edge)))
	}
	return first
}

func (m *matcher[T, K]) stretchAt(h *history[T, K], state, i int) stretch {
	forbids := m.automaton.states[state].forbids
	if forbids == 0 {
		return stretch{state, len(h.seen)}
	}
	return stretch{state, m.next(h, i, choice{tests: forbids, spent: true})}
}

// choiceFor describes the events that are free for an edge from a state.
func (m *matcher[T, K]) choiceFor(from int, e edge) choice {
	return choice{tests: e.test, spent: m.Overlap && from != m.automaton.start}
}
