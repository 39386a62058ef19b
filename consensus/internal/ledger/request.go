package ledger

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/wire"
)

// own holds the proposals and reads of this replica's callers until they are executed.
type own struct {
	last     serial   // the serial of the newest request
	fresh    callers  // the callers that are in no request yet
	commands [][]byte // the commands of fresh.proposals
	sent     []callers
	bytes    int         // the size of all commands without a response
	arrivals []time.Time // when these commands arrived, oldest first
}

// callers names the proposals and reads that wait for one request.
type callers struct {
	proposals, reads []uint64
	request          *Request
}

// take removes and returns the callers of a request. It returns none if this incarnation did not make the request.
func (o *own) take(q *Request) callers {
	if len(o.sent) == 0 || !bytes.Equal(o.sent[0].request.raw, q.raw) {
		return callers{}
	}
	first := o.sent[0]
	o.sent, o.arrivals = slices.Delete(o.sent, 0, 1), o.arrivals[len(q.commands):]
	for _, command := range q.commands {
		o.bytes -= len(command)
	}
	return first
}

// Propose asks to have a command executed. Every replica takes proposals.
func (r *Replica) Propose(now time.Time, id uint64, command []byte) {
	r.enter(now)
	o := &r.own
	if err := cmp.Or(r.terms.Refusal(), r.checkCommand(command)); err != nil {
		r.out.Emit(consensus.Rejected{ID: id, Err: err})
		return
	}
	if o.bytes+len(command) > maxPending {
		r.out.Emit(consensus.Rejected{ID: id, Err: coterie.ErrOverloaded})
		return
	}
	if due := r.terms.Due(r.limits.MaxCommandBytes); due != nil {
		o.add(r.Now, 0, due)
	}
	o.add(r.Now, id, command)
}

// add queues a command for the next request. The id is 0 if no caller waits for it.
func (o *own) add(now time.Time, id uint64, command []byte) {
	o.arrivals = append(o.arrivals, now)
	o.fresh.proposals, o.commands, o.bytes = append(o.fresh.proposals, id), append(o.commands, command), o.bytes+len(command)
}

// Read asks for a point in the log. The replica's next request marks that point.
func (r *Replica) Read(now time.Time, id uint64) {
	r.enter(now)
	if err := r.terms.Refusal(); err != nil {
		r.out.Emit(consensus.Rejected{ID: id, Err: err})
		return
	}
	r.own.fresh.reads = append(r.own.fresh.reads, id)
}

// fill proposes the commands of a signed.Filling.
func (r *Replica) fill() {
	for {
		filler := r.snap.filling.Next(r.own.bytes, min(r.limits.MaxBatchBytes, r.limits.SnapshotBytes), r.limits.MaxCommandBytes)
		if filler == nil {
			return
		}
		r.own.add(r.Now, 0, filler)
	}
}

// submit makes a request of the fresh commands and reads, and reports whether it made one.
func (r *Replica) submit() bool {
	o := &r.own
	if r.fill(); len(o.sent) >= r.rules.Inflight || len(o.commands)+len(o.fresh.reads) == 0 {
		return false
	}
	n, size := 0, 0
	for ; n < len(o.commands); n++ {
		if size += len(o.commands[n]) + binary.MaxVarintLen32; n > 0 && size > r.limits.MaxBatchBytes {
			break
		}
	}
	o.last.number++
	raw := wire.AppendUvarint(o.last.append(make([]byte, 0, size+requestOverhead)), uint64(n))
	for _, command := range o.commands[:n] {
		raw = wire.AppendBytes(raw, command)
	}
	payload := requestPayload(r.sign(requestText(raw)).append(raw))
	in := wire.NewReader(payload[2:])
	q := r.readRequest(&in)
	o.sent = append(o.sent, callers{o.fresh.proposals[:n:n], o.fresh.reads, q})
	clear(o.commands[:n])
	o.fresh, o.commands = callers{proposals: o.fresh.proposals[n:]}, o.commands[n:]
	r.enqueue(q)
	switch _, collector := r.protocol.Position(); {
	case collector == r.Me:
	case collector != All && r.Now.Sub(r.catchUp.peers[collector].heard) > r.Timeout/2:
		r.send(All, payload) // the link may be cut, and the peers pass the request on
	default:
		r.send(collector, payload)
	}
	return true
}

// handleRequest takes a request of a peer. A signer that sends its request to other replicas than the collector may lack a link
// to the collector. These replicas therefore pass the request on at once.
func (r *Replica) handleRequest(from int, q *Request) {
	_, collector := r.protocol.Position()
	if r.enqueue(q) && from == q.signature.From && collector != All && collector != r.Me && collector != from {
		r.send(collector, requestPayload(q.raw))
	}
}

func requestPayload(raw []byte) []byte { return wire.AppendBytes([]byte{format, kindRequest}, raw) }

// settleOwn answers the callers whose requests the log has passed unseen, for example within an installed snapshot.
func (r *Replica) settleOwn() {
	o, executed := &r.own, r.state.executed[r.Me]
	for len(o.sent) > 0 && o.sent[0].request.serial.compare(executed) <= 0 {
		lost := o.take(o.sent[0].request)
		for _, id := range lost.proposals {
			if id != 0 {
				r.out.Emit(consensus.Rejected{ID: id, Err: coterie.ErrUnknownOutcome})
			}
		}
		o.fresh.reads = append(o.fresh.reads, lost.reads...)
	}
	if executed.compare(o.last) > 0 { // this replica has lost its disk, and its clock went back
		r.beginIncarnation(executed.incarnation + 1)
	}
}

// poolWindow is the number of requests that are kept for each replica.
const poolWindow = 8

// pool holds the unexecuted requests of one replica.
type pool struct {
	requests []*Request // sorted by serial, all of one incarnation
	next     *Request   // the first request, if it may be executed now
	since    time.Time  // when the wait for next began
	excuses  int        // blocks since then that had no room for next
}

// enqueue puts a request into the pool of its signer, and reports whether the request is new there.
func (r *Replica) enqueue(q *Request) bool {
	p, executed := &r.pools[q.signature.From], r.state.executed[q.signature.From]
	if q.serial.compare(executed) <= 0 {
		return false
	}
	if len(p.requests) > 0 && q.serial.incarnation != p.requests[0].serial.incarnation {
		// A request that cannot be executed displaces none. Its Byzantine signer could otherwise leave a correct leader with
		// nothing to propose, while the other replicas wait.
		if !q.serial.follows(executed) || p.next != nil && q.serial.compare(p.next.serial) < 0 {
			return false
		}
		p.requests = nil
	}
	at, found := slices.BinarySearchFunc(p.requests, q, func(a, b *Request) int { return a.serial.compare(b.serial) })
	if !found {
		p.requests = slices.Insert(p.requests, at, q)
		p.requests = slices.Delete(p.requests, min(len(p.requests), poolWindow), len(p.requests))
		p.settle(executed, r.Now)
	}
	return !found && at < poolWindow
}

// settle drops the executed requests, and begins the wait for the next request.
func (p *pool) settle(executed serial, now time.Time) {
	p.requests = slices.DeleteFunc(p.requests, func(q *Request) bool { return q.serial.compare(executed) <= 0 })
	switch {
	case len(p.requests) == 0 || !p.requests[0].serial.follows(executed):
		p.next = nil
	case p.next != p.requests[0]:
		p.next, p.since, p.excuses = p.requests[0], now, 0
	}
}

// settlePools follows a block with so many bytes of requests. A full block restarts the wait for a request, but no more often
// than a fair leader needs.
func (r *Replica) settlePools(size int) {
	for i := range r.pools {
		p := &r.pools[i]
		p.settle(r.state.executed[i], r.Now)
		if p.next != nil && size+len(p.next.raw) > r.limits.MaxBatchBytes && p.excuses < len(r.pools)+poolWindow {
			p.since = r.Now
			p.excuses++
		}
	}
}

// Waiting reports whether a request waits for its execution, and since when the oldest request waits.
func (r *Replica) Waiting() (since time.Time, waiting bool) {
	for _, p := range r.pools {
		if p.next != nil && (!waiting || p.since.Before(since)) {
			since, waiting = p.since, true
		}
	}
	return since, waiting
}

// relayRequests sends slow requests to all replicas. The leader may lack them, and the others must watch the leader too.
func (r *Replica) relayRequests() {
	for _, c := range r.own.sent {
		r.enqueue(c.request)
	}
	for i, p := range r.pools {
		switch waited := r.Now.Sub(p.since); {
		case p.next == nil:
		case i == r.Me && waited >= r.Timeout/4:
			for _, q := range p.requests { // one at a time, each would wait for its own relay
				r.send(All, requestPayload(q.raw))
			}
		case waited >= r.Timeout/2:
			r.send(All, requestPayload(p.next.raw))
		}
	}
}

// Resubmit sends this replica's unexecuted requests to a new leader.
func (r *Replica) Resubmit(leader int) {
	for _, c := range r.own.sent {
		r.send(leader, requestPayload(c.request.raw))
	}
}

// Gather returns the requests for a child of the tip or of a held block. The replicas take turns at being served first.
func (r *Replica) Gather(parent Digest) (requests []*Request) {
	executed, branch := slices.Clone(r.state.executed), r.Branch(parent)
	for _, b := range branch {
		for _, q := range b.Requests {
			admit(executed, q)
		}
	}
	n, size := uint64(len(r.pools)), 0
	for turn := range n {
		for _, q := range r.pools[(r.tip.Height+uint64(len(branch))+turn)%n].requests {
			if (size == 0 || size+len(q.raw) <= r.limits.MaxBatchBytes) && admit(executed, q) {
				requests, size = append(requests, q), size+len(q.raw)
			}
		}
	}
	return requests
}
