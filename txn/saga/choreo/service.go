package choreo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/txn/saga"
)

// Tx is a serializable local transaction of the service's own database. A *locking.Tx fits as it is. In SQL it is one
// table of keys and values beside the tables of the work. The keys of this package begin with "choreo/".
type Tx interface {
	// Get returns the value of a key, and whether there is one.
	Get(ctx context.Context, key string) ([]byte, bool, error)
	// Put sets a key.
	Put(ctx context.Context, key string, value []byte) error
	// Delete removes a key. A missing key is not an error.
	Delete(ctx context.Context, key string) error
	// Scan yields the keys from from and below to, in byte order. If it stops early, the transaction must not commit.
	Scan(ctx context.Context, from, to string) (iter.Seq2[string, []byte], error)
}

// Event asks a service for a step.
type Event struct {
	To   string // the service
	Name string // a key of its Config.Steps
	Data []byte
}

// Step is the reaction to an event. Both functions may run many times, so all their effects must be within tx.
// The Call has the ID of the saga and, as Input, the data of the event. Its Key is unique for the step.
//
// The functions must not call the Service, because it would open a second transaction that may wait for tx.
// A panic becomes an error with the stack.
type Step[T Tx] struct {
	// Do does the work and returns the next events. An error of [saga.Rejected] compensates the saga. After any other
	// error the event comes again. Required.
	Do func(ctx context.Context, tx T, call saga.Call) ([]Event, error)
	// Undo compensates a Do that has committed. It is repeated until it succeeds. Nil if there is nothing to undo.
	Undo func(ctx context.Context, tx T, call saga.Call) error
}

// Config describes a service.
type Config[T Tx] struct {
	Name  string             // required
	Steps map[string]Step[T] // by the name of the event
	// Update runs f in a local transaction, and commits durably if f returns nil. It may run f again.
	// It must not call the Service, whose methods call Update. Required.
	Update func(ctx context.Context, f func(tx T) error) error
	// Send carries a payload to [Service.Handle] of another service. After an error Send is called again. It must return
	// nil only if Handle has returned nil, or if a durable queue repeats the payload until then. Required.
	Send func(ctx context.Context, to string, payload []byte) error

	Resend      time.Duration // pause after a failed Send, then twice as long, up to 16 times; default 250 ms
	SendTimeout time.Duration // limits one Send; default 30 s
	// Log reports messages that cannot be sent or are dropped. It also names a step, an Update or a Send that
	// still runs after its deadline and after a minute. Default slog.Default from Warn up.
	Log *slog.Logger
}

// Service is one party of sagas. It is safe for concurrent use. It has two goroutines for each destination, until Close.
//
// Several processes may run a service on one database. Each of them sends the stored events of all, within 16 times Config.Resend.
type Service[T Tx] struct {
	cfg     Config[T]
	prefix  string // the prefix of all keys of the service
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	notices notice.Limiter
	overdue *notice.Overdue[subject]

	mu      sync.Mutex               // guards the fields below
	relays  map[string]*relay        // by destination
	waiters map[chan struct{}]string // the calls of Wait, with the IDs of their sagas
}

// subject names the object of a callback for the log. Only a step has a saga and an event, and only a Send has a destination.
type subject struct{ service, saga, event, to string }

func (s subject) facts() []any {
	switch {
	case s.to != "":
		return []any{"service", s.service, "to", s.to}
	case s.saga != "":
		return []any{"service", s.service, "saga", s.saga, "event", s.event}
	}
	return []any{"service", s.service}
}

var (
	errClosed    = fmt.Errorf("choreo: %w", coterie.ErrClosed)
	errForgotten = errors.New("choreo: a report has no record")
)

// Start runs a service, and resumes the sending of stored events. The context bounds only the start.
func Start[T Tx](ctx context.Context, cfg Config[T]) (*Service[T], error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.Resend, cfg.SendTimeout = cmp.Or(cfg.Resend, 250*time.Millisecond), cmp.Or(cfg.SendTimeout, 30*time.Second)
	cfg.Steps, cfg.Log = maps.Clone(cfg.Steps), notice.Log(cfg.Log)
	s := &Service[T]{
		cfg: cfg, prefix: fmt.Sprintf("choreo/%q/", cfg.Name), relays: map[string]*relay{}, waiters: map[chan struct{}]string{},
	}
	s.overdue = notice.NewOverdue(cfg.Log, notice.Grace, "choreo: a callback has not returned", subject.facts)
	s.ctx, s.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if err := s.update(ctx, (*local[T]).findDestinations); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.wg.Go(s.watchOutbox)
	return s, nil
}

func (c Config[T]) validate() error {
	v := valid.New("choreo: Config.")
	if err := checkSizes(nil, c.Name); err != nil {
		v.Add(fmt.Errorf("%w, in Config.Name", err))
	}
	v.Refuse(c.Update == nil || c.Send == nil, "Update and Config.Send are required")
	v.Refuse(c.Resend < 0 || c.SendTimeout < 0, "Resend and Config.SendTimeout must not be negative")
	for name, step := range c.Steps {
		v.Refuse(step.Do == nil, "Steps[%q].Do is required", name)
	}
	return v.Err()
}

// Handle takes a payload of Config.Send. After an error, deliver the payload again later.
// An unknown event name or a payload for another service gives [saga.ErrUnknown]. A newer format gives *coterie.FormatError.
// Both change nothing. A report about an unknown saga is a repeat from before [Service.Forget], so Handle logs it and returns nil.
func (s *Service[T]) Handle(ctx context.Context, payload []byte) error {
	m, err := decodeMessage(payload)
	if err != nil {
		return err
	}
	if m.to != s.cfg.Name {
		return fmt.Errorf("choreo: a message for %.255q has reached %q, so check Config.Send: %w", m.to, s.cfg.Name, saga.ErrUnknown)
	}
	err = s.update(ctx, func(l *local[T]) error {
		switch m.kind {
		case kindEvent:
			return l.once(m, false, func(call saga.Call) error { return l.do(m, call) })
		case kindCompensate:
			return l.compensate(m)
		case kindChildUndone:
			return l.childUndone(m)
		default:
			return l.collect(m)
		}
	})
	if errors.Is(err, errForgotten) {
		if s.notices.Due("forgotten/" + m.from) {
			s.cfg.Log.Warn("choreo: report dropped: its saga was forgotten, or belongs to another database",
				"service", s.cfg.Name, "from", m.from, "saga", m.saga)
		}
		return nil
	}
	if m.kind == kindEvent && saga.IsRejected(err) { // the first transaction has rolled the partial work back
		return s.update(ctx, func(l *local[T]) error {
			return l.once(m, false, func(saga.Call) error { return l.reject(m, err.Error()) })
		})
	}
	return err
}

// Close stops the sending and waits for it. Unsent events stay in the database. Closing twice is harmless.
func (s *Service[T]) Close() error {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.wg.Wait()
	return nil
}
