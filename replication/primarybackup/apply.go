package primarybackup

import (
	"io"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
)

// This file connects a Node to its runtime. The applying goroutine calls its methods.

// localRead is an event: a read of this node's own state.
type localRead struct {
	query     []byte
	after     logPoint // must be in the state
	checkOnly bool     // the query is not run
	response  chan localResponse
}

type localResponse struct {
	result []byte
	logPoint
	err error
}

// answered is an outcome on its way to its waiter.
type answered struct {
	id      uint64
	w       *waiter
	outcome outcome
}

// newApplier makes the runtime of a Node. The simulator is nil outside of simulations.
func (n *Node) newApplier(simulator *replica.Simulator) (*replica.Applier, error) {
	return replica.New(replica.Config{
		Node: n.cfg.ID, Incarnation: n.cfg.Seed ^ uint64(n.cfg.Clock().UnixNano()), Machine: n.machine.Machine,
		Journal:   n.cfg.Journal,
		Directory: snap.Directory{Files: n.cfg.Snapshots, Package: "primarybackup", Corrupt: ErrCorruptSnapshot},
		Closed:    errStopped, LogMissing: ErrLogMissing, Log: n.cfg.Log, Simulator: simulator,
		Event: n.perform, Read: n.answerRead, Stopped: n.stopped,
		Leader:  &replica.Leader{State: n.leaderState, Wall: n.cfg.Clock, Propose: n.proposeOwn, Compare: n.CompareStates},
		Capture: n.capture, Restore: n.machine.restore, Compact: n.compact, Diverged: n.diverged, SnapshotsEmptyLog: true,
	})
}

func (s Meta) file() snap.File { return snap.File{Name: s.Name, Size: s.Size, Checksum: s.Checksum} }

func (n *Node) perform(event any) error {
	switch e := event.(type) {
	case Committed:
		return n.applyCommitted(e)
	case ReadAt:
		n.machine.Await(e.ID, e.Index)
	case Rejected:
		n.reject(e)
	case Installed:
		return n.install(e.Snapshot)
	case Superseded:
		n.run.Supersede(e.Name)
	case SnapshotDue:
		n.run.Demand()
	case greeting.Report:
		n.reporter.Log(n.cfg.Log, e)
	case ViewChanged:
		n.cfg.Log.Info("view", "node", n.cfg.ID, "view", e.View.String())
	case Outdated:
		n.cfg.Log.Warn("the others know a newer state of this node's directory: its disk was wiped, or replaced by an older copy",
			"node", n.cfg.ID, "epoch", e.Epoch)
	case silentBackup:
		notice.LogAfter(n.cfg.Log, e.lasted, "a backup does not answer, so writes in Sync and the return "+
			"of a lost disk wait for it: start it, or Install a view without it", "node", n.cfg.ID, "backup", e.id)
	case stranded:
		if e.waits {
			n.cfg.Log.Info("the primary has restarted, and waits for a backup", "node", n.cfg.ID, "backups", join(e.backups))
		}
	case stillStranded:
		n.cfg.Log.Warn("the primary waits for a dead backup, which may have newer writes: start a backup; "+
			"if all are gone for good, Install a newer view without them on this node",
			"node", n.cfg.ID, "backups", join(e.backups))
	case localRead:
		a := localResponse{logPoint: n.machine.point(), err: n.machine.includes(e.after)}
		if a.err == nil && !e.checkOnly {
			a.result, a.err = n.machine.Query(e.query)
		}
		e.response <- a
	}
	return nil
}

func (n *Node) applyCommitted(c Committed) error {
	if len(c.Entries) > 0 {
		n.clock.See(c.Entries[len(c.Entries)-1].Time)
	}
	err := n.machine.apply(c, func(id uint64, o outcome) { n.responses = append(n.responses, answered{id: id, outcome: o}) })
	n.tellCore()
	if len(n.responses) == 0 {
		return err
	}
	n.mu.Lock()
	for i := range n.responses {
		x := &n.responses[i]
		if x.w = n.waiting[x.id]; x.w != nil {
			n.forget(x.id, x.w)
		}
	}
	n.mu.Unlock()
	for i := range n.responses {
		if x := &n.responses[i]; x.w != nil {
			x.w.reply(x.outcome)
		}
	}
	clear(n.responses)
	n.responses = n.responses[:0]
	return err
}

// tellCore reports the applied index to the core; one call on its way reports everything.
func (n *Node) tellCore() {
	n.applied.Store(n.machine.Index)
	if !n.telling.Swap(true) {
		n.post(n.tell)
	}
}

func (n *Node) tellApplied(now time.Time, core *Core) {
	n.telling.Store(false) // before the load, so that a later Apply reports again
	core.Applied(now, n.applied.Load())
}

// answerRead answers the reads that a read of the core serves.
func (n *Node) answerRead(id uint64) {
	reads := n.takeReads(id)
	defer func() {
		for _, w := range reads { // after runtime.Goexit; stopped no longer knows these reads
			w.reply(outcome{err: errStopped})
		}
	}()
	for ; len(reads) > 0; reads = reads[1:] {
		w := reads[0]
		result, err := n.machine.Query(w.query)
		w.reply(outcome{result, err, n.machine.point()})
	}
}

func (n *Node) takeReads(id uint64) []*waiter {
	n.mu.Lock()
	defer n.mu.Unlock()
	reads := n.reading[id]
	delete(n.reading, id)
	for _, w := range reads {
		n.count--
		n.bytes -= w.size
	}
	return reads
}

func (n *Node) reject(e Rejected) {
	for _, w := range n.takeReads(e.ID) {
		w.reply(outcome{err: e.Err})
	}
	n.mu.Lock()
	w := n.waiting[e.ID]
	if w != nil {
		n.forget(e.ID, w)
	}
	n.mu.Unlock()
	if w != nil {
		w.reply(outcome{err: e.Err})
	}
}

func (n *Node) install(s Meta) error {
	if err := n.run.Install(s.Index, s.file()); err != nil {
		return err
	}
	n.cfg.Log.Info("snapshot installed", "node", n.cfg.ID, "through", s.Index, "bytes", s.Size)
	n.machine.term = s.Term
	n.mu.Lock()
	n.metrics.Installs++
	n.mu.Unlock()
	n.tellCore()
	return nil
}

func (n *Node) capture() (write func(io.Writer) error, err error) {
	n.captured = n.machine.term
	return n.machine.snapshot()
}

func (n *Node) compact(index uint64, file snap.File, done func()) {
	s := Meta{Name: file.Name, Index: index, Term: n.captured, Size: file.Size, Checksum: file.Checksum}
	n.mu.Lock()
	n.metrics.Snapshots++
	n.mu.Unlock()
	n.post(func(now time.Time, core *Core) { // if the node has stopped, the file is an orphan
		core.Compact(now, s)
		done() // a Close that follows does not prevent what this round saves
	})
}

// leaderState is replica.Leader.State.
func (n *Node) leaderState() (clock time.Time, leads, upgraded bool) {
	return n.clock.Read(), n.primary() == n.cfg.ID, n.machine.Epoch != 0
}

// proposeOwn is replica.Leader.Propose.
func (n *Node) proposeOwn(command []byte) error {
	_, err := n.propose(command, &waiter{done: func(outcome) { n.run.Answered() }})
	return err
}

// stopped answers all waiting calls, and rejects later calls.
func (n *Node) stopped(cause error) {
	n.rejectAll(cause)
	n.mu.Lock()
	cause = n.rejection
	for id, w := range n.waiting {
		o := outcome{err: cause}
		if w.handed {
			o.err = errkind.Unknown(cause)
		}
		n.forget(id, w)
		w.reply(o)
	}
	reads := n.reads
	for id, more := range n.reading {
		reads = append(reads, more...)
		delete(n.reading, id)
	}
	n.reads, n.asked = nil, nil
	n.mu.Unlock()
	for _, w := range reads {
		w.reply(outcome{err: cause})
	}
	n.cancel()
}

// diverged is replica.Config.Diverged.
func (n *Node) diverged(uint64, coterie.NodeID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.metrics.Diverged++
}
