package fleet

import (
	"errors"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/deadline"
)

// With FallbackAfter, a Get stops waiting for a home that shows no progress. A slow load is progress, so it sends no herd
// to the database. If the home is silent altogether, later Gets of its keys fall back at once, until a scout gets a response.

// ErrUnreachable is the error of a [Result] when a Get has waited for CoreConfig.FallbackAfter, and the node has no value
// within Stale. The driver should load the key itself, and keep no copy. A [Node] does so, and never returns this error.
var ErrUnreachable = errors.New("fleet: the home of the key or the master is unreachable")

// contact is a caller's knowledge of whether a home answers.
type contact struct {
	replied time.Time
	scout   *call // a read without a caller; not nil while the home counts as unreachable
}

// destination returns the node that this node asks for a key. It is empty while this node is outside the list.
func (c *Core) destination(key string) coterie.NodeID {
	if !c.isMember() {
		return ""
	}
	return c.Home(key)
}

// get begins the read of a Get, or answers it at once if its home is unreachable.
func (c *Core) get(now time.Time, read *call) uint64 {
	if c.cfg.FallbackAfter == 0 {
		return c.begin(now, read)
	}
	if c.contacts[c.destination(read.key)].scout == nil || checkSizes(read.key, nil, nil) != nil {
		read.fallbackFrom = now
		return c.begin(now, read)
	}
	c.now, read.number = now, c.newID()
	c.fallBack(read)
	return read.number
}

// fallBack answers a Get from memory. The value was the newest one at most Stale ago.
func (c *Core) fallBack(read *call) {
	r := Result{Call: read.number, Err: ErrUnreachable}
	e, stale := c.store.entries[read.key], c.cfg.atMost(c.cfg.Stale)
	if e != nil && !e.Absent && !deadline.Passed(c.now, c.validUntil(&e.Item).Add(stale)) {
		c.metrics.StaleAnswers++
		c.store.policy.Touch(e)
		r.Value, r.Err = e.Item.result()
	}
	c.out.Emit(r)
}

// giveUpIfStalled ends a Get whose home has shown no progress for FallbackAfter.
func (c *Core) giveUpIfStalled(read *call) {
	since := c.now.Add(-c.cfg.FallbackAfter)
	if read.fallbackFrom.IsZero() || read.detached || read.fallbackFrom.After(since) || read.reading.progress.After(since) {
		return
	}
	c.Cancel(read.number)
	c.fallBack(read)
	home := c.destination(read.key)
	if known := c.contacts[home]; known.scout == nil && !known.replied.After(since) {
		scout := &call{message: message{kind: kindGet, status: statusWatched, key: read.key}, number: c.newID(), scouts: true}
		c.contacts[home] = contact{scout: scout}
		c.calls.add(scout)
		c.attempt(scout)
	}
}

// noteReply records that a home answers.
func (c *Core) noteReply(home coterie.NodeID) {
	if c.cfg.FallbackAfter == 0 {
		return
	}
	if scout := c.contacts[home].scout; scout != nil {
		c.forget(scout)
	}
	c.contacts[home] = contact{replied: c.now}
}

// resetContacts gives each home a new chance after a change of the node list.
func (c *Core) resetContacts() {
	for _, known := range c.contacts {
		if known.scout != nil {
			c.forget(known.scout)
		}
	}
	clear(c.contacts)
}

// showProgress tells a watching reader that has repeated its request that this home serves, and whether it may load the key
// or has queued the value.
func (c *Core) showProgress(to process, m *message) {
	if m.status != statusWatched || m.versionQuery < 2 || !c.serving() {
		return
	}
	reply := message{kind: kindReply, status: statusWatched, id: m.id}
	mayLoad, _ := c.rights.of(m.key, c.self.id)
	if mayLoad && c.waiting.requests[origin{to, m.id}] != nil || c.links.replies[origin{to, m.id}] != nil {
		reply.version = 1
	}
	c.send(to.id, reply)
}
