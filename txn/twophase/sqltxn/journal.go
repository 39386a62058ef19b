package sqltxn

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/txn"
)

// A record is: format | kind | fields.
const format = 1

const (
	kindCheckpoint = iota + 1 // identity (8) | horizon | reserved | starts | commits
	kindReserve               // reserved
	kindCommit                // number
)

const (
	reservation     = 256  // numbers for one record of kindReserve
	keptGaps        = 4096 // the aborts and starts that the journal remembers beyond the unsettled transactions
	checkpointAfter = 1 << 14
)

// recordLog is the part of a wal.Log that the journal needs. Its methods are safe for concurrent use.
type recordLog interface {
	Replay(func(record []byte) error) error
	Append(records ...[]byte) error
	Keep(newest int) error
}

// journal numbers the transactions, and knows their outcomes. It records only commits (presumed abort).
//
// It does not forget a commit when the databases have confirmed it. A database may lose that commit, or a name may lead to the wrong
// server for a while, and the branch would then be taken for aborted. Consecutive commits are one run, so they cost no memory.
//
// An abort is presumed only for a number from horizon through reserved, with the token of a start of this journal.
type journal struct {
	log      recordLog
	identity uint64
	writing  sync.RWMutex // a checkpoint excludes the commits, or it could drop a record that it lacks

	mu       sync.Mutex
	starts   []start // oldest first
	commits  clock.DotSet
	horizon  uint64
	last     uint64 // the number of the newest transaction
	reserved uint64
	active   map[uint64]bool // Run has not released them
	records  int             // since the checkpoint
	failure  error
}

// start is one Open. A copy of the directory goes on with the same numbers, but generates another token.
type start struct{ token, first uint64 }

func dot(number uint64) clock.Dot { return clock.Dot{Node: "n", Seq: number} }

const idFormat = "%016x-%d"

func openJournal(log recordLog) (*journal, error) {
	j := &journal{log: log, identity: rand.Uint64(), horizon: 1, active: map[uint64]bool{}}
	if err := log.Replay(j.replay); err != nil {
		return nil, err
	}
	j.last = j.reserved
	j.starts = append(j.starts, start{rand.Uint64(), j.last + 1})
	return j, j.checkpoint(0)
}

func (j *journal) replay(record []byte) error {
	r := wire.NewReader(record)
	if _, err := r.Format(format, "sqltxn record"); err != nil {
		return err
	}
	switch kind := r.Byte(); kind {
	case kindCheckpoint:
		j.identity = r.Uint64()
		j.horizon = r.Uvarint()
		j.reserved = r.Uvarint()
		j.starts = make([]start, r.Count(9))
		for i := range j.starts {
			j.starts[i] = start{r.Uint64(), r.Uvarint()}
		}
		return cmp.Or(r.Err(), j.commits.UnmarshalBinary(r.Rest()))
	case kindReserve:
		j.reserved = r.Uvarint()
	case kindCommit:
		j.commits.Add(dot(r.Uvarint()))
	default:
		r.Fail("record kind %d", kind)
	}
	return r.Done()
}

// begin numbers a transaction. Its outcome is unknown until release.
func (j *journal) begin() (number uint64, id txn.ID, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.failure == nil && j.last == j.reserved {
		j.reserved += reservation
		j.records++
		j.failure = j.log.Append(wire.AppendUvarint([]byte{format, kindReserve}, j.reserved))
	}
	if j.failure != nil {
		return 0, "", fmt.Errorf("the journal has failed; close the Coordinator, and open it again: %w", j.failure)
	}
	j.last++
	j.active[j.last] = true
	return j.last, txn.ID(fmt.Sprintf(idFormat, j.starts[len(j.starts)-1].token, j.last)), nil
}

// commit makes the decision durable. After an error only the next start knows the outcome, so the caller must not release.
func (j *journal) commit(number uint64) error {
	j.writing.RLock()
	defer j.writing.RUnlock()
	err := j.log.Append(wire.AppendUvarint([]byte{format, kindCommit}, number))
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil {
		j.failure = err
		return err
	}
	j.commits.Add(dot(number))
	j.records++
	return nil
}

func (j *journal) release(number uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.active, number)
}

// outcome also reports whether the journal knows the outcome, or will know it.
func (j *journal) outcome(id txn.ID) (_ outcome, own bool) {
	var token, number uint64
	if _, err := fmt.Sscanf(string(id), idFormat, &token, &number); err != nil {
		return unknown, false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	i := slices.IndexFunc(j.starts, func(s start) bool { return s.token == token })
	switch {
	case i < 0, number < j.horizon, number > j.last:
		return unknown, false
	case i+1 < len(j.starts) && number >= j.starts[i+1].first: // that start went on after this directory was copied
		return unknown, false
	case j.active[number]:
		return unknown, true
	}
	return outcomeOf(j.commits.Contains(dot(number))), true
}

// firstActive returns a number below which all transactions have an outcome.
func (j *journal) firstActive() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	first := j.last + 1
	for number := range j.active {
		first = min(first, number)
	}
	return first
}

func (j *journal) checkpointDue() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.failure == nil && (j.records > checkpointAfter || len(j.starts) > 2*keptGaps)
}

// checkpoint replaces all records. No database has a branch with a number below settled.
func (j *journal) checkpoint(settled uint64) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.forget(settled, keptGaps)
	b := wire.AppendUint64([]byte{format, kindCheckpoint}, j.identity)
	b = wire.AppendUvarint(wire.AppendUvarint(b, j.horizon), j.reserved)
	b = wire.AppendUvarint(b, uint64(len(j.starts)))
	for _, s := range j.starts {
		b = wire.AppendUvarint(wire.AppendUint64(b, s.token), s.first)
	}
	b, _ = j.commits.AppendBinary(b) // it never fails
	j.records = 0
	if j.failure == nil {
		j.failure = j.log.Append(b)
	}
	if j.failure == nil {
		j.failure = j.log.Keep(1)
	}
	return j.failure
}

// forget moves the horizon, at most to settled, until only so many runs and starts are left.
func (j *journal) forget(settled uint64, keep int) {
	var firsts []uint64
	for first := range j.commits.Runs() {
		firsts = append(firsts, first.Seq)
	}
	if len(firsts) > keep {
		j.horizon = max(j.horizon, min(settled, firsts[len(firsts)-keep]))
	}
	if len(j.starts) > keep {
		j.horizon = max(j.horizon, min(settled, j.starts[len(j.starts)-keep].first))
	}
	if j.horizon > 1 {
		var old clock.DotSet
		old.AddRun(dot(1), j.horizon-1)
		j.commits.Subtract(old)
	}
	for len(j.starts) > 1 && j.starts[1].first <= j.horizon {
		j.starts = j.starts[1:]
	}
}
