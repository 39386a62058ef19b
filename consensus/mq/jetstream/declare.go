package jetstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

// minAge is the shortest MaxAge of a stream.
const minAge = 100 * time.Millisecond

// Declare creates or changes a Queue or Log. It takes several steps, so repeat it after coterie.ErrUnknownOutcome.
func (b *Broker) Declare(ctx context.Context, d mq.Declaration) error {
	p := provisioner{Broker: b}
	err := b.update(ctx, func(all entries) (entries, error) {
		p.before = slices.Clone(all)
		all, changed, err := all.declare(d)
		if err == nil {
			err = b.checkCatalogSize(all)
		}
		for i := 0; i < len(changed) && err == nil; i++ {
			err = p.provide(ctx, changed[i])
		}
		if err == nil {
			err = p.restoreDeadLetters(ctx, changed[0].Queue)
		}
		return all, err
	})
	if p.updated {
		return halfDone("Declare has changed a stream", err)
	}
	return err
}

// declare returns the entries after a declaration, and the new entries among them.
func (all entries) declare(d mq.Declaration) (after, changed entries, err error) {
	e, err := newEntry(d)
	if err != nil {
		return nil, nil, err
	}
	if err := errors.Join(all.checkChange(e), all.checkDeadLetter(e.Queue)); err != nil {
		return nil, nil, err
	}
	if i := all.index(e.Name); i >= 0 {
		e.Ageless = all[i].Ageless
	}
	if all = all.put(e); e.Queue == nil || e.Queue.DeadLetter == "" || all.index(e.Queue.DeadLetter) >= 0 {
		return all, entries{e}, nil
	}
	dead, err := newEntry(mq.Queue{Name: e.Queue.DeadLetter, MaxFailures: mq.Unlimited, MaxTimeouts: mq.Unlimited})
	if err != nil {
		return nil, nil, err
	}
	return all.put(dead), entries{e, dead}, nil
}

func newEntry(d mq.Declaration) (e *entry, err error) {
	var lacking error
	switch d := d.(type) {
	case mq.Queue:
		e, lacking = queueEntry(d.WithDefaults())
	case mq.Log:
		e, lacking = logEntry(d)
	case mq.Group, mq.Producer:
		return nil, unsupported("%T", d)
	default:
		return nil, invalid("Declaration is a %T; pass a Queue or Log by value", d)
	}
	if err := d.Validate(); err != nil {
		return nil, err
	}
	if lacking != nil {
		return nil, lacking
	}
	_, filter := e.subscription()
	e.Filter, err = filter.MarshalBinary()
	return e, err
}

func queueEntry(q mq.Queue) (*entry, error) {
	if usual := (mq.Queue{}).WithDefaults().MaxTimeouts; q.InOrder || q.MaxTimeouts > 0 && q.MaxTimeouts != usual {
		return nil, unsupported("Queue.InOrder, or a Queue.MaxTimeouts other than %d or Unlimited", usual)
	}
	e := &entry{Name: q.Name, Queue: &q}
	if q.Lifetime > 0 {
		e.Ends = time.Now().Add(q.Lifetime)
	}
	return e, nil
}

func logEntry(l mq.Log) (*entry, error) {
	switch {
	case l.Compact && (l.MaxAge > 0 || l.MaxMessages > 0 || l.MaxBytes > 0):
		return nil, unsupported("Log.Compact with retention")
	case l.MaxAge > 0 && l.MaxAge < minAge:
		return nil, unsupported("a Log.MaxAge below %v", minAge)
	}
	l.Partitions = max(l.Partitions, 1)
	return &entry{Name: l.Name, Log: &l}, nil
}

func (all entries) checkChange(e *entry) error {
	i := all.index(e.Name)
	switch {
	case i < 0:
	case (all[i].Log == nil) != (e.Log == nil):
		return invalid("Name %q cannot belong to both a queue and a log", e.Name)
	case e.Log != nil && (all[i].Log.Partitions != e.Log.Partitions || all[i].Log.Compact != e.Log.Compact):
		return invalid("Log.Partitions and Log.Compact cannot change")
	case e.Queue != nil && all[i].Queue.AtMostOnce != e.Queue.AtMostOnce:
		return invalid("Queue.AtMostOnce cannot change")
	case !e.Ends.IsZero() && all.takesDeadLetters(e.Name):
		return invalid("Queue.Lifetime is not allowed in a dead-letter queue")
	}
	return nil
}

func (all entries) checkDeadLetter(q *mq.Queue) error {
	for next, steps := q, 0; next != nil && all.index(next.DeadLetter) >= 0; steps++ {
		if next.DeadLetter == q.Name || steps > len(all) {
			return invalid("Queue.DeadLetter %q closes a cycle of dead-letter queues", q.DeadLetter)
		}
		if next = all[all.index(next.DeadLetter)].Queue; next == nil || next.Lifetime != 0 {
			return invalid("Queue.DeadLetter must name a queue without a Lifetime")
		}
	}
	return nil
}

func (b *Broker) checkCatalogSize(all entries) error {
	const reserve = 200 // for the header
	data, err := all.encode()
	if limit := b.js.Conn().MaxPayload(); err == nil && int64(len(data)+reserve) > limit {
		return fmt.Errorf("jetstream: %w: the declarations would take %d bytes, and the server's max_payload is %d",
			coterie.ErrOverloaded, len(data)+reserve, limit)
	}
	return err
}

// Delete removes a queue or log with its content. It takes several steps, so repeat it after coterie.ErrUnknownOutcome.
func (b *Broker) Delete(ctx context.Context, name string) error {
	begun := false
	err := b.update(ctx, func(all entries) (entries, error) {
		i := all.index(name)
		switch {
		case i < 0 && begun: // Another Delete has finished the work.
			return all, nil
		case i < 0:
			return nil, notDeclared(name)
		case all.takesDeadLetters(name):
			return nil, invalid("%q is the Queue.DeadLetter of another queue; delete that queue first", name)
		}
		deleted, err := b.deleteStreams(ctx, all[i])
		begun = begun || deleted
		return slices.Delete(all, i, i+1), err
	})
	if begun {
		return halfDone("Delete has removed a stream", err)
	}
	return err
}

// deleteStreams reports whether it has removed a stream, also after an error.
func (b *Broker) deleteStreams(ctx context.Context, e *entry) (deleted bool, err error) {
	for i := range e.partitions() {
		err := b.change(ctx, func(ctx context.Context) error { return b.js.DeleteStream(ctx, b.streamName(e.Name, i)) })
		if deleted = deleted || err == nil; ignoreMissing(err) != nil {
			return deleted, err
		}
	}
	b.inFlight.endAll(e.Name) // Another server of a cluster may accept their responses for a moment.
	if err := b.purgeHistories(ctx, e); err != nil {
		return deleted, err
	}
	return deleted, b.leaveTombstone(ctx, e)
}
