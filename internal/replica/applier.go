package replica

import (
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/valid"
)

// Config holds the resources of an Applier, and the parts that a protocol adds. The applying goroutine calls all its functions.
type Config struct {
	Node        coterie.NodeID
	Incarnation uint64 // differs at each start
	Machine     *Machine
	Directory   snap.Directory
	Journal     coterie.Journal // the journal that names the snapshots; only its optional methods are called; nil in a simulation
	Closed      error           // for calls after Close; it is or wraps coterie.ErrClosed
	LogMissing  error           // wrapped by the error for snapshots beside an empty journal
	Alone       bool            // with an empty journal the node bootstraps a group of its own; see checkedJournal.checkNew
	OwnFiles    bool            // the Node has opened Directory itself, so a further label disturbs no program
	Marks       []string        // the files outside Directory that an earlier start has left
	Facts       *Facts          // may be nil
	Log         *slog.Logger
	Simulator   *Simulator  // nil on goroutines
	Lock        sync.Locker // held around calls of the application, if other goroutines query it; may be nil

	// Event performs an event that was given to Put. An error stops the replica.
	Event func(event any) error
	// Read answers a read that Machine.Await has noted. It may be nil.
	Read func(id uint64)
	// Stopped answers all waiting calls, and rejects later calls with the cause.
	Stopped func(cause error)
	// HostStopped is optional. It runs after the last event of the Core, and does not wait until the events are applied.
	HostStopped func(cause error)
	// Diverged says that the state at an index differs from the state of a peer. Only Compare needs it.
	Diverged func(index uint64, peer coterie.NodeID)
	// Matched is the same for a state that is equal. Optional.
	Matched func(index uint64, peer coterie.NodeID)
	// ResultsDiffer says that results through an index differ from a peer's, or from this node's in its last run. Optional.
	ResultsDiffer func(index uint64, peer coterie.NodeID)
	// Leader proposes ticks and limits. It is nil if the protocol has no leader.
	Leader *Leader

	// Capture calls Machine.Capture with the protocol's header.
	Capture func() (write func(io.Writer) error, err error)
	// Header returns that header alone. It is nil if the protocol takes no consensus.Batcher. Else the protocol must pass on
	// no result before Machine.Advance has succeeded, and must never take back an applied entry.
	Header func() io.Reader
	// Restore reads that header, and calls Machine.Restore.
	Restore func(index uint64, r io.Reader) error
	// Compact gives the Core a durable snapshot, and calls done in the Core's step. If it is nil, the protocol takes all
	// snapshots by SnapshotNow.
	Compact func(index uint64, file snap.File, done func())
	// SnapshotsEmptyLog is set if the Core may need a snapshot before any entry is applied.
	SnapshotsEmptyLog bool
}

// runner is the environment of an Applier: goroutines, or a simulation.
type runner interface {
	put(event any)                   // passes the event to handle
	after(d time.Duration, f func()) // calls f later, on any goroutine
	background(f func())             // calls f beside the applying goroutine
	files(f func())                  // calls f after all earlier functions of files
}

// Applier performs the events of a Core on a Machine and a directory of snapshots. Its methods belong to the applying
// goroutine, which calls Config.Event, unless their comments say otherwise.
type Applier struct {
	// Hold delays the next snapshot, because the Core has not taken the last one yet.
	Hold bool

	cfg      Config
	runner   runner
	threads  *threads // the runner, unless it is a simulation
	orphans  []string // the snapshots that were there at the start, until the journal has named one
	found    []string // the labels that were there at the start
	labels   []label  // the directory lacks them
	keeper   keeper
	ticker   ticker
	failures atomic.Pointer[snapshotFailures] // nil before the first snapshot

	staleResults bool // the directory has the results of the last run

	comparison *comparison // nil before the first request
	onDigest   func(entry []byte)

	chunks   chunks
	warnings notice.Limiter
	stopping atomic.Bool // the node leads no more, and a snapshot in progress is given up
}

// New returns an Applier that has performed no event. It rejects the directory of a state machine of another kind,
// with other settings, or with another database.
func New(cfg Config) (*Applier, error) {
	if err := CheckWrappers(cfg.Directory.Package, cfg.Machine.Methods, cfg.Journal); err != nil {
		return nil, err
	}
	names, err := cfg.Directory.Files.Names() // before a peer can send a snapshot
	// Without the names, the directory would pass for new. The node could start without its promises; see checkedJournal.checkNew.
	if err != nil {
		return nil, fmt.Errorf("%s: snapshots: %w", cfg.Directory.Package, err)
	}
	cfg.Directory.Files = disk.Beside(cfg.Journal, cfg.Directory.Files)
	a := &Applier{cfg: cfg, chunks: chunks{ChunkIO: snap.NewChunkIO(cfg.Directory)}}
	all := names
	names = a.readUse(names)
	// See Methods.CheckKind, admitChange and foreignDatabase for the failures that these three checks prevent.
	if names, err = a.readKind(names); err != nil {
		return nil, err
	}
	if names, err = a.readSettings(names); err != nil {
		return nil, err
	}
	a.orphans, err = a.readDatabase(names)
	if err != nil {
		return nil, err
	}
	cfg.Machine.ShareLog(cfg.Log)
	if cfg.Simulator != nil {
		a.runner = &inline{Simulator: *cfg.Simulator, applier: a}
	} else {
		// Without the reset, a state machine that has run before would get its entries twice.
		if err := a.resetMachine(all); err != nil {
			return nil, err
		}
		cfg.Machine.beforeFirst = a.storeInitial
		a.threads = newThreads(a.failByGoexit)
		a.runner = a.threads
		cfg.Machine.watchdog = newWatchdog(cfg.Log, cfg.Node)
		a.guardCheck()
	}
	a.keeper = keeper{
		after:    a.After,
		attested: cfg.Machine.Byzantine,
		stubs:    cfg.Machine.Durable != nil,
		catalog:  catalog{remove: a.remove, emptyLog: cfg.SnapshotsEmptyLog},
	}
	return a, nil
}

// CheckWrappers rejects a state machine or a journal that hides an optional method by accident. [New] calls it too.
func CheckWrappers(protocol string, machine Methods, journal coterie.Journal) error {
	v := valid.New(protocol + ": Config.")
	v.Refuse(machine.Hidden != nil, "StateMachine: %w", machine.Hidden)
	if err := disk.CheckWrapper(journal); err != nil {
		v.Fail("Journal: %w", err)
	}
	return v.Err()
}

// Put passes an event to Config.Event, after all earlier events. An event of type func() is called instead, and the
// Applier takes a Consent, an Agreed, a Warning and a Refused itself. Any goroutine may call Put.
func (a *Applier) Put(event any) { a.runner.put(event) }

// After calls f later on the applying goroutine, unless the replica stops before. Any goroutine may call After.
func (a *Applier) After(d time.Duration, f func()) { a.runner.after(d, func() { a.Put(f) }) }

// failure is an event that stops the replica.
type failure struct{ err error }

func (a *Applier) handle(event any) (err error) {
	switch e := event.(type) {
	case func():
		e()
	case Consent:
		a.ticker.setConsent(e)
	case Agreed:
		a.ticker.agree(e)
	case Warning:
		a.warn(e)
	// A rejection that passed for a replacement could remove the snapshot that the journal names; see catalog.mayBeReplaced.
	case Refused:
		a.keeper.catalog.reject(e.Name)
	// A sync has failed. If the replica went on, a later stub would compact writes that the database has lost.
	case failure:
		err = e.err
	default:
		err = a.cfg.Event(event)
	}
	// A comparison has refuted the state. If the replica went on, it would serve that state to readers and peers; see confirm.
	if r := a.cfg.Machine.results; r != nil && r.diverged != nil {
		return r.diverged
	}
	a.warnUnproven()
	a.reportReplay()
	// After an error the directory may belong to another state machine. With these labels, it would reject its true owner.
	if (a.labels != nil || a.staleResults) && err == nil && a.directoryAccepted() {
		a.storeLabels()
		err = a.removeResults()
	}
	return err
}

// directoryAccepted reports whether the labels may name the current state machine and its settings.
//
// Suppose that a node stored a new ValidateVersion at its start, and that the replay then refuted that version.
// The next start would see no change, and would replay without a trial. It would drop acknowledged writes.
func (a *Applier) directoryAccepted() bool {
	m := a.cfg.Machine
	return m.Index > 0 && !m.results.onTrial()
}

// idle follows each batch of events.
func (a *Applier) idle() {
	a.cfg.Machine.Readable(a.cfg.Read)
	a.capture(nil)
	a.tick()
	a.scheduleClaim()
	a.compareAfterChange()
}

// lock keeps the queries of other goroutines out. They could otherwise read a half-restored state.
func (a *Applier) lock() {
	if a.cfg.Lock != nil {
		a.cfg.Lock.Lock()
	}
}

func (a *Applier) unlock() {
	if a.cfg.Lock != nil {
		a.cfg.Lock.Unlock()
	}
}

// Simulator runs an Applier within the calls of its user, in virtual time.
type Simulator struct {
	After     func(d time.Duration, f func()) // calls f later, unless the node crashes before
	Fail      func(err error)                 // gets the error that would stop a Node
	WriteTime time.Duration                   // to write a snapshot while the log goes on
	ChunkTime time.Duration                   // to read or write a chunk of a snapshot, or to remove a file
}

// inline is the runner of a simulation.
type inline struct {
	Simulator
	applier *Applier
	queue   []any // its first event is in progress
}

func (s *inline) put(event any) {
	s.queue = append(s.queue, event)
	// A nested event would run in the middle of another event. It could capture a snapshot of a half-applied batch.
	if len(s.queue) > 1 {
		return // the loop of an outer call performs the event
	}
	for i := 0; i < len(s.queue); i++ {
		// See applyAll for the failure if later events went on.
		if err := s.applier.handle(s.queue[i]); err != nil {
			s.Fail(err)
			return // the queue stays, so no later event is performed
		}
		s.applier.idle()
	}
	clear(s.queue)
	s.queue = s.queue[:0]
}

func (s *inline) after(d time.Duration, f func()) { s.After(d, f) }

func (s *inline) background(f func()) { s.After(s.WriteTime, f) }

func (s *inline) files(f func()) {
	if s.ChunkTime == 0 {
		f()
		return
	}
	s.After(s.ChunkTime, f)
}
