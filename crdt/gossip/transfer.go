package gossip

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/internal/wire"
)

// A message over the limit for its receiver is sent in parts, so that any transport can carry it. The receiver
// acknowledges each part with the number of the first missing part. After a timeout the sender repeats this part and
// its successors, but only as many as the link carries in Config.Resend: the others may still be on a slow link. Only
// one such message at a time is sent to a node. One message of each other class waits behind it, so that digests
// cannot keep a state out. Further ones are dropped, and the protocol repeats them later.
//
// No transport tells its limit, and the limit can depend on the receiver. So the limit begins at maxMessage+maxHead, and
// falls each time the transport rejects a message. The receiver takes parts of any size.
//
//	kindPart: number of the message, of the part, of all parts, the bytes
//	kindGot:  number of the message, of the first part that is missing

const (
	maxPart      = 64 << 10 // bytes of a message in one part
	minPart      = 256
	maxFields    = 32  // bytes of the numbers between the head and the content of a part, or of a run of deltas
	window       = 64  // parts that are sent before an acknowledgement
	giveUpFactor = 300 // a message is given up after this multiple of Config.Resend without a response
)

// outgoing is a message that is sent in parts.
type outgoing struct {
	to        link
	number    uint64
	payload   []byte
	queued    [][]byte // the next messages
	partBytes int
	got       int // parts acknowledged
	sent      int
	inflight  resend.Stream // the parts from got to sent, numbered from 1
	latest    int           // parts acknowledged by the latest response: fewer than got if the receiver has lost its parts
	pace      time.Duration // usual time between two responses: the time of one part on the link
	answered  time.Time     // when the latest response came
	timedOut  bool          // since then
	since     time.Time     // the latest response or timeout
	wait      time.Duration
}

// due returns when the unacknowledged parts count as lost.
func (o *outgoing) due() time.Time {
	return o.since.Add(o.wait + o.inflight.Transfer(o.inflight.Awaited()))
}

func (c *Core) newStream() resend.Stream { return resend.NewStream(c.cfg.Resend, c.cfg.Resend) }

// incoming holds the received parts of a message.
type incoming struct {
	number uint64
	parts  [][]byte
	got    int       // parts before the first that is missing
	heard  time.Time // when the latest part came
}

func (o *outgoing) parts() int { return (len(o.payload) + o.partBytes - 1) / o.partBytes }

// limit returns the size of the largest message that is sent to a node undivided.
func (c *Core) limit(to coterie.NodeID) int { return cmp.Or(c.limits[to], maxMessage+maxHead) }

// room returns the bytes that a message to a node has for its content, up to most.
func (c *Core) room(to link, most int) int {
	if c.limits[to.id] == 0 {
		return most
	}
	return min(max(c.limit(to.id)-len(c.head(to, kindPart))-maxFields, minPart), most)
}

// tooLarge halves the limit after the transport has rejected a message. A transfer in progress begins again with smaller
// parts, and the protocol repeats other messages later. It reports whether smaller messages can reach the node.
func (c *Core) tooLarge(now time.Time, to coterie.NodeID, bytes int) bool {
	c.now = now
	c.limits[to] = min(c.limit(to), bytes/2)
	if o := c.out[to]; o != nil && c.room(o.to, maxPart) < o.partBytes {
		c.transfer(o.to, o.payload, o.queued)
	}
	p := c.peer(to)
	return p == nil || c.room(p.link, maxPart) > minPart
}

// dispatch sends a message. It uses parts if the message is too large.
func (c *Core) dispatch(to link, payload []byte) {
	if len(payload) <= c.limit(to.id) {
		c.Send(to.id, payload)
		return
	}
	switch o := c.out[to.id]; {
	case o == nil:
		c.transfer(to, payload, nil)
	case !c.sending(to.id, classOf(payload)):
		o.queued = append(o.queued, payload)
	}
}

// classOf returns the kind of a message, or kindState for all kinds with a state or a difference.
func classOf(payload []byte) byte {
	kind := payload[1]
	if kind == kindDiff || kind == kindReject {
		return kindState
	}
	return kind
}

// sending reports whether a large message of a class is in flight to a node, or waits.
func (c *Core) sending(to coterie.NodeID, class byte) bool {
	o := c.out[to]
	inClass := func(payload []byte) bool { return classOf(payload) == class }
	return o != nil && (inClass(o.payload) || slices.ContainsFunc(o.queued, inClass))
}

// receiving reports whether a large state is arriving from a node. A digest would ask for the same state again.
func (c *Core) receiving(from coterie.NodeID) bool {
	in := c.in[from]
	if in == nil || len(in.parts[0]) < 2 {
		return false
	}
	return classOf(in.parts[0]) == kindState && c.now.Sub(in.heard) < c.cfg.AntiEntropy
}

// receivesState reports whether a large state is arriving from any node. Another node would answer a digest with the same state.
func (c *Core) receivesState() bool {
	for from := range c.in {
		if c.receiving(from) {
			return true
		}
	}
	return false
}

// transfer begins to send a message in parts.
func (c *Core) transfer(to link, payload []byte, queued [][]byte) {
	c.numbered++
	c.out[to.id] = &outgoing{
		to: to, number: c.numbered, payload: payload, partBytes: c.room(to, maxPart), answered: c.now, pace: c.cfg.Resend,
		queued: queued, wait: c.cfg.Resend, since: c.now, inflight: c.newStream(),
	}
}

// busy reports whether a large state is on its way to a node, or deltas fill the link. A difference for that node would repeat them.
func (c *Core) busy(to coterie.NodeID) bool {
	p := c.peer(to)
	return c.sending(to, kindState) || p != nil && p.inflight.Room() <= 0
}

// maxHead is the largest head that leaves a message undivided.
const maxHead = 16 << 10

// sendParts sends the parts that are due. The window opens with the acknowledgements, as in the slow start of TCP. A
// whole window at once could fill the queue of a slow link for longer than the timeout of the sender.
func (c *Core) sendParts(o *outgoing) {
	for ; o.sent < min(o.got+min(o.got+2, window), o.parts()) && o.inflight.Room() > 0; o.sent++ {
		c.sendPart(o, o.sent)
		o.inflight.SentThrough(c.now, uint64(o.sent+1), o.partBytes)
	}
}

func (c *Core) sendPart(o *outgoing, i int) {
	b := wire.AppendUvarint(wire.AppendUvarint(c.head(o.to, kindPart), o.number), uint64(i))
	b = wire.AppendUvarint(b, uint64(o.parts()))
	c.Send(o.to.id, append(b, o.payload[i*o.partBytes:min((i+1)*o.partBytes, len(o.payload))]...))
}

// tickParts sends parts again that were not acknowledged in time. It gives up a message to a node that is silent for
// long.
func (c *Core) tickParts(now time.Time) {
	for _, to := range slices.Sorted(maps.Keys(c.out)) {
		o := c.out[to]
		switch {
		case now.Before(o.due()):
			continue
		case now.Sub(o.answered) > giveUpFactor*c.cfg.Resend:
			delete(c.out, to)
		case o.latest < o.got:
			o.got, o.sent = o.latest, o.latest
			o.inflight.Restart()
		default:
			o.inflight.Expired(o.inflight.Awaited())
			for i := range min(max(int(c.cfg.Resend/o.pace), 1), o.sent-o.got) {
				c.sendPart(o, o.got+i)
			}
		}
		o.wait, o.timedOut = min(2*o.wait, maxResend*c.cfg.Resend), true
		o.since = now
	}
}

// takePart stores a part. If no part is missing any more, it returns the message.
func (c *Core) takePart(from link, r *wire.Reader) (whole []byte, err error) {
	number, i, n := r.Uvarint(), r.Uvarint(), r.Uvarint()
	if r.Err() == nil && (i >= n || n > 1<<20) {
		r.Fail("invalid part %d of %d", i, n)
	}
	if err := r.Err(); err != nil {
		return nil, err
	}
	in := c.in[from.id]
	if in == nil || in.number != number || uint64(len(in.parts)) != n {
		in = &incoming{number: number, parts: make([][]byte, n)}
		c.in[from.id] = in
	}
	if in.got < len(in.parts) && in.parts[i] == nil {
		in.parts[i] = r.Rest()
	}
	in.heard = c.now
	before := in.got
	for in.got < len(in.parts) && in.parts[in.got] != nil {
		in.got++
	}
	if in.got == len(in.parts) && before < in.got {
		for _, p := range in.parts {
			whole = append(whole, p...)
		}
		clear(in.parts) // repeated parts are only acknowledged
	}
	c.source.onPart(from.id, c.now)
	c.Send(from.id, wire.AppendUvarint(wire.AppendUvarint(c.head(from, kindGot), number), uint64(in.got)))
	return whole, nil
}

// takeGot records which parts have arrived.
func (c *Core) takeGot(now time.Time, from coterie.NodeID, r *wire.Reader) error {
	number, got := r.Uvarint(), r.Uvarint()
	if err := r.Done(); err != nil {
		return err
	}
	o := c.out[from]
	if o == nil || o.number != number || got > uint64(o.parts()) {
		return nil
	}
	if !o.timedOut { // else the time since the previous response says nothing about the link
		o.pace = (3*o.pace+now.Sub(o.answered).Abs())/4 + 1
		o.wait = min(max(c.cfg.Resend, o.wait/4, 2*now.Sub(o.answered)), maxResend*c.cfg.Resend)
	}
	o.answered, o.timedOut, o.since = now, false, now
	if o.latest = int(got); o.latest <= o.got {
		return nil
	}
	o.got, o.sent = o.latest, max(o.sent, o.latest)
	o.inflight.AckedThrough(now, got)
	if o.got == o.parts() {
		delete(c.out, from)
		if len(o.queued) > 0 {
			c.transfer(o.to, o.queued[0], o.queued[1:])
		}
	}
	return nil
}
