package mq

// A message that kills its consumer takes the consumer's other deliveries along, so they all time out together. The queue
// separates them: it hands out one suspect at first, and one more at a time for each suspect that is acknowledged.

// suspicion says how near a message is to Queue.MaxTimeouts.
type suspicion uint8

const (
	unsuspected suspicion = iota
	suspected             // it has had half of its timeouts
	lastChance            // it is not in flight together with another suspect
)

// lastChanceMark ends the LastError of a Delivery with that suspicion. Earlier clients could read no further field.
const lastChanceMark = "; the next time-out is final"

func (q *queue) suspicionAfter(timeouts uint32) suspicion {
	switch {
	case !q.state.upgraded() || q.MaxTimeouts < 2 || !reached(timeouts, q.MaxTimeouts/2):
		return unsuspected
	case reached(timeouts+1, q.MaxTimeouts):
		return lastChance
	}
	return suspected
}

// available returns the number of messages that Take can hand out. It may count too many suspects behind the first one.
func (q *queue) available() int {
	switch {
	case q.suspects.len == 0 || q.flying[lastChance] > 0:
		return q.ready.len
	case q.item(q.suspects.first().minor).suspicion == lastChance:
		return q.ready.len + max(1-q.flying[suspected], 0)
	}
	return q.ready.len + min(q.suspects.len, max(1+q.cleared-q.flying[suspected], 0))
}

// next returns the id of the first available message.
func (q *queue) next() uint64 {
	first := q.ready.first().rank
	if suspect := q.suspects.first().rank; q.available() > q.ready.len && (q.ready.len == 0 || suspect.less(first)) {
		return suspect.minor
	}
	return first.minor
}

// line returns the index in which a ready item waits.
func (q *queue) line(it item) *sorted[struct{}] {
	if it.suspicion != unsuspected {
		return &q.suspects
	}
	return &q.ready
}
