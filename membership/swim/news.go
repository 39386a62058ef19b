package swim

import "github.com/coterie-go/coterie/membership"

// change is one update that is being disseminated: a member's state, or an application's broadcast.
type change struct {
	m       *member // nil for a broadcast
	by      string  // the member that suspects m
	body    []byte  // the encoded broadcast
	sent    int     // the number of packets that have carried the change
	dropped bool    // the change is done, or a later change has overtaken it
}

// release detaches a change from its member when its dissemination has ended.
func (ch *change) release() {
	if ch.m != nil && ch.m.ext != nil && ch.m.ext.change == ch {
		ch.m.ext.change = nil
		ch.m.tidy()
	}
}

// queue orders news by how often it was sent: the least sent goes first (SWIM, section 4.1).
type queue struct {
	levels []level
	count  int // the changes that are not dropped
	bytes  int // the size of their bodies
}

type level struct {
	items []*change
	head  int
}

func (l *level) len() int { return len(l.items) - l.head }

func (l *level) pop() *change {
	ch := l.items[l.head]
	l.items[l.head] = nil
	if l.head++; l.head == len(l.items) {
		l.items, l.head = l.items[:0], 0
		if cap(l.items) > 64 { // the flood is over
			l.items = nil
		}
	}
	return ch
}

func (q *queue) push(ch *change) {
	q.count++
	q.bytes += len(ch.body)
	q.put(ch)
}

func (q *queue) put(ch *change) {
	for len(q.levels) <= ch.sent {
		q.levels = append(q.levels, level{})
	}
	l := &q.levels[ch.sent]
	l.items = append(l.items, ch)
}

func (q *queue) drop(ch *change) {
	if !ch.dropped {
		ch.dropped = true
		q.count--
		q.bytes -= len(ch.body)
	}
}

// maxTransmits is more than retransmitMult * ceil(log10(maxMembers+1)).
const maxTransmits = 64

// take calls add with one update after another, while add finds space. The least sent update comes first, and each comes
// at most once. An update that was sent limit times is done.
func (q *queue) take(limit int, add func(*change) bool) {
	var waiting [maxTransmits]int
	for i := range q.levels {
		waiting[i] = q.levels[i].len()
	}
	for i := range q.levels {
		for range waiting[i] {
			l := &q.levels[i]
			if l.items[l.head].dropped {
				l.pop()
				continue
			}
			if !add(l.items[l.head]) {
				return
			}
			ch := l.pop()
			if ch.sent++; ch.sent >= limit {
				q.drop(ch)
				ch.release()
				continue
			}
			q.put(ch)
		}
	}
}

// news holds everything that waits for dissemination. Of each member at most one change is current: its ext.change.
type news struct {
	changes       queue     // the membership changes
	broadcasts    queue     // at most maxUserBytes
	lastBroadcast uint64    // the number of this member's last broadcast
	accused       []*member // members to be asked for a refutation; exactly the members with ext.accused
}

// queued reports whether a change or a broadcast waits for a packet.
func (n *news) queued() bool { return n.changes.count+n.broadcasts.count > 0 }

// addChange queues the current state of a member, in place of older news about it.
func (n *news) addChange(m *member, by []byte) {
	e := m.more()
	if e.change != nil {
		n.changes.drop(e.change)
	}
	e.change = &change{m: m}
	if m.state == membership.Suspect {
		e.change.by = string(by)
	}
	n.changes.push(e.change)
}

// fits reports whether the queue has space for a broadcast.
func (n *news) fits(body []byte) bool { return n.broadcasts.bytes+len(body) <= maxUserBytes }

// discard drops all changes and broadcasts.
func (n *news) discard() {
	for _, l := range n.changes.levels {
		for _, ch := range l.items[l.head:] {
			ch.release()
		}
	}
	n.changes, n.broadcasts = queue{}, queue{}
}

// accuse queues an accusation, and reports false if the member has one queued already.
func (n *news) accuse(m *member) bool {
	e := m.more()
	if e.accused {
		return false
	}
	e.accused = true
	n.accused = append(n.accused, m)
	return true
}

// nextAccused removes and returns the oldest accusation, or nil.
func (n *news) nextAccused() *member {
	if len(n.accused) == 0 {
		return nil
	}
	m := n.accused[0]
	n.accused = n.accused[1:]
	m.ext.accused = false
	return m
}
