package mq

import (
	"fmt"

	"github.com/cespare/xxhash/v2"
)

// producer holds the numbers of the last message that a producer has published.
type producer struct {
	name           string
	last, previous uint64
}

// bloomBits returns four bits in one of the 262,144 words of the Bloom filter.
func bloomBits(name string) (word rank, bits uint64) {
	h := xxhash.Sum64String(name)
	return rank{major: h >> 46}, 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63) | 1<<(h>>18&63)
}

// findProducer returns a known or new producer. Message.Previous cannot show that a producer is new, because a dropped
// producer may repeat its first message.
func (s *state) findProducer(name string) (producer, error) {
	if at, ok := s.lastUse[name]; ok {
		return s.producers.get(rank{major: at}), nil
	}
	if word, bits := bloomBits(name); s.dropped.get(word)&bits == bits {
		return producer{}, fmt.Errorf("%w: %q; Config.MaxProducers is %d; declare an mq.Producer to go on",
			ErrProducerExpired, name, s.limits.MaxProducers)
	}
	return producer{name: name}, nil
}

// repeats reports whether the producer has published the message before.
func (p producer) repeats(m *Message) (bool, error) {
	switch {
	case m.Previous == p.last:
		return false, nil
	case m.Number == p.last || m.Number <= p.previous:
		return true, nil
	}
	return false, &OutOfOrderError{Producer: p.name, Last: p.last}
}

func (s *state) recordProducer(p producer) {
	if at, ok := s.lastUse[p.name]; ok {
		deleteSorted(&s.producers, rank{major: at})
	}
	at := s.stamp()
	s.lastUse[p.name] = at
	putSorted(&s.producers, rank{major: at}, p)
	s.trimProducers()
}

func (s *state) trimProducers() {
	for s.producers.len > s.limits.MaxProducers {
		oldest := s.producers.first()
		deleteSorted(&s.producers, oldest.rank)
		delete(s.lastUse, oldest.value.name)
		word, bits := bloomBits(oldest.value.name)
		putSorted(&s.dropped, word, s.dropped.get(word)|bits)
	}
}
