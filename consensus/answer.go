package consensus

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
)

// This file holds the methods of a Driver that its applying goroutine calls.

// answered is an answer on its way to its waiter.
type answered struct {
	who     *waiter
	outcome Outcome
}

// answerApplied tells the core the last applied entry, and gives the proposers their outcomes.
func (d *driver) answerApplied(outcomes []Outcome) {
	d.applied.Store(d.run.machine.Index())
	d.clock.Store(d.run.machine.now)
	d.used.Store(d.run.machine.used)
	if !d.telling.Swap(true) { // one call in progress is enough
		_ = d.host.Post(d.tell) // if it has ended, nobody needs to know
	}
	if len(outcomes) == 0 {
		return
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
}

// answerRead answers the reads that a read of the core serves.
func (d *driver) answerRead(id uint64) {
	d.mu.Lock()
	reads := d.desk.answeredRead(id)
	d.mu.Unlock()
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
func (d *driver) leaderState() (clock time.Time, leads, upgraded bool) {
	now, wall := time.Now(), replica.StampOf(d.cfg.Clock())
	d.mu.Lock()
	d.desk.clock.See(now, d.run.machine.now)
	clock, upgraded = logTime(d.desk.clock.Read(now, wall)), d.desk.upgraded
	d.mu.Unlock()
	return clock, d.Status().Leader == d.id, upgraded
}

// proposeOwn is replica.Leader.Propose.
func (d *driver) proposeOwn(command []byte) error {
	_, err := d.ask(ownEnvelope(command), &waiter{tick: true}, false)
	return err
}

// answerAll answers all waiting calls of a driver that has stopped.
func (d *driver) answerAll(cause error) {
	d.refuse(cause)
	d.status.Lock()
	d.status.endReign() // forwarded calls end, because this node learns of no other leader
	d.status.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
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
}
