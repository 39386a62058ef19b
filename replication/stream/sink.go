package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/stream/internal/codec"
)

// Sink takes outputs out of a Task. List it in [Config.Parts].
type Sink[T any] struct {
	// Send gets outputs in order, after they are durable. It may keep them. A slow Send holds up the Task, so it must not
	// wait for the Task. Required.
	//
	// An error stops the Task. The next start goes on with the outputs of the failed call, under the same numbers.
	// After a crash it may also repeat the outputs of earlier calls. A start reads the whole state, so retry in Send if
	// the receiver fails often.
	Send func(ctx context.Context, outputs []Output[T]) error
	Max  int // the most outputs in one call; default 1,000
	// AtMostOnce sends no output again after a crash or an error. Lost outputs leave a gap in the numbers.
	AtMostOnce bool

	retyped bool // the saved outputs have another type
	values  *codec.Codec[T]
	batch   codec.Writer
	current T      // saves an allocation in Emit
	saved   uint64 // the number of outputs before the batch
	count   uint64 // the number of outputs in the batch
}

// Output is a value with its number. The numbers of a Sink count from 1. A receiver that stores the last number
// together with its effect can drop all repeats. But see "Upgrades" and "Going back" in the package comment.
type Output[T any] struct {
	Number uint64
	Value  T
}

// sinkShape is the first line of the shape of a Sink.
const sinkShape = "it is a Sink"

// sender is a Sink of any type.
type sender interface {
	pendingBytes() int
	// retype notes that the saved outputs have another type.
	retype()
	// canResend reports whether send can handle a result of save from before the start.
	canResend(batch []byte) bool
	// send delivers the outputs that no receipt confirms. It returns the number that Send has taken, also after an error.
	send(ctx context.Context, u unsent, again bool) (int, error)
}

// Emit adds a copy of a value to the batch. Call it only in the functions of a [Flow] or an operator.
func (s *Sink[T]) Emit(value T) {
	if s.values == nil {
		panic("stream: Emit on a Sink that is not in Config.Parts")
	}
	s.current = value
	s.values.Write(&s.batch, &s.current)
	s.count++
}

func (s *Sink[T]) reset() ([]string, error) {
	*s = Sink[T]{Send: s.Send, Max: s.Max, AtMostOnce: s.AtMostOnce, values: codec.For[T]("output")}
	if s.Send == nil || s.Max < 0 {
		return nil, errors.New("Sink.Send is required, and Sink.Max must not be negative")
	}
	return append([]string{sinkShape}, s.values.Shape...), s.values.Err
}

func (s *Sink[T]) pendingBytes() int { return len(s.batch.Bytes) }

func (s *Sink[T]) retype() { s.retyped = true }

func (s *Sink[T]) canResend(batch []byte) bool {
	before, last := outputRange(batch)
	return !s.retyped || s.AtMostOnce || last == before
}

// outputRange returns the number of the last output before a result of save, and the number of its own last output.
func outputRange(batch []byte) (before, last uint64) {
	r := wire.NewReader(batch)
	before = r.Uvarint()
	return before, before + r.Uvarint()
}

// save writes no outputs into a snapshot, because a snapshot directly follows a batch.
func (s *Sink[T]) save(w *codec.Writer, _ bool) {
	w.Int(int64(s.saved))
	w.Int(int64(s.count))
	w.Bytes, w.Err = append(w.Bytes, s.batch.Bytes...), cmp.Or(w.Err, s.batch.Err)
	s.saved, s.count, s.batch.Bytes = s.saved+s.count, 0, s.batch.Bytes[:0]
}

func (s *Sink[T]) load(r *wire.Reader) {
	s.saved = r.Uvarint() + r.Uvarint()
	r.Rest()
}

func (s *Sink[T]) loaded() error { return nil }

func (s *Sink[T]) send(ctx context.Context, u unsent, again bool) (sent int, err error) {
	if again && s.AtMostOnce {
		return 0, nil
	}
	var outputs []Output[T]
	most := cmp.Or(s.Max, 1000)
	for _, batch := range u.batches {
		r := wire.NewReader(batch)
		for number, left := r.Uvarint()+1, r.Count(1); left > 0; number, left = number+1, left-1 {
			if outputs == nil {
				outputs = make([]Output[T], 0, min(left, most))
			}
			outputs = append(outputs, Output[T]{Number: number})
			s.values.Read(&r, &outputs[len(outputs)-1].Value)
			if number <= u.taken { // only decoding finds the end of a value
				outputs = outputs[:len(outputs)-1]
			}
			if r.Err() == nil && len(outputs) == most {
				if err := s.Send(ctx, outputs); err != nil {
					return sent, err
				}
				sent, outputs = sent+most, nil
			}
		}
		if err := r.Done(); err != nil {
			return sent, fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
	}
	if len(outputs) > 0 {
		if err := s.Send(ctx, outputs); err != nil {
			return sent, err
		}
	}
	return sent + len(outputs), nil
}
