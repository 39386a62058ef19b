package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// unsent is the share of one sink in the batches whose outputs may not have left.
type unsent struct {
	batches [][]byte // results of Sink.save
	taken   uint64   // the number of the last output that a receipt confirms; 0 without a receipt
}

// receipt returns the sections that say that Send has taken some more of these outputs.
//
// A receipt is a batch without outputs that has two sections for a sink. The first section has the number of the last taken
// output. The second section has the number of the last emitted output, as in any batch. A start loads both
// sections in order, so the numbering stays right.
//
// A record of kindSent, followed by a batch with the remaining outputs, would lose these outputs in a crash between the two.
func (u unsent) receipt(name string, sent int) parts {
	before, _ := outputRange(u.batches[0])
	_, emitted := outputRange(u.batches[len(u.batches)-1])
	taken := max(before, u.taken) + uint64(sent)
	return parts{{name: name, Part: &Sink[struct{}]{saved: taken}}, {name: name, Part: &Sink[struct{}]{saved: emitted}}}
}

func (s *store) unsentOf(name string) (u unsent) {
	for _, f := range s.unsent {
		switch i := slices.IndexFunc(f.sections, func(s section) bool { return s.name == name }); {
		case i < 0:
		case i+1 < len(f.sections) && f.sections[i+1].name == name: // a receipt
			u.taken, _ = outputRange(f.sections[i].data)
		default:
			u.batches = append(u.batches, f.sections[i].data)
		}
	}
	return u
}

// checkUnsent rejects outputs that a sink would decode as values of another type.
func (s *store) checkUnsent() error {
	for _, p := range s.parts {
		sink, ok := p.Part.(sender)
		if ok && slices.ContainsFunc(s.unsentOf(p.name).batches, func(batch []byte) bool { return !sink.canResend(batch) }) {
			return fmt.Errorf("%w: the sink %q has unsent outputs of its previous type; start and close the previous program once", ErrMismatch, p.name)
		}
	}
	return nil
}

// send delivers the outputs of the recorded batches, and returns the number that the sinks have taken.
// After an error the store must not be used again: the receipt has taken the number of the runner's next batch.
func (s *store) send(ctx context.Context, again bool) (total int, err error) {
	var receipts parts
	left := false // outputs have left, now or before the start
	for _, p := range s.parts {
		sink, ok := p.Part.(sender)
		if !ok {
			continue
		}
		u := s.unsentOf(p.name)
		sent, failure := sink.send(ctx, u, again)
		if failure != nil { // the other sinks go on, because a sink with AtMostOnce gets no second chance
			err = errors.Join(err, fmt.Errorf("sink %q: %w", p.name, failure))
		}
		if sent > 0 {
			receipts = append(receipts, u.receipt(p.name, sent)...)
		}
		total += sent
		left = left || sent > 0 || u.taken > 0
	}
	if err != nil {
		return total, errors.Join(err, s.appendReceipts(receipts))
	}
	s.unsent, s.sent = nil, left
	return total, nil
}

func (s *store) appendReceipts(receipts parts) error {
	if len(receipts) == 0 {
		return nil
	}
	record, _ := receipts.encode(frame{kind: kindBatch, task: s.task, batch: s.batch + 1}, 0) // only a value can fail
	return s.journal.Append(record)
}
