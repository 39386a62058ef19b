package consensus

import (
	"bytes"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
)

// desk holds the calls that wait for an answer; W is the type of a waiter. It also gathers the next batch: all requests
// since the last batch was handed to the core. The driver and the simulator share it. It is as deterministic as its
// calls.
//
// Invariant: the id of a pending proposal is found in slots[id mod len(slots)].
type desk[W any] struct {
	maxCount int
	maxBytes int

	slots  []slot[W] // a power of two, at most half of it used
	lastID uint64
	handed uint64 // the ids up to this one have been handed to the core
	count  int    // the number of proposals and reads that wait
	bytes  int    // their size

	batch batch[W]
	reads map[uint64][]read[W] // by the id of the core's read that serves them

	clock     replica.Clock
	upgraded  bool   // every member knows kindEpoch
	unanimous bool   // the same in a Byzantine group, whose epochs must be aligned
	epochID   uint64 // the id of the proposal that began this node's epoch; 0 if there is none, or it was rejected
	limits    []byte // the command with the limits of the state machine, or nil
	limitsID  uint64 // as epochID, for that command
}

type slot[W any] struct {
	id      uint64 // 0 if free
	bytes   int
	waiting bool // false once the caller has given up
	who     W
}

// batch is the set of requests that the core gets at one time. Its envelopes are in one buffer, which is never reused.
type batch[W any] struct {
	buf       []byte
	proposals []proposal
	reads     []read[W]
	readID    uint64
}

type proposal struct {
	id         uint64
	begin, end int // the bounds of the envelope in buf
}

type read[W any] struct {
	who   W
	query []byte
}

func newDesk[W any](maxCount, maxBytes int) *desk[W] {
	return &desk[W]{
		maxCount: maxCount,
		maxBytes: maxBytes,
		slots:    make([]slot[W], 64),
		reads:    make(map[uint64][]read[W]),
	}
}

// room reports whether one more that brings so many bytes may wait. One alone always may.
func (d *desk[W]) room(n int) error {
	if d.count > 0 && (d.count >= d.maxCount || d.bytes+n > d.maxBytes) {
		return fmt.Errorf("%w: %d proposals and reads of %d bytes wait", coterie.ErrOverloaded, d.count, d.bytes)
	}
	return nil
}

// empty reports whether nothing has been asked since the last take.
func (d *desk[W]) empty() bool { return len(d.batch.proposals) == 0 && len(d.batch.reads) == 0 }

// onlyReads reports whether there is nothing but reads to take.
func (d *desk[W]) onlyReads() bool { return len(d.batch.proposals) == 0 && len(d.batch.reads) > 0 }

// propose adds a proposal to the batch.
func (d *desk[W]) propose(e *envelope, who W) (id uint64) {
	id = d.newID()
	begin := len(d.batch.buf)
	d.batch.buf = e.append(d.batch.buf)
	n := len(d.batch.buf) - begin
	*d.slot(id) = slot[W]{id: id, bytes: n, waiting: true, who: who}
	d.count++
	d.bytes += n
	d.batch.proposals = append(d.batch.proposals, proposal{id, begin, len(d.batch.buf)})
	return id
}

// needsEpoch reports whether an epoch must begin before the batch. Each incarnation of a node begins an epoch before
// anything else that it proposes. An epoch is random, and ids rest on it. After a restore from a backup the new ids
// therefore differ from the ids that the cluster had given since the backup.
func (d *desk[W]) needsEpoch() bool {
	return (d.upgraded || d.unanimous) && d.epochID == 0 && len(d.batch.proposals) > 0
}

// beginEpoch puts an epoch before the batch.
func (d *desk[W]) beginEpoch(random uint64, who W) {
	epoch := epochOf(random)
	if d.unanimous {
		epoch = replica.AlignedEpoch(random)
	}
	d.epochID = d.propose(&envelope{kind: kindEpoch, epoch: epoch}, who)
	d.lastToFront()
}

// beginWithLimits puts the limits before the first batch of a new cluster. The runtime proposes them too, but only after some
// round trips. Each replica would decide the commands before them by its own Config.
func (d *desk[W]) beginWithLimits(who W) {
	if d.limits == nil || d.limitsID != 0 || len(d.batch.proposals) == 0 {
		return
	}
	first := d.batch.proposals[0]
	if e, _ := decode(d.batch.buf[first.begin:first.end]); e.kind == kindPlain && bytes.Equal(e.body, d.limits) {
		d.limitsID = first.id
		return
	}
	d.limitsID = d.propose(ownEnvelope(d.limits), who)
	d.lastToFront()
}

func (d *desk[W]) lastToFront() {
	last := len(d.batch.proposals) - 1
	first := d.batch.proposals[last]
	copy(d.batch.proposals[1:], d.batch.proposals[:last])
	d.batch.proposals[0] = first
}

// epochOf leaves room for the index of every later entry, and is never 0.
func epochOf(random uint64) uint64 { return random>>1 | 1 }

// rejected notes that the core has rejected a proposal.
func (d *desk[W]) rejected(id uint64) {
	if id == d.epochID {
		d.epochID = 0
	}
	if id == d.limitsID {
		d.limitsID = 0
	}
}

// read adds a query to the batch.
func (d *desk[W]) read(query []byte, who W) {
	begin := len(d.batch.buf)
	d.batch.buf = append(d.batch.buf, query...)
	d.count++
	d.bytes += len(query)
	d.batch.reads = append(d.batch.reads, read[W]{who, d.batch.buf[begin:len(d.batch.buf):len(d.batch.buf)]})
}

// take stamps the batch and starts the next one, with the slices of a batch that is done with.
func (d *desk[W]) take(now time.Time, wall int64, done batch[W]) batch[W] {
	stamp := d.clock.Stamp(now, wall)
	taken := d.batch
	clear(done.proposals)
	// A buffer of the last one's size saves its growth, unless that was a burst.
	d.batch = batch[W]{buf: make([]byte, 0, min(len(taken.buf), maxBufferHint)), proposals: done.proposals[:0]}
	kept := taken.proposals[:0]
	for _, p := range taken.proposals {
		s := d.slot(p.id)
		if !s.waiting {
			d.free(s) // withdrawn before it was handed over
			continue
		}
		setStamp(taken.buf[p.begin:p.end], stamp)
		kept = append(kept, p)
	}
	taken.proposals = kept
	if len(taken.reads) > 0 {
		taken.readID = d.newID()
		d.reads[taken.readID] = taken.reads
	}
	d.handed = d.lastID
	return taken
}

const maxBufferHint = 64 << 10

// answered removes the waiter of the proposal and returns it. ok is false if there is none.
func (d *desk[W]) answered(id uint64) (who W, ok bool) {
	s := d.slot(id)
	if s.id != id || id == 0 {
		return who, false
	}
	who, ok = s.who, s.waiting
	d.free(s)
	return who, ok
}

// abandon notes that no call waits for the proposal any more. waited is false if it has been answered. A proposal that
// was not handed to the core yet never will be.
func (d *desk[W]) abandon(id uint64) (waited, handed bool) {
	s := d.slot(id)
	if s.id != id || !s.waiting {
		return false, true
	}
	var none W
	s.who, s.waiting = none, false
	return true, id <= d.handed
}

// answeredRead takes out the reads that the core's read serves.
func (d *desk[W]) answeredRead(id uint64) []read[W] {
	reads := d.reads[id]
	delete(d.reads, id)
	d.release(reads)
	return reads
}

func (d *desk[W]) release(reads []read[W]) {
	d.count -= len(reads)
	for i := range reads {
		d.bytes -= len(reads[i].query)
	}
}

// clear removes all waiting calls.
func (d *desk[W]) clear(proposer func(who W, handed bool), reader func(who W)) {
	for i := range d.slots {
		if s := &d.slots[i]; s.id != 0 {
			if s.waiting {
				proposer(s.who, s.id <= d.handed)
			}
			d.free(s)
		}
	}
	for _, r := range d.batch.reads {
		reader(r.who)
	}
	d.release(d.batch.reads)
	for id := range d.reads {
		for _, r := range d.answeredRead(id) {
			reader(r.who)
		}
	}
	d.batch = batch[W]{}
}

func (d *desk[W]) free(s *slot[W]) {
	d.count--
	d.bytes -= s.bytes
	*s = slot[W]{}
}

func (d *desk[W]) slot(id uint64) *slot[W] { return &d.slots[id&uint64(len(d.slots)-1)] }

// newID returns the next id whose slot is free.
func (d *desk[W]) newID() uint64 {
	if 2*d.count >= len(d.slots) {
		d.grow()
	}
	for {
		d.lastID++
		if d.slot(d.lastID).id == 0 {
			return d.lastID
		}
	}
}

func (d *desk[W]) grow() {
	old := d.slots
	d.slots = make([]slot[W], 2*len(old))
	for i := range old {
		if id := old[i].id; id != 0 {
			*d.slot(id) = old[i]
		}
	}
}
