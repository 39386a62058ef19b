package fleet

import (
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/deadline"
	"github.com/coterie-go/coterie/replication/cache/internal/changes"
)

// A purge (DeleteTag or Clear) is one message to each node, and the nodes get it at different times. A purged node could
// fetch an old value from a home that is not yet purged. For this reason a purged node keeps no such copy for half a lease.
// An attempt counts only if all nodes answer within that time. Timed promises only its TTL, so any attempt counts.

const maxQuarantined = 1024 // tags; beyond this number the quarantine covers all keys

// quarantine holds the times before which a Get must not lead to a copy.
type quarantine struct {
	all  time.Time
	tags map[string]time.Time
}

func (q *quarantine) add(m *message, now, until time.Time) {
	if len(q.tags) >= maxQuarantined {
		maps.DeleteFunc(q.tags, func(_ string, end time.Time) bool { return end.Before(now) })
		if q.all.Before(now) {
			q.all = now
		}
	}
	if m.kind == kindDeleteTag && len(q.tags) < maxQuarantined {
		q.tags[m.key] = until
		return
	}
	q.all = until
	clear(q.tags)
}

func (q *quarantine) covers(began time.Time, tags []string) bool {
	return began.Before(q.all) || slices.ContainsFunc(tags, func(tag string) bool { return began.Before(q.tags[tag]) })
}

// purgeLog numbers the purges at a home. It tells a job that has ended whether a tag of its value was purged meanwhile.
type purgeLog struct {
	count uint64 // the number of purges so far
	tags  changes.Log
}

// addTag notes the purge of one tag. oldestJob returns the count at which the oldest running job began.
func (p *purgeLog) addTag(tag string, oldestJob func() uint64) {
	p.count++
	p.tags.Add(hashring.Hash(tag), p.count, oldestJob)
}

// addAll notes a purge that counts for all tags.
func (p *purgeLog) addAll() {
	p.count++
	p.tags.AddAll(p.count)
}

// during reports whether a tag of a job's value was purged since the job began.
func (p *purgeLog) during(j *job) bool {
	return slices.ContainsFunc(j.item.tags, func(tag string) bool { return p.tags.Since(j.purges, hashring.Hash(tag)) })
}

// DeleteTag removes the entries with a tag from all nodes.
func (c *Core) DeleteTag(now time.Time, tag string) uint64 {
	return c.begin(now, &call{message: message{kind: kindDeleteTag, key: tag}})
}

// Clear removes all entries from all nodes.
func (c *Core) Clear(now time.Time) uint64 {
	return c.begin(now, &call{message: message{kind: kindClear}})
}

// onPurge stays silent while a node outside the list may still serve.
func (c *Core) onPurge(from coterie.NodeID, m *message) {
	if !c.serving() || !c.rights.settled() {
		return
	}
	c.quarantine.add(m, c.now, c.now.Add(c.cfg.atLeast(c.cfg.Lease/2)))
	keys := maps.Keys(c.store.entries)
	if m.kind == kindDeleteTag {
		keys = maps.Keys(c.store.tagged[m.key])
	}
	for key := range keys {
		c.store.remove(key, &c.metrics.EvictedByWrite)
	}
	c.notePurge(m)
	c.sendForWrite(from, message{kind: kindReply, id: m.id})
}

// notePurge keeps the running jobs from storing purged values.
func (c *Core) notePurge(m *message) {
	if m.kind == kindDeleteTag && len(c.lines) > 0 {
		c.purges.addTag(m.key, c.oldestJob)
		return
	}
	c.purges.addAll()
	for _, l := range c.lines {
		if l.job != nil {
			l.job.outdated = true
		}
	}
}

// oldestJob returns the number of purges before the oldest job began.
func (c *Core) oldestJob() uint64 {
	oldest := c.purges.count
	for _, l := range c.lines {
		if l.job != nil && !l.job.orphan {
			oldest = min(oldest, l.job.purges)
		}
	}
	return oldest
}

func (c *Core) onPurged(call *call, from coterie.NodeID) {
	call.to = slices.DeleteFunc(call.to, func(id coterie.NodeID) bool { return id == from })
	switch {
	case len(call.to) > 0:
	case c.timed(), deadline.Elapsed(call.began, c.now) < c.cfg.atMost(c.cfg.Lease/2):
		c.end(call, nil, nil)
	default:
		c.attempt(call)
	}
}
