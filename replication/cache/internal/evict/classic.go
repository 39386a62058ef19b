package evict

import "math/rand/v2"

// fifo evicts the oldest node.
type fifo[T any] struct{ policy *Policy[T] }

func (f fifo[T]) insert(n *Node[T]) {
	f.policy.makeRoom(int64(n.Weight))
	f.policy.push(0, n)
}

func (fifo[T]) touch(*Node[T]) {}

func (f fifo[T]) victim(int64) *Node[T] { return f.policy.queues[0].oldest }

// lru evicts the least recently used node.
type lru[T any] struct{ fifo[T] }

func (l lru[T]) touch(n *Node[T]) { l.policy.move(0, n) }

// lfu evicts the least frequently used node. The index of a queue is the number of hits, up to 254.
type lfu[T any] struct{ fifo[T] }

func (l lfu[T]) touch(n *Node[T]) { l.policy.move(min(n.queue+1, absentQueue-1), n) }

func (l lfu[T]) victim(int64) *Node[T] {
	hits := 0
	for l.policy.queues[hits].oldest == nil {
		hits++
	}
	return l.policy.queues[hits].oldest
}

// random evicts each node with the same probability.
type random[T any] struct {
	fifo[T]
	nodes     []*Node[T]
	positions map[*Node[T]]int
	source    rand.PCG
}

func (r *random[T]) insert(n *Node[T]) {
	r.fifo.insert(n)
	r.positions[n] = len(r.nodes)
	r.nodes = append(r.nodes, n)
}

func (r *random[T]) remove(n *Node[T]) {
	i, last := r.positions[n], len(r.nodes)-1
	r.nodes[i] = r.nodes[last]
	r.positions[r.nodes[i]] = i
	r.nodes[last] = nil
	r.nodes = r.nodes[:last]
	delete(r.positions, n)
}

func (r *random[T]) victim(int64) *Node[T] { return r.nodes[r.source.Uint64()%uint64(len(r.nodes))] }

// sieve is SIEVE. A hand moves from old to new nodes, and evicts the first node without a hit since its last pass.
// One queue holds the nodes ahead of the hand, and the other queue the nodes behind it.
type sieve[T any] struct {
	policy *Policy[T]
	ahead  uint8
}

func (s *sieve[T]) insert(n *Node[T]) {
	s.policy.makeRoom(int64(n.Weight))
	s.wrap()
	s.policy.push(s.ahead, n)
}

// wrap returns the hand to the oldest node after it has passed the newest node.
func (s *sieve[T]) wrap() {
	if s.policy.queues[s.ahead].oldest == nil {
		s.ahead ^= 1
	}
}

func (*sieve[T]) touch(n *Node[T]) { n.uses = 1 }

func (s *sieve[T]) victim(int64) *Node[T] {
	for {
		s.wrap()
		n := s.policy.queues[s.ahead].oldest
		if n.uses == 0 {
			return n
		}
		n.uses = 0
		s.policy.move(s.ahead^1, n)
	}
}
