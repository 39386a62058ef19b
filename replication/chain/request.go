package chain

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/resend"
)

// requests are the proposals of this node that it has not seen committed. They are sent to the head, again and again if
// need be, with the same numbers. Every node applies only the first request of each number, so that none is applied
// twice.
type requests struct {
	first    uint64    // the id of the oldest that is pending; of none, the next to be given
	list     []request // from first on
	unsent   uint64    // no id below it waits to be sent
	fresh    uint64    // no id from here on was sent to this head
	bytes    int
	rejected uint64 // so many were

	inflight resend.Stream // the requests that were sent to the head
	since    time.Time     // the last progress or repeat; zero until the next beat has looked at the oldest
	repeats  int           // since the last progress
	report   report        // waits until this node has the history that it names
	answered uint64        // a request from before this round is in this node's history, or is lost
}

// report is a beat of a head that holds back no command of this node. Each request from before the round is then in the head's
// history through seq, or is lost.
type report struct {
	term  term
	round uint64
	seq   uint64
}

func newRequests(cfg *Config) requests {
	return requests{first: 1, unsent: 1, inflight: resend.NewStream(4*cfg.Heartbeat, cfg.Lease/2)}
}

type request struct {
	command []byte
	round   uint64 // this node's newest beat before the last copy
	over    bool   // committed, or given up
	logged  bool   // it stands in this node's history: it will be committed, or truncated
}

// at returns a request that is pending, or nil.
func (r *requests) at(id uint64) *request {
	if id < r.first || id-r.first >= uint64(len(r.list)) || r.list[id-r.first].over {
		return nil
	}
	return &r.list[id-r.first]
}

const (
	maxOpen       = 1 << 20 // proposals behind the oldest that is pending; the other nodes remember so many
	firstRejected = 1 << 62 // the ids of proposals that were rejected, which take no place among the others
)

// Propose asks for a command to be appended, and returns its id in this incarnation. The response is an entry of a
// Committed with this node as its Origin and Began's Boot, or a Rejected.
func (c *Core) Propose(now time.Time, command []byte) (id uint64) {
	c.now = now
	r := &c.requests
	size := len(command) + entryOverhead
	switch {
	case c.place < 0 && !c.isLearner():
		return c.reject(ErrNotMember)
	case c.identity.outdated:
		return c.reject(errOutdated)
	case len(command) > c.identity.maxCommand:
		return c.reject(fmt.Errorf("%w: %d bytes, the least Config.MaxCommandBytes of all nodes is %d", ErrTooLarge, len(command), c.identity.maxCommand))
	case r.bytes+size > c.cfg.MaxPendingBytes, len(r.list) >= maxOpen, c.isHead() && c.full(size):
		return c.reject(coterie.ErrOverloaded)
	}
	r.list = append(r.list, request{command: command})
	r.bytes += size
	return r.first + uint64(len(r.list)) - 1
}

// reject answers a proposal of which nothing is or will be done.
func (c *Core) reject(err error) (id uint64) {
	id = firstRejected + c.requests.rejected
	c.requests.rejected++
	c.out.Emit(Rejected{id, false, err})
	return id
}

// Forget gives up a proposal whose proposer no longer waits: it may be committed or not.
func (c *Core) Forget(id uint64) {
	c.requests.end(id)
	c.requests.advance()
}

// end makes a request over; advance is to follow.
func (r *requests) end(id uint64) {
	if p := r.at(id); p != nil {
		r.bytes -= len(p.command) + entryOverhead
		*p = request{over: true}
	}
}

// advance forgets the oldest that are over.
func (r *requests) advance() {
	n := 0
	for n < len(r.list) && r.list[n].over {
		n++
	}
	if n > 0 {
		r.since = time.Time{} // another is the oldest now
	}
	r.first += uint64(n)
	r.list = cut(r.list, n)
	r.unsent = max(r.unsent, r.first)
}

// cut drops the first n. The rest moves to the front if it is no longer than the dropped part. So a queue that empties
// now and then is not allocated again.
func cut[T any](s []T, n int) []T {
	left := len(s) - n
	if left > n {
		return s[n:]
	}
	copy(s, s[n:])
	clear(s[left:])
	return s[:left]
}

// full reports whether the head must not take so much more.
func (c *Core) full(size int) bool {
	size += c.batch.bytes
	return c.sent+size > c.cfg.MaxPendingBytes || c.hist.bytes+size > c.maxLogBytes()
}

// flush sends the unsent requests to the head, as far as the window has room, or appends them if this node is the head. Before
// it knows a head's term, a request waits: the head could not take it.
func (r *requests) flush(c *Core) {
	r.inflight.AckedThrough(c.now, r.first-1)
	next := r.first + uint64(len(r.list))
	if r.unsent >= next || !c.journal.bootDurable || !c.identity.checked || c.view.Epoch == 0 || c.isHead() && c.term.boot == 0 {
		return
	}
	if c.isHead() {
		for ; r.unsent < next; r.unsent++ {
			if p := r.at(r.unsent); p != nil && !p.logged {
				c.batch.add(Entry{Origin: c.cfg.ID, Boot: c.boot, ID: r.unsent, Floor: r.first, Command: p.command})
			}
		}
		return
	}
	for r.unsent < r.fresh {
		r.sendRun(c, r.fresh) // the window counts the first copies
	}
	for r.unsent < next && r.inflight.Room() > 0 {
		bytes := r.sendRun(c, next)
		r.fresh = r.unsent
		r.inflight.SentThrough(c.now, r.fresh-1, bytes)
	}
}

// sendRun sends the head one message with unsent requests below the id end. It returns their size.
func (r *requests) sendRun(c *Core, end uint64) (bytes int) {
	m := message{kind: kindRequest, term: term{epoch: c.view.Epoch}, boot: c.boot, floor: r.first}
	for ; r.unsent < end && bytes < updateBytes; r.unsent++ {
		if p := r.at(r.unsent); p != nil && !p.logged {
			m.entries = append(m.entries, Entry{ID: r.unsent, Command: p.command})
			bytes += len(p.command) + entryOverhead
			p.round = c.lease.round
		}
	}
	if len(m.entries) > 0 {
		c.out.SendEarly(c.view.Head(), c.encode(&m))
	}
	return bytes
}

// overdue sends the requests again that are not in the history, if one of them is lost. It waits a while first, because a transport
// may reorder messages, and a full head drops requests.
func (r *requests) overdue(c *Core) {
	switch {
	case len(r.list) == 0, c.isHead(): // the head's own requests wait in its batch
	case r.since.IsZero():
		r.since = c.now
		r.repeats = 0
	case c.now.Sub(r.since) >= r.inflight.Timeout(0, r.repeats) && r.lost(c):
		r.unsent = r.first
		r.since = c.now
		r.repeats++
	}
}

// lost reports whether a request that was sent will not reach the history. A long request may wait on the link, or at the head.
func (r *requests) lost(c *Core) bool {
	// Short copies cost little, and the head does not answer the beats of a learner. So time is enough evidence in these cases.
	if bytes := r.inflight.InFlight(); resend.IsShort(bytes) || c.place < 0 {
		return c.now.Sub(r.since) >= resend.DefaultTransfer(bytes)
	}
	r.checkReport(c)
	for id := r.first; id < r.fresh; id++ {
		if p := r.at(id); p != nil && !p.logged {
			return p.round < r.answered
		}
	}
	return false
}

// heardHead takes a beat of the head. A report stays until it is checked, or else a node that lags would never check one.
func (r *requests) heardHead(c *Core, m *message) {
	r.checkReport(c)
	if !m.want && (r.report.round <= r.answered || r.report.term != c.term) {
		r.report = report{term: m.term, round: m.echo, seq: m.seq}
	}
}

func (r *requests) checkReport(c *Core) {
	if r.report.term == c.term && r.report.seq <= c.matched {
		r.answered = max(r.answered, r.report.round)
	}
}

// renumber gives a node ids that no earlier epoch had, at its start and while it is outside the chain. A node with a lost disk
// repeats its boots, and would take an entry of its previous disk for the response to a new proposal.
func (r *requests) renumber(epoch uint64) {
	if len(r.list) == 0 {
		r.first = max(r.first, (max(epoch, 1)-1)%(1<<29)<<32) // below firstRejected
		r.unsent = r.first
	}
}

// restart sends all requests again that are not in the history: to a new head.
func (r *requests) restart() {
	r.since = time.Time{}
	r.unsent = r.first
	r.fresh = r.first
	r.inflight.Restart()
}

func (r *requests) appended(c *Core, entries []Entry) {
	if len(r.list) == 0 {
		return
	}
	for i := range entries {
		if e := &entries[i]; e.Origin == c.cfg.ID && e.Boot == c.boot {
			if p := r.at(e.ID); p != nil {
				p.logged = true
			}
		}
	}
}

// truncated looks which requests are still in the history.
func (r *requests) truncated(c *Core) {
	for i := range r.list {
		r.list[i].logged = false
	}
	r.appended(c, c.hist.between(max(c.emitted, c.hist.base), c.hist.last()))
	r.restart()
}

func (r *requests) committed(c *Core, entries []Entry) {
	if len(r.list) == 0 {
		return
	}
	for i := range entries {
		if e := &entries[i]; e.Origin == c.cfg.ID && e.Boot == c.boot {
			r.end(e.ID)
		}
	}
	r.advance()
}

// reject gives up all requests: no node will report their outcome to this one.
func (r *requests) reject(c *Core, err error) {
	for i := range r.list {
		if !r.list[i].over {
			c.out.Emit(Rejected{r.first + uint64(i), false, err})
		}
	}
	r.first += uint64(len(r.list))
	r.list, r.unsent, r.bytes = nil, r.first, 0
}

func (r *requests) check() (errs []error) {
	bytes := 0
	for i := range r.list {
		if p := &r.list[i]; !p.over {
			bytes += len(p.command) + entryOverhead
		}
	}
	if bytes != r.bytes || len(r.list) > 0 && r.list[0].over || r.unsent < r.first {
		errs = append(errs, fmt.Errorf("chain: requests from %d of %d bytes, counted %d", r.first, bytes, r.bytes))
	}
	return errs
}

// receiveRequest takes commands of another node. Commands that the head cannot take now are sent again.
func (c *Core) receiveRequest(from coterie.NodeID, m *message) {
	if !c.isHead() || c.term.boot == 0 || !c.view.Has(from) {
		return
	}
	for i := range m.entries {
		e := &m.entries[i]
		if c.full(e.size()) {
			return
		}
		if len(e.Command) > c.cfg.MaxCommandBytes {
			continue // the sender took the command before it knew this limit; the other requests go on
		}
		c.batch.add(Entry{Origin: c.intern(from), Boot: m.boot, ID: e.ID, Floor: m.floor, Command: e.Command})
	}
}

// intern makes one string of each node's name.
func (c *Core) intern(id coterie.NodeID) coterie.NodeID {
	if known, ok := c.known[string(id)]; ok {
		return known
	}
	return id
}
