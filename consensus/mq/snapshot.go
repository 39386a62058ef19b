package mq

import (
	"bytes"
	"io"
	"math"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
)

// stream is the codec of a snapshot: the header, the globals, and the resources in the order of their ids.
type stream struct {
	*codec
	w   io.Writer
	err error // the error of w
}

const flushBytes = 64 << 10

// flush writes the buffer if it has at least so many bytes.
func (c *stream) flush(least int) {
	if len(c.out) < least {
		return
	}
	if c.err == nil {
		_, c.err = c.w.Write(c.out)
	}
	c.out = c.out[:0]
}

// require makes decoding fail unless a condition holds. It reports whether decoding goes on.
func (c *stream) require(ok bool, fault string) bool {
	if !ok {
		c.in.Fail("%s", fault)
	}
	return c.in.Err() == nil
}

// table codes a map whose ranks differ in their major parts. Decoding passes each pair to restore.
func table[V any](c *stream, m *sorted[V], maxMajor uint64, value func(*V), restore func(rank, V)) {
	var p pair[V]
	var previous uint64
	code := func() {
		step := p.major - previous
		number(c.codec, &step, &p.minor)
		p.major = previous + step
		value(&p.value)
	}
	if !c.reading {
		number(c.codec, &m.len)
		for p = range m.from(rank{}) {
			code()
			if previous = p.major; c.err != nil {
				return
			}
			c.flush(flushBytes)
		}
		return
	}
	for i := range c.in.Count(1) {
		if code(); !c.require((i == 0 || p.major > previous) && p.major <= maxMajor, "entries out of order") {
			return
		}
		previous = p.major
		restore(p.rank, p.value)
	}
}

// into returns a function that restores the pairs of a table into m.
func into[V any](m *sorted[V]) func(rank, V) {
	return func(r rank, value V) { putSorted(m, r, value) }
}

// stored codes a message. Decoding copies it, because a sub-slice would hold the whole snapshot in memory.
func (c *stream) stored(m *content) {
	if c.bytes((*[]byte)(m)); c.reading {
		check := decoder(*m)
		check.content(new(Message))
		c.require(check.in.Done() == nil, "malformed message")
		*m = bytes.Clone(*m)
	}
}

// Snapshot freezes the state. It copies no messages, so Apply pauses only briefly.
func (s *Store) Snapshot() (func(io.Writer) error, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	frozen := s.state.globals
	frozen.producers, frozen.dropped = s.state.producers.freeze(), s.state.dropped.freeze()
	frozen.retired = s.state.retired.freeze()
	resources := make([]resource, 0, len(s.state.resources))
	for _, r := range s.state.resources {
		resources = append(resources, r.freeze())
	}
	return func(w io.Writer) error {
		c := &stream{codec: encoder(frozen.rules, 0), w: w}
		frozen.code(c)
		slices.SortFunc(resources, byID)
		list(c.codec, &resources, maxResources, func(r *resource) {
			number(c.codec, &(*r).base().id)
			c.declaration(new((*r).declaration()))
			(*r).code(c)
			c.flush(flushBytes)
		})
		c.flush(1)
		return c.err
	}, nil
}

// Restore replaces the state by a snapshot. After an error the state is unchanged.
func (s *Store) Restore(r io.Reader) error {
	restored := newState(s.cfg, &s.news)
	in := &codec{reading: true, in: wire.NewStream(nil, r)}
	if err := in.decode("snapshot", thirdRules, func(c *codec) { restored.restore(&stream{codec: c}) }); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state = restored
	s.announce()
	s.news.AllChanged()
	return nil
}

func (s *state) restore(c *stream) {
	s.rules = c.format
	s.code(c)
	c.require(s.limits.validate() == nil && max(s.now, s.lastStamp) <= math.MaxInt64, "limits or clock out of range")
	for p := range s.producers.from(rank{}) {
		s.lastUse[p.value.name] = p.major
	}
	c.require(len(s.lastUse) == s.producers.len, "repeated producer")
	var previous uint64
	for range c.in.Int(maxResources) {
		var d Declaration
		id := c.in.Uvarint()
		if c.declaration(&d); !c.require(previous < id && id <= s.lastStamp, "resources out of order") {
			return
		}
		_, isProducer := d.(Producer)
		fits := !isProducer && d.checkStored() == nil && s.resources[d.name()] == nil && s.checkDeclaration(d) == nil
		if !c.require(fits, "bad declaration") {
			return
		}
		s.install(d, id).code(c)
		previous = id
	}
}

func (g *globals) code(c *stream) {
	number(c.codec, &g.now, &g.lastStamp)
	if c.bool(&g.settled); g.settled {
		c.config(&g.limits)
	}
	table(c, &g.producers, g.lastStamp, func(p *producer) {
		c.string(&p.name)
		number(c.codec, &p.last, &p.previous)
	}, into(&g.producers))
	table(c, &g.dropped, math.MaxUint64, func(word *uint64) { number(c.codec, word) }, into(&g.dropped))
	if c.format >= secondRules {
		position := func(last *uint64) {
			number(c.codec, last)
			c.require(*last <= math.MaxInt64, "position out of range")
		}
		number(c.codec, &g.excess)
		position(&g.floor)
		table(c, &g.retired, math.MaxUint64, position, into(&g.retired))
		number(c.codec, &g.gapCount)
		list(c.codec, &g.gaps, maxGaps, func(skipped *gap) {
			number(c.codec, &skipped.after, &skipped.length)
			if c.format >= thirdRules {
				number(c.codec, &skipped.leap)
			}
			c.require(skipped.leap <= skipped.length && skipped.length <= g.now, "gap out of range")
		})
	}
}

func (q *queue) freeze() resource {
	frozen := *q
	frozen.items = q.items.freeze()
	frozen.hidden = q.hidden.freeze()
	return &frozen
}

func (q *queue) code(c *stream) {
	number(c.codec, &q.ends, &q.accepted, &q.acknowledged, &q.dead, &q.expired)
	if c.format >= secondRules {
		c.bool(&q.orphan)
		number(c.codec, &q.cleared)
		number(c.codec, &q.stage)
		c.require(q.stage <= maxStage, "stage out of range")
	}
	table(c, &q.items, math.MaxUint64, c.item, func(at rank, it item) {
		behind := q.register(at.major, it.content)
		repeated := q.tokens.get(rank{major: it.token}) != 0
		c.require(it.phase == delayed || behind == (it.phase == blocked), "message out of turn")
		c.require(it.phase != inFlight || !repeated, "repeated token")
		known := it.phase <= inFlight && it.suspicion <= lastChance
		if c.require(known && at.major > 0 && max(at.major, it.token) <= q.state.lastStamp, "message out of range") {
			q.enter(at.major, it)
		}
	})
	if c.format >= thirdRules {
		table(c, &q.hidden, math.MaxUint64, c.item, func(at rank, it item) {
			free := at.major > 0 && at.major <= q.state.lastStamp && q.item(at.major).progress == nil
			if c.require(free && it.until > 0 && it.suspicion <= lastChance, "hidden message out of range") {
				q.hide(at.major, it)
			}
		})
	}
	if c.reading {
		c.require(q.accepted == q.acknowledged+q.dead+q.expired+uint64(q.depth()), "the counts of a queue do not add up")
	}
}

func (c *stream) item(it *item) {
	var p progress
	if !c.reading {
		p = *it.progress
	}
	c.stored(&it.content)
	number(c.codec, &p.phase)
	number(c.codec, &p.until, &p.expires, &p.token)
	number(c.codec, &p.attempts)
	number(c.codec, &p.failures, &p.timeouts)
	if c.string(&p.lastError); c.format >= secondRules {
		number(c.codec, &p.origin)
		number(c.codec, &p.gapCount)
		number(c.codec, &p.suspicion)
	}
	if !c.reading {
		return
	}
	for _, shared := range [...]string{reasonTimeout, reasonDropped} {
		if p.lastError == shared {
			p.lastError = shared
		}
	}
	*it = newItem(it.content, p)
}

func (l *eventLog) freeze() resource {
	frozen := *l
	frozen.partitions = slices.Clone(l.partitions)
	for i := range l.partitions {
		frozen.partitions[i].records = l.partitions[i].records.freeze()
	}
	return &frozen
}

func (l *eventLog) code(c *stream) {
	number(c.codec, &l.keyless)
	for i := range l.partitions {
		p := &l.partitions[i]
		number(c.codec, &p.last, &p.truncated)
		c.require(p.truncated <= p.last && p.last <= math.MaxInt64, "position out of range")
		table(c, &p.records, p.last, c.stored, func(at rank, m content) {
			key, _ := m.names()
			c.require(len(key) == 0 || l.PartitionOf(string(key)) == i, "record in the wrong partition")
			c.require(at.major > 0, "position out of range")
			l.insert(p, at, string(key), m)
		})
		if c.reading {
			l.noteFill(p)
		}
	}
}

func (g *group) freeze() resource {
	return &group{entity: g.entity, Group: g.Group, members: slices.Clone(g.members), assignments: slices.Clone(g.assignments)}
}

func (g *group) code(c *stream) {
	list(c.codec, &g.members, maxMembers, func(m *member) {
		c.string(&m.name)
		number(c.codec, &m.expires)
	})
	for i := range g.assignments {
		a := &g.assignments[i]
		c.string(&a.owner)
		if number(c.codec, &a.token, &a.next); c.format >= secondRules {
			number(c.codec, &a.first)
		}
	}
}
