package mq

import (
	"strconv"
	"time"

	"github.com/coterie-go/coterie/consensus"
)

// Watchable returns a replica on which Take and Read wait without polling: see [consensus.Watchable]. Give it to a Client on
// the same node, and to consensus.Serve for remote clients. The store must be the state machine of the replica.
func Watchable(replica consensus.Replica, store *Store) consensus.Replica {
	return consensus.Watchable(replica, store)
}

// News reports changes to waiting queries: see [consensus.Waitable].
func (s *Store) News() *consensus.News { return &s.news }

// Ask takes a query that can wait: see [consensus.Waitable].
func (s *Store) Ask(query []byte) consensus.Question {
	q := &question{store: s}
	if q.parse(query) != nil || q.Patience() == 0 {
		return nil
	}
	return q
}

// question is a waiting Take or Read.
type question struct {
	store *Store
	request
	ticket uint64 // the place of a consumer in its lobby; 0 outside of the lobby
	woken  bool
}

// Patience is how long the client wants to wait.
func (q *question) Patience() time.Duration { return max(q.take.Wait, q.read.Wait) }

// Look answers from the state of this replica.
func (q *question) Look() ([]byte, bool, []consensus.Span) {
	s := q.store
	s.mu.LockBehind()
	defer s.mu.Unlock()
	if key := q.awaited(); key != "" {
		return nil, false, []consensus.Span{{From: key, To: key + "\x00"}}
	}
	q.leave()
	return answer(func(c *codec) error { return s.state.query(&q.request, c) }), true, nil
}

// awaited returns the key of the news that the question needs. It returns "" if the response is ready.
func (q *question) awaited() string {
	s := q.store
	if q.verb == verbRead {
		if p, err := s.state.partitionFor(q.read); err == nil && p.records.countFrom(rank{major: q.read.From}) == 0 {
			return p.newsKey
		}
		return ""
	}
	name := q.take.Queue
	if q.ticket == 0 && !q.woken {
		if s.lobbies[name] == nil {
			s.lobbies[name] = new(lobby)
		}
		s.tickets++
		q.ticket = s.tickets
		putSorted(&s.lobbies[name].waiting, rank{major: q.ticket}, q)
	}
	if s.wake(name); q.woken {
		return ""
	}
	return q.newsKey()
}

func (q *question) newsKey() string { return strconv.FormatUint(q.ticket, 36) }

// Query ends the wait, and returns the query for the replica itself.
func (q *question) Query() []byte {
	q.store.mu.Lock()
	defer q.store.mu.Unlock()
	if q.woken { // The next consumer gets the turn.
		q.woken = false
		q.store.arrived(q.take.Queue)
	}
	q.leave()
	rest := q.request
	rest.take.Wait, rest.read.Wait = 0, 0
	return rest.encode()
}

func (q *question) leave() {
	if l := q.store.lobbies[q.take.Queue]; l != nil {
		deleteSorted(&l.waiting, rank{major: q.ticket})
		q.store.wake(q.take.Queue)
	}
	q.ticket = 0
}

// lobby holds the consumers that wait for one queue at this replica. It wakes one consumer for each ready message.
type lobby struct {
	waiting  sorted[*question] // by ticket
	expected int               // woken consumers whose Take is not in the log yet
	timer    *time.Timer       // runs while consumers are expected
}

// noShow is the time after which a woken consumer counts as gone, and the next consumer is woken.
const noShow = 250 * time.Millisecond

// wake wakes as many consumers as the queue can serve. If the queue does not exist, it wakes all of them.
func (s *Store) wake(name string) {
	l := s.lobbies[name]
	if l == nil {
		return
	}
	q, exists := s.state.resources[name].(*queue)
	for l.waiting.len > 0 && (!exists || l.expected < q.available()) {
		next := l.waiting.first()
		deleteSorted(&l.waiting, next.rank)
		next.value.woken = true
		l.expected++
		s.news.Changed(next.value.newsKey())
	}
	if !exists || q.available() == 0 {
		l.expected = 0
	}
	switch {
	case l.expected > 0 && l.timer == nil:
		l.timer = time.AfterFunc(noShow, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			l.expected, l.timer = 0, nil
			s.wake(name)
		})
	case l.expected == 0 && l.timer != nil:
		l.timer.Stop()
		l.timer = nil
	}
	if l.expected+l.waiting.len == 0 {
		delete(s.lobbies, name)
	}
}

// arrived notes that a woken consumer has sent its Take, or has given up.
func (s *Store) arrived(name string) {
	if l := s.lobbies[name]; l != nil {
		l.expected = max(l.expected-1, 0)
	}
}
