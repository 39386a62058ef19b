package mq

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/topic"
)

// phase is the situation of a message in a queue.
type phase uint8

const (
	ready    phase = iota
	blocked        // behind an older message of its key
	delayed        // until progress.until
	inFlight       // until progress.until
)

// progress is the history of a message in one queue.
type progress struct {
	until   uint64
	expires uint64
	token   uint64 // in flight: the delivery's token; ready in an InOrder queue: the turn of the key

	attempts           int
	failures, timeouts uint32
	lastError          string

	origin    uint32 // in a dead letter, the mark of the queue in which it died; 0 is unknown
	gapCount  uint16 // the store's gapCount when expires was set
	phase     phase
	suspicion suspicion
}

// The reasons that the store gives itself. Messages share them, so they take no space.
const (
	reasonTimeout = "no acknowledgement within AckWait"
	reasonDropped = "the store was too full to keep the error"
)

func (p *progress) reasonBytes() int64 {
	if p.lastError == reasonTimeout || p.lastError == reasonDropped {
		return 0
	}
	return int64(len(p.lastError))
}

// untouched is shared by all messages without a history, by their phase.
var untouched = [...]progress{ready: {phase: ready}, blocked: {phase: blocked}}

// item is a message in a queue. A change replaces the progress, because a snapshot may be reading it.
type item struct {
	content content
	*progress
}

func newItem(m content, p progress) item {
	if p.phase <= blocked && p == untouched[p.phase] {
		return item{m, &untouched[p.phase]}
	}
	return item{m, new(p)}
}

// timer returns the time of the message's next change. A message in flight does not expire.
func (p *progress) timer() uint64 {
	switch p.phase {
	case inFlight:
		return p.until
	case delayed:
		return earliest(p.until, p.expires)
	default:
		return p.expires
	}
}

type queue struct {
	entity
	Queue
	ends                                  uint64 // the end of the Lifetime; 0 without a Lifetime
	accepted, acknowledged, dead, expired uint64
	orphan                                bool // it has the dead letters of a temporary queue that has ended, and ends when it is empty
	cleared                               int  // the suspects that were acknowledged since the last timeout of a suspect
	// In a full store, stage counts the growing commits on the way to this queue. A message that finds space resets it.
	stage uint8
	backlog
}

// backlog holds the messages of a queue.
type backlog struct {
	items sorted[item] // by id, which is a stamp

	hidden      sorted[item] // by id; of the indexes, only timers lists these messages; see hidden.go
	hiddenBytes int64

	// Indexes of the items.
	ready    sorted[struct{}]      // by priority or turn, and id; without the suspects
	suspects sorted[struct{}]      // as ready
	timers   sorted[struct{}]      // by time and id
	tokens   sorted[uint64]        // the id of each delivery in flight
	keys     index[string, uint64] // InOrder: a number for each key
	turns    sorted[struct{}]      // InOrder: by that number and id
	unique   index[string, int]    // counts each Message.ID; only dead letters can share an ID
	inPhase  [inFlight + 1]int
	flying   [lastChance + 1]int // by suspicion
}

func declareQueue(existing resource, fresh entity, d Queue) *queue {
	q, ok := existing.(*queue)
	if !ok {
		q = &queue{entity: fresh}
	}
	q.Queue, q.ends = d.WithDefaults(), 0
	if q.Lifetime > 0 {
		q.ends = q.state.after(q.Lifetime)
	}
	return q
}

func (q *queue) declaration() Declaration  { return q.Queue }
func (q *queue) links() ([]string, string) { return q.Topics, q.DeadLetter }
func (q *queue) item(id uint64) item       { return q.items.get(rank{major: id}) }

func (q *queue) depth() int { return q.items.len + q.hidden.len }

func (q *queue) deadline() uint64 {
	if q.orphan && q.depth() == 0 {
		return overdue
	}
	return earliest(q.timers.first().major, q.ends)
}

// takes reports whether the topics and the filter of the queue match a message.
func (q *queue) takes(m *Message) bool {
	matches := func(pattern string) bool { return topic.Matches(pattern, m.Topic) }
	return slices.ContainsFunc(q.Topics, matches) && q.Filter.Match(m.Attributes)
}

func (q *queue) readyRank(id uint64, it item) rank {
	if q.InOrder {
		return rank{cmp.Or(it.token, id), id}
	}
	return rank{math.MaxUint8 - it.content.priority(), id}
}

// enter stores an item, and lists it in the indexes of its phase.
func (q *queue) enter(id uint64, it item) {
	q.state.touch(q)
	putSorted(&q.items, rank{major: id}, it)
	q.inPhase[it.phase]++
	q.grow(0, it.reasonBytes())
	if it.phase == ready {
		putSorted(q.line(it), q.readyRank(id, it), struct{}{})
	}
	if it.phase == inFlight {
		putSorted(&q.tokens, rank{major: it.token}, id)
		q.flying[it.suspicion]++
	}
	if at := it.timer(); at != 0 {
		putSorted(&q.timers, rank{at, id}, struct{}{})
	}
}

// leave takes an item out of the indexes of its phase. The caller then enters it again, or removes it.
func (q *queue) leave(id uint64) (content, progress) {
	q.state.touch(q)
	it := q.item(id)
	q.inPhase[it.phase]--
	q.grow(0, -it.reasonBytes())
	if it.phase == ready {
		deleteSorted(q.line(it), q.readyRank(id, it))
	}
	if it.phase == inFlight {
		deleteSorted(&q.tokens, rank{major: it.token})
		q.flying[it.suspicion]--
	}
	if at := it.timer(); at != 0 {
		deleteSorted(&q.timers, rank{at, id})
	}
	return it.content, *it.progress
}

// register lists a new message by its key and ID. It reports whether an older message of the key blocks the new message.
func (q *queue) register(id uint64, m content) (behind bool) {
	key, name := m.names()
	q.grow(m.size(), q.indexBytes(len(key), len(name)))
	if len(name) > 0 {
		q.unique.put(string(name), q.unique.get(string(name))+1)
	}
	if !q.InOrder {
		return false
	}
	number := q.keys.get(string(key))
	if number == 0 {
		q.keys.put(string(key), id)
	}
	putSorted(&q.turns, rank{cmp.Or(number, id), id}, struct{}{})
	return number != 0
}

// oldestOf returns the id of the oldest message of a key with that number, or 0.
func (q *queue) oldestOf(number uint64) uint64 {
	if oldest := q.turns.next(rank{major: number}); oldest.major == number {
		return oldest.minor
	}
	return 0
}

// busy reports whether the consumers of the queue have work.
func (q *queue) busy() bool { return q.inPhase[ready]+q.inPhase[inFlight] > 0 }

// accept adds a message. Only a dead letter brings a progress along.
func (q *queue) accept(m content, delay, ttl time.Duration, p progress) {
	q.accepted++
	id := q.state.stamp()
	if q.register(id, m) {
		p.phase = blocked
	}
	if delay > 0 {
		p.phase, p.until = delayed, q.state.after(delay)
	}
	if ttl = cmp.Or(ttl, q.TTL); ttl > 0 {
		p.expires, p.gapCount = q.state.after(delay+ttl), q.state.gapCount
	}
	q.enter(id, newItem(m, p))
}

// remove ends a message after leave, and lets the next message of its key go on.
func (q *queue) remove(id uint64, m content) {
	deleteSorted(&q.items, rank{major: id})
	key, name := m.names()
	q.grow(-m.size(), -q.indexBytes(len(key), len(name)))
	if len(name) > 0 {
		if n := q.unique.get(string(name)); n > 1 {
			q.unique.put(string(name), n-1)
		} else {
			q.unique.delete(string(name))
		}
	}
	if !q.InOrder {
		return
	}
	number := q.keys.get(string(key))
	deleteSorted(&q.turns, rank{number, id})
	if oldest := q.oldestOf(number); oldest == 0 {
		q.keys.delete(string(key))
	} else if q.item(oldest).phase == blocked {
		q.release(oldest)
	}
}

// offer makes a message available after leave. In an InOrder queue its key goes behind all keys that are ready.
func (q *queue) offer(id uint64, m content, p progress) {
	p.phase, p.until, p.token = ready, 0, 0
	if q.InOrder {
		if key, _ := m.names(); q.oldestOf(q.keys.get(string(key))) != id {
			p.phase = blocked
		} else if p.suspicion != lastChance { // Work gives such a message back, and needs it next.
			p.token = q.state.stamp()
		}
	}
	q.enter(id, newItem(m, p))
}

// take hands out messages, and writes them to the response.
func (q *queue) take(limit int, c *codec) {
	for steps := 0; limit > 0 && steps < 2*MaxBatch && q.available() > 0 && len(c.out) < MaxBodyBytes; steps++ {
		id := q.next()
		m, p := q.leave(id)
		if q.state.lapsed(&p) { // beyond the budget of this entry
			q.remove(id, m)
			q.discard(id, m, p)
			continue
		}
		limit--
		p.attempts++
		p.phase, p.until, p.token = inFlight, q.state.after(q.AckWait), q.state.stamp()
		d := Delivery{Token: p.token, Attempt: p.attempts, Time: time.Unix(0, int64(id)), LastError: p.lastError}
		if p.suspicion == lastChance {
			d.LastError += lastChanceMark
		}
		if q.AtMostOnce {
			q.acknowledged++
			q.remove(id, m)
		} else {
			d.AckWait = q.AckWait
			q.enter(id, newItem(m, p))
		}
		c.delivery(&d)
		c.out = append(c.out, m...)
	}
}

func (q *queue) inspect() (Info, uint64) {
	return Info{
		Declaration: q.Queue, Depth: q.depth(), Bytes: q.bytes + q.hiddenBytes,
		Waiting: q.inPhase[ready] + q.inPhase[blocked], Delayed: q.inPhase[delayed] + q.hidden.len, InFlight: q.inPhase[inFlight],
		Accepted: q.accepted, Acknowledged: q.acknowledged, Dead: q.dead, Expired: q.expired,
	}, q.items.first().major
}
