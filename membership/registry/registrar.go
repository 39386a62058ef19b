package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/internal/notice"
)

var errWriteInterrupted = errors.New("registry: Entry.Write has panicked or ended its goroutine")

// Options are the settings of every registry that accepts registrations.
type Options struct {
	MaxAttributeBytes int // limits the keys and values of one instance, at most 256 KiB; default 16 KiB
	// Drain is how long Registration.Close waits after the goodbye, so that clients hear of it before the server stops.
	// Default 500 ms; negative for none.
	Drain time.Duration
	Log   *slog.Logger // registrations, health, failed writes, malformed entries; default slog.Default from Warn up
}

// Entry is the stored form of one registration. A [Registrar] calls one method at a time, and repeats failed calls.
type Entry interface {
	// Write stores the instance. ErrRemoved ends the registration.
	Write(ctx context.Context, instance Instance) error
	// Wait returns when the entry may have been lost or removed, or when ctx is done.
	Wait(ctx context.Context)
	// Delete says goodbye. It must leave a newer registration of the same id alone. It also follows a failed first Write.
	Delete(ctx context.Context) error
}

// Registrar keeps the instances of one process registered, and runs their checks. It is for implementations of Registry.
// It is safe for concurrent use.
type Registrar struct {
	options Options

	open, running context.Context // end when Close begins, and when Close gives up the goodbyes
	close, abort  context.CancelFunc
	admit         sync.Mutex // orders wg.Add before the end of open
	wg            sync.WaitGroup

	registered                       atomic.Int64
	rewrites, writeErrors, malformed atomic.Uint64

	notices notice.Limiter
}

// NewRegistrar returns a Registrar. The error names the wrong field.
func NewRegistrar(o Options) (*Registrar, error) {
	if o.MaxAttributeBytes < 0 || o.MaxAttributeBytes > maxAttributeBytes {
		return nil, fmt.Errorf("registry: Options.MaxAttributeBytes is %d, not 0 to %d", o.MaxAttributeBytes, maxAttributeBytes)
	}
	o.MaxAttributeBytes, o.Drain = cmp.Or(o.MaxAttributeBytes, 16<<10), cmp.Or(o.Drain, 500*time.Millisecond)
	o.Log = notice.Log(o.Log)
	r := &Registrar{options: o}
	r.running, r.abort = context.WithCancel(context.Background())
	r.open, r.close = context.WithCancel(r.running)
	return r, nil
}

// Register checks the instance, writes it to the entry, and keeps it there.
func (r *Registrar) Register(ctx context.Context, in Instance, entry Entry) (*Registration, error) {
	in, err := in.prepared(r.options.MaxAttributeBytes)
	if err != nil {
		return nil, err
	}
	reg := &Registration{
		registrar: r, entry: entry, instance: in, done: make(chan struct{}), log: r.options.Log.With("service", in.Service, "id", in.ID),
	}
	if in.Check != nil {
		if reg.checker, err = newChecker(*in.Check, in.Addr); err != nil {
			return nil, err
		}
		reg.check, reg.instance.Check, reg.instance.Unhealthy = *in.Check, nil, true
	}
	if ctx.Err() != nil || !r.add() {
		return nil, cmp.Or(ctx.Err(), errClosed)
	}
	wanted, stop := context.WithCancel(r.open)
	reg.stop = stop
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(wanted, cancel)()
	err = errWriteInterrupted
	defer func() {
		if err != nil {
			go reg.finish(err) // the write may have been applied
		}
	}()
	err = entry.Write(ctx, reg.instance)
	if err != nil {
		return nil, err
	}
	reg.log.Info("registry: instance registered", "address", in.Addr)
	go func() { reg.finish(reg.keep(wanted)) }()
	return reg, nil
}

// add counts a registration, unless the Registrar is closed.
func (r *Registrar) add() bool {
	r.admit.Lock()
	defer r.admit.Unlock()
	if r.open.Err() != nil {
		return false
	}
	r.wg.Add(1)
	r.registered.Add(1)
	return true
}

// Skipped counts a malformed entry of another process, and logs it at most once in ten minutes.
func (r *Registrar) Skipped(source string, reason error) {
	if n := r.malformed.Add(1); r.notices.Due("skipped") {
		r.options.Log.Warn("registry: malformed entry skipped", "source", source, "error", reason, "count", n)
	}
}

// Metrics returns the counters.
func (r *Registrar) Metrics() Metrics {
	return Metrics{
		Registered: int(r.registered.Load()), Rewrites: r.rewrites.Load(), WriteErrors: r.writeErrors.Load(), Malformed: r.malformed.Load(),
	}
}

// Close ends all registrations and waits for their goroutines. It tries their goodbyes until ctx is done, and does not drain.
// Closing twice is harmless.
func (r *Registrar) Close(ctx context.Context) {
	r.admit.Lock()
	r.close()
	r.admit.Unlock()
	defer context.AfterFunc(ctx, r.abort)()
	r.wg.Wait()
	r.abort()
}
