package consensus

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
)

// intake passes calls from their goroutines to the goroutines of a Driver. It is safe for concurrent use.
//
// Invariant: a waiter is taken out once, so it gets at most one answer. After refuse no waiter enters, so failAll leaves none behind.
type intake struct {
	mu       sync.Mutex
	requests *requests[*waiter]
	refusal  error // why nothing is accepted any more; nil while calls are accepted
}

// waiter is a call that waits for an answer. Waiters are reused.
type waiter struct {
	answer chan Outcome  // holds one, so that answering never blocks; nil if nobody waits for an entry of the driver's own
	tick   bool          // such an entry, of which only one is proposed at a time
	began  time.Duration // the time of a caller's proposal, by meter.now

	inspect func(*Machine) error // for a read: runs in place of the query
}

// answered is an answer on its way to its waiter.
type answered struct {
	who     *waiter
	outcome Outcome
}

// admit returns an error unless a call of n bytes may wait. The caller holds in.mu.
func (in *intake) admit(n int) error {
	if in.refusal != nil {
		return in.refusal
	}
	return in.requests.room(n)
}

// propose adds a proposal to the batch, and reports whether it is the first call of that batch.
func (in *intake) propose(e *envelope, w *waiter, secret bool) (id uint64, first bool, err error) {
	in.mu.Lock() // no defer, because each proposal would pay for it
	first = in.requests.empty()
	err = in.admit(len(e.body) + maxHeader)
	switch {
	case err != nil:
	case secret && in.requests.preamble.canIsolate():
		id = in.proposeIsolated(e, w)
	default:
		id = in.requests.propose(e, w)
	}
	in.mu.Unlock()
	return id, first, err
}

// proposeIsolated begins an epoch before and after a proposal. The global source of random numbers is unpredictable.
func (in *intake) proposeIsolated(e *envelope, w *waiter) (id uint64) {
	q := in.requests
	q.propose(q.preamble.epoch(rand.Uint64()), new(waiter))
	id = q.propose(e, w)
	q.propose(q.preamble.epoch(rand.Uint64()), new(waiter))
	return id
}

// read is propose for a query.
func (in *intake) read(query []byte, w *waiter) (first bool, err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if err := in.admit(len(query)); err != nil {
		return false, err
	}
	first = in.requests.empty()
	in.requests.read(query, w)
	return first, nil
}

// hasReads reports whether the batch has a query.
func (in *intake) hasReads() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return len(in.requests.batch.reads) > 0
}

// readLocal is requests.readLocal.
func (in *intake) readLocal(query []byte, w *waiter) (id uint64, err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if err := in.admit(len(query)); err != nil {
		return 0, err
	}
	return in.requests.readLocal(query, w), nil
}

// take returns the stamped batch with its preamble. It uses the slices of done again.
func (in *intake) take(now time.Time, wall int64, done batch[*waiter], applied *progress, members *fit) batch[*waiter] {
	q := in.requests
	in.mu.Lock()
	defer in.mu.Unlock()
	if q.onlyReads() {
		// Reads wait for no disk. A busy node would therefore serve them one by one, with a round of its goroutines for
		// each. Callers that are about to ask go first.
		in.mu.Unlock()
		runtime.Gosched()
		in.mu.Lock()
	}
	q.clock.See(now, applied.clock.Load())
	allKnowLimits := q.preamble.upgraded || members.allCurrent()
	// A member of an older release would keep the limits of its Config, and could refuse a write that the others accept.
	if allKnowLimits && !applied.used.Load() {
		q.beginWithLimits(new(waiter))
	}
	if q.needsEpoch() {
		q.beginEpoch(rand.Uint64(), new(waiter))
	}
	return q.take(now, wall, done)
}

// answered takes out the waiters of some outcomes, and appends them to a list.
func (in *intake) answered(list []answered, outcomes []Outcome) []answered {
	in.mu.Lock()
	defer in.mu.Unlock()
	for i := range outcomes {
		who, waits := in.requests.answered(outcomes[i].ID)
		if waits {
			list = append(list, answered{who, outcomes[i]})
		}
	}
	return list
}

func (in *intake) answeredRead(id uint64) []read[*waiter] {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.requests.answeredRead(id)
}

// rejected takes out the proposer or the readers of an id. The proposer is nil if none waits.
func (in *intake) rejected(id uint64) (proposer *waiter, reads []read[*waiter]) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.requests.preamble.rejected(id)
	proposer, _ = in.requests.answered(id)
	return proposer, in.requests.answeredRead(id)
}

// abandon is requests.abandon. After a wrong false in handed, a command could be applied twice; see requests.mayBeApplied.
func (in *intake) abandon(id uint64) (waited, handed bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.requests.abandon(id)
}

// refuse makes all later calls fail. The first cause stays.
func (in *intake) refuse(cause error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.refusal == nil {
		in.refusal = cause
	}
}

// failAll gives all waiting calls the cause of refuse.
func (in *intake) failAll() {
	in.mu.Lock()
	defer in.mu.Unlock()
	unknown := fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, in.refusal)
	in.requests.clear(func(who *waiter, handed bool) {
		switch {
		case who.answer == nil:
		// The other nodes may still commit the entry. After a plain error the caller would repeat the command, which could be applied twice.
		case handed:
			who.answer <- Outcome{Err: unknown}
		default:
			who.answer <- Outcome{Err: in.refusal}
		}
	}, func(who *waiter) { who.answer <- Outcome{Err: in.refusal} })
}

func (in *intake) observe(event any) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.requests.preamble.observe(event)
}

func (in *intake) setLimits(command []byte) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.requests.preamble.setLimits(command)
}

// readClock returns the log's clock.
func (in *intake) readClock(wall int64) int64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.requests.clock.Read(time.Now(), wall)
}

// leaderState notes the stamp of the last applied entry. It returns the log's clock, and whether all members are upgraded.
// After a wrong true, an older member would get limits that it ignores, and would diverge.
func (in *intake) leaderState(now time.Time, wall, applied int64) (clock int64, upgraded bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.requests.clock.See(now, applied)
	return in.requests.clock.Read(now, wall), in.requests.preamble.upgraded
}

// backlog measures the waiting calls, and the age of the oldest proposal of a caller.
func (in *intake) backlog(m *meter) (count, bytes int, oldest time.Duration) {
	in.mu.Lock()
	defer in.mu.Unlock()
	now := m.now()
	for _, s := range in.requests.slots {
		if s.id != 0 && s.waiting && s.who.answer != nil {
			oldest = max(oldest, now-s.who.began)
		}
	}
	return in.requests.count, in.requests.bytes, oldest
}
