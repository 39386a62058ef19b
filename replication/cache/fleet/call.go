package fleet

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
)

// call is a request of this node. Each attempt has its own message id, and is repeated until it has a response.
type call struct {
	message
	number uint64

	// Of a read.
	reading      *reading
	cached       item          // the expired copy whose version the request names
	known        *versionReply // the home's response to a follower that still lacks the value
	unread       uint8         // not 0 for an update, which has no caller
	insists      bool          // the read is a Prefetch, whose copy needs no admission
	detached     bool          // the caller has left, but followers wait for the value
	scouts       bool          // the read only finds out whether its home answers again
	fallbackFrom time.Time     // the start of a Get that may fall back, or zero

	began      time.Time        // the start of the attempt; a lease counts from here, because its grant came later
	to         []coterie.NodeID // the nodes that have yet to answer
	home, from member           // both sides when the attempt began
	repeats    int
	repeatAt   time.Time
	lastFull   int    // repeats when the request last left in full; 0 before that
	probe      uint64 // the id of the probes since then, for a Set
	queued     bool   // the Set waits in a lane
	resends    int
	resendAt   time.Time
}

func (c *call) fetches() bool { return c.reading != nil && c.reading.fetcher == c }

// calls is the table of a node's open calls. The other maps hold only calls that are in open, and budget counts exactly those.
type calls struct {
	open     map[uint64]*call // by the number that the driver knows
	attempts map[uint64]*call // by the id in messages
	probes   map[uint64]*call // the Sets with large values, by the id of their probes
	writeIDs []uint64         // the attempts of writes, ascending; some may have ended
	budget   budget
}

func (t *calls) add(call *call) {
	t.open[call.number] = call
	t.budget.add(&call.message, 1)
}

// remove reports whether the call was open.
func (t *calls) remove(call *call) bool {
	if t.open[call.number] == nil {
		return false
	}
	delete(t.open, call.number)
	delete(t.attempts, call.id)
	delete(t.probes, call.probe)
	t.budget.add(&call.message, -1)
	return true
}

// numbers returns the numbers of the open calls, the oldest first.
func (t *calls) numbers() []uint64 { return slices.Sorted(maps.Keys(t.open)) }

// renumber gives a call a new id. Replies to the old id no longer count, and replies to the new id count after track.
//
// Suppose that all nodes answer a purge, but too late, so the purge begins again. If a delayed reply to the first attempt
// counted, the purge would end although that node has taken an old copy since.
func (t *calls) renumber(call *call, id uint64) {
	delete(t.attempts, call.id)
	call.id = id
}

// track makes a call's attempt known by its id.
func (t *calls) track(call *call) {
	t.attempts[call.id] = call
	if call.kind.writes() {
		if len(t.writeIDs) > 2*len(t.attempts) { // a slow write keeps the ids behind it from leaving at the front
			t.writeIDs = slices.DeleteFunc(t.writeIDs, func(id uint64) bool { return t.attempts[id] == nil })
		}
		t.writeIDs = append(t.writeIDs, call.id)
	}
}

// setProbe gives a Set a new id for its probes.
func (t *calls) setProbe(set *call, id uint64) {
	delete(t.probes, set.probe)
	set.probe, t.probes[id] = id, set
}

// oldestWrite returns the lowest id of a write in progress. There must be such a write. A home ignores the writes below this id.
//
// Suppose that write 5 is lost, and write 6 arrives. If write 6 named its own id, the home would ignore each repeat of write 5.
func (t *calls) oldestWrite() uint64 {
	for t.attempts[t.writeIDs[0]] == nil {
		t.writeIDs = t.writeIDs[1:]
	}
	return t.writeIDs[0]
}

// Set writes a value. Nobody may change the value or the tags afterwards.
func (c *Core) Set(now time.Time, key string, value []byte, tags []string) uint64 {
	m := message{kind: kindSet, key: key, value: value, tags: tags}
	if c.cfg.Stores {
		m.status = statusMustStore
	}
	return c.begin(now, &call{message: m})
}

// Delete removes a key from the cache.
func (c *Core) Delete(now time.Time, key string) uint64 {
	return c.begin(now, &call{message: message{kind: kindDelete, key: key}})
}

// Cancel ends a call without a Result. A write may still take effect.
func (c *Core) Cancel(number uint64) {
	switch call := c.calls.open[number]; {
	case call == nil:
	case call.fetches() && call.reading.calls > 1:
		call.detached = true
	default:
		c.forget(call)
	}
}

func (c *Core) forget(call *call) {
	if c.calls.remove(call) && call.reading != nil {
		c.leaveReading(call)
	}
}

func (c *Core) begin(now time.Time, call *call) uint64 {
	c.now, call.number = now, c.newID()
	err := checkSizes(call.key, call.value, call.tags)
	if err == nil && !c.calls.budget.admits(&call.message) {
		err = fmt.Errorf("%w: %d calls with %d bytes are in progress",
			coterie.ErrOverloaded, len(c.calls.open), c.calls.budget.total.bytes)
	}
	if err != nil {
		c.end(call, nil, fmt.Errorf("fleet: %w", err))
		return call.number
	}
	c.calls.add(call)
	if call.kind.reads() {
		c.joinReading(call)
	} else {
		c.metrics.Writes++
	}
	c.attempt(call)
	return call.number
}

func (c *Core) end(call *call, value []byte, err error) {
	c.forget(call)
	if call.unread == 0 && !call.detached {
		c.out.Emit(Result{Call: call.number, Value: value, Err: err})
	}
}

// attempt addresses a call by the current node list. A node outside the list waits until it has joined.
func (c *Core) attempt(call *call) {
	c.calls.renumber(call, c.newID())
	call.began, call.to, call.repeats, call.known = c.now, nil, 0, nil
	call.lastFull, call.queued = 0, false
	if !c.isMember() || len(c.list.nodes) == 0 {
		return
	}
	if call.needsAllNodes() {
		call.to = slices.Clone(c.list.nodes)
	} else {
		home := c.Home(call.key)
		call.to, call.home, call.from = []coterie.NodeID{home}, c.list.members[home], c.list.members[c.self.id]
	}
	c.calls.track(call)
	c.transmit(call, true)
}

// transmit sends a request. Unless full is set, the request makes no large value travel: it only probes whether the value
// is lost. A late response may just mean a slow link or a slow Store.
func (c *Core) transmit(call *call, full bool) {
	call.repeatAt = c.now.Add(c.cfg.retry() << min(call.repeats/4, 2))
	if call.status == statusWatched && call.kind.reads() && !call.scouts && c.cfg.pulse() < call.repeatAt.Sub(c.now) {
		call.repeatAt = c.now.Add(c.cfg.pulse())
	}
	if call.repeats++; call.to == nil || call.known != nil || call.queued {
		return
	}
	large := len(call.value) > c.smallValue
	if large && full {
		c.queueSet(call)
		return
	}
	if full {
		call.lastFull = call.repeats
	}
	m := call.message
	switch {
	case m.kind.reads() && (!full || !call.fetches()):
		m.versionQuery = uint64(call.repeats)
	case large:
		m = message{kind: kindRecall, status: statusProbe, id: call.probe, version: call.id}
	}
	c.sendRequest(call, m)
}

func (c *Core) sendRequest(call *call, m message) {
	if m.kind.writes() {
		m.oldestWrite = c.calls.oldestWrite()
	}
	for _, to := range call.to {
		if call.kind.reads() && call.unread == 0 {
			c.send(to, m)
		} else {
			c.sendForWrite(to, m)
		}
	}
}

// resend repeats a request in full after a probe has found its value missing. The pauses grow, because a transport may let
// a probe overtake a value.
func (c *Core) resend(call *call) {
	if c.now.Before(call.resendAt) {
		return
	}
	call.resendAt = c.now.Add(backoff.Policy{First: c.cfg.retry(), Longest: 8 * c.cfg.retry()}.Exact(call.resends))
	call.resends++
	c.transmit(call, true)
}

// reroute continues the calls after a change of the node list.
func (c *Core) reroute() {
	c.resetContacts()
	for _, number := range c.calls.numbers() {
		switch call := c.calls.open[number]; {
		case call.to == nil || call.needsAllNodes():
			c.attempt(call)
		case c.sessionLasts(call) && (call.boundToHome() || call.to[0] == c.Home(call.key)):
			c.transmit(call, true)
		case call.boundToHome():
			c.end(call, nil, fmt.Errorf("fleet: %w: this node or the home %s left the fleet", coterie.ErrUnknownOutcome, call.to[0]))
		default:
			c.attempt(call)
		}
	}
}

// needsAllNodes reports whether each node of the current list must answer a call. Such a call begins again with each list.
//
// Suppose that e joins during a Clear, and copies a value from a home that is not yet purged. If the Clear asked only the
// nodes of the previous list, e would serve that value afterwards.
func (c *call) needsAllNodes() bool { return c.kind.purges() }

// boundToHome reports whether a call must stay with the home that it has asked, even if its key moves. Only that home knows
// whether a Set has happened.
//
// Suppose that the home a stores Set 1, and its reply is lost. Then Set 2 succeeds, and the key moves to b. If Set 1 went to b,
// it would overwrite the newer value.
func (c *call) boundToHome() bool { return c.kind == kindSet }

// sessionLasts reports whether the home and this node have both stayed in the list since the attempt began. Otherwise the
// home may have lost the session that deduplicates this node's writes.
//
// Suppose that the home stores Set 1, and its reply is lost. Then Set 2 succeeds. The home restarts, or it drops the session
// because the master has expelled this node. A repeat of Set 1 would look new, and would overwrite the newer value.
func (c *Core) sessionLasts(call *call) bool {
	homeStayed := call.home == c.list.members[call.to[0]]
	callerStayed := call.from == c.list.members[c.self.id]
	return homeStayed && callerStayed
}

// onEpoch repeats the requests that a peer has ignored while it was behind.
func (c *Core) onEpoch(from coterie.NodeID, epoch uint64) {
	if epoch != c.epoch || !c.list.catchUp(from) {
		return
	}
	for _, number := range c.calls.numbers() {
		if call := c.calls.open[number]; slices.Contains(call.to, from) {
			c.transmit(call, true)
		}
	}
}
