package leaderless

import "time"

// operations are the requests that a node has in progress.
//   - An operation is in byNumber from start until close. It is in byID while its client waits.
//   - It has one entry in due, except while runDue handles it. The entry may outlast the operation.
//   - Its memory is used again only after it has left due and minting.
type operations struct {
	last     uint64 // the number of the newest operation
	byNumber map[uint64]*op
	byID     map[uint64]*op
	due      []due // in order of time
	minting  []*op // writes that wait for another node to assign their versions, in order of their numbers
	idle     []*op // finished operations, kept for their memory
}

// due is when an operation is looked at again.
type due struct {
	at time.Time
	op *op
}

// maxIdle bounds the operations that are kept for their memory.
const maxIdle = 1024

// alloc returns a client's operation, in the memory of a finished operation.
func (s *operations) alloc(kind opKind, id uint64, key string, q Quorum) *op {
	var o *op
	if last := len(s.idle) - 1; last >= 0 {
		o, s.idle[last], s.idle = s.idle[last], nil, s.idle[:last]
	} else {
		o = &op{}
	}
	o.kind, o.id, o.key, o.q = kind, id, key, q
	return o
}

// start gives an operation its number.
func (s *operations) start(now time.Time, o *op) {
	s.last++
	o.number, o.started, o.moved = s.last, now, now
	s.byNumber[o.number] = o
}

// schedule has an operation looked at again. Calls must come in the order of their times.
func (s *operations) schedule(at time.Time, o *op) { s.due = append(s.due, due{at, o}) }

// popDue takes out the first operation that is due. It returns nil if there is none.
func (s *operations) popDue(now time.Time) *op {
	if len(s.due) == 0 || s.due[0].at.After(now) {
		return nil
	}
	return s.pop()
}

func (s *operations) pop() *op {
	o := s.due[0].op
	s.due[0] = due{}
	s.due = s.due[1:]
	return o
}

// stopWaiting notes that the client waits no longer. The operation may go on.
func (s *operations) stopWaiting(o *op) {
	o.told = true
	delete(s.byID, o.id)
}

// close ends an operation.
func (s *operations) close(o *op) {
	o.over = true
	o.withdraw()
	delete(s.byNumber, o.number)
	if !o.told && o.kind <= opDelete {
		delete(s.byID, o.id)
	}
}

// retire takes back a finished operation once it has left due. Only minting may still refer to a client's operation then.
func (s *operations) retire(o *op) {
	if o.kind > opDelete || o.minting || len(s.idle) == maxIdle {
		return
	}
	clear(o.replies)
	*o = op{replies: o.replies[:0]}
	s.idle = append(s.idle, o)
}

// retireDone takes back the operations that are over, up to the first that is not.
func (s *operations) retireDone() {
	for len(s.due) > 0 && s.due[0].op.over {
		s.retire(s.pop())
	}
}

// awaitMint notes that a write needs its version from another node.
func (s *operations) awaitMint(o *op) {
	o.minting = true
	s.minting = append(s.minting, o)
}

// lowestMint returns the number of the first write that still needs a version.
func (s *operations) lowestMint() uint64 {
	for len(s.minting) > 0 && (s.minting[0].minted || s.minting[0].over) {
		s.minting[0].minting = false
		s.minting[0] = nil
		s.minting = s.minting[1:]
	}
	if len(s.minting) == 0 {
		return s.last
	}
	return s.minting[0].number
}
