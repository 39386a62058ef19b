package broadcast

import (
	"math/bits"
	"time"
)

// entry is one message of one origin, or an empty place for a message that has not come.
type entry struct {
	body  []byte
	after []uint64  // Causal: how many messages of each origin come before it
	have  uint64    // the nodes known to have it on disk
	born  time.Time // when it came
	held  bool      // it has come
	sure  bool      // another node had reason to know that a majority has it
	told  bool      // it was delivered in this incarnation, or before and for good
	done  bool      // its delivery is noted for good
}

func (e *entry) size() int { return len(e.body) + 8*len(e.after) + overhead }

// ledger is a node's state of the messages of one origin. It begins above base: all messages up to base were dropped.
// Invariants: base <= got; base <= ready; done <= delivered; entries[head+i] is the entry of number base+1+i.
type ledger struct {
	base      uint64
	got       uint64 // the messages through got have come, or are lost
	ready     uint64 // the messages through ready are at a majority, or are lost
	delivered uint64 // the messages through delivered were delivered, or reported as lost
	done      uint64 // the journal records the deliveries through done
	lost      uint64 // a missing message through lost will never come: the other nodes have dropped it
	shed      uint64 // some node may lack a dropped message through shed
	bytes     int    // the size of the entries
	undone    int    // the part of bytes that comes after done
	ahead     int    // the part of bytes that comes after a gap
	entries   []entry
	head      int
}

// last is the largest number that there is room for.
func (l *ledger) last() uint64 { return l.base + uint64(len(l.entries)-l.head) }

// peek returns the entry of a number, nil if there is none.
func (l *ledger) peek(number uint64) *entry {
	if number <= l.base || number > l.last() {
		return nil
	}
	return &l.entries[l.head+int(number-l.base-1)]
}

// at returns the entry of a number and makes room for it, nil if it is forgotten. know is how many each node is known to
// have.
func (l *ledger) at(number uint64, know []uint64) *entry {
	if number <= l.base {
		return nil
	}
	for l.last() < number {
		e, n := entry{}, l.last()+1
		for node, has := range know {
			if has >= n {
				e.have |= 1 << node
			}
		}
		l.entries = append(l.entries, e)
	}
	return l.peek(number)
}

// gone reports whether a number that is not forgotten will never come.
func (l *ledger) gone(number uint64) bool {
	e := l.peek(number)
	return number <= l.lost && (e == nil || !e.held)
}

// goneUntil returns the last number of a run of those that will never come, which begins at number.
func (l *ledger) goneUntil(number uint64) uint64 {
	for number < l.lost && number < l.last() && !l.peek(number+1).held {
		number++
	}
	if number >= l.last() {
		return max(number, l.lost)
	}
	return number
}

// absent returns the numbers up to upTo that will not come, and were not known to be lost before.
func (l *ledger) absent(upTo uint64) []span {
	var spans []span
	from := max(l.base, l.lost) + 1
	for n := from; n <= min(upTo, l.last()); n++ {
		if l.peek(n).held {
			if n > from {
				spans = append(spans, span{0, from, n - 1})
			}
			from = n + 1
		}
	}
	if from <= upTo {
		spans = append(spans, span{0, from, upTo})
	}
	return spans
}

// settle moves got and ready on.
func (l *ledger) settle(majority int) {
	for {
		e := l.peek(l.got + 1)
		if e != nil && e.held {
			l.got++
			l.ahead -= e.size()
		} else if l.got < l.lost {
			l.got = l.goneUntil(l.got + 1)
		} else {
			break
		}
	}
	for {
		e := l.peek(l.ready + 1)
		if e != nil && e.held {
			if !e.strong(majority) {
				break
			}
			l.ready++
		} else if l.ready < l.lost {
			l.ready = l.goneUntil(l.ready + 1)
		} else {
			break
		}
	}
}

// strong reports whether a majority has the message, so that whatever becomes of the others it will not be lost.
func (e *entry) strong(majority int) bool {
	return e.held && (e.sure || e.done || bits.OnesCount64(e.have) >= majority)
}

// put takes a message into its entry.
func (l *ledger) put(e *entry, it item, now time.Time) {
	e.body, e.after, e.held, e.born = it.body, it.after, true, now
	l.bytes += e.size()
	if it.number > l.got {
		l.ahead += e.size() // until settle
	}
	if it.number > l.done {
		l.undone += e.size()
	}
}

// strip reduces a message to the facts that it came and is done.
func (l *ledger) strip(number uint64, e *entry) {
	l.bytes -= len(e.body)
	if number > l.got {
		l.ahead -= len(e.body)
	}
	if number > l.done {
		l.undone -= len(e.body)
	}
	e.body = nil
}

// mark notes that the delivery of a number is over.
func (l *ledger) mark(number uint64) {
	if e := l.peek(number); e != nil {
		e.done, e.told = true, true
		l.advance()
	}
}

// advance moves done on.
func (l *ledger) advance() {
	for e := l.peek(l.done + 1); e != nil && e.done; e = l.peek(l.done + 1) {
		if e.held {
			l.undone -= e.size()
		}
		l.done++
	}
	l.delivered = max(l.delivered, l.done)
}

// markUpTo does the same for all numbers up to a given one.
func (l *ledger) markUpTo(number uint64) {
	for n := max(l.done, l.base) + 1; n <= min(number, l.last()); n++ {
		l.mark(n)
	}
	l.done = max(l.done, number)
	l.delivered = max(l.delivered, number)
}

// pop forgets the first number.
func (l *ledger) pop() {
	if e := l.peek(l.base + 1); e != nil {
		if e.held {
			l.bytes -= e.size()
			if l.base+1 > l.got {
				l.ahead -= e.size()
			}
			if l.base+1 > l.done {
				l.undone -= e.size()
			}
		}
		*e = entry{}
		l.head++
		if l.head == len(l.entries) {
			l.entries, l.head = l.entries[:0], 0
		} else if l.head > 32 && l.head > len(l.entries)/2 {
			n := copy(l.entries, l.entries[l.head:])
			clear(l.entries[n:])
			l.entries, l.head = l.entries[:n], 0
		}
	}
	l.forgetTo(l.base + 1)
	l.advance()
}

func (l *ledger) forgetTo(number uint64) {
	l.base = number
	l.got, l.ready = max(l.got, number), max(l.ready, number)
	l.delivered, l.done = max(l.delivered, number), max(l.done, number)
}

// dropTo forgets all up to a number.
func (l *ledger) dropTo(number uint64) {
	for l.base < number && l.last() > l.base {
		l.pop()
	}
	if l.base < number {
		l.forgetTo(number)
	}
}

// beyond returns the spans that have come after a gap, at most limit of them.
func (l *ledger) beyond(limit int) []span {
	var spans []span
	for n := l.got + 1; n <= l.last(); n++ {
		if !l.peek(n).held {
			continue
		}
		if k := len(spans); k > 0 && spans[k-1].last == n-1 {
			spans[k-1].last = n
		} else if k == limit {
			break
		} else {
			spans = append(spans, span{0, n, n})
		}
	}
	return spans
}

// appendDone adds the spans of messages that are done and not dropped.
func (l *ledger) appendDone(spans []span, origin int) []span {
	if l.done > l.base {
		spans = append(spans, span{origin, l.base + 1, l.done})
	}
	for n := max(l.base, l.done) + 1; n <= l.last(); n++ {
		if !l.peek(n).done {
			continue
		}
		if k := len(spans); k > 0 && spans[k-1].origin == origin && spans[k-1].last == n-1 {
			spans[k-1].last = n
		} else {
			spans = append(spans, span{origin, n, n})
		}
	}
	return spans
}
