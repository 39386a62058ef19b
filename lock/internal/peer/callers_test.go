package peer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// fake is a PeerCore that does what the test says.
type fake struct {
	out   coterie.Outbox
	calls []string
	state map[string]string // "", "asked" or "held"
	token uint64
	delay func() time.Duration // after which it enters by itself; nil: when the test says so
	due   map[string]time.Time
}

func newFake() *fake { return &fake{state: map[string]string{}, due: map[string]time.Time{}} }

func (f *fake) Replay([]byte) error                                { return errors.New("record of another") }
func (f *fake) Step(_ time.Time, _ coterie.NodeID, _ []byte) error { return nil }
func (f *fake) note(format string, args ...any) {
	f.calls = append(f.calls, fmt.Sprintf(format, args...))
}

func (f *fake) Request(now time.Time, name string) {
	if f.state[name] != "" {
		return
	}
	f.note("request %s", name)
	f.state[name] = "asked"
	if f.delay != nil {
		f.due[name] = now.Add(f.delay())
	}
}

func (f *fake) Release(_ time.Time, name string) {
	f.note("release %s", name)
	delete(f.state, name)
	delete(f.due, name)
}

func (f *fake) Tick(now time.Time) {
	for name, at := range f.due {
		if !now.Before(at) {
			delete(f.due, name)
			f.enter(name)
		}
	}
}

func (f *fake) Ready() coterie.Ready {
	for _, at := range f.due {
		f.out.Wake(at)
	}
	return f.out.Take()
}

func (f *fake) enter(name string) {
	f.token++
	f.state[name] = "held"
	f.out.Emit(lock.Entered{Name: name, Token: f.token})
}

func (f *fake) forfeit(name string) {
	delete(f.state, name)
	f.out.Emit(lock.Forfeited{Name: name})
}

// rig is a Node of a fake, within a bubble.
type rig struct {
	t *testing.T
	*Node[*fake]
	core *fake
}

func newRig(t *testing.T) *rig {
	t.Helper()
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	core := newFake()
	n, err := start(core, Config{Transport: link}, nil)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, n.Close())
		require.NoError(t, n.Close()) // twice is harmless
		require.NoError(t, link.Close())
	})
	return &rig{t: t, Node: n, core: core}
}

// do runs f with the core, and waits until all that follows has happened.
func (r *rig) do(f func(core *fake)) {
	r.t.Helper()
	require.NoError(r.t, r.Do(r.t.Context(), func(_ time.Time, core *fake) { f(core) }))
	synctest.Wait()
}

func (r *rig) enter(name string) { r.t.Helper(); r.do(func(core *fake) { core.enter(name) }) }

// called returns what the core was asked to do since it was asked last.
func (r *rig) called() string {
	r.t.Helper()
	var calls []string
	r.do(func(core *fake) { calls, core.calls = core.calls, nil })
	return strings.Join(calls, ", ")
}

// idle reports that nobody wants or holds anything.
func (r *rig) idle() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.names) == 0
}

type response struct {
	lease *lock.Lease
	err   error
}

// acquire calls Acquire on another goroutine, which waits when acquire returns or has answered.
func (r *rig) acquire(ctx context.Context, name string) chan response {
	responses := make(chan response, 1)
	go func() {
		lease, err := r.Acquire(ctx, name, lock.Options{})
		responses <- response{lease, err}
	}()
	synctest.Wait()
	return responses
}

// held acquires x, and takes note of no call.
func (r *rig) held() *lock.Lease {
	r.t.Helper()
	responses := r.acquire(r.t.Context(), "x")
	r.enter("x")
	a := <-responses
	require.NoError(r.t, a.err)
	r.called()
	return a.lease
}

// blocked makes the host busy until the returned function is called: what comes meanwhile makes one batch.
func (r *rig) blocked() (goOn func()) {
	busy, free := make(chan struct{}), make(chan struct{})
	go func() { _ = r.Do(context.WithoutCancel(r.t.Context()), func(time.Time, *fake) { close(busy); <-free }) }()
	<-busy
	return func() { close(free); synctest.Wait() }
}

func isLost(l *lock.Lease) bool {
	select {
	case <-l.Lost():
		return true
	default:
		return false
	}
}

func bubble(t *testing.T, f func(t *testing.T, r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, newRig(t)) })
}

// The callers on a node share its one request, and are served in their order; between two of them the other nodes have
// their turn. Names do not touch each other.
func TestCallersTakeTurns(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var responses []chan response
		for range 3 {
			responses = append(responses, r.acquire(t.Context(), "x"))
		}
		other := r.acquire(t.Context(), "y")
		require.Equal(t, "request x, request y", r.called())
		for i, want := range []string{"release x, request x", "release x, request x", "release x"} {
			r.enter("x")
			a := <-responses[i]
			require.NoError(t, a.err)
			require.EqualValues(t, i+1, a.lease.Token())
			for _, later := range responses[i+1:] {
				require.Empty(t, later)
			}
			require.NoError(t, a.lease.Release(t.Context()))
			require.NoError(t, a.lease.Release(t.Context())) // twice is once
			require.False(t, isLost(a.lease))
			require.Equal(t, want, r.called())
		}
		r.enter("y")
		require.NoError(t, (<-other).lease.Release(t.Context()))
		require.True(t, r.idle())
	})
}

// A context that is cancelled before the call changes nothing, one that ends while waiting takes the caller out of the queue,
// and the last one takes the request back.
func TestContextEndsWhileWaiting(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		over, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := r.Acquire(over, "x", lock.Options{})
		require.ErrorIs(t, err, context.Canceled)
		_, err = r.TryAcquire(over, "x", lock.Options{})
		require.ErrorIs(t, err, context.Canceled)
		require.Empty(t, r.called())

		one, cancelOne := context.WithCancel(t.Context())
		two, cancelTwo := context.WithTimeout(t.Context(), time.Second)
		defer cancelTwo()
		first, second := r.acquire(one, "x"), r.acquire(two, "x")
		third := r.acquire(t.Context(), "x")
		cancelOne()
		require.ErrorIs(t, (<-first).err, context.Canceled)
		require.ErrorIs(t, (<-second).err, context.DeadlineExceeded)
		require.Equal(t, "request x", r.called(), "the third still wants it")
		r.enter("x")
		require.NoError(t, (<-third).lease.Release(t.Context()))
		require.Equal(t, "release x", r.called())

		last, cancelLast := context.WithCancel(t.Context())
		alone := r.acquire(last, "x")
		cancelLast()
		require.ErrorIs(t, (<-alone).err, context.Canceled)
		require.Equal(t, "request x, release x", r.called())
		require.True(t, r.idle())
	})
}

// One who comes while the request of another is being taken back has it.
func TestWithdrawnForAnother(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		ctx, cancel := context.WithCancel(t.Context())
		first := r.acquire(ctx, "x")
		goOn := r.blocked()
		cancel()
		require.ErrorIs(t, (<-first).err, context.Canceled) // it does not wait for the host
		second := r.acquire(t.Context(), "x")
		goOn()
		require.Equal(t, "request x", r.called())
		r.enter("x")
		require.NoError(t, (<-second).err)
	})
}

// An entry that nobody waits for any more is left at once; one of a request that was taken back is nobody's.
func TestEntryThatNobodyWaitsFor(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		ctx, cancel := context.WithCancel(t.Context())
		first := r.acquire(ctx, "x")
		goOn := r.blocked()
		require.NoError(t, r.Post(func(_ time.Time, core *fake) { core.enter("x") })) // before the request is taken back
		cancel()
		require.Error(t, (<-first).err)
		goOn()
		require.Equal(t, "request x, release x", r.called())
		require.True(t, r.idle())
		r.do(func(core *fake) { core.out.Emit(lock.Entered{Name: "x", Token: 9}) }) // told late
		r.do(func(core *fake) { core.out.Emit("of another package") })
		require.Empty(t, r.called())
		require.True(t, r.idle())
	})
}

// Release waits for the host no longer than its context. The name is released all the same, once.
func TestContextEndsWhileReleasing(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		lease := r.held()
		goOn := r.blocked()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, lease.Release(ctx), context.DeadlineExceeded)
		require.ErrorIs(t, lease.Err(), lock.ErrReleased)
		goOn()
		require.Equal(t, "release x", r.called())
		require.NoError(t, lease.Release(t.Context()))
		require.Empty(t, r.called())
	})
}

// Who gives up does not wait for a host that hangs either, also if the name has just come. It is left then.
func TestContextEndsAsTheNameComes(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		over, cancel := context.WithCancel(t.Context())
		cancel()
		for i := range 20 { // which of the two is seen first is a matter of chance
			name := fmt.Sprint(i)
			w, err := r.enqueue(name, false)
			require.NoError(t, err)
			synctest.Wait()
			r.enter(name)
			goOn := r.blocked()
			got := make(chan response, 1)
			go func() {
				lease, err := r.wait(over, name, w)
				got <- response{lease, err}
			}()
			synctest.Wait()
			answered := len(got)
			goOn()
			require.Equal(t, 1, answered)
			if a := <-got; a.err == nil {
				require.NoError(t, a.lease.Release(t.Context()))
			} else {
				require.Equal(t, context.Canceled, a.err)
			}
			synctest.Wait()
			require.True(t, r.idle())
		}
	})
}

func TestTryAcquire(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		begun := time.Now()
		_, err := r.TryAcquire(t.Context(), "x", lock.Options{}) // another node has it
		require.ErrorIs(t, err, lock.ErrBusy)
		require.Equal(t, 100*time.Millisecond, time.Since(begun))
		require.Equal(t, "request x, release x", r.called())
		require.True(t, r.idle())

		short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err = r.TryAcquire(short, "x", lock.Options{})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorIs(t, err, lock.ErrBusy)
		r.called()

		begun = time.Now()
		lease := r.held()
		_, err = r.TryAcquire(t.Context(), "x", lock.Options{}) // another caller here has it, or wants it
		require.ErrorIs(t, err, lock.ErrBusy)
		require.Zero(t, time.Since(begun))
		require.Empty(t, r.called())
		require.NoError(t, lease.Release(t.Context()))

		r.do(func(core *fake) { core.delay = func() time.Duration { return 60 * time.Millisecond } })
		lease, err = r.TryAcquire(t.Context(), "x", lock.Options{})
		require.NoError(t, err)
		require.NoError(t, lease.Release(t.Context()))
	})
}

func TestOptions(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		for _, o := range []lock.Options{{Mode: lock.Shared}, {Limit: 2}} {
			_, err := r.Acquire(t.Context(), "x", o)
			require.ErrorIs(t, err, errors.ErrUnsupported)
			_, err = r.TryAcquire(t.Context(), "x", o)
			require.ErrorIs(t, err, errors.ErrUnsupported)
		}
		_, err := r.Acquire(t.Context(), "x", lock.Options{TTL: -1})
		require.ErrorContains(t, err, "Options.TTL")
		require.Empty(t, r.called())
		_, err = start(newFake(), Config{TryWait: -1}, nil)
		require.ErrorContains(t, err, "Config.TryWait")
		_, err = start(newFake(), Config{}, nil)
		require.ErrorContains(t, err, "Config.Transport")
		journal := &host.MemoryJournal{}
		require.NoError(t, journal.Append([]byte{1}))
		link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		defer link.Close()
		_, err = start(newFake(), Config{Transport: link, Journal: journal}, nil)
		require.ErrorContains(t, err, "record of another")
	})
}

// Close tells all who wait and all who hold, at once.
func TestClose(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		held := r.held()
		waits, other := r.acquire(t.Context(), "x"), r.acquire(t.Context(), "y")
		require.NoError(t, r.Close())
		require.True(t, isLost(held))
		require.ErrorIs(t, (<-waits).err, coterie.ErrClosed)
		require.ErrorIs(t, (<-other).err, coterie.ErrClosed)
		require.ErrorIs(t, held.Release(t.Context()), lock.ErrLost)
		_, err := r.Acquire(t.Context(), "x", lock.Options{})
		require.ErrorIs(t, err, coterie.ErrClosed)
		_, err = r.TryAcquire(t.Context(), "x", lock.Options{})
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.ErrorIs(t, r.Do(t.Context(), func(time.Time, *fake) {}), coterie.ErrClosed)
		require.ErrorIs(t, r.Post(func(time.Time, *fake) {}), coterie.ErrClosed)
		require.NoError(t, r.Err())
		require.True(t, r.idle())
	})
}

// Close tells them also when it has to leave a host behind that hangs in a sync.
func TestCloseWhileTheDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		journal := &fakes.GatedJournal{Gate: make(chan error)}
		n, err := start(newFake(), Config{Transport: link, Journal: journal}, nil)
		require.NoError(t, err)
		r := &rig{t: t, Node: n}
		held, waits := r.held(), r.acquire(t.Context(), "x")
		r.do(func(core *fake) { core.out.Save([]byte("record")) })
		require.ErrorIs(t, n.Close(), host.ErrJournalStuck)
		require.True(t, isLost(held))
		require.ErrorIs(t, (<-waits).err, coterie.ErrClosed)
		_, err = n.Acquire(t.Context(), "x", lock.Options{})
		require.ErrorIs(t, err, coterie.ErrClosed)
		close(journal.Gate)
		require.NoError(t, link.Close())
	})
}

// A core that fails ends the node, which says why.
func TestHostFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		defer link.Close()
		n, err := start(newFake(), Config{Transport: link}, nil)
		require.NoError(t, err)
		r := &rig{t: t, Node: n}
		held, waits := r.held(), r.acquire(t.Context(), "x")
		require.NoError(t, n.Post(func(time.Time, *fake) { panic("planted") }))
		<-held.Lost()
		err = (<-waits).err
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.ErrorContains(t, err, "planted")
		require.ErrorContains(t, n.Err(), "planted")
		require.ErrorContains(t, n.Close(), "planted")
	})
}

// A name that the core forfeits is lost, and asked for again for those who wait.
func TestForfeited(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		held := r.held()
		waits := r.acquire(t.Context(), "x")
		r.do(func(core *fake) { core.forfeit("x") })
		require.True(t, isLost(held))
		require.ErrorIs(t, held.Err(), lock.ErrLost)
		require.Equal(t, "request x", r.called())
		r.enter("x")
		next := (<-waits).lease
		require.ErrorIs(t, held.Release(t.Context()), lock.ErrLost)
		require.ErrorIs(t, held.Release(t.Context()), lock.ErrLost)
		require.Empty(t, r.called(), "the next holding is another one's")
		require.NoError(t, next.Err())
		r.do(func(core *fake) { core.forfeit("x") }) // with nobody behind it
		require.True(t, isLost(next))
		require.True(t, r.idle())
		r.do(func(core *fake) { core.forfeit("x"); core.forfeit("unknown") })
		require.Empty(t, r.called())
	})
}

// A name that is forfeited and released in one batch was released, and is asked for once.
func TestForfeitedWhileReleasing(t *testing.T) {
	for _, forfeitFirst := range []bool{true, false} {
		bubble(t, func(t *testing.T, r *rig) {
			held := r.held()
			waits := r.acquire(t.Context(), "x")
			goOn := r.blocked()
			forfeit := func() {
				require.NoError(t, r.Post(func(_ time.Time, core *fake) {
					if core.state["x"] == "held" {
						core.forfeit("x")
					}
				}))
			}
			if forfeitFirst {
				forfeit()
			}
			released := make(chan error)
			go func() { released <- held.Release(t.Context()) }()
			synctest.Wait()
			if !forfeitFirst {
				forfeit()
			}
			goOn()
			require.NoError(t, <-released)
			require.Equal(t, "release x, request x", r.called())
			r.enter("x")
			require.NoError(t, (<-waits).lease.Release(t.Context()))
		})
	}
}

// A name that is forfeited when its holder has called Release, but before the core was told, was lost.
func TestForfeitedBeforeTheRelease(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		held := r.held()
		busy, free := make(chan struct{}), make(chan struct{})
		go func() {
			_ = r.Do(t.Context(), func(_ time.Time, core *fake) { close(busy); <-free; core.forfeit("x") })
		}()
		<-busy
		released := make(chan error)
		go func() { released <- held.Release(t.Context()) }()
		synctest.Wait()
		close(free)
		require.ErrorIs(t, <-released, lock.ErrLost)
		require.Empty(t, r.called())
	})
}

// What the core forfeits and enters again in one batch is lost by one caller and given to the next.
func TestEventsInOrder(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		held := r.held()
		waits := r.acquire(t.Context(), "x")
		r.do(func(core *fake) { core.forfeit("x"); core.Request(time.Now(), "x"); core.enter("x") })
		require.True(t, isLost(held))
		next := (<-waits).lease
		require.EqualValues(t, 2, next.Token())
		require.False(t, isLost(next))
	})
}

// Callers that come, give up and leave at any moment never hold one name at a time, and leave nothing behind.
func TestManyCallers(t *testing.T) {
	for seed := range testsize.Seeds(t, 30, 1000) {
		bubble(t, func(t *testing.T, r *rig) {
			source := rand.New(rand.NewPCG(seed, 1))
			r.do(func(core *fake) {
				core.delay = func() time.Duration { return time.Duration(source.IntN(3)) * 10 * time.Millisecond }
			})
			var wg sync.WaitGroup
			inside, entered, gaveUp := map[string]int{}, 0, 0
			var mu sync.Mutex
			for i := range 8 {
				mine := rand.New(rand.NewPCG(seed, uint64(2+i)))
				wg.Go(func() {
					for range 20 {
						name := []string{"x", "y"}[mine.IntN(2)]
						// On the grid of the host's timers, so that contexts end in the very moment in which it enters.
						ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+mine.IntN(6))*10*time.Millisecond)
						lease, err := r.Acquire(ctx, name, lock.Options{})
						mu.Lock()
						if err == nil {
							entered++
							if inside[name]++; inside[name] > 1 {
								t.Error("two hold", name)
							}
						} else {
							gaveUp++
						}
						mu.Unlock()
						if err == nil {
							time.Sleep(time.Duration(mine.IntN(2)) * 10 * time.Millisecond)
							mu.Lock()
							inside[name]--
							mu.Unlock()
							if err := lease.Release(t.Context()); err != nil {
								t.Error(err)
							}
						} else if !errors.Is(err, context.DeadlineExceeded) {
							t.Error(err)
						}
						cancel()
					}
				})
			}
			wg.Wait()
			r.do(func(core *fake) { require.Empty(t, core.state) })
			require.True(t, r.idle())
			require.Positive(t, entered)
			require.Positive(t, gaveUp)
		})
	}
}
