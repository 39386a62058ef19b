package lock

import (
	"cmp"
	"container/list"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// FenceConfig configures a Fence.
type FenceConfig struct {
	// Journal keeps the largest tokens across a restart of the resource. The Fence does not close it. Without a
	// Journal, the default, the Fence forgets them: after a restart a stale token passes until a newer one has arrived.
	Journal coterie.Journal
	// Retain is how long the Fence remembers a name after its last use. It must be longer than any pause of a holder,
	// because a stale token passes once its name was removed. Default 7 days.
	//
	// The journal has no times, so a restart counts as a use of each name. If the process restarts more often than Retain,
	// it forgets nothing.
	Retain time.Duration
}

const defaultRetain = 7 * 24 * time.Hour

// Fence guards a resource: it remembers the largest token that was used for each name and rejects smaller ones. A holder
// that has lost its lock without knowing it can therefore do no harm. A Fence belongs in the one process that writes the
// data, and every write must go through it.
//
// A Fence protects one process only. If two instances each have a Fence and write to one database, token 1 can overwrite
// token 3. For an SQL database, use [github.com/coterie-go/coterie/lock/sqllock.Client.Check] inside the transaction.
//
// All tokens of a name must come from one Locker, and from exclusive locks. Holders of a shared lock or of a semaphore
// hold it together, so a Fence would reject all but the newest. If they need fencing, give each slot a name of its own.
//
// Tokens that are checked at the same time share a write to the journal. A check of the token that is already the
// largest does not wait for the journal. Its methods are safe for concurrent use.
type Fence struct {
	retain time.Duration

	mu       sync.Mutex // guards the fields below
	journal  coterie.Journal
	names    map[string]*fenced
	byUse    list.List // the names, the least recently used first
	byRecord list.List // the names in the journal, by their newest records, the oldest first
	newest   uint64    // number of the newest record, from 1
	dropped  uint64    // how many of the first records the journal need not keep
	next     *flight   // the records that the journal gets next; nil if there are none
	writing  bool      // a goroutine writes to the journal
	failed   error
}

// fenced is one name at a Fence.
type fenced struct {
	name    string
	writing sync.Mutex // held by Guard while it writes
	guards  int        // calls of Guard that have the name
	seen    uint64     // the largest token that is durable
	coming  uint64     // the largest token that is being written to the journal
	flight  *flight    // the write that carries that token; nil if there is none
	record  uint64     // number of the newest record that has the name
	used    time.Time  // when a token was last accepted

	inByUse, inByRecord *list.Element // its places in the lists of the Fence; inByRecord is nil without a record
}

// flight is one batched write to the journal.
type flight struct {
	records [][]byte
	tokens  []savedToken
	keep    uint64        // number of the oldest record that is needed after it; 0 if that is not known
	last    uint64        // number of its last record
	done    chan struct{} // closed when it is over, with err
	err     error
}

// savedToken is a token of a flight. A newer token of its name may already wait for the next flight.
type savedToken struct {
	name  *fenced
	token uint64
}

// StaleError reports a rejected token. It matches [ErrStale].
type StaleError struct {
	Name  string
	Token uint64 // the rejected token
	Seen  uint64 // the larger token that was used before
}

// Error names the tokens.
func (e *StaleError) Error() string {
	return fmt.Sprintf("%v: %s, token %d after %d", ErrStale, e.Name, e.Token, e.Seen)
}

// Is reports whether target is ErrStale.
func (e *StaleError) Is(target error) bool { return target == ErrStale }

// NewFence returns a Fence with the tokens that its journal holds. Errors: a negative Retain, the journal's error, a
// [*coterie.FormatError], or an error for a record that no Fence wrote.
func NewFence(cfg FenceConfig) (*Fence, error) {
	if cfg.Retain < 0 {
		return nil, fmt.Errorf("lock: FenceConfig.Retain %v is negative", cfg.Retain)
	}
	f := &Fence{journal: cfg.Journal, retain: cfg.Retain, names: map[string]*fenced{}}
	if f.journal == nil {
		return f, nil
	}
	if err := f.journal.Replay(f.replay); err != nil {
		return nil, fmt.Errorf("lock: fence: %w", err)
	}
	return f, nil
}

// Check accepts a token if no larger one was used for the name, and from then on rejects all smaller ones. It always
// rejects the token 0. When Check returns nil, the token is durable. Errors: [*StaleError], or a journal error, after
// which every later call fails too.
//
// A newer token may pass between the return of Check and the caller's write. Use Guard, unless the write carries its
// token with it.
func (f *Fence) Check(name string, token uint64) error {
	f.mu.Lock()
	flight, err := f.accept(name, token)
	f.mu.Unlock()
	if flight == nil {
		return err
	}
	<-flight.done
	return flight.err
}

// accept returns the write that the caller must wait for, or nil. The caller holds mu.
func (f *Fence) accept(name string, token uint64) (*flight, error) {
	n := f.names[name]
	var seen uint64
	if n != nil {
		seen = max(n.seen, n.coming)
	}
	switch {
	case f.failed != nil:
		return nil, f.failed
	case token < seen || token == 0: // no holder ever gets 0, so the caller has no lock
		return nil, &StaleError{Name: name, Token: token, Seen: seen}
	case n == nil:
		n = f.name(name)
	}
	n.used = time.Now()
	f.byUse.MoveToBack(n.inByUse)
	if token > seen {
		f.forget(n.used)
		f.save(n, token)
	}
	return n.flight, nil
}

// Guard checks a token and, if the token is accepted, calls write. Calls for one name run one at a time, so no newer
// holder can write in between. Guard returns the error from [Fence.Check] or from write. The function write must not call
// Guard for the same name.
func (f *Fence) Guard(name string, token uint64, write func() error) error {
	if token == 0 { // a bad token must leave no entry behind
		return f.Check(name, token)
	}
	f.mu.Lock()
	n := f.name(name)
	n.guards++
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		n.guards--
	}()
	n.writing.Lock()
	defer n.writing.Unlock()
	if err := f.Check(name, token); err != nil {
		return err
	}
	return write()
}

// Seen returns the largest token that was used for a name, or 0 if none was.
func (f *Fence) Seen(name string) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := f.names[name]; n != nil {
		return n.seen
	}
	return 0
}

func (f *Fence) retention() time.Duration { return cmp.Or(f.retain, defaultRetain) }

// name finds a name, or makes it. The caller holds mu.
func (f *Fence) name(name string) *fenced {
	n := f.names[name]
	if n == nil {
		n = &fenced{name: name, used: time.Now()}
		n.inByUse = f.byUse.PushBack(n)
		f.names[name] = n
	}
	return n
}

// noted records that the newest record contains the name. The caller holds mu.
func (f *Fence) noted(n *fenced) {
	n.record = f.newest
	if n.inByRecord == nil {
		n.inByRecord = f.byRecord.PushBack(n)
	}
	f.byRecord.MoveToBack(n.inByRecord)
}

// forget removes the names that were not used for Retain. A later summary drops their records. The caller holds mu.
func (f *Fence) forget(now time.Time) {
	for e := f.byUse.Front(); e != nil; {
		n := e.Value.(*fenced)
		if now.Sub(n.used) < f.retention() {
			return
		}
		e = e.Next()
		if n.inUse() {
			continue
		}
		delete(f.names, n.name)
		f.byUse.Remove(n.inByUse)
		if n.inByRecord != nil {
			f.byRecord.Remove(n.inByRecord)
		}
	}
}

// inUse reports whether a call has the name now. Suppose that a name was forgotten during a slow write. The next Guard
// would get another mutex, and would write at the same time.
func (n *fenced) inUse() bool { return n.guards > 0 || n.flight != nil }

// A record is: format byte | kind | fields. A record of kind seen holds one name and its token. A record of kind
// summary holds several names with their tokens. It replaces the earlier records of these names only.
const (
	fenceFormat = 1

	kindSeen    = 1
	kindSummary = 2
)

// summaryBytes is about how long a summary is. Its names are the ones with the oldest records.
const summaryBytes = 64 << 10

// save hands a token to the journal. The caller holds mu.
func (f *Fence) save(n *fenced, token uint64) {
	if f.journal == nil {
		n.seen = token
		return
	}
	if f.next == nil {
		f.next = &flight{done: make(chan struct{})}
	}
	fl := f.next
	n.coming, n.flight = token, fl
	fl.tokens = append(fl.tokens, savedToken{n, token})
	short := f.newest-f.dropped < uint64(max(64, 2*len(f.names)))
	f.newest++
	f.noted(n)
	if short {
		fl.records = append(fl.records, appendToken([]byte{fenceFormat, kindSeen}, n.name, token))
	} else {
		fl.records = append(fl.records, f.summary(n))
		fl.keep = f.byRecord.Front().Value.(*fenced).record
		f.dropped = fl.keep - 1 // already now, or each further token of this batch would get a summary too
	}
	fl.last = f.newest
	if !f.writing {
		f.writing = true
		go f.write()
	}
}

// summary is a record with a name and the names that have the oldest records, so that the journal can drop these records.
// The journal is then never much longer than twice the number of names. The caller holds mu.
func (f *Fence) summary(n *fenced) []byte {
	names := []*fenced{n}
	for size := 0; size < summaryBytes; {
		oldest := f.byRecord.Front().Value.(*fenced)
		if oldest.record == f.newest {
			break
		}
		f.noted(oldest)
		names = append(names, oldest)
		size += len(oldest.name) + 10
	}
	slices.SortFunc(names, func(a, b *fenced) int { return strings.Compare(a.name, b.name) })
	record := wire.AppendUvarint([]byte{fenceFormat, kindSummary}, uint64(len(names)))
	for _, n := range names {
		record = appendToken(record, n.name, max(n.seen, n.coming))
	}
	return record
}

// write is the goroutine that calls the journal. It ends when nothing waits.
func (f *Fence) write() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.next != nil {
		fl := f.next
		f.next = nil
		fl.err = f.failed
		if fl.err == nil {
			f.mu.Unlock()
			err := f.journal.Append(fl.records...)
			if err == nil && fl.keep > 0 {
				err = f.journal.Keep(int(fl.last - fl.keep + 1))
			}
			f.mu.Lock()
			if err != nil {
				f.failed = fmt.Errorf("lock: fence: %w", err)
				fl.err = f.failed
			}
		}
		for _, saved := range fl.tokens {
			if fl.err == nil {
				saved.name.seen = saved.token
			}
			if saved.name.flight == fl {
				saved.name.flight = nil
			}
		}
		close(fl.done)
	}
	f.writing = false
}

func appendToken(b []byte, name string, token uint64) []byte {
	return wire.AppendUvarint(wire.AppendString(b, name), token)
}

// replay restores a record. The journal may replay more records than requested, oldest first: the largest token wins.
func (f *Fence) replay(record []byte) error {
	r := wire.NewReader(record)
	if _, err := r.Format(fenceFormat, "fence record"); err != nil {
		return err
	}
	count := 1
	switch kind := r.Byte(); kind {
	case kindSeen:
	case kindSummary:
		count = r.Count(2)
	default:
		r.Fail("kind %d", kind)
	}
	tokens := make(map[string]uint64, count)
	for range count {
		name := r.String()
		tokens[name] = max(tokens[name], r.Uvarint())
	}
	if err := r.Done(); err != nil {
		return errors.Join(errors.New("fence record"), err)
	}
	f.newest++
	for name, token := range tokens {
		n := f.name(name)
		n.seen = max(n.seen, token)
		f.noted(n)
	}
	return nil
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state.
func (f *Fence) UnmarshalJSON([]byte) error { return wire.RefuseJSON(f) }
