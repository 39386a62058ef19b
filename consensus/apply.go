package consensus

import (
	"context"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
)

// Events that the driver's other goroutines add to the core's events.
type (
	hostDone       struct{} // nothing more will come
	tickDue        struct{}
	tickAnswered   struct{}
	pauseOver      func() // ends a pause of the keeper
	snapshotUnread struct {
		name string
		err  error
	}
	snapshotWanted  struct{ done chan error }
	snapshotWritten struct {
		index    uint64
		snapshot Snapshot
		err      error
		done     chan error // nil if nobody waits
	}
)

// answered is an answer on its way to its waiter.
type answered struct {
	who     *waiter
	outcome Outcome
}

// apply is the applying goroutine.
func (d *Driver[C]) apply() {
	var taken []any
	for {
		taken = d.events.Take(taken)
		for _, event := range taken {
			switch done, err := d.applyEvent(event); {
			case err != nil:
				d.cfg.Log.Error("replica stopped", "node", d.id, "err", err)
				d.stop(err)
				return
			case done:
				d.stop(d.host.Err())
				return
			}
		}
		d.machine.Readable(d.readable)
		d.capture(nil)
		d.tick()
	}
}

func (d *Driver[C]) applyEvent(event any) (done bool, err error) {
	switch e := event.(type) {
	case Committed:
		return false, d.applyCommitted(e)
	case ReadAt:
		d.machine.ReadAt(e)
	case Installed:
		if err := load(d.cfg.Snapshots, d.machine, e); err != nil {
			return false, err
		}
		d.restored(e)
	case SnapshotDue:
		d.keeper.demand()
		d.capture(nil)
	case Superseded:
		// Through here, for an Installed that came before must have been read.
		d.keeper.supersede(e.Name)
	case snapshotUnread:
		d.keeper.unreadable(e.name, e.err)
	case pauseOver:
		e()
	case snapshotWanted:
		d.capture(e.done)
	case snapshotWritten:
		d.written(e)
	case tickDue:
		d.armed = time.Time{}
	case tickAnswered:
		d.ticking = false
	case hostDone:
		return true, nil
	}
	return false, nil
}

func (d *Driver[C]) applyCommitted(c Committed) error {
	outcomes, err := d.machine.Apply(c)
	if err != nil {
		return err
	}
	d.tellCore()
	if len(outcomes) == 0 {
		return nil
	}
	d.answers = d.answers[:0]
	d.mu.Lock()
	for i := range outcomes {
		if who, ok := d.desk.answered(outcomes[i].ID); ok {
			d.answers = append(d.answers, answered{who, outcomes[i]})
		}
	}
	d.mu.Unlock()
	for i := range d.answers {
		d.answer(d.answers[i].who, d.answers[i].outcome)
	}
	clear(d.answers)
	return nil
}

// tellCore tells the core the last applied entry; one call in progress is enough.
func (d *Driver[C]) tellCore() {
	d.applied.Store(d.machine.Index())
	d.clock.Store(d.machine.now)
	if !d.telling.Swap(true) {
		_ = d.host.Post(d.tell) // if it has ended, nobody needs to know
	}
}

// restored notes that the state now comes from a snapshot.
func (d *Driver[C]) restored(in Installed) {
	d.keeper.installed(in)
	d.tellCore()
}

// answerRead answers the reads that a read of the core serves.
func (d *Driver[C]) answerRead(id uint64) {
	d.mu.Lock()
	reads := d.desk.answeredRead(id)
	d.mu.Unlock()
	for _, r := range reads {
		if inspect := r.who.inspect; inspect != nil {
			r.who.inspect = nil
			r.who.answer <- Outcome{Err: inspect(d.machine)}
			continue
		}
		result, err := d.machine.Query(r.query)
		r.who.answer <- Outcome{Result: result, Err: err}
	}
}

// capture starts to write a snapshot if one is due, or if it is asked for.
func (d *Driver[C]) capture(done chan error) {
	asked := done != nil
	if asked && d.keeper.writing {
		done <- fmt.Errorf("%w: a snapshot is being written", coterie.ErrOverloaded)
		return
	}
	c, name, err := d.keeper.capture(asked)
	if c == nil {
		if asked {
			done <- err
		}
		return
	}
	d.wg.Go(func() {
		s, err := save(d.cfg.Snapshots, name, c, &d.stopping)
		d.events.Put(snapshotWritten{c.Index, s, err, done})
	})
}

func (d *Driver[C]) written(e snapshotWritten) {
	answer := func() {
		if e.done != nil {
			e.done <- e.err
		}
	}
	if !d.keeper.written(e.index, e.snapshot, e.err) {
		answer()
		return
	}
	d.files.Put(e.snapshot)
	_ = d.host.Post(func(now time.Time, core C) { // ended: it is an orphan
		core.Compact(now, e.index, e.snapshot)
		answer() // a Close that follows does not prevent what this round saves
	})
}

// Snapshot writes a snapshot of all that has been applied and gives it to the core, which may then compact its log. The
// driver also does so by itself, at the intervals in Config. Snapshot does not wait for the pause after a failed snapshot.
// The error is ErrOverloaded while another snapshot is being written.
func (d *Driver[C]) Snapshot(ctx context.Context) error {
	done := make(chan error, 1)
	d.events.Put(snapshotWanted{done})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-d.ended:
		return errStopped
	}
}

// longestTimer is when a timer is looked at again at the latest, for the wall clock may have jumped.
const longestTimer = 10 * time.Second

// tick proposes the settings of the state machine or a tick if this node leads and one is due, or sets the timer for it.
func (d *Driver[C]) tick() {
	if d.machine.deadline == nil && d.machine.settler == nil {
		return // before the clocks are read: this runs for every batch
	}
	now, wall := time.Now(), stampOf(d.cfg.Clock())
	d.mu.Lock()
	d.desk.clock.see(now, d.machine.now)
	clock := logTime(d.desk.clock.read(now, wall))
	upgraded := d.desk.upgraded
	d.mu.Unlock()
	if d.ticking || d.Status().Leader != d.id {
		return
	}
	e, at := d.machine.next(d.ticked, upgraded)
	if at.IsZero() || at.Equal(d.armed) {
		return
	}
	if wait := at.Sub(clock); wait > 0 {
		d.armed = at
		wait = min(wait, longestTimer)
		if d.timer == nil {
			d.timer = time.AfterFunc(wait, func() { d.events.Put(tickDue{}) })
		} else {
			d.timer.Reset(wait)
		}
		return
	}
	d.ticked = clock
	_, err := d.ask(&e, &waiter{tick: true})
	d.ticking = err == nil
}

// stop ends the applying goroutine and answers all waiting calls.
func (d *Driver[C]) stop(err error) {
	d.stopping.Store(true)
	cause := errStopped
	if err != nil {
		cause = fmt.Errorf("%w: %w", coterie.ErrClosed, err)
	}
	d.refuse(cause)
	d.failure = err
	if d.timer != nil {
		d.timer.Stop()
	}
	d.status.Lock()
	d.status.endReign() // forwarded calls end, because this node learns of no other leader
	d.status.Unlock()
	d.mu.Lock()
	cause = d.refusal
	unknown := fmt.Errorf("%w: %w", coterie.ErrUnknownOutcome, cause)
	d.desk.clear(func(who *waiter, handed bool) {
		switch {
		case who.answer == nil:
		case handed:
			who.answer <- Outcome{Err: unknown}
		default:
			who.answer <- Outcome{Err: cause}
		}
	}, func(who *waiter) { who.answer <- Outcome{Err: cause} })
	d.mu.Unlock()
	d.files.Put(hostDone{})
	close(d.ended)
	if err != nil {
		_ = d.host.Close() // err is why
	}
}

// serveFiles is the goroutine that serves chunks of snapshots.
func (d *Driver[C]) serveFiles() {
	defer d.clerk.Close()
	var taken []any
	for {
		taken = d.files.Take(taken)
		for _, event := range taken {
			switch e := event.(type) {
			case hostDone:
				return
			case Snapshot: // before the core can ask for a piece of it
				d.clerk.expect(e)
			case ReadChunk:
				answer, err := d.clerk.read(e)
				d.answerCore(answer)
				if err != nil { // after the answer: the core accepts the replacement because of the error
					d.events.Put(snapshotUnread{e.Name, err})
				}
			default:
				answer, err := d.clerk.Handle(event)
				if err != nil {
					d.cfg.Log.Warn("superseded snapshot stays", "node", d.id, "err", err)
				}
				d.answerCore(answer)
			}
		}
	}
}

func (d *Driver[C]) answerCore(answer func(time.Time, Core)) {
	if answer != nil {
		_ = d.host.Post(func(now time.Time, core C) { answer(now, core) }) // ended: nobody asks
	}
}
