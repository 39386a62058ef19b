package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/eof"
	"github.com/coterie-go/coterie/internal/wire"
)

// messageOverhead is added to the size of each message of a stream, so that empty messages are bounded too.
const messageOverhead = 32

// errCredit is returned when a peer sends more than its credit permits.
var errCredit = errors.New("rpc: stream message without credit")

// stream is one end of a stream, of either side. The receiver bounds the sender by credit: the whole window at first,
// then the size of each message that the receiver has taken. This has three effects:
//
//  1. The messages waiting at the receiver fill at most the window, or are at most two messages if these are larger.
//  2. The goroutine that reads a connection never waits for a stream.
//  3. A slow receiver stops only its own sender.
//
// Invariants: 0 <= credit; 0 <= granted <= window; granted + the cost of waiting messages + due = window.
type stream struct {
	ctx    context.Context
	id     uint64
	out    *outbox
	limit  int // bytes of a message
	window int // bytes that may wait
	forms  forms

	readable, writable chan struct{} // each has capacity 1, and tells a waiter to look again
	finished           chan struct{} // closed when err is set

	mu      sync.Mutex // guards the fields below
	inbox   [][]byte   // messages that wait
	granted int        // credit that the peer has left
	due     int        // credit of messages taken, not yet returned to the peer
	credit  int        // bytes that may be sent to the peer
	most    int        // the largest credit the peer gives: a message that costs more costs that
	ended   bool       // the peer has said that its messages are complete
	closed  bool       // this side sends no more messages
	err     error      // how the call ended, io.EOF if well; no failure matches io.EOF

	onFinish []func() // the callbacks of WatchStream; called once, with mu held
}

func newStream(ctx context.Context, id uint64, out *outbox, limit, window, credit int) *stream {
	s := &stream{
		ctx: ctx, id: id, out: out, limit: limit, window: window, granted: window, credit: credit, most: credit,
		readable: make(chan struct{}, 1), writable: make(chan struct{}, 1), finished: make(chan struct{}),
	}
	s.announce()
	return s
}

func nudge(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// cost returns the credit that a message of a given size uses. It is at most half a window. A receiver that waits for
// the next message may still hold back a quarter of the window, and the sender must be able to continue without it.
func cost(size, window int) int { return min(size+messageOverhead, (window+1)/2) }

// deliver takes a message that came. It never blocks; an error is the peer's fault.
func (s *stream) deliver(payload []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	price := cost(len(payload), s.window)
	switch {
	case s.err != nil:
		return nil // crossed with the end
	case s.ended:
		return fmt.Errorf("%w: after the end", errCredit)
	case price > s.granted:
		return errCredit
	}
	s.granted -= price
	s.inbox = append(s.inbox, payload)
	nudge(s.readable)
	return nil
}

// addCredit takes credit that came.
func (s *stream) addCredit(amount uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	const most = 1 << 40
	if amount == 0 || amount > most || uint64(s.credit)+amount > most {
		return fmt.Errorf("%w: credit of %d more than %d", errCredit, amount, s.credit)
	}
	s.most = max(s.most, int(amount)) // the first one is the window
	s.credit += int(amount)
	nudge(s.writable)
	return nil
}

// end notes that the peer's messages are complete. After finish it does nothing, because deliver may have dropped some.
func (s *stream) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return
	}
	s.ended = true
	nudge(s.readable)
}

// finish ends the stream. Received messages can still be read, but nothing more can be sent.
func (s *stream) finish(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return
	}
	s.err = cmp.Or(eof.Mask(err), io.EOF)
	close(s.finished) // the waiters need s.mu, so they go on only after onFinish
	nudge(s.readable)
	nudge(s.writable)
	catch.Each(s.onFinish, func(f func()) { f() })
}

// recv returns the next message. It returns io.EOF only after the last message of a peer that has ended the stream.
func (s *stream) recv() ([]byte, error) {
	for {
		s.mu.Lock()
		if len(s.inbox) > 0 {
			p := s.inbox[0]
			s.inbox[0] = nil
			s.inbox = s.inbox[1:]
			s.due += cost(len(p), s.window)
			back := 0
			if s.due >= (s.window+3)/4 && s.err == nil && !s.ended {
				back, s.due = s.due, 0
				s.granted += back
			}
			s.mu.Unlock()
			if back > 0 {
				s.out.pushNote(kindCredit, note{s.id, uint64(back)})
			}
			return p, nil
		}
		err, ended := s.err, s.ended
		s.mu.Unlock()
		switch {
		case err != nil && !errors.Is(err, io.EOF):
			return nil, err
		case ended:
			return nil, io.EOF
		case err != nil: // the handler has returned before the caller's last message
			return nil, context.Canceled
		}
		select {
		case <-s.readable:
		case <-s.ctx.Done():
			return nil, s.ctx.Err()
		}
	}
}

// send sends a message when there is credit for it.
func (s *stream) send(payload []byte) error {
	if len(payload) > s.limit {
		return fmt.Errorf("rpc: stream message of %d bytes, at most %d: %w", len(payload), s.limit, ErrTooLarge)
	}
	for {
		s.mu.Lock()
		price := cost(len(payload), s.most)
		enough := s.most > 0 && s.credit >= price
		if s.err != nil || s.closed {
			s.mu.Unlock()
			return s.sendError()
		}
		if enough {
			s.credit -= price
			s.mu.Unlock()
			return s.push(payload)
		}
		s.mu.Unlock()
		select {
		case <-s.writable:
		case <-s.finished:
		case <-s.ctx.Done():
			return s.ctx.Err()
		}
	}
}

// sendError returns the error of Send after CloseSend, or after the end of the call.
func (s *stream) sendError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil || errors.Is(s.err, io.EOF) {
		return io.ErrClosedPipe
	}
	return s.err
}

// push passes a message to the outbox, and waits while the outbox is full. Credit alone is not enough, because it is
// only the peer's claim of free space. The bytes that wait for the connection show whether the peer really reads.
func (s *stream) push(payload []byte) error {
	var b [10]byte
	for {
		err := s.out.push(kindMessage, wire.AppendUvarint(b[:0], s.id), payload, s.out.most, behind)
		if err == nil {
			return nil
		}
		// After any other error the connection is about to end the call. The error of the write could be io.EOF or
		// io.ErrClosedPipe, which would pass for a success.
		var room <-chan struct{}
		if errors.Is(err, coterie.ErrOverloaded) {
			room = s.out.taken()
		}
		select {
		case <-room:
		case <-s.finished:
			return s.sendError()
		case <-s.ctx.Done():
			return s.ctx.Err()
		}
	}
}

// closeSend tells the peer that the messages are complete. It says nothing if the caller has given up the call. Such a
// caller may have stopped early, and the end would reach the handler before the cancellation.
func (s *stream) closeSend() {
	s.mu.Lock()
	done := s.closed || s.err != nil
	s.closed = true
	s.mu.Unlock()
	if !done && !abandoned(s.ctx) {
		s.out.pushNote(kindEnd, note{id: s.id})
	}
}

// abandoned reports whether a context is done. It reads the clock too, because another timer with the same deadline
// can fire before the context's timer.
func abandoned(ctx context.Context) bool {
	deadline, set := ctx.Deadline()
	return ctx.Err() != nil || set && !time.Now().Before(deadline)
}

// Stream is one side of a call that sends any number of messages of type Out and receives any number of type In, in
// order. One goroutine may send while another receives. Two goroutines must not call Send at once, and neither may two
// call Recv. A side that does not receive blocks the Send of the other side when Config.Window is full. It blocks no
// other call.
type Stream[Out, In any] struct {
	s       *stream
	codec   Codec
	forms   forms // at a server: the client's forms
	buf     []byte
	release func() // at a client: abandons the call if it has not ended
}

// Context returns the context of the call. In a handler it ends when the caller gives up or the connection breaks.
func (s *Stream[Out, In]) Context() context.Context { return s.s.ctx }

// Send sends a message, and blocks while the other side is not ready to take it. The error is the context's error,
// ErrTooLarge or the error of the call. It is io.ErrClosedPipe after CloseSend or after a successful end of the call.
func (s *Stream[Out, In]) Send(v Out) error {
	if err := s.encode(v); err != nil {
		return err
	}
	return s.s.send(s.buf)
}

// encode puts a message into buf.
func (s *Stream[Out, In]) encode(v Out) error {
	b, err := encodeTo(s.codec, s.buf[:0], v, s.forms.wanted)
	if err != nil {
		return fmt.Errorf("rpc: encode: %w", err)
	}
	s.buf = b
	return nil
}

// Recv returns the next message. After the last message it returns io.EOF. For a handler the caller's CloseSend ends
// the messages; for a caller the handler's return of nil does. No other error matches io.EOF. The other errors are:
//   - the context's error;
//   - an *Error from the server;
//   - coterie.ErrUnknownOutcome at a caller whose connection broke;
//   - ErrBadRequest with the Codec's error, for a message that cannot be decoded. The stream goes on.
func (s *Stream[Out, In]) Recv() (v In, err error) {
	p, err := s.s.recv()
	if err != nil {
		return v, err
	}
	if v, err = decodeFrom[In](s.codec, p, s.forms.sent); err != nil {
		return v, fmt.Errorf("%w: %w", ErrBadRequest, eof.Mask(err))
	}
	return v, nil
}

// CloseSend tells the handler that the messages are complete. To give up halfway, call Close or cancel the context: the
// handler then gets an error, also if CloseSend follows. In a handler CloseSend does nothing, because the return of the
// handler has this effect.
func (s *Stream[Out, In]) CloseSend() {
	if s.release != nil {
		s.s.closeSend()
	}
}

// Close cancels the call if it has not ended. A caller must call Close in any case; in a handler it does nothing.
// Closing twice is harmless.
func (s *Stream[Out, In]) Close() error {
	if s.release != nil {
		s.release()
	}
	return nil
}
