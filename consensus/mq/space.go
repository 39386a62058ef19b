package mq

import (
	"fmt"

	"github.com/coterie-go/coterie"
)

// This file decides whether a batch fits. Config.MaxBytes describes the rules.

// indexOverhead is the number of bytes that Config.MaxBytes adds for the history of a message in a queue, and for each further index.
const indexOverhead = 48

// indexBytes returns the further bytes of a message whose key and ID have these lengths.
func (q *queue) indexBytes(key, id int) int64 {
	bytes := indexOverhead
	if q.InOrder {
		bytes += indexOverhead + key
	}
	if id > 0 {
		bytes += indexOverhead + id
	}
	return int64(bytes)
}

// charge returns the bytes that count against Config.MaxBytes.
func (s *state) charge(bytes, extra int64) int64 {
	if s.upgraded() {
		return bytes + extra
	}
	return bytes
}

func (s *state) used() int64 { return s.charge(s.bytes, s.extra) }

// over returns by how much the store would be over its limit after it has grown.
func (s *state) over(growth int64) int64 { return s.used() + growth - s.limits.MaxBytes }

// noteExcess follows a change of the limits or the rules. A store that is suddenly far too full can still be worked off.
func (s *state) noteExcess() {
	if s.upgraded() {
		s.excess = max(s.over(0), 0)
	}
}

// hasRoomFor reports whether the store keeps the reason of a failure. It cannot reject the failure.
func (s *state) hasRoomFor(reason string) bool {
	return !s.upgraded() || reason == "" || s.over(int64(len(reason))) <= s.limits.MaxBytes/16
}

func (q *queue) limited() bool { return q.MaxMessages > 0 || q.MaxBytes > 0 }

// checkQueue adds a message to the growth of a queue. Under secondRules it returns only a lasting error, and notes a full queue
// in the plan, because a later message may show that the batch never fits.
func (s *state) checkQueue(q *queue, m content) error {
	if !q.limited() {
		return nil
	}
	p := &s.plan
	g := p.growth[q]
	g.published.add(1, m.size())
	set(&p.growth, q, g)
	field, limit, needed := "MaxMessages", int64(q.MaxMessages), int64(g.published.messages)
	if net := g.net(); q.MaxBytes > 0 && net.bytes > 0 && q.bytes+net.bytes > q.MaxBytes {
		if q.fitsMessages(net) || s.upgraded() && g.published.bytes > q.MaxBytes {
			field, limit, needed = "MaxBytes", q.MaxBytes, g.published.bytes
		}
	} else if q.fitsMessages(net) {
		return nil
	}
	if s.upgraded() && needed > limit {
		return fmt.Errorf("%s into queue %q (%w): Queue.%s is %d", neverFits, q.Name, coterie.ErrOverloaded, field, limit)
	}
	if p.full == nil {
		p.full = fmt.Errorf("mq: %w: queue %q is full: Queue.%s is %d", coterie.ErrOverloaded, q.Name, field, limit)
	}
	if s.upgraded() {
		return nil
	}
	return p.full
}

func (q *queue) fitsMessages(net amount) bool {
	return q.MaxMessages == 0 || net.messages <= 0 || q.items.len+net.messages <= q.MaxMessages
}

// checkStore is checkQueue for the store.
func (s *state) checkStore() error {
	p := &s.plan
	switch net := p.total.net().bytes; {
	case net <= 0 || s.over(net) <= 0:
	case !s.upgraded():
		return s.errFull()
	case p.total.published.bytes > s.limits.MaxBytes:
		return fmt.Errorf("%s into the store (%w): Config.MaxBytes is %d", neverFits, coterie.ErrOverloaded, s.limits.MaxBytes)
	default:
		p.tight = true
	}
	return nil
}

func (s *state) errFull() error {
	return fmt.Errorf("mq: %w: the store is full: Config.MaxBytes is %d", coterie.ErrOverloaded, s.limits.MaxBytes)
}

// checkReserve decides on a batch for which the store seems too full. working says that the batch finishes earlier messages.
//
// The first stage of a pipeline can use up any reserve that all stages share. So only a batch for idle queues has the last
// reserve. Its results can still pile up behind a stage that needs no space, so each stage may go further than the stage before
// it. A busy queue that is not known as a later stage takes one batch, and so learns its stage. Logs give no space back, so they
// leave a part of the reserve to other pipelines.
func (s *state) checkReserve(messages []Message, working bool) error {
	p, limit := &s.plan, s.limits.MaxBytes
	displaced := s.displaced(messages) + p.unsure
	growth, last := p.total.net().bytes-displaced, p.lastReserve(limit)
	if p.logged > displaced {
		last -= max(limit/16, 2*MaxBatchBytes)
	}
	switch {
	case growth <= 0, s.over(growth) <= 0:
	case working && s.over(growth) <= limit/8:
	case working && !p.crowded && s.over(0)-s.excess <= last:
	default:
		return s.errFull()
	}
	return nil
}

const (
	maxStage = 32 // ends the count in a cycle of queues
	maxSteps = 8  // how many stages behind the second stage get more reserve
)

// lastReserve returns how far above the limit a batch for idle queues may begin. The second stage gets much more than the first,
// which may overshoot by a wide fan-out. A first stage with little left to do gets ahead of a pipeline that is stuck.
func (p *plan) lastReserve(limit int64) int64 {
	first, step := max(limit/4, 8*MaxBatchBytes), max(limit/32, 2*MaxBatchBytes)
	switch stage := int64(p.stage()); {
	case stage > 0:
		return first + max(limit/2, 8*MaxBatchBytes) + min(stage-1, maxSteps)*step
	case p.source != nil && p.source.bytes <= 2*MaxBatchBytes:
		return first + first/4
	}
	return first
}

func (p *plan) stage() uint8 {
	if p.source == nil {
		return 0
	}
	return p.source.stage
}

// stageAfter returns the stage of a queue that takes a message of the batch.
func (p *plan) stageAfter(q *queue) uint8 {
	switch {
	case !p.beyond && !p.tight:
		return 0
	case p.source == q:
		return q.stage
	case p.tight:
		return max(q.stage, min(p.stage()+1, maxStage))
	}
	return max(q.stage, p.stage())
}

// displaced returns at least how many bytes the logs remove when they take the planned copies.
func (s *state) displaced(messages []Message) (bytes int64) {
	type change struct {
		log      *eventLog
		amount                    // the partition afterwards, before retention
		replaced map[rank]bool    // the records that compaction replaces
		sizes    map[string]int64 // the size of the newest planned record of each key
	}
	changes, keyless := map[*partition]*change{}, map[*eventLog]*uint64{}
	for _, planned := range s.plan.copies {
		l, ok := planned.target.(*eventLog)
		if !ok {
			continue
		}
		if keyless[l] == nil {
			keyless[l] = new(l.keyless)
		}
		key := messages[planned.index].Key
		p := &l.partitions[l.choose(key, keyless[l])]
		if changes[p] == nil {
			changes[p] = &change{log: l, amount: amount{p.records.len, p.bytes}}
		}
		c := changes[p]
		if c.add(1, planned.content.size()); !l.Compact || key == "" {
			continue
		}
		older := c.sizes[key]
		if record := l.newestIn(p, key); older == 0 && record.major != 0 {
			older = record.value.size()
			set(&c.replaced, record.rank, true)
		}
		if set(&c.sizes, key, planned.content.size()); older > 0 {
			c.add(-1, -older)
			bytes += older
		}
	}
	for p, c := range changes {
		if p.overfull { // Its retention has work left, and removes only as much as the entry can pay for.
			continue
		}
		for record := range p.records.from(rank{}) {
			if !c.log.exceeds(c.messages, c.bytes) {
				break
			}
			if !c.replaced[record.rank] {
				c.add(-1, -record.value.size())
				bytes += record.value.size()
			}
		}
	}
	return bytes
}
