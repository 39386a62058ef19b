package lock

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

// FenceConfig configures a Fence.
type FenceConfig struct {
	// Journal keeps the largest tokens across a restart of the resource. The Fence does not close it. Without
	// a Journal, the default, the Fence forgets them: after a restart a stale token passes until a newer one
	// has arrived.
	Journal coterie.Journal
	// Retain is how long the Fence remembers a name after its last use. It must be longer than any pause of a
	// holder, because a stale token passes once its name was removed. Default 7 days.
	//
	// The journal has no times, so a restart counts as a use of each name. If the process restarts more often
	// than Retain, it forgets nothing.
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

	mu       sync.Mutex                      // guards the fields below
	log      *groupcommit.Writer[savedToken] // nil without a journal
	names    map[string]*fenced
	byUse    list.List // the names, the least recently used first
	byRecord list.List // the names in the journal, by their newest records, the oldest first
	newest   uint64    // number of the newest record, from 1
	dropped  uint64    // how many of the first records the journal need not keep
}

// fenced is one name at a Fence.
type fenced struct {
	name    string
	writing sync.Mutex         // held by Guard while it writes
	guards  int                // calls of Guard that have the name
	seen    uint64             // the largest token that is durable
	coming  uint64             // the largest token that is being written to the journal
	batch   *groupcommit.Batch // the batch that carries that token; nil if there is none
	record  uint64             // number of the newest record that has the name's largest token
	used    time.Time          // when a token was last accepted

	inByUse, inByRecord *list.Element // its places in the lists of the Fence; inByRecord is nil without a record
}

// savedToken is a token on its way to the journal. A newer token of its name may already wait for the next batch.
type savedToken struct {
	name   *fenced
	token  uint64
	record []byte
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

// NewFence returns a Fence with the tokens that its journal holds. Errors: a Retain that is negative or under 1 ms, the journal's
// error, a [*coterie.FormatError], or an error for a record that no Fence wrote.
func NewFence(cfg FenceConfig) (*Fence, error) {
	if cfg.Retain < 0 {
		return nil, fmt.Errorf("lock: FenceConfig.Retain %v is negative", cfg.Retain)
	}
	if err := valid.Unit("lock: FenceConfig.Retain", cfg.Retain); err != nil {
		return nil, err
	}
	f := &Fence{retain: cfg.Retain, names: map[string]*fenced{}}
	if cfg.Journal == nil {
		return f, nil
	}
	if err := cfg.Journal.Replay(f.replay); err != nil {
		return nil, fenceError(err)
	}
	f.log = groupcommit.New(groupcommit.Config[savedToken]{Journal: cfg.Journal, Mutex: &f.mu, Write: f.write, Fail: fenceError})
	return f, nil
}

func fenceError(err error) error { return fmt.Errorf("lock: fence: %w", err) }

// Check accepts a token if no larger one was used for the name, and from then on rejects all smaller ones. It always
// rejects the token 0. When Check returns nil, the token is durable. Errors: [*StaleError], or a journal error, after
// which every later call fails too.
//
// A newer token may pass between the return of Check and the caller's write. Use Guard, unless the write carries its
// token with it.
func (f *Fence) Check(name string, token uint64) error {
	f.mu.Lock()
	batch, err := f.accept(name, token)
	f.mu.Unlock()
	if err != nil {
		return err
	}
	return batch.Wait(context.Background())
}

// accept returns the batch that the caller must wait for, or nil. The caller holds mu.
func (f *Fence) accept(name string, token uint64) (*groupcommit.Batch, error) {
	n := f.names[name]
	var seen uint64
	if n != nil {
		seen = max(n.seen, n.coming)
	}
	switch {
	case f.log != nil && f.log.Err() != nil:
		return nil, f.log.Err()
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
	return n.batch, nil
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
func (n *fenced) inUse() bool { return n.guards > 0 || n.batch != nil }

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
	if f.log == nil {
		n.seen = token
		return
	}
	n.coming = token
	short := f.newest-f.dropped < uint64(max(64, 2*len(f.names)))
	f.newest++
	f.noted(n)
	var record []byte
	if short {
		record = appendToken([]byte{fenceFormat, kindSeen}, n.name, token)
	} else {
		record = f.summary(n)
		f.dropped = f.byRecord.Front().Value.(*fenced).record - 1 // already now, or each further token of this batch would get a summary too
	}
	n.batch = f.log.Add(savedToken{n, token, record})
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

// write makes a batch durable, and releases the records that its summaries replace. The caller holds mu.
func (f *Fence) write(tokens []savedToken) error {
	records, keep := make([][]byte, len(tokens)), 0
	for i, saved := range tokens {
		records[i] = saved.record
		if saved.record[1] == kindSummary {
			keep = int(f.newest - f.dropped)
		}
	}
	if err := f.log.Append(records, keep); err != nil {
		return err
	}
	for _, saved := range tokens {
		saved.name.seen = saved.token
		if saved.token == saved.name.coming {
			saved.name.batch = nil
		}
	}
	return nil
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
		// A name that expired may have a smaller token in a later record. That record must not replace the earlier one.
		if token >= n.seen {
			n.seen = token
			f.noted(n)
		}
	}
	return nil
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state.
func (f *Fence) UnmarshalJSON([]byte) error { return wire.RefuseJSON(f) }
