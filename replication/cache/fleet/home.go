package fleet

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/deadline"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/cache"
)

// line holds the work in progress for one key at its home.
type line struct {
	key         string
	readers     []*request
	writes      []*request
	renew       bool // a reader got a stale value
	readersTurn bool // the last job was a Store that left the readers without a value
	job         *job
	recall      uint64 // id of the recall in progress, or 0
	repeatAt    time.Time
}

// request is a message that waits at the home.
type request struct {
	message
	from    process
	arrived time.Time
	heard   time.Time // when the caller last repeated the request
	after   *job      // the request arrived after a write or purge that may have outdated this job
}

// origin identifies a request.
type origin struct {
	from process
	id   uint64
}

// waiting holds the requests that wait at a home. budget counts exactly these requests.
type waiting struct {
	requests map[origin]*request
	budget   budget
}

// repeated reports whether a request waits already. If so, it notes that the caller has repeated the request.
func (w *waiting) repeated(now time.Time, r *request) bool {
	first := w.requests[origin{r.from, r.id}]
	if first != nil {
		first.heard, first.versionQuery = now, min(first.versionQuery, r.versionQuery)
	}
	return first != nil
}

func (w *waiting) add(now time.Time, r *request) {
	r.heard, w.requests[origin{r.from, r.id}] = now, r
	w.budget.add(&r.message, 1)
}

func (w *waiting) release(r *request) {
	delete(w.requests, origin{r.from, r.id})
	w.budget.add(&r.message, -1)
}

// job is a load or a write to the store. Each key has at most one.
type job struct {
	write     *request // nil for a load
	began     time.Time
	outdated  bool   // the result must not enter the cache
	purges    uint64 // purgeLog.count when the job began
	orphan    bool   // the key has moved away
	stores    bool   // the job is a Store, even if it is an orphan and has no write
	renewal   bool   // the job renews a stale value, so it needs no readers
	cancelled bool
	holdAt    time.Time // when to repeat the hold of a cancelled Store
	finished  bool
	item      item
	err       error
}

func (c *Core) line(key string) *line {
	if c.lines[key] == nil {
		c.lines[key] = &line{key: key}
	}
	return c.lines[key]
}

// admit reserves room for a request. It returns false if the request waits already, or if the home is full.
func (c *Core) admit(r *request) bool {
	if c.waiting.repeated(c.now, r) {
		return false
	}
	if !c.waiting.budget.admits(&r.message) || len(c.lines) >= maxPending && c.lines[r.key] == nil {
		c.metrics.Deferred++
		return false
	}
	c.waiting.add(c.now, r)
	return true
}

func (c *Core) onRead(from process, m *message) {
	if p := c.links.replies[origin{from, m.id}]; p != nil {
		p.heard = c.now
		c.showProgress(from, m)
		return
	}
	if !c.isHome(m.key) {
		return
	}
	if e := c.valid(m.key); e != nil && c.lines[m.key] == nil {
		c.store.policy.Touch(e)
		c.answerRead(from, m, &e.Item, true)
		return
	}
	r := &request{message: *m, from: from, arrived: c.now}
	if !c.admit(r) {
		c.showProgress(from, m)
		return
	}
	l := c.line(m.key)
	if l.job != nil && (l.job.outdated || c.purges.count > l.job.purges) {
		r.after = l.job
	}
	l.readers = append(l.readers, r)
	c.advance(l)
}

func (c *Core) answerRead(to process, m *message, it *item, share bool) {
	reply := message{kind: kindReply, id: m.id, version: it.version}
	if share && m.kind == kindShare {
		reply.lease, reply.tags = c.grant(to, it), it.tags
	}
	switch {
	case it.absent:
		reply.status = statusAbsent
	case it.version == m.version:
		reply.status = statusUnchanged
	case m.versionQuery > 0 && len(it.value) > c.smallValue:
		reply.omittedFor = m.versionQuery
	default:
		reply.value = it.value
	}
	c.sendReply(to, reply)
}

func (c *Core) advanceAll() {
	for _, key := range slices.Sorted(maps.Keys(c.lines)) {
		c.advance(c.lines[key])
	}
}

// advance does all work on a key that is possible now. Without a term it does nothing.
func (c *Core) advance(l *line) {
	for more := c.serving(); more; {
		if l.job != nil && l.job.finished {
			c.conclude(l)
		}
		c.answerReaders(l)
		switch mayLoad, mayWrite := c.rights.of(l.key, c.self.id); {
		case mayWrite && len(l.writes) > 0 && (!l.readersTurn || len(l.readers) == 0):
			more = c.write(l)
		case mayLoad && l.job == nil && (l.renew || len(l.readers) > 0) && c.recall(l):
			l.job, l.renew, l.readersTurn = &job{began: c.now, purges: c.purges.count, renewal: l.renew}, false, false
			c.out.Emit(Job{Key: l.key})
		default:
			more = false
		}
	}
	c.guardStore(l)
	if l.job == nil && !l.renew && len(l.readers)+len(l.writes) == 0 {
		delete(c.lines, l.key)
	}
}

// answerReaders serves a fresh or stale value, if the home has one. It grants no lease during a recall.
func (c *Core) answerReaders(l *line) {
	e := c.store.entries[l.key]
	if e == nil || len(l.readers) == 0 {
		return
	}
	if deadline.Passed(c.now, e.Item.expires) {
		if e.Absent || deadline.Passed(c.now, e.Item.expires.Add(c.cfg.Stale)) {
			return
		}
		l.renew = l.job == nil && !c.now.Before(e.Item.renewAt)
		c.metrics.StaleAnswers += uint64(len(l.readers))
	}
	for _, r := range l.readers {
		c.waiting.release(r)
		c.answerRead(r.from, &r.message, &e.Item, l.recall == 0 && (l.job == nil || l.job.outdated))
	}
	l.readers = nil
}

// write starts or performs the oldest write, and reports whether it did. A write that needs no job overtakes a load.
func (c *Core) write(l *line) bool {
	w := l.writes[0]
	stores := w.kind == kindSet && c.cfg.Stores
	if l.job != nil && (stores || l.job.write != nil) {
		return false
	}
	c.store.remove(l.key, &c.metrics.EvictedByWrite)
	if !c.recall(l) {
		return false
	}
	l.writes[0], l.writes, l.renew = nil, l.writes[1:], false
	it := item{key: l.key, value: w.value, tags: w.tags}
	if stores {
		l.job = &job{write: w, stores: true, began: c.now, purges: c.purges.count, item: it}
		c.out.Emit(Job{Key: l.key, Store: true, Value: w.value})
		return true
	}
	if l.job != nil {
		l.job.outdated = true
	}
	if w.kind == kindSet {
		c.stamp(&it, c.now)
		c.put(it)
	}
	c.answerWrite(w, message{})
	return true
}

// stamp gives an item its version and its expiry. An unchanged value keeps its version, so it need not travel again.
func (c *Core) stamp(it *item, began time.Time) {
	it.version = c.newID()
	if old := c.store.entries[it.key]; old != nil && old.Absent == it.absent &&
		bytes.Equal(old.Item.value, it.value) && slices.Equal(old.Item.tags, it.tags) {
		it.version = old.Item.version
	}
	ttl := c.cfg.TTL
	if it.absent {
		ttl = c.cfg.NotFoundTTL
	}
	if it.expires = c.now.Add(ttl); c.timed() { // the store may have changed right after the job began
		it.expires = began.Add(c.cfg.atMost(ttl))
	}
}

// Finish ends the [Job] of a key. A load passes its value and tags, or an error. The error cache.ErrNotFound says that the
// key does not exist. Nobody may change the value or the tags afterwards.
func (c *Core) Finish(now time.Time, key string, value []byte, tags []string, err error) {
	l := c.lines[key]
	if l == nil || l.job == nil || l.job.finished {
		return
	}
	j := l.job
	c.now, j.finished, j.err = now, true, err
	switch {
	case j.orphan:
		l.job = nil
		c.rights.orphans--
	case j.write == nil:
		if errors.Is(err, cache.ErrNotFound) {
			j.item, j.err = item{key: key, absent: true}, nil
		} else if err == nil {
			j.item, j.err = item{key: key, value: value, tags: tags}, checkSizes(key, value, tags)
		}
		c.metrics.Loads++
		c.metrics.LoadTime += now.Sub(j.began)
		if j.err != nil {
			c.metrics.LoadErrors++
		}
	}
	c.stamp(&j.item, j.began)
	c.advance(l)
}

// conclude keeps the result of a job, and answers the requests that the cache cannot answer afterwards.
func (c *Core) conclude(l *line) {
	j := l.job
	l.job = nil
	outdated := j.outdated || c.purges.during(j)
	switch {
	case j.err != nil:
		if e := c.store.entries[l.key]; e != nil { // or the readers of a stale value would pass all their traffic to the database
			e.Item.renewAt = c.now.Add(backoff.Policy{First: firstRetry, Longest: longestRetry}.Exact(e.Item.failures))
			e.Item.failures++
		}
	case outdated:
	case j.item.absent && c.cfg.NotFoundTTL == 0:
		c.store.remove(l.key, &c.metrics.EvictedByExpiry)
	case j.write == nil:
		c.offer(j.item)
		c.answerReaders(l)
	default:
		c.put(j.item)
		c.answerReaders(l)
	}
	if j.write != nil {
		l.readersTurn = len(l.readers) > 0
		c.answerWrite(j.write, replyOf(j.err))
		return
	}
	l.readers = slices.DeleteFunc(l.readers, func(r *request) bool {
		switch {
		case outdated && r.after == j, c.timed() && deadline.Elapsed(j.began, r.arrived) >= c.cfg.atMost(c.cfg.TTL):
			return false // this reader needs a newer load
		case j.cancelled && j.err != nil:
			return false // this reader came after all others had left
		case j.err != nil:
			reply := replyOf(j.err)
			reply.id = r.id
			c.send(r.from.id, reply)
		default:
			c.answerRead(r.from, &r.message, &j.item, false)
		}
		c.waiting.release(r)
		return true
	})
}

func replyOf(err error) message {
	reply := message{kind: kindReply}
	if err != nil {
		reply.status, reply.value = statusFailed, []byte(wire.Clip(err.Error(), maxErrorBytes))
	}
	if errors.Is(err, coterie.ErrTooLarge) {
		reply.status = statusTooLarge
	}
	return reply
}
