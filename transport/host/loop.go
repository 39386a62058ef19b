package host

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/fragment"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/waiting"
	"github.com/coterie-go/coterie/transport/internal/overdue"
)

// loop is a Host without the type of its core. Go compiles the methods of a generic type again in each package that can reach
// one of its instances, so only the typed calls are generic.
type loop struct {
	core coterie.Core
	cfg  Config
	id   coterie.NodeID

	in      *inbox
	closing sync.Once
	stop    chan struct{}         // closed by Close
	done    chan struct{}         // closed when the goroutine has ended
	err     atomic.Pointer[error] // why it ended by itself
	fired   atomic.Bool           // timer has fired, and wait has not seen it yet

	// Of the goroutine alone.
	batch []item      // the items of this round
	self  [][]byte    // messages to the node itself, for the next round
	wake  time.Time   // when to tick
	timer *time.Timer // fires at or before wake, rounded up
	armed time.Time   // when timer fires; zero if it does not
	input input       // the current input, for a PanicError

	costly  bool            // the last sync was worth sharing
	overdue overdue.Counter // the Ticks that did nothing

	// Each kind of warning has its own Limiter, so that many senders of one kind cannot hide another kind.
	warned struct{ malformed, rejected, panicked, dropped, tooLarge, spinning notice.Limiter }

	handling *notice.Overdue[coterie.NodeID] // watches Config.Handle, for one batch of events at a time

	started time.Time    // just before the host was
	writing atomic.Int64 // nanoseconds from started to the start of the journal's current call; 0 for none, or abandoned
	metrics counters
}

func start(core coterie.Core, cfg Config) (*loop, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	l := &loop{
		core:    core,
		cfg:     cfg,
		id:      cfg.Transport.LocalID(),
		stop:    make(chan struct{}),
		done:    make(chan struct{}),
		started: time.Now().Add(-1), // so that nothing starts at 0
	}
	l.in = newInbox(l)
	l.handling = notice.NewOverdue(cfg.Log, notice.Grace, "host: the handler of an event has not returned, and the whole node waits for it",
		func(id coterie.NodeID) []any { return []any{"node", id} })
	if err := l.replay(); err != nil {
		return nil, err
	}
	if splitter, ok := coterie.As[*fragment.Transport](cfg.Transport); ok {
		splitter.Split, splitter.Stalled = l.split, l.warnOfLimit
	}
	cfg.Transport.Receive(l.in.receive)
	go l.run()
	return l, nil
}

func (l *loop) replay() (err error) {
	if l.cfg.Journal == nil {
		return nil
	}
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("host: replay on %s: %w", l.id, newPanicError(r, "a journal record"))
		}
	}()
	if err := l.cfg.Journal.Replay(l.core.Replay); err != nil {
		return fmt.Errorf("host: replay on %s: %w", l.id, err)
	}
	return nil
}

func (l *loop) do(ctx context.Context, f task) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c := &call{task: f, done: make(chan struct{})}
	select {
	case l.in.places <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-l.stop:
		return l.closedError()
	case <-l.done:
		return l.closedError()
	}
	if !l.in.put(item{call: c}) {
		<-l.in.places
		return l.closedError()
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
		<-l.done // f has ended the host, which is about to know why
	}
	return l.closedError()
}

func (l *loop) post(f task) error {
	if !l.in.put(item{post: f}) {
		return l.closedError()
	}
	return nil
}

func (l *loop) failure() error {
	if err := l.err.Load(); err != nil {
		return *err
	}
	return nil
}

func (l *loop) close() error {
	l.closing.Do(func() {
		close(l.stop)
		l.in.notify()
		l.cfg.Transport.Receive(nil)
	})
	for {
		wait, stuck := l.timeout()
		if stuck {
			abandon(l.in.end())
			return fmt.Errorf("%w for %v", ErrJournalStuck, l.cfg.CloseTimeout)
		}
		timer := time.NewTimer(wait)
		select {
		case <-l.done:
			timer.Stop()
			l.in.checks.Wait()
			return l.failure()
		case <-timer.C:
		}
	}
}

// abandoned is the state that Close records when it gives up on the journal.
const abandoned = -1

// timeout returns how long Close may wait until it asks again, or that the journal is stuck. From then on the host does
// nothing more, also if the journal returns.
func (l *loop) timeout() (wait time.Duration, stuck bool) {
	since := l.writing.Load()
	switch since {
	case 0:
		return l.cfg.CloseTimeout, false
	case abandoned:
		return 0, true
	}
	if wait = l.cfg.CloseTimeout - (time.Since(l.started) - time.Duration(since)); wait > 0 {
		return wait, false
	}
	return 0, l.writing.CompareAndSwap(since, abandoned)
}

func (l *loop) closedError() error {
	if err := l.failure(); err != nil {
		return fmt.Errorf("%w: %w", coterie.ErrClosed, err)
	}
	return coterie.ErrClosed
}

// run is the host's goroutine.
func (l *loop) run() {
	l.timer = time.AfterFunc(time.Hour, l.fire)
	l.timer.Stop()
	err := errExit
	defer func() {
		l.timer.Stop()
		if err != nil {
			l.err.Store(&err) // a caller whose call fails may ask Err at once
			l.cfg.Log.Error("host stopped", withStack(err, "node", l.id, "err", err)...)
		}
		left := l.in.end()
		close(l.done)
		abandon(l.batch)
		abandon(left)
	}()
	err = l.rounds()
}

// errExit is why a host stopped whose goroutine was ended from within, as testing.T.FailNow does it.
var errExit = errors.New("host: a call, the core or Config.Handle called runtime.Goexit")

// rounds runs until Close or a failure. The first round is the tick that follows Replay.
func (l *loop) rounds() (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = newPanicError(r, l.input.String())
		}
	}()
	now := time.Now()
	l.input = input{what: "Tick"}
	l.core.Tick(now)
	for ticked := true; ; {
		l.input = input{what: "Ready"}
		ready := l.core.Ready()
		if err := l.perform(now, ready); err != nil {
			return err
		}
		l.wake = ready.Wake
		if ticked {
			l.pace(now, &ready)
		}
		if !l.wait() {
			return nil
		}
		// Where a sync takes long, let all runnable goroutines add their work first, so that it shares the next sync.
		// While a sync blocks a thread, the runtime may leave that thread's processor idle for a while.
		if l.costly {
			runtime.Gosched()
		}
		// Take the inbox first, then read the clock. With a pause between the two in the other order, a call could run
		// at a time before it was made. A lease that has ended since would then still seem to be held.
		l.batch = l.in.take(l.batch)
		now = time.Now()
		ticked = l.step(now)
	}
}

// step gives the core all that has come, and reports whether a Tick was due.
func (l *loop) step(now time.Time) (ticked bool) {
	var steps, malformed uint64
	for i, payload := range l.self {
		if !l.stepOne(now, l.id, payload) {
			malformed++
		}
		l.self[i] = nil
		steps++
	}
	l.self = l.self[:0]
	for i := range l.batch {
		it := &l.batch[i]
		switch {
		case it.post != nil:
			l.input = input{what: "a posted call"}
			it.post.run(now, l.core)
		case it.call != nil:
			l.input = input{what: "a call"}
			l.in.runCall(now, it.call)
		default:
			if !l.stepOne(now, it.from, it.payload) {
				malformed++
			}
			steps++
		}
		*it = item{}
	}
	if ticked = !l.wake.IsZero() && !now.Before(l.wake); ticked {
		l.input = input{what: "Tick"}
		l.core.Tick(now)
		l.metrics.ticks.Add(1)
	}
	l.metrics.rounds.Add(1)
	l.metrics.steps.Add(steps)
	if malformed > 0 {
		l.metrics.malformed.Add(malformed)
	}
	return ticked
}

// stepOne gives the core one message; false if it is malformed.
func (l *loop) stepOne(now time.Time, from coterie.NodeID, payload []byte) bool {
	l.input = input{what: "a message", from: from, payload: payload}
	if err := l.core.Step(now, from, payload); err != nil {
		if l.warned.malformed.Due(string(from)) {
			l.cfg.Log.Warn("malformed message", "node", l.id, "from", from, "err", err)
		}
		return false
	}
	return true
}

// perform carries out a round's effects, in the order that makes save-before-send hold.
func (l *loop) perform(now time.Time, ready coterie.Ready) error {
	early := 0
	for i := range ready.Send {
		if e := &ready.Send[i]; e.Early {
			l.send(e)
			early++
		}
	}
	if len(ready.Save) > 0 || ready.Keep > 0 {
		if err := l.remember(ready.Save, ready.Keep); err != nil {
			return err
		}
	}
	if early < len(ready.Send) {
		for i := range ready.Send {
			if e := &ready.Send[i]; !e.Early {
				l.send(e)
			}
		}
	}
	if l.cfg.Handle != nil && len(ready.Events) > 0 {
		l.input = input{what: "an event, in Config.Handle"}
		defer l.handling.Begin("Handle", l.id, 0).End()
		for _, event := range ready.Events {
			switch e := event.(type) {
			case greeting.Stop:
				return e.Err
			case waiting.Saved:
				close(e)
			default:
				l.cfg.Handle(now, event)
			}
		}
	}
	return nil
}

// remember saves records in the journal and, if keep is not 0, releases older ones.
func (l *loop) remember(records [][]byte, keep int) (err error) {
	switch {
	case l.cfg.Journal != nil:
	case len(records) > 0:
		return fmt.Errorf("host: core of %s saves records, but Config.Journal is nil", l.id)
	default:
		return nil
	}
	begun := time.Since(l.started) // it reads one clock, where time.Now reads two
	l.writing.Store(int64(begun))
	if len(records) > 0 {
		err = l.cfg.Journal.Append(records...)
		took := time.Since(l.started) - begun
		if l.costly = took >= costly; err == nil {
			l.metrics.syncLatency.Record(took)
		}
	}
	if err == nil && keep > 0 {
		err = l.cfg.Journal.Keep(keep)
	}
	if l.writing.Swap(0) == abandoned && err == nil {
		err = ErrJournalStuck
	}
	if err != nil {
		return fmt.Errorf("host: journal of %s: %w", l.id, err)
	}
	if len(records) > 0 {
		l.metrics.syncs.Add(1)
		l.metrics.records.Add(uint64(len(records)))
	}
	return nil
}

func (l *loop) send(e *coterie.Envelope) {
	if e.To == l.id {
		l.self = append(l.self, e.Payload)
		return
	}
	l.metrics.sent.Add(1)
	if err := l.cfg.Transport.Send(e.To, e.Payload); err != nil {
		l.unsendable(e.To, len(e.Payload), err)
	}
}

// unsendable reports a message that the transport has rejected. Only a message over the limit is worth a warning: the
// core would repeat it forever, and the transports report unreachable peers themselves.
func (l *loop) unsendable(to coterie.NodeID, bytes int, err error) {
	l.metrics.unsendable.Add(1)
	l.cfg.Log.Debug("cannot send", "node", l.id, "to", to, "err", err)
	if !errors.Is(err, coterie.ErrTooLarge) {
		return
	}
	if l.cfg.TooLarge == nil {
		l.warnOfLimit(to, err)
		return
	}
	l.in.put(item{post: typedTask[coterie.Core](func(now time.Time, _ coterie.Core) {
		if !l.cfg.TooLarge(now, to, bytes) {
			l.warnOfLimit(to, err)
		}
	})})
}

// split reports a message that travels in fragments. Shorter messages cost less.
func (l *loop) split(to coterie.NodeID, bytes int) {
	if l.cfg.TooLarge != nil {
		l.in.put(item{post: typedTask[coterie.Core](func(now time.Time, _ coterie.Core) { l.cfg.TooLarge(now, to, bytes) })})
	}
}

func (l *loop) warnOfLimit(to coterie.NodeID, err error) {
	if l.warned.tooLarge.Due(string(to)) {
		l.cfg.Log.Warn("message over the limit of the transport", "node", l.id, "to", to, "err", err)
	}
}

// costly is how long a sync takes that is worth a turn of the scheduler to share.
const costly = 20 * time.Microsecond
