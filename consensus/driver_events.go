package consensus

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// handle takes the core's events, on the host's goroutine.
func (d *driver) handle(now time.Time, event any) {
	shown := true // to Config.Event
	switch e := event.(type) {
	case Committed:
		d.view.commit(e.Index + uint64(len(e.Entries)) - 1)
		shown = false
	case Rejected:
		if !d.leaving { // see handOver
			d.reject(e)
		}
		shown = false
	case ReadAt, ReadChunk, WriteChunk, replica.Agreed:
		shown = false
	case replica.Pace:
		d.pacer.Set(e)
		shown = false
	case replica.Copied:
		d.reclaim()
		shown = false
	case Installed:
		d.view.install(e.Index)
	case Done:
		if !d.leaving || e.Err == nil {
			d.calls.Answer(e.ID, d.explain(e.Err))
		}
	// Without these events no epoch begins, and two clients could share a session; see preamble.needsEpoch.
	case Upgraded, replica.Unanimous:
		d.intake.observe(event)
	case Leader:
		d.view.setLeader(e)
	case greeting.Report:
		d.lanes.note(e)
	}
	d.run.route(event)
	if shown {
		d.publish(now, event)
	}
}

// publish gives an event to the node's own handlers, and then to Config.Event.
func (d *driver) publish(now time.Time, event any) {
	if d.observe(now, event) {
		d.callbacks.Run(func() { d.cfg.Event(now, event) })
	}
}

// observe gives an event to the node's own handlers, and reports whether Config.Event must get it too.
// These handlers are no part of Config.Event, because that callback may run after Close has returned.
func (d *driver) observe(now time.Time, event any) bool {
	if d.cfg.follow != nil {
		d.cfg.follow(now, event)
	}
	if d.cfg.observe != nil {
		d.cfg.observe(event)
	}
	return d.cfg.Event != nil
}

// drainBatch hands the core all that has been asked since the last time.
func (d *driver) drainBatch(now time.Time, core Core) {
	if d.gather.hold() {
		if d.intake.hasReads() { // see askRead
			d.gather.release()
		}
		return
	}
	wall := replica.StampOf(d.cfg.Clock())
	b := d.intake.take(now, wall, d.done, &d.applied)
	b.proposeTo(now, core)
	if b.readID != 0 {
		// Suppose that the process pauses after the host has read now, another leader commits a write, and a read joins this batch.
		// By the old time the lease would still hold, and the read would miss the write. So the time is read again.
		core.Read(time.Now(), b.readID)
	}
	d.done = batch{proposals: b.proposals}
	d.lent = b.buf
	if len(b.proposals) == 0 {
		d.reclaim()
	}
}

// reclaim lets a later batch overwrite the buffer of the last one. The core must not refer to that buffer any more.
func (d *driver) reclaim() {
	if d.lent != nil {
		d.done.buf = d.lent
		d.lent = nil
	}
}

func (d *driver) tellApplied(now time.Time, core Core) {
	core.Applied(now, d.applied.report())
}

func (d *driver) reject(e Rejected) {
	e.Err = d.explain(e.Err)
	who, reads := d.intake.rejected(e.ID)
	if who != nil {
		d.answer(who, Outcome{ID: e.ID, Err: e.Err})
	}
	for _, r := range reads {
		r.who.response <- Outcome{Err: e.Err}
	}
}

// explain adds the members that are too old to an error that knows no leader. It returns any other error unchanged.
func (d *driver) explain(err error) error {
	if old := d.shared.TooOld(); old != nil && isLeaderless(err) {
		return fmt.Errorf("%w; %w", err, old)
	}
	return err
}

func (d *driver) answer(who *waiter, o Outcome) {
	switch {
	case who.tick:
		d.run.Answered()
	case who.response != nil:
		who.response <- o
	}
}
