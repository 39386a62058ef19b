package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica/mailbox"
	"github.com/coterie-go/coterie/transport/host"
)

// threads is the runner of a Node. It has a goroutine that applies, a goroutine for chunks of snapshots, a goroutine that
// waits for the host, and one more while a snapshot is written.
type threads struct {
	host interface {
		Done() <-chan struct{}
		Err() error
		Close() error
	}
	firstTick func() error // waits for the events of the Core's first Tick
	exited    func()       // follows a runtime.Goexit in the background

	events, chunks *mailbox.Mailbox
	wg             sync.WaitGroup
	ended          chan struct{}         // closed when nothing is applied any more
	failure        atomic.Pointer[error] // why the replica stopped by itself
}

// hostDone is the last item of a mailbox.
type hostDone struct{}

func newThreads(exited func()) *threads {
	return &threads{exited: exited, events: mailbox.New(), chunks: mailbox.New(), ended: make(chan struct{})}
}

func (t *threads) put(event any)                   { t.events.Put(event) }
func (t *threads) after(d time.Duration, f func()) { time.AfterFunc(d, f) }
func (t *threads) background(f func())             { t.wg.Go(func() { onGoexit(f, t.exited) }) }
func (t *threads) files(f func())                  { t.chunks.Put(f) }

// Host replays the journal into a Core, and starts its host. It rejects an empty journal beside snapshots.
func Host[C coterie.Core](a *Applier, core C, cfg host.Config) (*host.Host[C], error) {
	cfg.Journal = checkedJournal{cfg.Journal, a}
	h, err := host.Start(core, cfg)
	if err != nil {
		return nil, err
	}
	a.threads.host = h
	a.threads.firstTick = func() error { return h.Do(context.Background(), func(time.Time, C) {}) }
	return h, nil
}

// checkedJournal is a journal that is not replayed if the snapshots beside it show that its records are gone.
type checkedJournal struct {
	coterie.Journal
	applier *Applier
}

func (j checkedJournal) Replay(f func(record []byte) error) error {
	records := 0
	err := j.Journal.Replay(func(record []byte) error {
		records++
		return f(record)
	})
	// An empty journal may be a lost journal; see checkNew.
	if err == nil && records == 0 {
		err = j.checkNew()
	}
	if facts := j.applier.cfg.Facts; facts != nil {
		facts.EarlierUse = j.applier.found
	}
	if records > 0 {
		j.applier.cfg.Machine.results.foundLog()
	}
	return err
}

// checkNew returns an error unless an empty journal belongs to a new node.
//
// Suppose that a node has voted, and restarts while the disk of its journal is not mounted.
// It would start without its promises, and would remove its snapshots as orphans.
//
// Before the first snapshot only labels and marks show earlier use. A node with peers then counts as a lost disk, and gets its state
// from them. A node without peers would serve an empty state.
func (j checkedJournal) checkNew() error {
	a := j.applier
	missing := a.cfg.LogMissing
	switch {
	case len(a.orphans) > 0:
		return fmt.Errorf("%w: the journal is empty, but there are snapshots: %q", missing, a.orphans)
	case !a.cfg.Machine.current():
		return fmt.Errorf("%w: the journal is empty, but the state machine has applied entries; %s", missing, mismatchRemedy)
	}
	labels := a.found
	if a.startsEmpty() {
		labels = nil
	}
	proofs := slices.Concat(labels, a.cfg.Marks)
	switch {
	case len(proofs) == 0:
		return nil
	case len(labels) > 0 && a.cfg.Alone:
		return UsedBefore(missing, labels)
	}
	a.cfg.Log.Warn("the journal is empty, but the directory was used before; check that the disk of the log is mounted",
		"node", a.cfg.Node, "files", proofs)
	if len(labels) == 0 && a.cfg.Facts.bootstraps() && !a.cfg.Alone {
		// A mark proves a loss only beside an empty journal, and this start fills the journal. The next start must not bootstrap either.
		a.found = proofs
		return a.storeLabel(label{name: usedFile})
	}
	return nil
}

// UsedBefore returns the error for an empty journal beside labels.
func UsedBefore(missing error, labels []string) error {
	return fmt.Errorf(`%w: the directory "log" has no entries, but the files %q in "snapshots" show earlier use; `+
		"mount or put back the log, restore a backup, or empty both directories to begin again", missing, labels)
}

// Restore restores the snapshot that the journal names, and removes all other snapshots. The Core's first Tick names it
// by an event of type Installed. After an error the host is closed.
func Restore[Installed any](a *Applier) error {
	t := a.threads
	err := t.firstTick()
	// The named snapshot must enter the catalog first. Otherwise it would be removed below, with the only copy of the compacted writes.
	if err != nil {
		err = fmt.Errorf("%s: %w", a.cfg.Directory.Package, err)
	} else if event, ok := mailbox.TakeFirst[Installed](t.events); ok {
		err = a.duringStart(func() error { return a.handle(event) })
	}
	// After an error the catalog may lack the snapshot that the journal names. The only copy of the state would be removed as an orphan.
	if err == nil {
		err = a.RemoveOrphans(a.keeper.catalog.newest().name)
	}
	// The replica must not run on a partial state. It would serve reads without the compacted writes.
	if err != nil {
		return errors.Join(err, t.host.Close())
	}
	return nil
}

// Run starts the goroutines.
func (a *Applier) Run() {
	t := a.threads
	t.wg.Go(func() {
		var err error
		onGoexit(func() { err = a.applyAll() }, func() { a.stop(a.logStop(a.goexit())) })
		a.stop(err)
	})
	t.wg.Go(a.serveFiles)
	t.wg.Go(a.watchHost)
}

// watchHost reports the end of the host at once. The applying goroutine may be far behind, and another node soon leads.
func (a *Applier) watchHost() {
	t := a.threads
	<-t.host.Done()
	a.BeginStop()
	if err := t.host.Err(); err != nil {
		t.failure.CompareAndSwap(nil, &err)
	}
	if a.cfg.HostStopped != nil {
		a.cfg.HostStopped(a.Cause())
	}
	t.events.Put(hostDone{})
}

// BeginStop notes that the replica is about to stop. Any goroutine may call it.
func (a *Applier) BeginStop() { a.stopping.Store(true) }

// UnlessStopped returns the leader for a status. It returns "" in place of this node, once the replica has begun to stop.
// Any goroutine may call it.
func (a *Applier) UnlessStopped(leader coterie.NodeID) coterie.NodeID {
	if leader == a.cfg.Node && a.stopping.Load() {
		return ""
	}
	return leader
}

// Go runs a goroutine of the Node. Close waits for it.
func (a *Applier) Go(f func()) { a.threads.wg.Go(f) }

// applyAll is the applying goroutine.
func (a *Applier) applyAll() error {
	var taken []any
	for {
		taken = a.threads.events.Take(taken)
		for _, event := range taken {
			if _, done := event.(hostDone); done {
				return a.threads.host.Err()
			}
			// The state may lack an entry, or be half restored. Later events would serve that state to readers, or keep it in a snapshot.
			if err := a.handle(event); err != nil {
				return a.logStop(err)
			}
		}
		a.idle()
	}
}

// logStop logs and returns the error that stops the replica.
func (a *Applier) logStop(err error) error {
	a.cfg.Log.Error("replica stopped", "node", a.cfg.Node, "err", err)
	return err
}

func (a *Applier) serveFiles() {
	defer a.chunks.Close()
	var taken []any
	for {
		taken = a.threads.chunks.Take(taken)
		for _, item := range taken {
			f, ok := item.(func())
			if !ok {
				return
			}
			f()
		}
	}
}

// stop ends the replica. The error is nil after Close.
func (a *Applier) stop(err error) {
	t := a.threads
	a.BeginStop()
	t.failure.Store(&err) // a caller whose call fails may ask Err at once
	a.cfg.Stopped(a.cause(err))
	a.cfg.Machine.audit.disarm()
	t.chunks.Put(hostDone{})
	select {
	case <-t.host.Done():
		// After a failure the checksum may cover a wrong state, or a part of an entry. The next trial must not take it for a proof.
		if err == nil {
			a.storeResults()
		}
	default: // the journal hangs, and so would another write
	}
	close(t.ended)
	if err != nil {
		_ = t.host.Close() // err is why
	}
}

func (a *Applier) cause(failure error) error {
	if failure != nil {
		return fmt.Errorf("%w: %w", coterie.ErrClosed, failure)
	}
	return a.cfg.Closed
}

// Done is closed when the replica has stopped. Any goroutine may call Done, Err, Cause and Close.
func (a *Applier) Done() <-chan struct{} { return a.threads.ended }

// Err tells why the replica stopped by itself. It is nil while the replica runs, and after Close.
func (a *Applier) Err() error {
	if err := a.threads.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Cause is the error for a call of a replica that has stopped: coterie.ErrClosed, with Err.
func (a *Applier) Cause() error { return a.cause(a.Err()) }

// Close stops the host and waits for the goroutines. It returns Err, or host.ErrJournalStuck if a sync hangs.
func (a *Applier) Close() error {
	t := a.threads
	a.BeginStop()
	err := t.host.Close()
	if errors.Is(err, host.ErrJournalStuck) {
		t.events.Put(hostDone{}) // the host will not end, but nothing more comes of it
		<-t.ended
		return err
	}
	t.wg.Wait()
	return cmp.Or(a.Err(), err)
}
