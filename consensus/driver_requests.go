package consensus

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
)

// requests holds the calls that wait for a response. It also gathers the next batch: all requests
// since the last batch was handed to the core. The driver and the simulator share it. It is as deterministic as its calls.
//
// Invariant: the id of a pending proposal is found in slots[id mod len(slots)].
type requests struct {
	maxCount int
	maxBytes int

	slots  []slot // a power of two, at most half of it used
	lastID uint64
	handed uint64 // the ids up to this one have been handed to the core
	count  int    // the number of proposals and reads that wait
	bytes  int    // their size

	batch batch
	reads map[uint64][]read // by the id of the core's read that serves them

	clock    replica.Clock
	preamble preamble
}

type slot struct {
	id      uint64 // 0 if free
	bytes   int
	waiting bool // false once the caller has given up
	who     *waiter
}

// batch is the set of requests that the core gets at one time. Its envelopes are in one buffer. The core keeps
// that buffer forever, unless it emits replica.Copied.
type batch struct {
	buf       []byte
	queries   []byte // not in buf, because a read may wait for longer than the core needs the envelopes
	proposals []proposal
	reads     []read
	readID    uint64
}

func (b *batch) proposeTo(now time.Time, core Core) {
	for _, p := range b.proposals {
		core.Propose(now, p.id, b.buf[p.begin:p.end:p.end])
	}
}

type proposal struct {
	id         uint64
	begin, end int // the bounds of the envelope in buf
}

type read struct {
	who   *waiter
	query []byte
}

func newRequests(maxCount, maxBytes int) *requests {
	return &requests{
		maxCount: maxCount,
		maxBytes: maxBytes,
		slots:    make([]slot, 64),
		reads:    make(map[uint64][]read),
	}
}

// room returns an error unless a further call of n bytes may wait. A single call always may.
func (q *requests) room(n int) error {
	full := q.count >= q.maxCount || q.bytes+n > q.maxBytes
	if full && q.count > 0 {
		return fmt.Errorf("%w: %d proposals and reads are pending, with %d bytes", coterie.ErrOverloaded, q.count, q.bytes)
	}
	return nil
}

// empty reports whether nothing has been asked since the last take.
func (q *requests) empty() bool { return len(q.batch.proposals) == 0 && len(q.batch.reads) == 0 }

// onlyReads reports whether there is nothing but reads to take.
func (q *requests) onlyReads() bool { return len(q.batch.proposals) == 0 && len(q.batch.reads) > 0 }

// propose adds a proposal to the batch.
func (q *requests) propose(e *envelope, who *waiter) (id uint64) {
	id = q.newID()
	begin := len(q.batch.buf)
	q.batch.buf = e.append(q.batch.buf)
	n := len(q.batch.buf) - begin
	*q.slot(id) = slot{id: id, bytes: n, waiting: true, who: who}
	q.count++
	q.bytes += n
	q.batch.proposals = append(q.batch.proposals, proposal{id, begin, len(q.batch.buf)})
	return id
}

// proposeFirst puts a proposal before the batch.
func (q *requests) proposeFirst(e *envelope, who *waiter) (id uint64) {
	id = q.propose(e, who)
	all := q.batch.proposals
	added := all[len(all)-1]
	copy(all[1:], all)
	all[0] = added
	return id
}

// needsEpoch reports whether beginEpoch must precede the next take.
// See preamble.needsEpoch for the failure.
func (q *requests) needsEpoch() bool { return q.preamble.needsEpoch() && len(q.batch.proposals) > 0 }

// beginEpoch puts an epoch before the batch.
func (q *requests) beginEpoch(random uint64, who *waiter) {
	id := q.proposeFirst(q.preamble.epoch(random), who)
	q.preamble.epochProposed(id)
}

// beginWithLimits puts the limits before the first batch of a new cluster.
// See preamble.needsLimits for the failure.
func (q *requests) beginWithLimits(who *waiter) {
	if !q.preamble.needsLimits() || len(q.batch.proposals) == 0 {
		return
	}
	first := q.batch.proposals[0]
	id := first.id
	if !q.preamble.isLimits(q.batch.buf[first.begin:first.end]) { // the runtime may have been faster
		id = q.proposeFirst(ownEnvelope(q.preamble.limits), who)
	}
	q.preamble.limitsProposed(id)
}

// read adds a query to the batch.
func (q *requests) read(query []byte, who *waiter) {
	begin := len(q.batch.queries)
	q.batch.queries = append(q.batch.queries, query...)
	q.count++
	q.bytes += len(query)
	q.batch.reads = append(q.batch.reads, read{who, slices.Clip(q.batch.queries[begin:])})
}

// readLocal adds a query that the core does not see. It returns the id for answeredRead.
func (q *requests) readLocal(query []byte, who *waiter) (id uint64) {
	id = q.newID()
	q.count++
	q.bytes += len(query)
	q.reads[id] = []read{{who, slices.Clone(query)}}
	return id
}

// take stamps the batch and starts the next one, with the slices of a batch that is done with.
func (q *requests) take(now time.Time, wall int64, done batch) batch {
	stamp := q.clock.Stamp(now, wall)
	taken := q.batch
	clear(done.proposals)
	q.batch = batch{buf: nextBuffer(taken.buf, done.buf), queries: nextBuffer(taken.queries, nil), proposals: done.proposals[:0]}
	kept := taken.proposals[:0]
	for _, p := range taken.proposals {
		s := q.slot(p.id)
		// The caller has got a plain error, and may repeat the command. If this proposal went on, the command could be applied twice.
		if !s.waiting {
			q.free(s) // withdrawn before it was handed over
			continue
		}
		setStamp(taken.buf[p.begin:p.end], stamp)
		kept = append(kept, p)
	}
	taken.proposals = kept
	// Each batch needs a read of its own. The index of an earlier read could lack a write that was acknowledged since.
	if len(taken.reads) > 0 {
		taken.readID = q.newID()
		q.reads[taken.readID] = taken.reads
	}
	q.handed = q.lastID
	return taken
}

// An idle node holds its next buffer, so these two bound what a burst leaves behind.
const (
	maxNewBuffer   = 64 << 10
	maxSpareBuffer = 4 << 20
)

// nextBuffer returns the empty buffer that follows the buffer last. That is spare, if there is one. Else a new buffer of the
// last one's size saves its growth.
func nextBuffer(last, spare []byte) []byte {
	if cap(spare) > 0 && cap(spare) <= maxSpareBuffer {
		return spare[:0]
	}
	return make([]byte, 0, min(len(last), maxNewBuffer))
}

// answered removes the waiter of the proposal and returns it. ok is false if there is none.
func (q *requests) answered(id uint64) (who *waiter, ok bool) {
	s := q.slot(id)
	// Ids share slots. A second response to an ended proposal would otherwise reach the caller of another command.
	if s.id != id || id == 0 {
		return nil, false
	}
	who = s.who
	ok = s.waiting
	q.free(s)
	return who, ok
}

// abandon notes that no call waits for the proposal any more. waited is false if it has been answered. A proposal that
// was not handed to the core yet never will be.
func (q *requests) abandon(id uint64) (waited, handed bool) {
	s := q.slot(id)
	// The proposal has its response, and the slot may belong to another call. Withdrawing that call would drop its command or its response.
	if s.id != id || !s.waiting {
		return false, true
	}
	s.who = nil
	s.waiting = false
	return true, q.mayBeApplied(id)
}

// mayBeApplied reports whether the core has got a proposal. A call that ends early must then report an unknown outcome.
//
// Suppose that a caller's context is done while its entry is being replicated. After a plain error the caller would propose the
// command again, and both entries could be applied.
func (q *requests) mayBeApplied(id uint64) bool { return id <= q.handed }

// answeredRead takes out the reads that the core's read serves.
func (q *requests) answeredRead(id uint64) []read {
	reads := q.reads[id]
	delete(q.reads, id)
	q.release(reads)
	return reads
}

func (q *requests) release(reads []read) {
	q.count -= len(reads)
	for i := range reads {
		q.bytes -= len(reads[i].query)
	}
}

// clear removes all waiting calls.
func (q *requests) clear(proposer func(who *waiter, handed bool), reader func(who *waiter)) {
	for i := range q.slots {
		if s := &q.slots[i]; s.id != 0 {
			if s.waiting {
				proposer(s.who, q.mayBeApplied(s.id))
			}
			q.free(s)
		}
	}
	for _, r := range q.batch.reads {
		reader(r.who)
	}
	q.release(q.batch.reads)
	for id := range q.reads {
		for _, r := range q.answeredRead(id) {
			reader(r.who)
		}
	}
	q.batch = batch{}
}

func (q *requests) free(s *slot) {
	q.count--
	q.bytes -= s.bytes
	*s = slot{}
}

func (q *requests) slot(id uint64) *slot { return &q.slots[id&uint64(len(q.slots)-1)] }

// newID returns the next id whose slot is free.
//
// A proposal in a used slot would overwrite the earlier waiter, which would never learn that its command was applied.
func (q *requests) newID() uint64 {
	if 2*q.count >= len(q.slots) {
		q.grow()
	}
	for {
		q.lastID++
		if q.slot(q.lastID).id == 0 {
			return q.lastID
		}
	}
}

func (q *requests) grow() {
	old := q.slots
	q.slots = make([]slot, 2*len(old))
	for i := range old {
		if id := old[i].id; id != 0 {
			*q.slot(id) = old[i]
		}
	}
}

// preamble decides which entries of the driver's own precede the proposals of its callers: an epoch, and the first limits.
//
// Invariant: each of the two is proposed once in an incarnation, and again only after the core has rejected it.
type preamble struct {
	upgraded  bool   // every member knows kindEpoch
	unanimous bool   // the same in a Byzantine group, whose epochs must be aligned
	epochID   uint64 // the id of the proposal that began this node's epoch; 0 if there is none, or it was rejected
	limits    []byte // the command with the limits of the state machine, or nil
	limitsID  uint64 // as epochID, for that command
}

// observe takes an [Upgraded] or a replica.Unanimous.
// Each permits epochs, without which two clients could share a session; see needsEpoch.
func (p *preamble) observe(event any) {
	switch event.(type) {
	case Upgraded:
		p.upgraded = true
	case replica.Unanimous:
		p.unanimous = true
	}
}

func (p *preamble) setLimits(command []byte) { p.limits = command }

// needsEpoch reports whether a random epoch must precede the next proposal.
//
// Suppose that a client has the session of entry 9, and all nodes return on copies that end at entry 8.
// Without a new epoch, another client could get the same id. The replicas would take its commands for retries of the first client.
func (p *preamble) needsEpoch() bool {
	// Only the Core knows whether every member can apply a kindEpoch; see Upgraded.
	allKnowEpochs := p.upgraded || p.unanimous
	return allKnowEpochs && p.epochID == 0
}

// needsLimits reports whether the limits must precede the first proposal of a new cluster. The runtime proposes them too, but
// only after some round trips.
//
// Suppose that a and b have different limits in their Configs, and that a write comes first. Then a could accept it while b rejects it.
func (p *preamble) needsLimits() bool { return p.limits != nil && p.limitsID == 0 }

// canIsolate reports whether an entry can get an epoch of its own, to keep its Unique secret.
//
// Suppose that a client learns the Unique of its own entry 7. Within one epoch it could add 1, and would have the secret of entry 8.
func (p *preamble) canIsolate() bool { return p.upgraded && !p.unanimous }

// epoch returns the entry that begins an epoch.
func (p *preamble) epoch(random uint64) *envelope {
	e := &envelope{kind: kindEpoch, epoch: epochOf(random)}
	// A Byzantine group takes only aligned epochs, or a faulty replica could make a Unique repeat; see replica.AlignedEpoch.
	if p.unanimous {
		e.epoch = replica.AlignedEpoch(random)
	}
	return e
}

// epochOf leaves room for the index of every later entry, and is never 0.
func epochOf(random uint64) uint64 { return random>>1 | 1 }

// isLimits reports whether an encoded envelope holds the limits.
// After a wrong true, a write would precede the limits, and the replicas could diverge; see needsLimits.
func (p *preamble) isLimits(encoded []byte) bool {
	e, _ := decode(encoded) // after an error the kind is 0
	return e.kind == kindPlain && bytes.Equal(e.body, p.limits)
}

func (p *preamble) epochProposed(id uint64) { p.epochID = id }

func (p *preamble) limitsProposed(id uint64) { p.limitsID = id }

// rejected notes that the core has rejected a proposal.
//
// A rejected epoch or limit must be proposed again. Otherwise later commands would run without it; see needsEpoch and needsLimits.
func (p *preamble) rejected(id uint64) {
	if id == p.epochID {
		p.epochID = 0
	}
	if id == p.limitsID {
		p.limitsID = 0
	}
}
