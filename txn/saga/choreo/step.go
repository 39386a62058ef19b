package choreo

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/snapshot/termination"
	"github.com/coterie-go/coterie/txn/saga"
)

// The records of a step.
const (
	tableDone    = "done"    // its event, with its children
	tableUndoing = "undoing" // the same, with the share of the compensation; the names of undone children are empty
)

const maxReasonBytes = 1024

func (l *local[T]) step(name string) (Step[T], error) {
	step, ok := l.cfg.Steps[name]
	if !ok {
		return step, fmt.Errorf("choreo: service %q has no step for the event %.255q: %w", l.cfg.Name, name, saga.ErrUnknown)
	}
	return step, nil
}

// do runs a step, and passes its share on.
func (l *local[T]) do(m message, call saga.Call) error {
	step, err := l.step(m.name)
	if err != nil {
		return err
	}
	l.watchStep("Do", m)
	defer l.endStep()
	events, err := step.Do(l.call, l.tx, call)
	if err != nil {
		return err
	}
	kept, parts, err := divide(m.share, len(events))
	if err = cmp.Or(err, checkEvents(events, len(m.path))); err != nil {
		return saga.Rejected(err)
	}
	report := m.about(kindDone, kept)
	for i, e := range events {
		next := m.about(kindEvent, parts[i]).child(i)
		next.name, next.data, report.children = e.Name, e.Data, append(report.children, e.To)
		if err := l.emit(e.To, next); err != nil {
			return err
		}
	}
	m.children = report.children
	return errors.Join(l.put(m.key(tableDone), m.encode()), l.emit(m.starter, report))
}

func checkEvents(events []Event, depth int) (err error) {
	if len(events) > MaxEvents || len(events) > 0 && depth == MaxDepth {
		return fmt.Errorf("choreo: %d events at depth %d are %w: see MaxEvents and MaxDepth", len(events), depth, coterie.ErrTooLarge)
	}
	for _, e := range events {
		err = cmp.Or(err, checkSizes(e.Data, e.To, e.Name))
	}
	return err
}

func (l *local[T]) reject(m message, reason string) error {
	report := m.about(kindRejected, m.share)
	report.name, report.data = m.name, []byte(wire.Clip(reason, maxReasonBytes))
	return errors.Join(l.emit(m.starter, report), l.beginCompensation(m.origin))
}

// beginCompensation sends a second whole number down the tree. Several services may do so: the root takes the first.
func (l *local[T]) beginCompensation(o origin) error {
	return l.emit(o.root, message{origin: o, kind: kindCompensate, share: termination.Whole})
}

// compensate passes a compensation on to the children of a step.
func (l *local[T]) compensate(m message) error {
	if _, repeated, err := l.get(m.key(tableUndoing)); repeated || err != nil {
		return err
	}
	record, done, err := l.load(m.key(tableDone))
	if err != nil {
		return err
	}
	if !done { // the step was rejected, or its event has not arrived
		return l.undoAfterChildren(m)
	}
	var parts []termination.Share
	if record.share, parts, err = divide(m.share, len(record.children)); err != nil {
		return err
	}
	for i, to := range record.children {
		if err := l.emit(to, m.about(kindCompensate, parts[i]).child(i)); err != nil {
			return err
		}
	}
	return l.undoAfterChildren(record)
}

func (l *local[T]) childUndone(m message) error {
	child := int(m.path[len(m.path)-1])
	m.path = m.path[:len(m.path)-1]
	record, found, err := l.load(m.key(tableUndoing))
	switch {
	case err != nil:
		return err
	case !found:
		return errForgotten
	case child >= len(record.children):
		return unknownSaga(m.origin)
	case record.children[child] == "":
		return nil
	}
	record.children[child] = ""
	return l.undoAfterChildren(record)
}

// undoAfterChildren saves the progress of a compensation. If no child is left, it undoes the step and reports that.
func (l *local[T]) undoAfterChildren(record message) error {
	if err := l.put(record.key(tableUndoing), record.encode()); err != nil || cmp.Or(record.children...) != "" {
		return err
	}
	err := l.once(record, true, func(call saga.Call) error {
		if record.kind != kindEvent { // a rejected step has left only its mark
			return nil
		}
		step, err := l.step(record.name)
		if step.Undo == nil {
			return err
		}
		l.watchStep("Undo", record)
		defer l.endStep()
		return step.Undo(l.call, l.tx, call)
	})
	if err == nil && record.path != "" {
		err = l.emit(record.from, record.about(kindChildUndone, 0))
	}
	if err != nil {
		return err
	}
	return l.emit(record.starter, record.about(kindUndone, record.share))
}
