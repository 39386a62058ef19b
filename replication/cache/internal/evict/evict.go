// Package evict decides which entries leave a cache: by a replacement policy, and by time. It is deterministic, so a
// coterie.Core can use it. Nothing here is safe for concurrent use.
package evict

// Node is one entry. It holds the links of its Policy and of its Expiry, so that an entry is one allocation.
type Node[T any] struct {
	Item   T
	Hash   uint32 // the hash of the key
	Weight uint32 // the share of the capacity, at least 1
	Absent bool   // the entry says that its key has no value

	queue      uint8  // index in Policy.queues
	uses       uint16 // for S3-FIFO and SIEVE; for W-TinyLFU the time of the last request
	timer      int32  // position in the Expiry plus 1; 0 is none
	prev, next *Node[T]
}

// queue is a circular list of nodes.
type queue[T any] struct {
	oldest *Node[T]
	weight int64
}

// queues are the lists of one Policy. Each algorithm gives the indexes its own meaning.
type queues[T any] [absentQueue + 1]queue[T]

const absentQueue = 255

// push makes n the newest node of a queue.
func (qs *queues[T]) push(index uint8, n *Node[T]) {
	q := &qs[index]
	n.queue = index
	q.weight += int64(n.Weight)
	if q.oldest == nil {
		q.oldest, n.prev, n.next = n, n, n
		return
	}
	n.prev, n.next = q.oldest.prev, q.oldest
	n.prev.next, n.next.prev = n, n
}

func (qs *queues[T]) unlink(n *Node[T]) {
	q := &qs[n.queue]
	q.weight -= int64(n.Weight)
	if n.next == n {
		q.oldest = nil
	} else if q.oldest == n {
		q.oldest = n.next
	}
	n.prev.next, n.next.prev = n.next, n.prev
	n.prev, n.next = nil, nil
}

func (qs *queues[T]) move(index uint8, n *Node[T]) {
	qs.unlink(n)
	qs.push(index, n)
}

// algorithm is one replacement policy.
type algorithm[T any] interface {
	// insert puts a new node into a queue. It calls Policy.makeRoom first.
	insert(n *Node[T])
	// touch records a hit.
	touch(n *Node[T])
	// victim chooses the node that makes room for the incoming weight. At least one node exists.
	victim(incoming int64) *Node[T]
}

// Policy keeps the weight of its nodes within a capacity. Absent nodes get at most a tenth of it.
type Policy[T any] struct {
	queues[T]
	algorithm        algorithm[T]
	capacity, weight int64
	count            int
	evicted          func(*Node[T])
}

// New returns the policy of the given name, or nil for an unknown name. The policy calls evicted after it has removed a
// node by itself. That function may call Remove.
func New[T any](name string, capacity int64, evicted func(*Node[T])) *Policy[T] {
	p := &Policy[T]{capacity: capacity, evicted: evicted}
	switch name {
	case "w-tinylfu":
		p.algorithm = newTinyLFU(p)
	case "lru":
		p.algorithm = lru[T]{fifo[T]{p}}
	case "lfu":
		p.algorithm = lfu[T]{fifo[T]{p}}
	case "fifo":
		p.algorithm = fifo[T]{p}
	case "random":
		p.algorithm = &random[T]{fifo: fifo[T]{p}, positions: map[*Node[T]]int{}}
	case "arc":
		p.algorithm = &arc[T]{policy: p}
	case "s3-fifo":
		p.algorithm = &s3FIFO[T]{policy: p}
	case "sieve":
		p.algorithm = &sieve[T]{policy: p}
	default:
		return nil
	}
	return p
}

// Weight returns the sum of all weights.
func (p *Policy[T]) Weight() int64 { return p.weight }

// Fits reports whether a node of this weight may be added.
func (p *Policy[T]) Fits(weight int64, absent bool) bool {
	return weight < 1<<32 && weight <= p.capacity && (!absent || weight <= p.capacity/10)
}

// Admits reports whether a loaded value that fits is worth the nodes that it would displace. A rejection counts as a request
// of the key. Only W-TinyLFU rejects values, and only values of over a hundredth of the capacity and twice the mean weight.
func (p *Policy[T]) Admits(hash uint32, weight int64) bool {
	t, judges := p.algorithm.(*tinyLFU[T])
	return !judges || t.admits(hash, weight)
}

// Add adds a node that fits, and evicts other nodes for it.
func (p *Policy[T]) Add(n *Node[T]) {
	if n.Absent {
		p.TrimAbsent(p.capacity/10 - int64(n.Weight))
		p.makeRoom(int64(n.Weight))
		p.push(absentQueue, n)
	} else {
		p.algorithm.insert(n)
	}
	p.weight += int64(n.Weight)
	p.count++
}

// Replace gives n the rank of old, and counts a hit. If n is heavier and the cache is full, n enters as a new node.
func (p *Policy[T]) Replace(old, n *Node[T]) {
	growth := int64(n.Weight) - int64(old.Weight)
	if _, unranked := p.algorithm.(*random[T]); unranked || old.Absent || n.Absent || growth > p.capacity-p.weight {
		p.Remove(old)
		p.Add(n)
		return
	}
	n.queue, n.uses, n.prev, n.next = old.queue, old.uses, old, old.next
	n.prev.next, n.next.prev = n, n
	p.queues[n.queue].weight += int64(n.Weight)
	p.unlink(old)
	p.weight += growth
	p.Touch(n)
}

// Touch records a hit. It ignores a node that has left.
func (p *Policy[T]) Touch(n *Node[T]) {
	switch {
	case n.next == nil:
	case n.Absent:
		p.move(absentQueue, n)
	default:
		p.algorithm.touch(n)
	}
}

// Remove removes a node. It ignores a node that has left.
func (p *Policy[T]) Remove(n *Node[T]) {
	if n.next == nil {
		return
	}
	if r, ok := p.algorithm.(*random[T]); ok && !n.Absent {
		r.remove(n)
	}
	p.unlink(n)
	p.weight -= int64(n.Weight)
	p.count--
}

// TrimAbsent evicts absent nodes until they weigh at most limit.
func (p *Policy[T]) TrimAbsent(limit int64) {
	for p.queues[absentQueue].weight > limit {
		p.evict(p.queues[absentQueue].oldest)
	}
}

func (p *Policy[T]) makeRoom(incoming int64) {
	for incoming > p.capacity-p.weight {
		if absent := &p.queues[absentQueue]; absent.weight == p.weight {
			p.evict(absent.oldest)
		} else {
			p.evict(p.algorithm.victim(incoming))
		}
	}
}

func (p *Policy[T]) evict(n *Node[T]) {
	p.Remove(n)
	p.evicted(n)
}
