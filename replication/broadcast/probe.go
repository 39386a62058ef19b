package broadcast

import (
	"time"

	"github.com/coterie-go/coterie/internal/resend"
)

// The timeout for long messages is long, so their origin probes a silent node with an empty batch. The node responds to that
// with an acknowledgement. If it shows no progress, the messages before the probe are lost.

// probes lists the probes to one node that lack a response. A response does not name its probe, so it counts for the oldest one.
// That can delay a copy, but cannot cause a needless one.
type probes struct {
	runs []probeRun // oldest first
	last time.Time
}

// probeRun is the probes that followed one message of this node.
type probeRun struct {
	after uint64
	count int
}

func (p *probes) add(now time.Time, after uint64) {
	p.last = now
	if n := len(p.runs); n > 0 && p.runs[n-1].after == after {
		p.runs[n-1].count++
		return
	}
	p.runs = append(p.runs, probeRun{after, 1})
}

// responded takes the oldest probe, and returns the last message before it, or 0.
func (p *probes) responded() (after uint64) {
	if len(p.runs) == 0 {
		return 0
	}
	oldest := &p.runs[0]
	oldest.count--
	if oldest.count == 0 {
		p.runs = p.runs[1:]
	}
	return oldest.after
}

// overtake drops the probes that were sent before an acknowledged message.
func (p *probes) overtake(number uint64) {
	for len(p.runs) > 0 && p.runs[0].after < number {
		p.runs = p.runs[1:]
	}
}

// probeDue returns when a node gets the next probe, or zero.
func (c *Core) probeDue(node int) time.Time {
	p := &c.peer[node]
	if resend.IsShort(p.inflight.Awaited()) {
		return time.Time{}
	}
	last := p.origins[c.self].since
	if p.probes.last.After(last) {
		last = p.probes.last
	}
	return last.Add(p.inflight.Timeout(0, p.repeats))
}

func (c *Core) probe(node int) {
	p := &c.peer[node]
	p.probes.add(c.now, p.sent)
	c.out.Send(c.peers[node], c.appendBatch(append(c.head(kindData, 16), 1), c.low(c.self), c.self, nil))
}

// onOwnAck takes a node's acknowledgement of this node's messages through a number, before know has it.
func (c *Core) onOwnAck(node int, through uint64) {
	p := &c.peer[node]
	if through > c.know[c.self][node] {
		p.probes.overtake(through)
		return
	}
	own := &p.origins[c.self]
	if passed := p.probes.responded(); passed > max(through, own.overtaken) {
		own.noteArrival(passed)
		p.at = c.now
	}
}
