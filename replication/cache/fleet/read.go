package fleet

import (
	"bytes"
	"slices"
	"time"

	"github.com/coterie-go/coterie/hashring"
)

// A value crosses a link once for all concurrent reads of a node. A read cannot simply share an earlier request, because
// the home may have answered that request before a write. So each read asks the home, but only one read, the fetcher, asks
// for the value. The other reads, its followers, ask for the version, and take the fetcher's value if the version is equal.

const (
	popularKeys = 1 << 12 // size of the sketch that finds hot keys
	maxUnread   = 8       // updates without a hit after which a node stops sharing a key
)

// reading tracks the open reads of one key.
type reading struct {
	calls     int
	fetcher   *call
	followers []*call   // by their start; some may have ended
	progress  time.Time // when the home last said that it works on the key
	last      item      // the value that arrived last
	// A recall can overtake a grant, so it spoils the grants of all attempts up to this id.
	spoiledThrough uint64
}

// versionReply is a reply without its value, and the epoch of its frame.
type versionReply struct {
	message
	epoch uint64
}

// Get asks the home for a value. Like every call, it returns the number of its [Result].
func (c *Core) Get(now time.Time, key string) uint64 {
	c.metrics.Misses++
	hash := uint32(hashring.Hash(key))
	c.popularity.Add(hash, popularKeys/16) // fast ageing keeps cold keys from filling the counters
	if c.store.entries[key] != nil || c.cfg.HotAfter > 0 && c.popularity.Count(hash) >= c.cfg.HotAfter {
		return c.get(now, c.newRead(kindShare, key))
	}
	return c.get(now, c.newRead(kindGet, key))
}

// Prefetch is a Get that keeps a copy, even if the key is not hot.
func (c *Core) Prefetch(now time.Time, key string) uint64 {
	read := c.newRead(kindShare, key)
	read.insists = true
	return c.begin(now, read)
}

func (c *Core) newRead(k kind, key string) *call {
	read := &call{message: message{kind: k, key: key}}
	if e := c.store.entries[key]; e != nil {
		read.cached, read.version = e.Item, e.Item.version
	}
	return read
}

func (c *Core) joinReading(read *call) {
	r := c.reading[read.key]
	if r == nil {
		r = &reading{}
		c.reading[read.key] = r
	}
	if read.reading = r; c.cfg.FallbackAfter > 0 {
		read.status = statusWatched
	}
	if r.calls++; r.fetcher == nil {
		r.fetcher = read
		return
	}
	if len(r.followers) > 2*r.calls {
		c.pruneFollowers(r)
	}
	r.followers = append(r.followers, read)
}

func (c *Core) pruneFollowers(r *reading) {
	r.followers = slices.DeleteFunc(r.followers, func(f *call) bool { return c.calls.open[f.number] == nil })
}

func (c *Core) leaveReading(read *call) {
	r := read.reading
	if r.fetcher == read {
		r.fetcher = nil
	}
	if r.calls--; r.calls == 0 {
		delete(c.reading, read.key)
	} else if r.calls == 1 && r.fetcher != nil && r.fetcher.detached {
		c.forget(r.fetcher)
	}
}

// promote replaces a fetcher that has ended, if a follower needs a value.
func (c *Core) promote(r *reading) {
	if r.fetcher != nil {
		return
	}
	c.pruneFollowers(r)
	if i := slices.IndexFunc(r.followers, func(f *call) bool { return f.known != nil }); i >= 0 {
		r.fetcher = r.followers[i]
		r.followers = slices.Delete(r.followers, i, i+1)
		c.attempt(r.fetcher)
	}
}

// onVersion takes a reply whose value the home has left out.
func (c *Core) onVersion(read *call, epoch uint64, m *message) {
	switch r := read.reading; {
	case m.version == r.last.version:
		c.deliver(read, epoch, m, r.last)
	case read != r.fetcher:
		read.known = &versionReply{*m, epoch}
		read.known.value = nil // it would pin the frame
		c.promote(r)
	case m.omittedFor > uint64(read.lastFull): // the home sent the value before this reply, if at all
		c.resend(read)
	}
}

func (c *Core) onValue(read *call, epoch uint64, m *message) {
	it := read.cached
	if m.status != statusUnchanged {
		it = item{key: read.key, value: bytes.Clone(m.value), tags: m.tags, version: m.version, absent: m.status == statusAbsent}
	} else if read.version == 0 {
		return
	}
	c.deliver(read, epoch, m, it)
}

// deliver ends a read with an item. The item of a fetcher also ends the followers for which it is right.
func (c *Core) deliver(read *call, epoch uint64, m *message, it item) {
	r := read.reading
	fetched := read == r.fetcher
	r.last = it
	c.finishRead(read, epoch, m, it)
	if !fetched {
		return
	}
	for _, f := range r.followers {
		switch {
		case c.calls.open[f.number] == nil:
		case f.known != nil && f.known.version == it.version:
			c.finishRead(f, f.known.epoch, &f.known.message, it)
		case f.number < read.id && !f.insists: // the home answered during this call; a Prefetch needs its own lease
			c.finishRead(f, epoch, &message{}, it)
		}
	}
	c.promote(r)
}

// finishRead ends a read with an item, and keeps a copy if the reply has a lease.
func (c *Core) finishRead(read *call, epoch uint64, reply *message, it item) {
	if read.unread > 0 {
		c.metrics.WriteMessages++ // the home cannot tell an update from a Get
	}
	it.tags = reply.tags
	if reply.lease > 0 && epoch == c.epoch && read.id > read.reading.spoiledThrough && !c.quarantine.covers(read.began, it.tags) {
		it.leased, it.unread, it.expires = true, read.unread, read.began.Add(c.cfg.atMost(min(reply.lease, c.cfg.TTL)))
		if read.insists {
			c.put(it)
		} else {
			c.offer(it)
		}
	}
	value, err := it.result()
	c.end(read, value, err)
}

// onRecall obeys a recall of any epoch, because removing a copy is always safe. Under Update the node asks for the new
// value in the same frame, and the home answers when the write is done.
func (c *Core) onRecall(from process, m *message) {
	e := c.valid(m.key)
	c.dropCopy(m.key)
	c.sendForWrite(from.id, message{kind: kindReleased, id: m.id, key: m.key})
	if c.cfg.Coherence == Update && e != nil && e.Item.leased && e.Item.unread < maxUnread {
		c.begin(c.now, &call{message: message{kind: kindShare, key: m.key}, unread: e.Item.unread + 1})
	}
}

func (c *Core) dropCopy(key string) {
	if r := c.reading[key]; r != nil {
		r.spoiledThrough = c.lastID
	}
	if e := c.store.entries[key]; e != nil && (e.Item.leased || c.timed()) {
		c.store.remove(key, &c.metrics.EvictedByWrite)
	}
}
