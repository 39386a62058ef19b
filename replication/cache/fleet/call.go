package fleet

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
)

const (
	popularKeys = 1 << 12 // size of the sketch that finds hot keys
	maxUnread   = 8       // updates without a hit after which a node stops sharing a key
)

// call is a request of this node. Each attempt has its own message id, and is repeated until it has an answer.
type call struct {
	message
	number uint64
	cached item  // the expired copy whose version the request names
	unread uint8 // not 0 for an update, which has no caller

	began      time.Time        // of the attempt; a lease counts from here, because its grant came later
	to         []coterie.NodeID // the nodes that have yet to answer
	home, from member           // both sides when the attempt began
	repeats    int
	repeatAt   time.Time
}

// reading tracks the Gets of one key. A recall can overtake a grant, so it spoils the grants of all attempts so far.
type reading struct {
	calls          int
	spoiledThrough uint64
}

// RemoteError is the failure of Config.Load or Config.Store at the home of a key. Only the text of an error travels.
type RemoteError struct {
	Home coterie.NodeID
	Text string

	cause error
}

// Error names the home and the failure.
func (e *RemoteError) Error() string { return fmt.Sprintf("fleet: at %s: %s", e.Home, e.Text) }

// Unwrap returns coterie.ErrUnknownOutcome for a write, coterie.ErrTooLarge for a value over the limit, or nil.
func (e *RemoteError) Unwrap() error { return e.cause }

// Get asks the home for a value. Like every call, it returns the number of its [Result].
func (c *Core) Get(now time.Time, key string) uint64 {
	c.metrics.Misses++
	hash := uint32(hashring.Hash(key))
	c.popularity.Add(hash, popularKeys/16) // fast ageing keeps cold keys from filling the counters
	if c.entries[key] != nil || c.cfg.HotAfter > 0 && c.popularity.Count(hash) >= c.cfg.HotAfter {
		return c.Prefetch(now, key)
	}
	return c.begin(now, &call{message: message{kind: kindGet, key: key}})
}

// Prefetch is a Get that keeps a copy, even if the key is not hot.
func (c *Core) Prefetch(now time.Time, key string) uint64 {
	call := &call{message: message{kind: kindShare, key: key}}
	if e := c.entries[key]; e != nil {
		call.cached, call.version = e.Item, e.Item.version
	}
	return c.begin(now, call)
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
	call := c.calls[number]
	if call == nil {
		return
	}
	delete(c.calls, number)
	delete(c.attempts, call.id)
	c.callBudget.add(&call.message, -1)
	if call.kind != kindShare {
		return
	}
	if r := c.reading[call.key]; r.calls > 1 {
		c.reading[call.key] = reading{r.calls - 1, r.spoiledThrough}
	} else {
		delete(c.reading, call.key)
	}
}

func (c *Core) begin(now time.Time, call *call) uint64 {
	c.now, call.number = now, c.newID()
	err := checkSizes(call.key, call.value, call.tags)
	if err == nil && !c.callBudget.admits(&call.message) {
		err = fmt.Errorf("%w: %d calls with %d bytes are in progress", coterie.ErrOverloaded, len(c.calls), c.callBudget.total.bytes)
	}
	if err != nil {
		c.end(call, nil, fmt.Errorf("fleet: %w", err))
		return call.number
	}
	c.calls[call.number] = call
	c.callBudget.add(&call.message, 1)
	if call.kind == kindShare {
		r := c.reading[call.key]
		c.reading[call.key] = reading{r.calls + 1, r.spoiledThrough}
	} else if !call.kind.reads() {
		c.metrics.Writes++
	}
	c.attempt(call)
	return call.number
}

func (c *Core) end(call *call, value []byte, err error) {
	c.Cancel(call.number)
	if call.unread == 0 {
		c.out.Emit(Result{Call: call.number, Value: value, Err: err})
	}
}

// attempt addresses a call by the present node list. A node outside the list waits until it has joined.
func (c *Core) attempt(call *call) {
	delete(c.attempts, call.id)
	call.id, call.began, call.to, call.repeats = c.newID(), c.now, nil, 0
	if !c.isMember() || len(c.nodes) == 0 {
		return
	}
	c.attempts[call.id] = call
	if call.kind.purges() {
		call.to = slices.Clone(c.nodes)
	} else {
		home := c.Home(call.key)
		call.to, call.home, call.from = []coterie.NodeID{home}, c.members[home], c.members[c.self.id]
	}
	if call.kind.writes() {
		if len(c.writeIDs) > 2*len(c.attempts) { // a slow write keeps the ids behind it from leaving at the front
			c.writeIDs = slices.DeleteFunc(c.writeIDs, func(id uint64) bool { return c.attempts[id] == nil })
		}
		c.writeIDs = append(c.writeIDs, call.id)
	}
	c.transmit(call)
}

func (c *Core) transmit(call *call) {
	call.repeatAt = c.now.Add(c.cfg.retry() << min(call.repeats/4, 2))
	call.repeats++
	if call.kind.writes() && call.to != nil {
		for c.attempts[c.writeIDs[0]] == nil {
			c.writeIDs = c.writeIDs[1:]
		}
		call.floor = c.writeIDs[0]
	}
	for _, to := range call.to {
		if call.kind.reads() && call.unread == 0 {
			c.send(to, call.message)
		} else {
			c.sendForWrite(to, call.message)
		}
	}
}

// reroute continues the calls after a change of the node list. A Set stays with its first home, because only that node
// knows whether the Set has happened.
func (c *Core) reroute() {
	for _, number := range slices.Sorted(maps.Keys(c.calls)) {
		switch call := c.calls[number]; {
		case call.to == nil || call.kind.purges():
			c.attempt(call)
		case call.home == c.members[call.to[0]] && call.from == c.members[c.self.id] &&
			(call.kind == kindSet || call.to[0] == c.Home(call.key)):
			c.transmit(call)
		case call.kind != kindSet:
			c.attempt(call)
		default:
			c.end(call, nil, fmt.Errorf("fleet: %w: this node or the home %s left the fleet", coterie.ErrUnknownOutcome, call.to[0]))
		}
	}
}

// onEpoch repeats the requests that a peer has ignored while it was behind.
func (c *Core) onEpoch(from coterie.NodeID, epoch uint64) {
	if epoch != c.epoch || c.caughtUp[from] {
		return
	}
	if _, known := c.members[from]; !known {
		return
	}
	c.caughtUp[from] = true
	for _, number := range slices.Sorted(maps.Keys(c.calls)) {
		if call := c.calls[number]; slices.Contains(call.to, from) {
			c.transmit(call)
		}
	}
}

func (c *Core) onReply(from coterie.NodeID, epoch uint64, m *message) {
	call := c.attempts[m.id]
	switch {
	case call == nil || !slices.Contains(call.to, from):
	case call.kind.purges():
		c.onPurged(call, from)
	case m.status == statusMoved:
		c.attempt(call)
	case m.status >= statusFailed:
		err := &RemoteError{Home: from, Text: string(m.value)}
		if call.kind.writes() {
			err.cause = coterie.ErrUnknownOutcome
		} else if m.status == statusTooLarge {
			err.cause = coterie.ErrTooLarge
		}
		c.end(call, nil, err)
	case call.kind.writes():
		if c.timed() && from != c.self.id { // no recall comes, and a writer expects to read its own write
			c.dropCopy(call.key)
		}
		c.end(call, nil, nil)
	default:
		c.onValue(call, epoch, m)
	}
}

func (c *Core) onValue(call *call, epoch uint64, m *message) {
	if call.unread > 0 {
		c.metrics.WriteMessages++ // the home cannot tell an update from a Get
	}
	it := call.cached
	if m.status != statusUnchanged {
		it = item{key: call.key, value: bytes.Clone(m.value), tags: m.tags, version: m.version, absent: m.status == statusAbsent}
	} else if call.version == 0 {
		return
	}
	if m.lease > 0 && epoch == c.epoch && call.id > c.reading[call.key].spoiledThrough && !c.quarantine.covers(call.began, it.tags) {
		it.leased, it.unread, it.expires = true, call.unread, call.began.Add(c.cfg.atMost(min(m.lease, c.cfg.TTL)))
		c.put(it)
	}
	value, err := it.result()
	c.end(call, value, err)
}

// onRecall obeys a recall of any epoch, because removing a copy is always safe. Under Update the node asks for the new
// value in the same frame, and the home answers when the write is done.
func (c *Core) onRecall(from process, m *message) {
	if m.status == statusHold {
		c.onHold(m.key)
		return
	}
	e := c.valid(m.key)
	c.dropCopy(m.key)
	c.sendForWrite(from.id, message{kind: kindReleased, id: m.id, key: m.key})
	if c.cfg.Coherence == Update && e != nil && e.Item.leased && e.Item.unread < maxUnread {
		c.begin(c.now, &call{message: message{kind: kindShare, key: m.key}, unread: e.Item.unread + 1})
	}
}

func (c *Core) dropCopy(key string) {
	if r, ok := c.reading[key]; ok {
		c.reading[key] = reading{r.calls, c.lastID}
	}
	if e := c.entries[key]; e != nil && (e.Item.leased || c.timed()) {
		c.remove(key, &c.metrics.EvictedByWrite)
	}
}
