package mq

import (
	"bytes"
	"fmt"
	"math"
	"slices"
)

// plan holds the effects of a batch while it is checked. The state changes only after the whole batch has passed.
type plan struct {
	copies     []plannedCopy
	maxCopies  int
	incomplete bool // some copies are missing from copies

	total     growth // the growth of the store, as Config.MaxBytes counts it
	growth    map[*queue]growth
	tight     bool             // the store would be over its limit
	crowded   bool             // a message goes to its source, or to a later stage, and the consumers there have work
	logged    int64            // the bytes that go to logs
	source    *queue           // the latest stage among the queues whose messages the batch finishes
	beyond    bool             // the store is over its limit before the batch
	unsure    int64            // the bytes of unlisted copies for logs that may drop as many
	full      error            // the error of the first queue that would be over its limits
	unique    map[uniqueID]int // the change of queue.unique by the acknowledgements and the listed copies
	unlisted  map[string]int   // the first message of each ID that has a copy beyond the list, as its index + 1
	producers map[string]producer

	// Buffers.
	targets []resource
	encoder codec
}

// keptCopies bounds the copies that a plan lists before the batch has passed. So a wide fan-out that is rejected takes no memory.
const keptCopies = MaxBatch

// plannedCopy is one message for one queue or log.
type plannedCopy struct {
	index   int // in Batch.Publish
	content content
	target  resource
}

// amount is a number of messages and their bytes.
type amount struct {
	messages int
	bytes    int64
}

func (a *amount) add(messages int, bytes int64) {
	a.messages, a.bytes = a.messages+messages, a.bytes+bytes
}

// growth is the effect of a batch on a queue or on the store.
type growth struct{ published, acked amount }

func (g growth) net() amount {
	return amount{g.published.messages - g.acked.messages, g.published.bytes - g.acked.bytes}
}

type uniqueID struct {
	queue *queue
	id    string
}

func (p *plan) reset() {
	if clear(p.copies); len(p.copies) > keptCopies { // A wide fan-out must not keep its buffer.
		p.copies = nil
	}
	*p = plan{copies: p.copies[:0], targets: p.targets, encoder: p.encoder}
}

// set makes the map on first use, because most batches need none of the maps.
func set[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}

// planBatch checks a batch, and leaves its effects in the plan. A short plan comes first, because it rejects most wide batches
// with little memory. It could name another reason for a rejection, so it must not run under firstRules.
func (s *state) planBatch(r *request) (Receipt, error) {
	if s.upgraded() {
		if receipt, err := s.planUpTo(keptCopies, r); err != nil || !s.plan.incomplete {
			return receipt, err
		}
		s.plan.reset()
	}
	return s.planUpTo(math.MaxInt, r)
}

func (s *state) planUpTo(maxCopies int, r *request) (receipt Receipt, err error) {
	b := &r.batch
	if err := s.checkTokens(b); err != nil {
		return receipt, err
	}
	s.plan.maxCopies, s.plan.beyond = maxCopies, s.upgraded() && s.over(0) > 0
	if r.verb == verbResults {
		s.plan.source, _ = s.resources[r.name].(*queue)
	}
	for i := 0; len(b.Publish) > 0 && i < len(b.Ack); i++ {
		s.planAck(s.inFlight(&b.Ack[i]))
	}
	receipt.Published = make([]Published, len(b.Publish))
	for i := range b.Publish {
		if err := s.planPublish(i, &b.Publish[i], &receipt.Published[i]); err != nil {
			return receipt, err
		}
	}
	if s.plan.full != nil || !s.plan.tight {
		return receipt, s.plan.full
	}
	return receipt, s.checkReserve(b.Publish, len(b.Ack) > 0 || r.verb == verbResults)
}

func (s *state) planAck(q *queue, id uint64) {
	p, it := &s.plan, q.item(id)
	key, name := it.content.names()
	p.total.acked.add(1, s.charge(it.content.size(), q.indexBytes(len(key), len(name))+it.reasonBytes()))
	if p.source == nil || q.stage > p.source.stage {
		p.source = q
	}
	if q.limited() {
		g := p.growth[q]
		g.acked.add(1, it.content.size())
		set(&p.growth, q, g)
	}
	if len(name) > 0 {
		set(&p.unique, uniqueID{q, string(name)}, p.unique[uniqueID{q, string(name)}]-1)
	}
}

// repeats reports whether a queue would drop a message because of its ID. An incomplete plan may say so wrongly. It then
// counts too few bytes, so each of its rejections is right.
func (p *plan) repeats(q *queue, id string, index int) bool {
	first := p.unlisted[id]
	return q.unique.get(id)+p.unique[uniqueID{q, id}] > 0 || first > 0 && first <= index
}

// list adds a copy of a message, unless the list is full.
func (p *plan) list(c plannedCopy, id string) {
	p.incomplete = len(p.copies) == p.maxCopies
	if q, ok := c.target.(*queue); ok && id != "" && !p.incomplete {
		set(&p.unique, uniqueID{q, id}, p.unique[uniqueID{q, id}]+1)
	} else if ok && id != "" && p.unlisted[id] == 0 {
		set(&p.unlisted, id, c.index+1)
	}
	if !p.incomplete {
		p.copies = append(p.copies, c)
	} else if l, ok := c.target.(*eventLog); ok && (l.Compact || l.MaxMessages > 0 || l.MaxBytes > 0) {
		p.unsure += c.content.size()
	}
}

// route returns the queues and logs that take a message. The result is valid until the next call.
func (s *state) route(m *Message) (targets []resource, err error) {
	s.plan.targets = s.routes.Match(s.plan.targets[:0], m.Topic)
	slices.SortFunc(s.plan.targets, byID)
	targets = slices.DeleteFunc(slices.Compact(s.plan.targets), func(r resource) bool {
		if q, ok := r.(*queue); ok {
			return !q.Filter.Match(m.Attributes)
		}
		return !r.(*eventLog).Filter.Match(m.Attributes)
	})
	for _, r := range targets {
		if q, ok := r.(*queue); ok && q.InOrder && m.Priority != 0 {
			return nil, fmt.Errorf("%w: Message.Priority is %d, and queue %q is InOrder", ErrInvalid, m.Priority, q.Name)
		}
	}
	return targets, nil
}

func (s *state) planPublish(index int, m *Message, result *Published) (err error) {
	if result.Duplicate, err = s.planNumber(m); result.Duplicate || err != nil {
		return err
	}
	targets, err := s.route(m)
	if err != nil {
		return err
	}
	if len(targets) == 0 && !m.AllowUnrouted {
		return fmt.Errorf("%w: topic %q", ErrUnrouted, m.Topic)
	}
	if err := checkNewest(m, targets); err != nil {
		return err
	}
	p := &s.plan
	p.encoder.out = p.encoder.out[:0]
	p.encoder.content(m)
	stored := content(bytes.Clone(p.encoder.out))
	for _, target := range targets {
		switch q, ok := target.(*queue); {
		case !ok:
			p.total.published.add(1, stored.size())
			p.logged += stored.size()
		case m.ID != "" && p.repeats(q, m.ID, index):
			result.Duplicate = true
			continue
		default:
			p.total.published.add(1, s.charge(stored.size(), q.indexBytes(len(m.Key), len(m.ID))))
			p.crowded = p.crowded || q.busy() && (p.source == nil || p.source == q || q.stage > p.source.stage)
			if err := s.checkQueue(q, stored); err != nil {
				return err
			}
		}
		if err := s.checkStore(); err != nil {
			return err
		}
		p.list(plannedCopy{index, stored, target}, m.ID)
	}
	return nil
}

func (s *state) planNumber(m *Message) (repeat bool, err error) {
	if m.Producer == "" {
		return false, nil
	}
	p, ok := s.plan.producers[m.Producer]
	if !ok {
		if p, err = s.findProducer(m.Producer); err != nil {
			return false, err
		}
	}
	if repeat, err = p.repeats(m); !repeat && err == nil {
		set(&s.plan.producers, m.Producer, producer{m.Producer, m.Number, m.Previous})
	}
	return repeat, err
}

func checkNewest(m *Message, targets []resource) error {
	if m.IfNewest == nil {
		return nil
	}
	logs, newest := 0, uint64(0)
	for _, target := range targets {
		if l, ok := target.(*eventLog); ok {
			logs, newest = logs+1, l.newest.get(m.Key)
		}
	}
	if logs != 1 {
		return fmt.Errorf("%w: Message.IfNewest needs one log, and %d logs take topic %q", ErrInvalid, logs, m.Topic)
	}
	if newest != *m.IfNewest {
		return fmt.Errorf("%w: key %q is at %d, not at %d", ErrConflict, m.Key, newest, *m.IfNewest)
	}
	return nil
}
