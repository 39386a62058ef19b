package broadcast

import (
	"time"

	"github.com/coterie-go/coterie/internal/resend"
)

// Every node that has a message sends it again to the nodes that have lost it. Its origin begins. In case the origin is
// down, the next node in the order of ids follows, and so on. A message counts as lost when the node has a later one or a later probe, or
// has made no progress for longer than the transfer can need. The intervals between copies to a silent node grow. An acknowledgement
// shows that the node is back, and the node before it helps it on at once.

// progress is how a node gets on with the messages of one origin.
type progress struct {
	since     time.Time // when it last acknowledged more, or was sent a message after it had all
	overtaken uint64    // the messages through this number have arrived or are lost
	suspected uint64    // the messages through this number were sent before the last copy
	copied    uint64    // the last message of that copy; the messages through it are in flight again
}

// advance notes new acknowledgements. If they cover the last copy, the messages before the copy have left the link.
// A copy arrives as a whole, so a shorter acknowledgement is for an original, and shows that the copy was needless.
func (p *progress) advance(now time.Time, through uint64) {
	p.since = now
	if through >= p.copied {
		p.noteArrival(p.suspected)
	}
	p.suspected = 0
}

func (p *progress) noteArrival(number uint64) { p.overtaken = max(p.overtaken, number) }

// lacks reports whether there may be something to send again to a node.
func (c *Core) lacks(node int) bool {
	for i := range c.ledgers {
		if l := &c.ledgers[i]; len(l.entries) > 0 && c.sends(i) || c.know[i][node] < l.shed {
			return true
		}
	}
	return false
}

// sends reports whether this node sends messages of an origin again.
func (c *Core) sends(origin int) bool {
	return origin == c.self || c.cfg.Order != BestEffort
}

// rank is how many nodes stand before this one in sending again what another node began: 0 for its own.
func (c *Core) rank(of int) int { return (c.self - of + len(c.peers)) % len(c.peers) }

// resend sends again the messages that are due.
func (c *Core) resend() {
	for node := range c.peer {
		p := &c.peer[node]
		if due := c.probeDue(node); !due.IsZero() && !c.now.Before(due) {
			c.probe(node)
		}
		if node == c.self || p.at.IsZero() || c.now.Before(p.at) {
			continue
		}
		p.at = time.Time{}
		sent, next := c.resendTo(node, false)
		if !sent {
			p.at = next
		}
	}
}

// resendTo sends a node a part of the messages that it has lost. With all, it counts each message that it lacks as lost. If no
// message is due yet, resendTo returns when the next one is.
func (c *Core) resendTo(node int, all bool) (sent bool, next time.Time) {
	p := &c.peer[node]
	var batches, size int
	var body []byte
	limit := maxChunk >> (2 * min(p.repeats, 4)) // ever less to a node that never answers
	for i := range c.ledgers {
		if !c.sends(i) || node == i && c.cfg.Order == BestEffort {
			continue
		}
		l := &c.ledgers[i]
		lacking, bytes := c.lacking(node, i, limit-size, size == 0)
		var numbers []uint64
		for _, n := range lacking {
			if due := c.dueAt(node, i, n, bytes, all); c.now.Before(due) {
				if next.IsZero() || due.Before(next) {
					next = due
				}
				continue
			}
			size += l.peek(n).size()
			numbers = append(numbers, n)
		}
		if len(numbers) > 0 {
			c.suspect(node, i, numbers[len(numbers)-1])
			p.origins[i].copied = numbers[len(numbers)-1]
		}
		if len(numbers) > 0 || c.know[i][node] < l.shed {
			if i == c.self {
				p.probes.add(c.now, p.sent) // a needless copy gets the same response as a probe
			}
			body = c.appendBatch(body, c.low(i), i, numbers)
			batches++
			c.metrics.Resent += uint64(len(numbers))
		}
	}
	if batches == 0 {
		return false, next
	}
	c.out.Send(c.peers[node], append(append(c.head(kindData, len(body)+2), byte(batches)), body...))
	if !all {
		p.at = c.now.Add(p.inflight.Timeout(size, p.repeats))
		p.repeats++
	}
	return true, next
}

// lastSent returns the last message of an origin that may have been sent to a node.
func (c *Core) lastSent(node, origin int) uint64 {
	if origin == c.self {
		return c.peer[node].sent
	}
	return c.ledgers[origin].last()
}

// lacking returns the first messages of an origin that a node has not acknowledged, as many as fit. With one, the first always fits.
func (c *Core) lacking(node, origin, room int, one bool) (numbers []uint64, bytes int) {
	l := &c.ledgers[origin]
	for n := max(l.base, c.know[origin][node]) + 1; n <= min(c.lastSent(node, origin), l.last()); n++ {
		e := l.peek(n)
		if !e.held || e.have&(1<<node) != 0 || e.have&(1<<c.self) == 0 {
			continue
		}
		if bytes+e.size() > room && (bytes > 0 || !one) {
			break
		}
		bytes += e.size()
		numbers = append(numbers, n)
	}
	return numbers, bytes
}

// dueAt returns when this node sends a message again. The bytes are the size of the copy.
func (c *Core) dueAt(node, origin int, number uint64, bytes int, lost bool) time.Time {
	p := &c.peer[node]
	born, turn := c.ledgers[origin].peek(number).born, c.cfg.Resend*time.Duration(2*c.rank(origin))
	switch {
	case lost:
		return born.Add(turn)
	case number <= p.origins[origin].overtaken && number > p.origins[origin].copied:
		return born.Add(turn + c.cfg.Resend)
	}
	timeout := p.inflight.Timeout(max(bytes, p.inflight.Awaited()), 0)
	if origin != c.self {
		// This node cannot measure the origin's link. The acknowledgement may also wait behind as many bytes on its own link.
		timeout = c.cfg.Resend + 2*resend.DefaultTransfer(bytes)
	}
	if since := p.origins[origin].since; since.After(born) {
		born = since
	}
	return born.Add(turn + timeout)
}

// suspect notes a copy of the messages up to a number, unless they were known to be lost.
//
// The next acknowledgement may be for the original, and then the later messages are not lost either. While more messages wait,
// that mistake would repeat itself with each window. So this node then relies on its probes.
func (c *Core) suspect(node, origin int, number uint64) {
	p := &c.peer[node]
	if number <= p.origins[origin].overtaken {
		return
	}
	if origin == c.self {
		p.inflight.Expired(p.inflight.Awaited())
	}
	if origin != c.self || p.sent == c.sent {
		p.origins[origin].suspected = c.lastSent(node, origin)
	}
}

// helpOn sends the next part to a node that has taken something and lacks more. The node before it does so at once. The
// other nodes follow a little later each, in case that node is down.
func (c *Core) helpOn(node int) {
	p := &c.peer[node]
	if p.repeats > 0 {
		if at := c.now.Add(c.cfg.Resend * time.Duration((node-c.self-1+len(c.peers))%len(c.peers))); at.Before(p.at) {
			p.at = at
		}
		p.repeats = 0
	}
	// Total: the node must also know enough rounds that it will not soon lack a dropped one.
	if a := &c.agree; c.behind&(1<<node) == 0 || p.decided < a.base+uint64(len(a.cuts)/2) {
		return
	}
	for i := range c.ledgers {
		if c.know[i][node] < c.ledgers[i].shed {
			return
		}
	}
	c.behind &^= 1 << node
}
