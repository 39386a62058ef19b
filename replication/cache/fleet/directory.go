package fleet

import (
	"slices"
	"time"
)

// sharerBytes is the size of a directory entry without its key.
const sharerBytes = 128

// sharer is a node that may have a copy.
type sharer struct {
	process
	until time.Time
}

// directory lists the sharers of each key. An entry outlives the eviction of the home's value.
type directory struct {
	sharers      map[string][]sharer
	bytes, limit int64
	sweepAt      time.Time
}

// add returns false if the directory is full.
func (d *directory) add(key string, s sharer) bool {
	sharers := d.sharers[key]
	if i := slices.IndexFunc(sharers, func(old sharer) bool { return old.process == s.process }); i >= 0 {
		if s.until.After(sharers[i].until) {
			sharers[i] = s
		}
		return true
	}
	if d.bytes >= d.limit {
		return false
	}
	d.bytes += int64(sharerBytes + len(key))
	d.sharers[key] = append(sharers, s)
	return true
}

// drop removes some sharers of a key, and returns the others.
func (d *directory) drop(key string, gone func(sharer) bool) []sharer {
	before := d.sharers[key]
	left := slices.DeleteFunc(before, gone)
	d.bytes -= int64((len(before) - len(left)) * (sharerBytes + len(key)))
	if len(left) == 0 {
		delete(d.sharers, key)
	} else {
		d.sharers[key] = left
	}
	return left
}

// live uses only the monotonic clock: a jump of the wall clock must not shorten the home's wait.
func (d *directory) live(key string, now time.Time) []sharer {
	return d.drop(key, func(s sharer) bool { return !now.Before(s.until) })
}

func (d *directory) sweep(now time.Time, interval time.Duration) {
	if now.Before(d.sweepAt) {
		return
	}
	d.sweepAt = now.Add(interval)
	for key := range d.sharers {
		d.live(key, now)
	}
}

// grant returns the lease for a reader, or 0. A lease ends with the value's TTL and with the home's term.
func (c *Core) grant(reader process, it *item) time.Duration {
	until := it.expires
	if !c.timed() && c.termEnd.Before(until) {
		until = c.termEnd
	}
	left := min(until.Sub(c.now), until.Round(0).Sub(c.now.Round(0))) // by both clocks, in case the machine was suspended
	if left <= 0 || reader.id == c.self.id || !c.timed() && !c.directory.add(it.key, sharer{reader, until}) {
		return 0
	}
	return c.cfg.surely(left)
}

// recall reports whether a key has no sharers. Otherwise it asks them to release their copies.
func (c *Core) recall(l *line) bool {
	sharers := c.directory.live(l.key, c.now)
	if len(sharers) == 0 {
		l.recall = 0
		return true
	}
	if l.recall == 0 {
		l.recall, l.repeatAt = c.newID(), c.now
	}
	due := !c.now.Before(l.repeatAt)
	for _, s := range sharers {
		c.wakeBy(s.until)
		if due {
			l.repeatAt = c.now.Add(c.cfg.retry())
			c.sendForWrite(s.id, message{kind: kindRecall, id: l.recall, key: l.key})
		}
	}
	return false
}

func (c *Core) onReleased(from process, m *message) {
	if set := c.calls.probes[m.id]; set != nil {
		c.resend(set)
	} else if l := c.lines[m.key]; l != nil && l.recall != 0 && l.recall == m.id {
		c.directory.drop(m.key, func(s sharer) bool { return s.process == from })
		c.advance(l)
	} else {
		c.onMarkAnswered(from.id, m.id)
	}
}
