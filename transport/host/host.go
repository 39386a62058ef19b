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
// Other lasting faults are also logged once in ten minutes.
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
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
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
	// the message and counts it. It is the place for signatures, and must be safe for concurrent use. Its panic drops
	// the message too, and is logged.
	Check func(from coterie.NodeID, payload []byte) error
	// TooLarge, if set, is called after the transport has rejected a message of this size with coterie.ErrTooLarge. It runs
	// as a function of Post does, so it may tell the core to send smaller chunks. Unless it returns true, the host logs a rare
	// warning.
	TooLarge func(now time.Time, to coterie.NodeID, bytes int) (remedied bool)
	// Log gets rare warnings, the end of the host and, at level Debug, messages that cannot be sent.
	// Default slog.Default from Warn up.
	Log          *slog.Logger
	InboxBytes   int           // payload bytes that may wait, half of them of one peer; default 64 MiB
	InboxCount   int           // messages that may wait, at most half of them from one peer; also the number of waiting calls; default 65,536
	CloseTimeout time.Duration // how long Close tolerates one hung sync; default 10 s
}

func (c Config) withDefaults() Config {
	c.Log = notice.Log(c.Log)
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
type Host[C coterie.Core] struct{ loop *loop }

// typedTask is a function of Do or Post.
type typedTask[C coterie.Core] func(now time.Time, core C)

func (f typedTask[C]) run(now time.Time, core coterie.Core) { f(now, core.(C)) }

// Start replays the journal into the core and runs it until Close or until it fails. The core is the host's from now
// on. Start returns an error if the Config is wrong or a record cannot be replayed.
func Start[C coterie.Core](core C, cfg Config) (*Host[C], error) {
	l, err := start(core, cfg)
	if err != nil {
		return nil, err
	}
	return &Host[C]{l}, nil
}

// Do runs f with the core between two of its steps and waits for f to return. It waits for a place in the inbox as long
// as ctx allows. The error is ctx.Err() or ErrClosed (wrapped) only if f has not run and never will. Once f has begun,
// Do waits for it. If f panics, the host stops, and Do returns ErrClosed too. The effects of f on the core, such as
// messages and saved records, may follow after Do has returned. f must not block, and must not call Do or Close.
func (h *Host[C]) Do(ctx context.Context, f func(now time.Time, core C)) error {
	return h.loop.do(ctx, typedTask[C](f))
}

// Post runs f with the core as Do does, but waits neither for f nor for a place in the inbox. The caller must therefore
// bound the number of its pending functions. It may be called from anywhere, f and Config.Handle included. The error is
// ErrClosed (wrapped) if f will never run; nil if it will, unless the host ends first.
func (h *Host[C]) Post(f func(now time.Time, core C)) error { return h.loop.post(typedTask[C](f)) }

// Err returns the error that stopped the host: an error of the journal, or a *PanicError. It is nil while the host runs
// and after a Close.
func (h *Host[C]) Err() error { return h.loop.failure() }

// Done is closed when the host has stopped, by Close or by itself.
func (h *Host[C]) Done() <-chan struct{} { return h.loop.done }

// Close stops the host after the current round, takes its handler off the transport and waits for its goroutines. Calls
// that have not begun get ErrClosed. It returns Err, or ErrJournalStuck if it could not wait. Closing twice is
// harmless.
func (h *Host[C]) Close() error { return h.loop.close() }
