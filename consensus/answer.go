package consensus

import (
	"time"

	"github.com/coterie-go/coterie/internal/replica"
)

// This file holds the methods of a Driver that its applying goroutine calls.

// answerApplied tells the core the last applied entry, and gives the proposers their outcomes.
func (d *driver) answerApplied(outcomes []Outcome) {
	m := d.run.machine
	mustReport := d.applied.publish(m.Index(), m.now, m.used)
	d.indexWaits.advance(m.entryIndex()) // after publish, so that a woken caller finds its entry in Status
	if mustReport {
		_ = d.host.Post(d.tell) // a stopped host needs no report
	}
	if len(outcomes) == 0 {
		return
	}
	d.answers = d.intake.answered(d.answers[:0], outcomes)
	for i := range d.answers {
		d.answer(d.answers[i].who, d.answers[i].outcome)
	}
	clear(d.answers)
}

// answerRead answers the reads that a read of the core serves.
func (d *driver) answerRead(id uint64) {
	reads := d.intake.answeredRead(id)
	for _, r := range reads {
		if inspect := r.who.inspect; inspect != nil {
			r.who.inspect = nil
			r.who.answer <- Outcome{Err: inspect(d.run.machine)}
			continue
		}
		result, err := d.run.machine.Query(r.query)
		r.who.answer <- Outcome{Result: result, Err: err}
	}
}

// leaderState is replica.Leader.State.
// If upgraded were true too early, an older member would diverge; see replica.ticker.maySetLimits.
func (d *driver) leaderState() (clock time.Time, leads, upgraded bool) {
	now := time.Now()
	wall := replica.StampOf(d.cfg.Clock())
	stamp, upgraded := d.intake.leaderState(now, wall, d.run.machine.now)
	return logTime(stamp), d.Status().Leader == d.id, upgraded
}

// proposeOwn is replica.Leader.Propose.
func (d *driver) proposeOwn(command []byte) error {
	_, err := d.ask(ownEnvelope(command), &waiter{tick: true}, false)
	return err
}

// answerAll answers all waiting calls of a driver that has stopped.
func (d *driver) answerAll(cause error) {
	d.intake.refuse(cause)
	d.view.stop() // forwarded calls end
	d.intake.failAll()
}
