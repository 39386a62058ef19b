package kv

import (
	"cmp"
	"fmt"
	"iter"
	"log/slog"
	"math"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/crowd"
	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

// Config tells a Store its bounds. The bounds of the leader count on every replica, for they travel in the log. To change
// them, restart one replica after the other with the new Config. In a Byzantine group the bounds of a quorum count, once
// all replicas have run at the same time. Until then, every replica must have the same Config. Start a new group of any
// protocol with one Config: docs/conditions.md gives the reason.
//
// The live heap of a Store is at most about twice the sum of MaxBytes and HistoryBytes: see Memory in the package comment.
type Config struct {
	MaxBytes     int64 // limits keys and values, plus 64 bytes for each key; default 1 GiB; beyond it a write is ErrFull
	HistorySize  int   // revisions that can be read and watched from beside the newest; default 10,000
	HistoryBytes int64 // limits their written keys and values, plus 64 bytes for each change; default 64 MiB; the oldest go first

	// Validate may reject a Txn. It gets the state before and after, and the changes. Its error goes to the client as
	// ErrInvalid, with its text. It must be deterministic, change nothing, and not use the Store. It is not called for
	// the keys that go with an ended lease. Default none.
	//
	// A panic rejects the Txn with ErrInvalid too. The stack goes to the log of the replica, or to slog.Default if a state machine
	// of yours holds the Store in a named field. One panic in ten minutes has the level Error, and the others Debug.
	// Mending a panic can change a verdict, so it needs a new ValidateVersion.
	// Only a panic with a *coterie.FormatError stops the replica, as in [Store.Apply].
	Validate func(before, after View, changes []Event) error
	// ValidateVersion is the version of Validate, a number of your own. Change it whenever Validate decides differently than
	// before. Replicas with different numbers reject each other, so end the writes and close all replicas for the change.
	//
	// A replica then replays the log behind its snapshot. If Validate changes a verdict there, the replica stops with an error,
	// and can go back to the previous program. A snapshot before Close avoids that. A changed error text is only reported.
	// A replica that was not closed starts only with its previous number. See "Change Validate" in docs/groups.md.
	//
	// If you forget the number, a replica still stops at a verdict that differs from the verdict stored by Close, or logged by
	// the leader. The leader's record can lag a minute, so the last verdicts before a crash of all replicas are unknown.
	// A state machine that wraps the Store must pass on its Settings, and the bytes of its results.
	ValidateVersion int

	// LeaseGrace is the time that an owner gets for a renewal after an outage in which a lease should have ended. A lease gets
	// at most its TTL, and only once between two renewals. The lock of a dead owner passes on so much later.
	//
	// The leader's value enters the log once all members have a value. A negative value switches the grace off.
	// The default, 0, keeps the value of the log, and a new log has no grace.
	LeaseGrace time.Duration
}

// bounds are the part of a Config that travels in the log.
type bounds struct {
	maxBytes     int64
	historySize  int64
	historyBytes int64
}

func (c Config) bounds() bounds { return bounds{c.MaxBytes, int64(c.HistorySize), c.HistoryBytes} }

func (b bounds) append(to []byte) []byte {
	for _, v := range [...]int64{b.maxBytes, b.historySize, b.historyBytes} {
		to = wire.AppendUvarint(to, uint64(v))
	}
	return to
}

func readBounds(r *wire.Reader) bounds {
	const most = 1<<63 - 1
	return bounds{r.Int64(most), r.Int64(most), r.Int64(most)}
}

func (c Config) withDefaults() Config {
	if c.MaxBytes == 0 {
		c.MaxBytes = 1 << 30
	}
	if c.HistorySize == 0 {
		c.HistorySize = 10_000
	}
	if c.HistoryBytes == 0 {
		c.HistoryBytes = 64 << 20
	}
	return c
}

// Store is the state machine: give it to a replica, raft.Start for one, and use it through a Client. It may be read
// and watched beside that on its own node, by any goroutine: see View and Watchable.
type Store struct {
	cfg     Config
	bulk    int // bulkKeys, unless a test sets another value
	segment int // segmentWeight, unless a test sets another value

	news     consensus.News
	log      atomic.Pointer[slog.Logger] // nil before SetLog
	warnings notice.Limiter

	mu crowd.Mutex // guards the fields below
	state
	forgotten forgotten
	late      []lateRevision // the oldest first
	pins      []*pin         // the least recently used first
	origin    uint64         // identifies the history of this replica in backups; 0 before the first
	editions  edition        // the newest edition
	counters  Metrics        // only the fields that count events
}

// state is the content of a snapshot.
type state struct {
	now      time.Time // the log's clock
	root     *node     // the newest revision
	open     edition   // may change root in place; 0 after root was handed out
	revision uint64
	sequence uint64 // the number of the newest sequential key
	history  history
	leases   leases
	grace    time.Duration // Config.LeaseGrace, from the log
	bounds   bounds        // the limits from the log, or from this replica's Config until the log has limits
	settled  bool          // the log has set the limits
	upload   dump.Upload   // the received part of a restore in progress
}

// New makes an empty Store. The error names the field of the Config.
func New(cfg Config) (*Store, error) {
	v := valid.New("kv: Config.")
	v.Refuse(cfg.MaxBytes < 0, "MaxBytes %d is negative", cfg.MaxBytes)
	v.Refuse(cfg.HistorySize < 0, "HistorySize %d is negative", cfg.HistorySize)
	v.Refuse(cfg.HistoryBytes < 0, "HistoryBytes %d is negative", cfg.HistoryBytes)
	v.Unit("LeaseGrace", cfg.LeaseGrace)
	if err := v.Err(); err != nil {
		return nil, err
	}
	s := &Store{cfg: cfg.withDefaults(), bulk: bulkKeys, segment: segmentWeight}
	s.state = emptyState()
	s.bounds = s.cfg.bounds()
	return s, nil
}

// SetLog sets the log for a panic of [Config].Validate; default slog.Default. A node calls it at its start, with its own log.
func (s *Store) SetLog(log *slog.Logger) { s.log.Store(log) }

func emptyState() state {
	return state{leases: newLeases()}
}

// oldest is the oldest revision that can be read.
func (s *state) oldest() uint64 { return s.history.oldest }

// Apply executes a command. A command that is rejected or malformed changes nothing, and the result has the reason. At a
// command of a newer version Apply panics with a *coterie.FormatError, which stops the replica before it differs from the
// others.
func (s *Store) Apply(e coterie.Entry) []byte { return s.ApplyWithin(e, math.MaxInt64) }

// ApplyWithin is Apply for a state machine that wraps the Store. It rejects a Txn with coterie.ErrTooLarge if the keys and values
// in its result have more than maxResultBytes, counted as by Config.MaxBytes. The limit is a rule of Apply: it must be the
// same on all replicas, from the first entry of the log on.
func (s *Store) ApplyWithin(e coterie.Entry, maxResultBytes int64) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now = e.Time
	s.dropLate()
	s.dropPins()
	// First what has ended: nothing may lean on it, and no renewal may come too late and still count.
	s.expire()
	if len(e.Command) == 0 {
		return nil // a tick
	}
	if err := newer(e.Command); err != nil {
		panic(err) // the other replicas execute it; a consensus.Driver stops this one
	}
	s.counters.Commands++
	var b []byte
	c, err := readCommand(e.Command)
	if err == nil {
		b, err = s.execute(&e, &c, maxResultBytes)
	}
	if err != nil {
		s.counters.Refused++
		return appendFault(s.revision, err)
	}
	return b
}

// CheckCommand rejects a command of a newer version, before it reaches the log: see consensus.Checker.
func (s *Store) CheckCommand(command []byte) error {
	if err := newer(command); err != nil {
		return err
	}
	return nil
}

// Settle returns the command that gives all replicas the bounds of this one's Config: see consensus.Settler.
func (s *Store) Settle() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.settled && s.bounds == s.cfg.bounds() {
		return nil
	}
	return s.cfg.bounds().append(start(cmdSettle))
}

// CheckSettle rejects a command that sets other bounds than this Store has: see consensus.SettleChecker.
func (s *Store) CheckSettle(command []byte) error {
	if len(command) < 2 || (command[1] != cmdSettle && command[1] != cmdGrace) {
		return nil
	}
	switch c, _ := readCommand(command); { // after an error the kind is 0
	case c.kind == cmdGrace && (s.cfg.LeaseGrace == 0 || c.grace != s.cfg.grace()):
		return fmt.Errorf("%w: the command sets the grace %v, but Config.LeaseGrace is %v", ErrInvalid, c.grace, s.cfg.LeaseGrace)
	case c.kind == cmdSettle && c.bounds != s.cfg.bounds():
		return fmt.Errorf("%w: the command sets the bounds %+v, but Config has %+v", ErrInvalid, c.bounds, s.cfg.bounds())
	}
	return nil
}

// MachineKind returns "kv": see consensus.Kinded.
func (*Store) MachineKind() string { return "kv" }

// Settings names the settings that must be equal on all replicas and cannot travel: see consensus.Setter.
func (s *Store) Settings() map[string]string {
	settings := map[string]string{replica.ValidateVersion: strconv.Itoa(s.cfg.ValidateVersion)}
	if s.cfg.Validate != nil {
		settings[replica.HasValidate] = "true"
	}
	return settings
}

func (s *Store) execute(e *coterie.Entry, c *command, maxResultBytes int64) ([]byte, error) {
	switch c.kind {
	case cmdTxn:
		return s.transact(&c.txn, maxResultBytes)
	case cmdGrant:
		id := s.leases.grant(cmp.Or(e.Unique, e.Index), c.ttl, s.now)
		return wire.AppendUvarint(answer(s.revision), id), nil
	case cmdKeepAlive:
		if !s.leases.renew(c.lease, s.now) {
			return nil, fmt.Errorf("%w: %d", ErrNoLease, c.lease)
		}
	case cmdRevoke:
		if !s.revoke(c.lease) {
			return nil, fmt.Errorf("%w: %d", ErrNoLease, c.lease)
		}
	case cmdCompact:
		if c.revision > s.revision {
			return nil, fmt.Errorf("%w: %d after %d", ErrFuture, c.revision, s.revision)
		}
		if c.revision > s.oldest() {
			s.compact(c.revision)
		}
	case cmdRestore:
		if err := s.applyChunk(c.chunk); err != nil {
			return nil, err
		}
	case cmdGrace:
		s.setGrace(c.grace)
	case cmdSettle:
		s.bounds, s.settled = c.bounds, true
		s.trim()
	}
	return answer(s.revision), nil
}

// Deadline is when the next lease ends by the log's clock, zero if there is none.
func (s *Store) Deadline() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leases.next()
}

// View is the state at one revision. It never changes, costs only memory to keep, and is safe for concurrent use.
type View struct {
	revision uint64
	root     *node
}

// View returns the newest state of this replica, without a question to other replicas. It may lag behind the cluster.
func (s *Store) View() View {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view()
}

func (s *state) view() View {
	s.freeze()
	return View{s.revision, s.root}
}

// freeze finishes the newest tree, so that it can be kept beyond the next command.
func (s *state) freeze() { s.open = 0 }

// Revision is the revision it is of, from 1; 0 is the empty state at the beginning.
func (v View) Revision() uint64 { return v.revision }

// Len is how many keys there are in a span.
func (v View) Len(s Span) int { return v.root.count(s) }

// Get returns the KV of a key.
func (v View) Get(key string) (KV, bool) {
	if it := v.root.get(key); it != nil {
		return it.kv(), true
	}
	return KV{}, false
}

// All yields the keys of a span in their order.
func (v View) All(s Span) iter.Seq[KV] {
	return func(yield func(KV) bool) {
		for it := range v.root.all(s, false) {
			if !yield(it.kv()) {
				return
			}
		}
	}
}

// at is the state at a revision, 0 for the newest.
func (s *state) at(number uint64) (past, error) {
	switch {
	case number == 0:
		number = s.revision
	case number > s.revision:
		return past{}, fmt.Errorf("%w: asked for %d, the newest is %d", ErrFuture, number, s.revision)
	case number < s.oldest():
		return past{}, &CompactedError{Asked: number, Oldest: s.oldest()}
	}
	return s.past(number), nil
}

// UnmarshalJSON returns an error, because JSON does not hold the whole state.
func (v *View) UnmarshalJSON([]byte) error { return wire.RefuseJSON(v) }
