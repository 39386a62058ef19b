package primarybackup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/mailbox"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/wire"
)

// begin restores the state that the journal names and removes the snapshots that it does not name. It has the events of
// the core's first Tick, for they come before any call.
func (n *Node) begin(names []string) error {
	if err := n.host.Do(context.Background(), func(time.Time, *Core) {}); err != nil {
		return fmt.Errorf("primarybackup: %w", err)
	}
	named := ""
	if first, ok := mailbox.TakeFirst[Installed](n.events); ok {
		if err := n.restore(first.Snapshot); err != nil {
			return err
		}
		named = first.Snapshot.Name
	}
	return folder(n.cfg.Snapshots).RemoveOrphans(names, named)
}

// run starts the node's goroutines.
func (n *Node) run() {
	n.wg.Go(n.applyAll)
	n.wg.Go(n.serveFiles)
	n.wg.Go(func() {
		<-n.host.Done()
		n.events.Put(hostDone{})
	})
	if n.cfg.Master != nil {
		n.wg.Go(n.askMaster)
	}
	if n.cfg.Detector != nil {
		n.wg.Go(func() {
			lost := map[coterie.NodeID]bool{}
			cancel := n.cfg.Detector.Watch(func(id coterie.NodeID, l coterie.Liveness) {
				if dead := l == coterie.Dead; dead != lost[id] {
					lost[id] = dead
					n.cfg.Log.Info("peer lost or found again", "node", n.cfg.ID, "peer", id, "now", l.String())
				}
				_ = n.host.Post(func(now time.Time, core *Core) { core.Liveness(now, id, l) }) // ended: nobody asks
			})
			<-n.ended
			cancel()
		})
	}
}

// handle takes the core's events, on the host's goroutine.
func (n *Node) handle(_ time.Time, event any) {
	switch e := event.(type) {
	case Committed:
		n.committed.Store(e.Index + uint64(len(e.Entries)) - 1)
	case Installed:
		n.committed.Store(e.Snapshot.Index)
	case ReadChunk, WriteChunk:
		n.files.Put(event)
		return
	case Wanted:
		select { // of several the newest counts
		case <-n.wanted:
		default:
		}
		n.wanted <- e.Change
		return
	case ViewChanged:
		n.mu.Lock()
		n.view = e.View
		n.metrics.Views++
		close(n.moved)
		n.moved = make(chan struct{})
		n.mu.Unlock()
	case Sealed:
		n.mu.Lock()
		for _, answer := range n.seals[e.Position.Epoch] {
			answer <- e.Position
		}
		delete(n.seals, e.Position.Epoch)
		n.mu.Unlock()
		return
	}
	n.events.Put(event)
}

// askMaster is the goroutine that calls the master.
func (n *Node) askMaster() {
	poll := time.NewTimer(0)
	defer poll.Stop()
	for {
		select {
		case <-n.ended:
			return
		case <-n.ctx.Done():
			return
		case change := <-n.wanted:
			change.Group = n.cfg.Group
			n.ask(change)
		case <-poll.C:
			n.poll()
			poll.Reset(n.cfg.Poll)
		}
	}
}

// ask asks the master for a change and processes the result.
func (n *Node) ask(change Change) {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.MasterWait)
	defer cancel()
	v, err := ProposeView(ctx, n.cfg.Master, change)
	refused := errors.Is(err, ErrRefused)
	if err != nil {
		n.cfg.Log.Info("no other view", "node", n.cfg.ID, "wanted", change.View.String(), "err", err)
		if !refused {
			return // the core asks again
		}
	}
	change.Group = ""
	_ = n.host.Post(func(now time.Time, core *Core) {
		_ = core.Adopt(now, v) // one that is older, or none, says nothing new
		if refused {
			core.Declined(now, change)
		}
	})
}

// poll looks at the master's view. If there is none, the fastest node proposes the first view.
func (n *Node) poll() {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.MasterWait)
	defer cancel()
	v, err := ReadView(ctx, n.cfg.Master, n.cfg.Group)
	if err == nil && v.Epoch == 0 && n.cfg.Initial.Primary != "" {
		v, err = ProposeView(ctx, n.cfg.Master, Change{Group: n.cfg.Group, View: n.cfg.Initial})
	}
	if err != nil && !errors.Is(err, ErrRefused) {
		n.cfg.Log.Info("cannot read the view", "node", n.cfg.ID, "err", err)
		return
	}
	if v.Epoch > 0 {
		_ = n.host.Post(func(now time.Time, core *Core) { _ = core.Adopt(now, v) }) // one that is known says nothing new
	}
}

// serveFiles is the goroutine that serves chunks of snapshots.
func (n *Node) serveFiles() {
	c := snap.NewClerk(folder(n.cfg.Snapshots))
	defer c.Close()
	var taken []any
	for {
		taken = n.files.Take(taken)
		for _, event := range taken {
			switch e := event.(type) {
			case ReadChunk:
				data, err := c.Read(e.Name, e.Offset, e.Limit)
				_ = n.host.Post(func(now time.Time, core *Core) { core.ChunkRead(now, e.ID, data, err) }) // ended: nobody asks
			case WriteChunk:
				err := c.Write(e.Snapshot.file(), e.Offset, e.Data)
				_ = n.host.Post(func(now time.Time, core *Core) { core.ChunkWritten(now, e.ID, err) })
			case Superseded:
				if err := c.Discard(e.Name); err != nil {
					n.cfg.Log.Warn("superseded snapshot stays", "node", n.cfg.ID, "err", err)
				}
			case hostDone:
				return
			}
		}
	}
}

// applyAll is the goroutine that the state machine belongs to.
func (n *Node) applyAll() {
	var taken []any
	for {
		taken = n.events.Take(taken)
		for _, event := range taken {
			if _, done := event.(hostDone); done {
				n.stop(n.host.Err())
				return
			}
			if err := n.applyEvent(event); err != nil {
				n.cfg.Log.Error("node stopped", "node", n.cfg.ID, "err", err)
				n.stop(err)
				return
			}
		}
		n.answerReads()
		n.capture(nil)
		n.tick()
	}
}

func (n *Node) startCapture(done chan error) {
	a := &n.apply
	write, err := n.cfg.StateMachine.Snapshot()
	if err != nil {
		n.saved(snapshotSaved{err: err, done: done})
		return
	}
	a.capturing, a.since = true, 0
	s := Meta{Name: snapshotName(n.cfg.ID, a.index, time.Now().UnixNano()), Index: a.index, Term: a.term}
	n.wg.Go(func() {
		s, err := saveSnapshot(n.cfg.Snapshots, s, write, n.stopping.Load)
		n.events.Put(snapshotSaved{s, err, done})
	})
}

// longestTimer is when a deadline is looked at again at the latest, for the wall clock may have jumped.
const longestTimer = 10 * time.Second

// failedTick is after how long an empty entry that was not committed is followed by another.
const failedTick = 100 * time.Millisecond

// tick proposes an empty entry if this node is the primary and its state machine's deadline has come, or sets the
// timer for it.
func (n *Node) tick() {
	m, ok := n.cfg.StateMachine.(interface{ Deadline() time.Time })
	a := &n.apply
	if !ok || a.ticking || n.Status().Leader != n.cfg.ID {
		return
	}
	at := m.Deadline()
	if at.IsZero() || at.Equal(a.armed) {
		return
	}
	if wait := at.Sub(n.cfg.Clock()); wait > 0 {
		a.armed = at
		if a.timer == nil {
			a.timer = time.AfterFunc(min(wait, longestTimer), func() { n.events.Put(deadlineDue{}) })
		} else {
			a.timer.Reset(min(wait, longestTimer))
		}
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.room(0) != nil {
		return
	}
	a.ticking = true
	w := &waiter{answer: make(chan outcome, 1)}
	n.propose(nil, w)
	n.wg.Go(func() {
		o := <-w.answer
		n.events.Put(tickAnswered{failed: o.err != nil})
	})
}

func (n *Node) tickLater() {
	time.AfterFunc(failedTick, func() { n.events.Put(tickAnswered{}) })
}

// stop ends the applying goroutine and informs all waiting callers.
func (n *Node) stop(err error) {
	n.stopping.Store(true)
	cause := errStopped
	if err != nil {
		cause = fmt.Errorf("%w: %w", coterie.ErrClosed, err)
	}
	n.refuse(cause)
	n.failure = err
	if n.apply.timer != nil {
		n.apply.timer.Stop()
	}
	n.mu.Lock()
	cause = n.refusal
	for id, w := range n.waiting {
		o := outcome{err: cause}
		if w.handed {
			o.err = fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, cause)
		}
		n.forget(id, w)
		w.answer <- o
	}
	reads := n.reads
	for id, more := range n.reading {
		reads = append(reads, more...)
		delete(n.reading, id)
	}
	n.reads, n.asked = nil, nil
	n.mu.Unlock()
	for _, w := range reads {
		w.answer <- outcome{err: cause}
	}
	n.files.Put(hostDone{})
	close(n.ended)
	n.cancel()
	if err != nil {
		_ = n.host.Close() // err is why
	}
}

// Master keeps the views: a coterie.Replica of a Views state machine, or a client of one.
type Master interface {
	Propose(ctx context.Context, command []byte) (result []byte, err error)
	Read(ctx context.Context, query []byte) (result []byte, err error)
}

// ReadView returns a group's present view; Epoch 0 says that there is none yet.
func ReadView(ctx context.Context, m Master, group string) (View, error) {
	answer, err := m.Read(ctx, wire.AppendString([]byte{viewsFormat}, group))
	if err != nil {
		return View{}, err
	}
	_, v, err := decodeAnswer(answer)
	return v, err
}

// ProposeView asks a master for a change and returns the view that is in force then. ErrRefused says that another view
// is in force, and that the change will not happen. Other errors are the master's, and leave this open.
func ProposeView(ctx context.Context, m Master, c Change) (View, error) {
	if err := c.View.Check(); err != nil {
		return View{}, fmt.Errorf("primarybackup: %w", err)
	}
	if c.View.Epoch == 0 {
		return View{}, errors.New("primarybackup: View.Epoch is 0")
	}
	c.View = c.View.sorted()
	answer, err := m.Propose(callopt.Forward(ctx), c.encode())
	if err != nil {
		return View{}, err
	}
	reason, v, err := decodeAnswer(answer)
	if err == nil && reason != "" {
		err = fmt.Errorf("%w: %s", ErrRefused, reason)
	}
	return v, err
}
