package evict

// The queues of ARC (T1 and T2) and of S3-FIFO (small and main).
const (
	recent = iota
	frequent
)

// ghosts remembers the hashes and weights of evicted nodes, and the queue that each node left.
type ghosts struct {
	queues[struct{}]
	byHash map[uint32]*Node[struct{}]
}

func (g *ghosts) add(index uint8, hash, weight uint32) {
	if g.byHash == nil {
		g.byHash = map[uint32]*Node[struct{}]{}
	}
	g.take(hash)
	n := &Node[struct{}]{Hash: hash, Weight: weight}
	g.byHash[hash] = n
	g.push(index, n)
}

func (g *ghosts) take(hash uint32) (index uint8, found bool) {
	n := g.byHash[hash]
	if n == nil {
		return 0, false
	}
	delete(g.byHash, hash)
	g.unlink(n)
	return n.queue, true
}

func (g *ghosts) trim(index uint8, limit int64) {
	for g.queues[index].weight > max(limit, 0) {
		g.take(g.queues[index].oldest.Hash)
	}
}

// arc is the Adaptive Replacement Cache. A request for a ghost enlarges the queue that the ghost left.
type arc[T any] struct {
	policy      *Policy[T]
	ghosts      ghosts
	target      int64 // weight of the recent queue
	wasFrequent bool  // the incoming node was a ghost of the frequent queue
}

func (a *arc[T]) insert(n *Node[T]) {
	weight, to := int64(n.Weight), uint8(frequent)
	b1, b2 := a.ghosts.queues[recent].weight, a.ghosts.queues[frequent].weight
	from, found := a.ghosts.take(n.Hash)
	a.wasFrequent = found && from == frequent
	switch {
	case !found:
		to = recent
	case from == recent:
		a.target = min(a.policy.capacity, a.target+weight*max(1, b2/b1))
	default:
		a.target = max(0, a.target-weight*max(1, b1/b2))
	}
	a.policy.makeRoom(weight)
	a.policy.push(to, n)
	a.ghosts.trim(recent, a.policy.capacity-a.policy.queues[recent].weight)
	a.ghosts.trim(frequent, a.policy.capacity-a.ghosts.queues[recent].weight)
}

func (a *arc[T]) touch(n *Node[T]) { a.policy.move(frequent, n) }

func (a *arc[T]) victim(int64) *Node[T] {
	n, t1 := a.policy.queues[frequent].oldest, a.policy.queues[recent]
	if n == nil || t1.weight > a.target || t1.weight > 0 && t1.weight == a.target && a.wasFrequent {
		n = t1.oldest
	}
	a.ghosts.add(n.queue, n.Hash, n.Weight)
	return n
}

// s3FIFO is S3-FIFO. A small queue filters out the nodes without hits. The main queue reinserts nodes with hits.
type s3FIFO[T any] struct {
	policy *Policy[T]
	ghosts ghosts
}

func (s *s3FIFO[T]) insert(n *Node[T]) {
	to := uint8(recent)
	if _, found := s.ghosts.take(n.Hash); found {
		to = frequent
	}
	s.policy.makeRoom(int64(n.Weight))
	s.policy.push(to, n)
}

func (*s3FIFO[T]) touch(n *Node[T]) { n.uses = min(n.uses+1, 3) }

func (s *s3FIFO[T]) victim(int64) *Node[T] {
	for s.policy.queues[recent].weight >= max(1, s.policy.capacity/10) || s.policy.queues[frequent].oldest == nil {
		n := s.policy.queues[recent].oldest
		if n.uses == 0 {
			s.ghosts.add(recent, n.Hash, n.Weight)
			s.ghosts.trim(recent, s.policy.capacity-s.policy.capacity/10)
			return n
		}
		n.uses = 0
		s.policy.move(frequent, n)
	}
	for {
		n := s.policy.queues[frequent].oldest
		if n.uses == 0 {
			return n
		}
		n.uses--
		s.policy.move(frequent, n)
	}
}
