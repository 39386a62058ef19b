package mq

// A gap may be an outage, or a leap of a wrong clock. A message whose TTL ends in a gap must not be delivered in the first case,
// and must not be lost in the second. So the queue hides it until its TTL has ended without the gaps.
//
// A hidden message blocks neither its key nor its ID. It takes space of the store, but no space of its queue.

// discard deletes or hides a message whose TTL has ended. It follows remove or unhide.
func (q *queue) discard(id uint64, m content, p progress) {
	p.until = q.state.deletion(&p)
	if p.until <= q.state.now {
		q.expired++
		return
	}
	q.hide(id, newItem(m, p))
}

// hide keeps a message until progress.until.
func (q *queue) hide(id uint64, it item) {
	q.state.touch(q)
	putSorted(&q.hidden, rank{major: id}, it)
	putSorted(&q.timers, rank{it.until, id}, struct{}{})
	q.hiddenBytes += it.content.size()
	q.grow(0, q.hiddenCharge(it))
}

// unhide takes a hidden message out. The caller then discards it, or lets it return.
func (q *queue) unhide(id uint64) (content, progress) {
	q.state.touch(q)
	it := q.hidden.get(rank{major: id})
	deleteSorted(&q.hidden, rank{major: id})
	deleteSorted(&q.timers, rank{it.until, id})
	q.hiddenBytes -= it.content.size()
	q.grow(0, -q.hiddenCharge(it))
	return it.content, *it.progress
}

// hiddenCharge includes the indexes, so that the store does not grow when the message returns.
func (q *queue) hiddenCharge(it item) int64 {
	key, name := it.content.names()
	return it.content.size() + it.reasonBytes() + q.indexBytes(len(key), len(name))
}

// reveal brings back the hidden messages whose TTL has not ended after all.
func (q *queue) reveal() {
	hidden := q.hidden.freeze()
	for pair := range hidden.from(rank{}) {
		if p := *pair.value.progress; !q.state.lapsed(&p) {
			m, _ := q.unhide(pair.major)
			q.readmit(pair.major, m, p)
		}
	}
}

// readmit gives a message its previous place. If a later message of its key is in flight, it goes to the end of the queue,
// because an InOrder queue must not hand out two messages of one key.
func (q *queue) readmit(id uint64, m content, p progress) {
	key, _ := m.names()
	head := q.oldestOf(q.keys.get(string(key))) // 0 unless the queue is InOrder
	if head > id && q.item(head).phase == inFlight {
		id = q.state.stamp()
	}
	q.register(id, m)
	q.offer(id, m, p)
	if head > id && q.item(head).phase == ready {
		q.release(head) // it is blocked now
	}
}
