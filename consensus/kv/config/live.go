package config

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/internal/follow"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/registry"
)

// Errors of a Live. They come wrapped: test with errors.Is.
var (
	// ErrInvalid is returned for a value that does not decode or validate.
	ErrInvalid = errors.New("config: invalid value")
	// ErrConflict is returned if the store has another version than the caller expected. Read the value again, and retry.
	ErrConflict = errors.New("config: version conflict")
	// ErrNoVersion is returned for a version that never existed or is no longer kept.
	ErrNoVersion = errors.New("config: no such version")

	errClosed = fmt.Errorf("config: %w", coterie.ErrClosed)
)

// Config configures a [Live].
type Config[T any] struct {
	Client  *kv.Client // required; not closed by the Live
	Name    string     // required: a path such as "shop/limits"; see [registry.CheckName]
	Prefix  string     // the prefix of all keys; default "config/"
	Default T          // the value before the first Put, as version 0; it is not validated
	// Validate may reject a value. A panic rejects the value too, and the error then has the stack. Validate must be safe for
	// concurrent use. It may call Get, Current and Err, but not History, which calls Validate.
	// Open calls Validate too, before you have the Live. Default none.
	Validate func(T) error
	// Codec encodes the values. The default is JSON that rejects unknown fields. With membership.JSON, older readers ignore
	// new fields instead. A field that the stored value lacks is zero: it does not come from Default.
	Codec membership.Codec[T]
	Log   *slog.Logger // new versions, rejected versions, outages and a replaced store; default slog.Default from Warn up
}

// Version is one state of the value.
type Version[T any] struct {
	Value  T
	Number uint64    // from 1; 0 for Config.Default
	Time   time.Time // the time of the Put, by the writer's clock
	Err    error     // in History: why this process rejects the version
}

// Live is a value that follows the store. It is safe for concurrent use. Callers must not change the values that they get.
type Live[T any] struct {
	value atomic.Pointer[T] // the value of current

	cfg      Config[T]
	stop     context.CancelFunc
	done     chan struct{}
	follower follow.Follower
	outages  notice.Outages

	mu    sync.Mutex // guards state; after Open only the Live's goroutine writes it
	state state[T]
}

// state is the result of the last look at the store.
type state[T any] struct {
	current *Version[T] // the last good version
	err     error
	read    kv.KV         // the last change of the key that was read; zero during an outage
	changed chan struct{} // closed when there is a newer state
}

// Open reads the value and begins to follow it. The context bounds only this call. Open returns an error if the store does
// not answer within 5 s. It returns ErrInvalid if versions exist and this process rejects all of them.
func Open[T any](ctx context.Context, cfg Config[T]) (*Live[T], error) {
	v := valid.New("config: Config.")
	v.Refuse(cfg.Client == nil, "Client is required")
	if err := registry.CheckName(cfg.Name); err != nil {
		v.Fail("Name: %w", err)
	}
	v.Refuse((cfg.Codec.Encode == nil) != (cfg.Codec.Decode == nil), "Codec needs both Encode and Decode")
	if err := v.Err(); err != nil {
		return nil, err
	}
	if cfg.Codec.Encode == nil {
		cfg.Codec = membership.Codec[T]{Encode: membership.JSON[T]().Encode, Decode: decodeStrictly[T]}
	}
	cfg.Prefix, cfg.Log = cmp.Or(cfg.Prefix, "config/"), notice.Log(cfg.Log).With("name", cfg.Name)
	l := &Live[T]{cfg: cfg, done: make(chan struct{}), state: state[T]{changed: make(chan struct{})}}
	l.follower.Log = cfg.Log
	l.set(&Version[T]{Value: cfg.Default}, kv.KV{}, nil)
	if _, err := l.load(ctx); err != nil {
		return nil, err
	}
	if err := l.fallBack(ctx); err != nil {
		return nil, err
	}
	ctx, l.stop = context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(l.done)
		l.follower.Repeat(ctx, l.follow, l.reportOutage)
		l.set(nil, kv.KV{}, errClosed)
	}()
	return l, nil
}

// Get returns the last good value. It is one atomic load, and works after Close too.
func (l *Live[T]) Get() *T { return l.value.Load() }

// Current returns the last good value with its version.
func (l *Live[T]) Current() Version[T] { return *l.snapshot().current }

// Err returns why Get may be out of date: ErrInvalid, ErrNoVersion for a deleted or lost key, an outage, or coterie.ErrClosed.
func (l *Live[T]) Err() error { return l.snapshot().err }

// Watch yields Current and Err, first as they are and then after changes. A slow reader skips versions. The last error is
// the error of ctx, or coterie.ErrClosed.
func (l *Live[T]) Watch(ctx context.Context) iter.Seq2[Version[T], error] {
	return func(yield func(Version[T], error) bool) {
		for s := l.snapshot(); yield(*s.current, s.err) && !errors.Is(s.err, errClosed); s = l.snapshot() {
			select {
			case <-s.changed:
			case <-ctx.Done():
				yield(*s.current, ctx.Err())
				return
			}
		}
	}
}

// Close stops following the store, and waits for the goroutines. Closing twice is harmless.
func (l *Live[T]) Close() error {
	l.stop()
	<-l.done
	return nil
}

func (l *Live[T]) snapshot() state[T] {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state
}

// set publishes a state. Without a good version, the last one stays.
func (l *Live[T]) set(good *Version[T], read kv.KV, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.state.changed)
	l.state = state[T]{cmp.Or(good, l.state.current), err, read, make(chan struct{})}
	l.value.Store(&l.state.current.Value)
}

// fallBack takes the newest good version, if this process rejects the current version.
func (l *Live[T]) fallBack(ctx context.Context) error {
	s := l.snapshot()
	if s.err == nil {
		return nil
	}
	history, err := l.History(ctx)
	for _, v := range history {
		if v.Err == nil {
			l.set(&v, s.read, s.err)
			return nil
		}
	}
	return cmp.Or(err, s.err)
}

func (l *Live[T]) load(ctx context.Context) (follow.Copy, error) {
	found, err := follow.Load(ctx, l.cfg.Client, kv.Key(l.currentKey()))
	if err != nil {
		return found, fmt.Errorf("config: %q: %w", l.cfg.Name, err)
	}
	switch s, absent := l.snapshot(), (kv.KV{Mod: found.Revision}); {
	case len(found.Keys) > 0:
		// A replaced store may have another value at the same revision.
		if k := found.Keys[0]; k.Mod != s.read.Mod || k.Version != s.read.Version || !bytes.Equal(k.Value, s.read.Value) {
			l.apply(kv.Event{KV: k})
		}
	case s.current.Number > 0:
		l.apply(kv.Event{KV: absent})
	case s.err != nil:
		l.set(nil, absent, nil)
	}
	return found, nil
}

func (l *Live[T]) follow(ctx context.Context) error {
	found, err := l.load(ctx)
	if err != nil {
		return err
	}
	return fmt.Errorf("config: %q: %w", l.cfg.Name, l.follower.Changes(ctx, found, l.apply, func() { l.outages.End("") }))
}

func (l *Live[T]) apply(event kv.Event) {
	v := l.decode(event.KV.Version, event.KV.Value)
	if event.Deleted() {
		v.Err = fmt.Errorf("%w: the key of %q was deleted, or lost with the store; Put expects version 0", ErrNoVersion, l.cfg.Name)
	}
	if v.Err != nil {
		l.cfg.Log.Warn("config: the last good value stays", "error", v.Err)
		l.set(nil, event.KV, v.Err)
		return
	}
	l.cfg.Log.Info("config: new value", "version", v.Number)
	l.set(&v, event.KV, nil)
}

func (l *Live[T]) reportOutage(err error) {
	l.outages.Log(l.cfg.Log, "", "config: the value may be out of date", "error", err)
	l.set(nil, kv.KV{}, err)
}
