package mq

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"
)

type eventLog struct {
	entity
	Log
	partitions []partition
	keyless    uint64                // counts the messages without a key, which go to the partitions in turn
	newest     index[string, uint64] // the position of the newest record of each key
	groups     map[*group]struct{}
	overfull   int // the partitions that are over their limits, because an entry has spent its budget
	tombstones int
}

type partition struct {
	records   sorted[content] // by position; the minor part is the time
	last      uint64          // the newest position
	truncated uint64          // the newest position that retention has removed
	bytes     int64
	newsKey   string // readers wait for this key

	tombstones sorted[struct{}] // as records
	overfull   bool
}

func declareLog(existing resource, fresh entity, d Log) *eventLog {
	d.Partitions = max(d.Partitions, 1)
	l, ok := existing.(*eventLog)
	if !ok {
		l = &eventLog{entity: fresh, partitions: make([]partition, d.Partitions)}
		for i := range l.partitions {
			l.partitions[i].newsKey = d.Name + " " + strconv.Itoa(i)
		}
	}
	l.Log = d
	return l
}

func (l *eventLog) declaration() Declaration  { return l.Log }
func (l *eventLog) links() ([]string, string) { return l.Topics, "" }

// choose returns the partition of a message, and counts the message if it has no key.
func (l *eventLog) choose(key string, keyless *uint64) int {
	if key != "" {
		return l.PartitionOf(key)
	}
	*keyless++
	return int((*keyless - 1) % uint64(l.Partitions))
}

// newestIn returns the newest record of a key in its partition, or the zero pair.
func (l *eventLog) newestIn(p *partition, key string) pair[content] {
	if position := l.newest.get(key); position != 0 {
		return p.records.next(rank{major: position})
	}
	return pair[content]{}
}

func (l *eventLog) append(key string, m content) (index int, position uint64) {
	index = l.choose(key, &l.keyless)
	p := &l.partitions[index]
	if l.Compact && l.newest.get(key) != 0 {
		l.remove(p, l.newestIn(p, key).rank)
	}
	p.last++
	l.insert(p, rank{p.last, l.state.now}, key, m)
	l.state.budget += 1 + int(m.size()/messageOverhead) // for the records that this record displaces
	l.retain(p)
	l.state.touch(l)
	l.state.news.Changed(p.newsKey)
	return index, p.last
}

func (l *eventLog) insert(p *partition, at rank, key string, m content) {
	putSorted(&p.records, at, m)
	p.bytes += m.size()
	l.grow(m.size(), 0)
	if key != "" {
		l.newest.put(key, at.major)
	}
	if l.Compact && m.tombstone() {
		putSorted(&p.tombstones, at, struct{}{})
		l.tombstones++
		l.grow(0, indexOverhead)
	}
}

func (l *eventLog) remove(p *partition, at rank) {
	m := p.records.get(at)
	deleteSorted(&p.records, at)
	p.bytes -= m.size()
	l.grow(-m.size(), 0)
	if key, _ := m.names(); len(key) > 0 && l.newest.get(string(key)) == at.major {
		l.newest.delete(string(key))
	}
	if l.Compact && m.tombstone() {
		deleteSorted(&p.tombstones, at)
		l.tombstones--
		l.grow(0, -indexOverhead)
	}
}

// retain removes the oldest records until the partition is within its limits.
func (l *eventLog) retain(p *partition) {
	for s := l.state; s.budget > 0 && (l.exceeds(p.records.len, p.bytes) || s.passed(l.expiry(p))); s.budget-- {
		oldest := p.records.first().rank
		p.truncated = oldest.major
		l.remove(p, oldest)
	}
	l.noteFill(p)
}

// exceeds reports whether a partition of that size is over the limits.
func (l *eventLog) exceeds(records int, bytes int64) bool {
	return l.MaxMessages > 0 && records > l.MaxMessages || l.MaxBytes > 0 && bytes > l.MaxBytes && records > 1
}

func (l *eventLog) noteFill(p *partition) {
	if p.overfull {
		l.overfull--
	}
	if p.overfull = l.exceeds(p.records.len, p.bytes); p.overfull {
		l.overfull++
	}
}

// keepTombstones is the least time for which readers can learn of a deleted key.
const keepTombstones = 24 * time.Hour

// tombstoneEnd returns when the oldest tombstone of a partition goes. It stays until every group has passed it.
func (l *eventLog) tombstoneEnd(partition int) uint64 {
	oldest := l.partitions[partition].tombstones.first()
	if oldest.major == 0 {
		return 0
	}
	for g := range l.groups {
		if g.assignments[partition].next <= oldest.major {
			return 0
		}
	}
	return oldest.minor + uint64(keepTombstones)
}

// maxRetired bounds the deleted logs that are known by name.
const maxRetired = 1 << 16

func (l *eventLog) retiredRank() rank { return rank{major: xxhash.Sum64String(l.Name)} }

// retire follows the removal of the log. It keeps the last position for a log of the same name.
func (l *eventLog) retire() {
	s, last := l.state, uint64(0)
	for i := range l.partitions {
		last = max(last, l.partitions[i].last)
	}
	if s.upgraded() && last > 0 {
		putSorted(&s.retired, l.retiredRank(), last)
	}
	if first := s.retired.first(); s.retired.len > maxRetired {
		s.floor = max(s.floor, first.value)
		deleteSorted(&s.retired, first.rank)
	}
}

// succeed begins a new log behind the positions of a deleted one, so that a reader of the deleted log skips no record unawares.
func (l *eventLog) succeed() {
	s := l.state
	last := max(s.floor, s.retired.get(l.retiredRank()))
	deleteSorted(&s.retired, l.retiredRank())
	for i := range l.partitions {
		l.partitions[i].last, l.partitions[i].truncated = last, last
	}
}

func (l *eventLog) expiry(p *partition) uint64 {
	if l.MaxAge == 0 || p.records.len == 0 {
		return 0
	}
	oldest := p.records.first().minor
	return oldest + uint64(l.MaxAge) + l.state.uncounted(oldest)
}

func (l *eventLog) deadline() (at uint64) {
	if l.overfull > 0 {
		return overdue
	}
	for i := 0; (l.MaxAge > 0 || l.tombstones > 0) && i < len(l.partitions); i++ {
		at = earliest(earliest(at, l.expiry(&l.partitions[i])), l.tombstoneEnd(i))
	}
	return at
}

func (l *eventLog) expire() {
	for i := range l.partitions {
		p := &l.partitions[i]
		for s := l.state; s.budget > 0 && s.passed(l.tombstoneEnd(i)); s.budget-- {
			l.remove(p, p.tombstones.first().rank)
		}
		l.retain(p)
	}
}

func (l *eventLog) inspect() (info Info, oldest uint64) {
	info = Info{Declaration: l.Log, Bytes: l.bytes}
	for i := range l.partitions {
		p := &l.partitions[i]
		info.Depth += p.records.len
		info.Partitions = append(info.Partitions, PartitionInfo{Oldest: p.oldest(), End: p.last + 1})
		oldest = earliest(oldest, p.records.first().minor)
	}
	return info, oldest
}

func (p *partition) oldest() uint64 { return cmp.Or(p.records.first().major, p.last+1) }

// partitionFor returns the partition of a read, if the position is within it.
func (s *state) partitionFor(r Read) (*partition, error) {
	l, err := lookup[*eventLog](s, r.Log)
	if err != nil {
		return nil, err
	}
	if r.Partition >= l.Partitions {
		return nil, fmt.Errorf("%w: Read.Partition is %d, and log %q has %d partitions", ErrInvalid, r.Partition, r.Log, l.Partitions)
	}
	p := &l.partitions[r.Partition]
	if r.From > p.last+1 {
		return nil, fmt.Errorf("%w: Read.From is %d, and the partition ends at %d", ErrInvalid, r.From, p.last+1)
	}
	if r.From != 0 && r.From <= p.truncated {
		return nil, &TruncatedError{Log: r.Log, Partition: r.Partition, Oldest: p.oldest()}
	}
	return p, nil
}

// read writes the records to the response as a list.
func (p *partition) read(r Read, c *codec) {
	const rankBytes = 20
	count, size := 0, 0
	for record := range p.records.from(rank{major: r.From}) {
		count, size = count+1, size+rankBytes+len(record.value)
		if count == cmp.Or(r.Max, DefaultReadMax) || size >= MaxBodyBytes {
			break
		}
	}
	number(c, &count)
	c.out = slices.Grow(c.out, size)
	for record := range p.records.from(rank{major: r.From}) {
		if count--; count < 0 {
			break
		}
		number(c, &record.major, &record.minor)
		c.out = append(c.out, record.value...)
	}
}
