// Package host runs a coterie.Core in production: on one goroutine, in real time, over a Transport and a Journal.
//
// Use it under every protocol that goes to production. For tests use package transport/sim, which runs the same Core,
// unchanged, in virtual time.
//
// Guarantees:
//
//   - Messages and events leave after the records of their round are durable. Only Early messages leave before.
//   - Group commit: one sync makes all records of a round durable.
//   - A message to the node itself is never dropped.
//
// A Host is synchronous on purpose: while a disk stalls, the node's heartbeats stall too, and its peers choose another
// leader.
//
// Fault model: a Host stops for good (fail-stop) when the journal returns an error, or when the core or the handler
// panics. Err and Done report the stop. Malformed messages change nothing. Metrics counts each one, and the log has
// one warning about each sender in ten minutes.
//
// A core spins if it keeps asking for a Tick at a time in the past, and the Tick saves, sends and emits nothing. After
// 500 such Ticks the host logs a warning, and gives the core at most 1,000 of them a second. Messages and calls are not
// delayed.
//
// Limits: the inbox is bounded, and its free space is shared fairly among the peers. When the inbox is more than half
// full, a peer may occupy at most as much space as is still free. The host drops and counts each message over this
// share, so a peer that floods the node does not displace the others. A local caller waits instead.
//
// A Host repeats this round:
//
//  1. Wait for messages, calls or the wake time. Wake times are rounded up to a 10 ms grid, so that the timers of many
//     hosts fire together.
//  2. Where syncs take long, let other goroutines run once.
//  3. Take the whole inbox, then read the clock once.
//  4. Step the core's messages to itself, then the other messages and the calls in order.
//  5. Call Tick if it is due, then Ready.
//  6. Send the Early messages.
//  7. Append the records to the journal with one sync, and pass Keep to the journal.
//  8. Send the remaining messages. Messages to the node itself go to the front of the next round.
//  9. Pass the events to Config.Handle.
package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/overdue"
	"github.com/coterie-go/coterie/internal/valid"
)

// ErrJournalStuck is returned by Close when the journal has hung, in a sync say, for longer than Config.CloseTimeout.
// The host's goroutine is left behind; it ends, and does nothing more, if the journal ever returns. The disk needs
// attention.
var ErrJournalStuck = errors.New("host: journal stuck in a sync")

// Config configures a Host.
type Config struct {
	Transport coterie.Transport // required; the host calls its Receive, and does not close it
	Journal   coterie.Journal   // stores the core's records; not closed by the host; nil for a core that saves nothing
	// Handle gets the core's events, on the host's goroutine: it must not block, and may not call Do or Close. nil drops
	// them.
	Handle func(now time.Time, event any)
	// Check, if set, sees each message before the core does, on a goroutine of its sender's, order kept; an error drops
	// the message and counts it. It is the place for signatures, and must be safe for concurrent use.
	Check func(from coterie.NodeID, payload []byte) error
	// TooLarge, if set, is called after the transport has refused a message of this size with coterie.ErrTooLarge. It runs
	// as a function of Post does, so it may tell the core to send smaller pieces. Unless it returns true, the host logs a rare
	// warning.
	TooLarge     func(now time.Time, to coterie.NodeID, bytes int) (remedied bool)
	Log          *slog.Logger  // rare warnings, the end of the host and, at level Debug, messages that cannot be sent; default silent
	InboxBytes   int           // payload bytes that may wait, half of them of one peer; default 64 MiB
	InboxCount   int           // messages that may wait, at most half of them from one peer; also the number of waiting calls; default 65,536
	CloseTimeout time.Duration // how long Close bears with one hung sync; default 10 s
}

func (c Config) withDefaults() Config {
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.InboxBytes == 0 {
		c.InboxBytes = 64 << 20
	}
	if c.InboxCount == 0 {
		c.InboxCount = 1 << 16
	}
	if c.CloseTimeout == 0 {
		c.CloseTimeout = 10 * time.Second
	}
	return c
}

func (c Config) validate() error {
	v := valid.New("host: Config.")
	v.Refuse(c.Transport == nil, "Transport is required")
	v.Refuse(c.InboxBytes < 0, "InboxBytes is negative")
	v.Refuse(c.InboxCount < 0, "InboxCount is negative")
	v.Refuse(c.CloseTimeout < 0, "CloseTimeout is negative")
	return v.Err()
}

// Host runs one core. It owns one goroutine, and while messages wait for Check one more for each of their senders;
// all have ended when Close returns nil. Its methods are safe for concurrent use.
type Host[C coterie.Core] struct {
	core C
	cfg  Config
	id   coterie.NodeID

	in    *inbox[C]
	close sync.Once
	stop  chan struct{} // closed by Close
	done  chan struct{} // closed when the goroutine has ended
	err   error         // why it ended by itself; written before done is closed

	// Of the goroutine alone.
	batch []item[C]   // the items of this round
	self  [][]byte    // messages to the node itself, for the next round
	wake  time.Time   // when to tick
	timer *time.Timer // fires at or before wake, rounded up
	armed time.Time   // when timer fires; zero if it does not
	input input       // the current input, for a PanicError

	costly  bool            // the last sync was worth sharing
	overdue overdue.Counter // the Ticks that did nothing

	// Each kind of warning has its own Limiter, so that many senders of one kind cannot hide another kind.
	warned struct{ malformed, refused, tooLarge, spinning notice.Limiter }

	started time.Time    // just before the host was
	writing atomic.Int64 // nanoseconds from started to the start of the journal's current call; 0 for none, or abandoned
	metrics counters
}

// Start replays the journal into the core and runs it until Close or until it fails. The core is the host's from now
// on. Start returns an error if the Config is wrong or a record cannot be replayed.
func Start[C coterie.Core](core C, cfg Config) (*Host[C], error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	h := &Host[C]{
		core:    core,
		cfg:     cfg,
		id:      cfg.Transport.LocalID(),
		stop:    make(chan struct{}),
		done:    make(chan struct{}),
		started: time.Now().Add(-1), // so that nothing starts at 0
	}
	h.in = newInbox(h)
	if err := h.replay(); err != nil {
		return nil, err
	}
	cfg.Transport.Receive(h.in.receive)
	go h.run()
	return h, nil
}

func (h *Host[C]) replay() (err error) {
	if h.cfg.Journal == nil {
		return nil
	}
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("host: replay on %s: %w", h.id, newPanicError(r, "a journal record"))
		}
	}()
	if err := h.cfg.Journal.Replay(h.core.Replay); err != nil {
		return fmt.Errorf("host: replay on %s: %w", h.id, err)
	}
	return nil
}

// Do runs f with the core between two of its steps and waits for f to return. It waits for a place in the inbox as long
// as ctx allows. The error is ctx.Err() or ErrClosed (wrapped) only if f has not run and never will. Once f has begun,
// Do waits for it. If f panics, the host stops, and Do returns ErrClosed too. The effects of f on the core, such as
// messages and saved records, may follow after Do has returned. f must not block, and must not call Do or Close.
func (h *Host[C]) Do(ctx context.Context, f func(now time.Time, core C)) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c := &call[C]{run: f, done: make(chan struct{})}
	select {
	case h.in.places <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-h.stop:
		return h.closedError()
	case <-h.done:
		return h.closedError()
	}
	if !h.in.put(item[C]{call: c}) {
		<-h.in.places
		return h.closedError()
	}
	select {
	case <-c.done:
	case <-ctx.Done():
		if c.state.CompareAndSwap(callWaiting, callGivenUp) {
			return ctx.Err()
		}
		<-c.done
	}
	switch c.state.Load() {
	case callRan:
		return nil
	case callStarted:
		<-h.done // f has ended the host, which is about to know why
	}
	return h.closedError()
}

// Post runs f with the core as Do does, but waits neither for f nor for a place in the inbox. The caller must therefore
// bound the number of its pending functions. It may be called from anywhere, f and Config.Handle included. The error is
// ErrClosed (wrapped) if f will never run; nil if it will, unless the host ends first.
func (h *Host[C]) Post(f func(now time.Time, core C)) error {
	if !h.in.put(item[C]{post: f}) {
		return h.closedError()
	}
	return nil
}

// Err returns the error that stopped the host: an error of the journal, or a *PanicError. It is nil while the host runs
// and after a Close.
func (h *Host[C]) Err() error {
	select {
	case <-h.done:
		return h.err
	default:
		return nil
	}
}

// Done is closed when the host has stopped, by Close or by itself.
func (h *Host[C]) Done() <-chan struct{} { return h.done }

// Close stops the host after the current round, takes its handler off the transport and waits for its goroutines. Calls
// that have not begun get ErrClosed. It returns Err, or ErrJournalStuck if it could not wait. Closing twice is
// harmless.
func (h *Host[C]) Close() error {
	h.close.Do(func() {
		close(h.stop)
		h.cfg.Transport.Receive(nil)
	})
	for {
		wait, stuck := h.patience()
		if stuck {
			abandon(h.in.end())
			return fmt.Errorf("%w for %v", ErrJournalStuck, h.cfg.CloseTimeout)
		}
		timer := time.NewTimer(wait)
		select {
		case <-h.done:
			timer.Stop()
			h.in.checks.Wait()
			return h.err
		case <-timer.C:
		}
	}
}

// abandoned is the state that Close records when it gives up on the journal.
const abandoned = -1

// patience returns how long Close may wait until it asks again, or that the journal is stuck. From then on the host does
// nothing more, also if the journal returns.
func (h *Host[C]) patience() (wait time.Duration, stuck bool) {
	since := h.writing.Load()
	switch since {
	case 0:
		return h.cfg.CloseTimeout, false
	case abandoned:
		return 0, true
	}
	if wait = h.cfg.CloseTimeout - (time.Since(h.started) - time.Duration(since)); wait > 0 {
		return wait, false
	}
	return 0, h.writing.CompareAndSwap(since, abandoned)
}

func (h *Host[C]) closedError() error {
	if err := h.Err(); err != nil {
		return fmt.Errorf("%w: %w", coterie.ErrClosed, err)
	}
	return coterie.ErrClosed
}

// run is the host's goroutine.
func (h *Host[C]) run() {
	h.timer = time.NewTimer(time.Hour)
	h.timer.Stop()
	h.err = errExit
	defer func() {
		h.timer.Stop()
		if h.err != nil {
			h.cfg.Log.Error("host stopped", "node", h.id, "err", h.err)
		}
		left := h.in.end()
		close(h.done)
		abandon(h.batch)
		abandon(left)
	}()
	h.err = h.rounds()
}

// errExit is why a host stopped whose goroutine was ended from within, as testing.T.FailNow does it.
var errExit = errors.New("host: a call, the core or Config.Handle called runtime.Goexit")

// rounds runs until Close or a failure. The first round is the tick that follows Replay.
func (h *Host[C]) rounds() (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = newPanicError(r, h.input.String())
		}
	}()
	now := time.Now()
	h.input = input{what: "Tick"}
	h.core.Tick(now)
	for ticked := true; ; {
		h.input = input{what: "Ready"}
		ready := h.core.Ready()
		if err := h.perform(now, ready); err != nil {
			return err
		}
		h.wake = ready.Wake
		if ticked {
			h.pace(now, &ready)
		}
		if !h.wait() {
			return nil
		}
		// Where a sync takes long, let all runnable goroutines add their work first, so that it shares the next sync.
		// While a sync blocks a thread, the runtime may leave that thread's processor idle for a while.
		if h.costly {
			runtime.Gosched()
		}
		// Take the inbox first, then read the clock. With a pause between the two in the other order, a call could run
		// at a time before it was made. A lease that has ended since would then still seem to be held.
		h.batch = h.in.take(h.batch)
		now = time.Now()
		ticked = h.step(now)
	}
}

// step gives the core all that has come, and reports whether a Tick was due.
func (h *Host[C]) step(now time.Time) (ticked bool) {
	var steps, malformed uint64
	for i, payload := range h.self {
		if !h.stepOne(now, h.id, payload) {
			malformed++
		}
		h.self[i] = nil
		steps++
	}
	h.self = h.self[:0]
	for i := range h.batch {
		it := &h.batch[i]
		switch {
		case it.post != nil:
			h.input = input{what: "a posted call"}
			it.post(now, h.core)
		case it.call != nil:
			h.input = input{what: "a call"}
			h.in.runCall(now, it.call)
		default:
			if !h.stepOne(now, it.from, it.payload) {
				malformed++
			}
			steps++
		}
		*it = item[C]{}
	}
	if ticked = !h.wake.IsZero() && !now.Before(h.wake); ticked {
		h.input = input{what: "Tick"}
		h.core.Tick(now)
		h.metrics.ticks.Add(1)
	}
	h.metrics.rounds.Add(1)
	h.metrics.steps.Add(steps)
	if malformed > 0 {
		h.metrics.malformed.Add(malformed)
	}
	return ticked
}

// stepOne gives the core one message; false if it is malformed.
func (h *Host[C]) stepOne(now time.Time, from coterie.NodeID, payload []byte) bool {
	h.input = input{what: "a message", from: from, payload: payload}
	if err := h.core.Step(now, from, payload); err != nil {
		if h.warned.malformed.Due(string(from)) {
			h.cfg.Log.Warn("malformed message", "node", h.id, "from", from, "err", err)
		}
		return false
	}
	return true
}

// perform carries out a round's effects, in the order that makes save-before-send hold.
func (h *Host[C]) perform(now time.Time, ready coterie.Ready) error {
	early := 0
	for i := range ready.Send {
		if e := &ready.Send[i]; e.Early {
			h.send(e)
			early++
		}
	}
	if len(ready.Save) > 0 || ready.Keep > 0 {
		if err := h.remember(ready.Save, ready.Keep); err != nil {
			return err
		}
	}
	if early < len(ready.Send) {
		for i := range ready.Send {
			if e := &ready.Send[i]; !e.Early {
				h.send(e)
			}
		}
	}
	if h.cfg.Handle != nil {
		h.input = input{what: "an event, in Config.Handle"}
		for _, event := range ready.Events {
			if stop, ok := event.(greeting.Stop); ok {
				return stop.Err
			}
			h.cfg.Handle(now, event)
		}
	}
	return nil
}

// remember saves records in the journal and, if keep is not 0, releases older ones.
func (h *Host[C]) remember(records [][]byte, keep int) (err error) {
	switch {
	case h.cfg.Journal != nil:
	case len(records) > 0:
		return fmt.Errorf("host: core of %s saves records, but Config.Journal is nil", h.id)
	default:
		return nil
	}
	begun := time.Now()
	h.writing.Store(int64(begun.Sub(h.started)))
	if len(records) > 0 {
		err = h.cfg.Journal.Append(records...)
		took := time.Since(begun)
		if h.costly = took >= costly; err == nil {
			h.metrics.syncLatency.Record(took)
		}
	}
	if err == nil && keep > 0 {
		err = h.cfg.Journal.Keep(keep)
	}
	if h.writing.Swap(0) == abandoned && err == nil {
		err = ErrJournalStuck
	}
	if err != nil {
		return fmt.Errorf("host: journal of %s: %w", h.id, err)
	}
	if len(records) > 0 {
		h.metrics.syncs.Add(1)
		h.metrics.records.Add(uint64(len(records)))
	}
	return nil
}

func (h *Host[C]) send(e *coterie.Envelope) {
	if e.To == h.id {
		h.self = append(h.self, e.Payload)
		return
	}
	h.metrics.sent.Add(1)
	if err := h.cfg.Transport.Send(e.To, e.Payload); err != nil {
		h.unsendable(e.To, len(e.Payload), err)
	}
}

// unsendable reports a message that the transport has refused. Only a message over the limit is worth a warning: the
// core would repeat it for ever, and the transports report unreachable peers themselves.
func (h *Host[C]) unsendable(to coterie.NodeID, bytes int, err error) {
	h.metrics.unsendable.Add(1)
	h.cfg.Log.Debug("cannot send", "node", h.id, "to", to, "err", err)
	if !errors.Is(err, coterie.ErrTooLarge) {
		return
	}
	warn := func() {
		if h.warned.tooLarge.Due(string(to)) {
			h.cfg.Log.Warn("message over the limit of the transport", "node", h.id, "to", to, "err", err)
		}
	}
	if h.cfg.TooLarge == nil {
		warn()
		return
	}
	h.in.put(item[C]{post: func(now time.Time, _ C) {
		if !h.cfg.TooLarge(now, to, bytes) {
			warn()
		}
	}})
}

// costly is how long a sync takes that is worth a turn of the scheduler to share.
const costly = 20 * time.Microsecond
