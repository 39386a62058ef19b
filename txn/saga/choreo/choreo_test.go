package choreo

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/txn/internal/txntest"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/saga"
)

var ctx = context.Background()

// tree lists the children of each service. The starter sends the first event to a.
var tree = map[string][]string{"starter": nil, "a": {"b", "c"}, "b": {"d"}, "c": nil, "d": nil}

var first = Event{To: "a", Name: "go"}

// world has services on one store. Steps append their service's name to one log, and compensations its upper case.
type world struct {
	t        *testing.T
	store    *locking.Store
	services map[string]*Service[*locking.Tx]
	tree     map[string][]string
	rejecter string

	mu      sync.Mutex
	queue   []entry // by destination
	crashIn int     // points until the crash
	crashed string
}

func inWorld(t *testing.T, rejecter string, f func(t *testing.T, w *world)) {
	t.Helper()
	inWorldOf(t, tree, rejecter, f)
}

func inWorldOf(t *testing.T, tree map[string][]string, rejecter string, f func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		store, _ := locking.Open(locking.Config{})
		w := &world{t: t, store: store, tree: tree, rejecter: rejecter, services: map[string]*Service[*locking.Tx]{}}
		for name := range tree {
			w.start(name)
		}
		require.NoError(t, w.services["starter"].Begin(ctx, "id", first))
		synctest.Wait()
		f(t, w)
	})
}

func appendLog(tx *locking.Tx, text string) error {
	old, _, _ := tx.GetForUpdate(ctx, "log")
	return tx.Put(ctx, "log", []byte(string(old)+text))
}

func (w *world) log() string {
	tx := w.store.Begin()
	defer tx.Abort()
	log, _, _ := tx.Get(ctx, "log")
	return string(log)
}

// between passes a point before and after f. A crashed service does nothing until its restart.
func (w *world) between(name string, f func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	point := func() error {
		if w.crashIn--; w.crashIn == 0 {
			w.crashed = name
		}
		return map[string]error{w.crashed: io.EOF}[name]
	}
	if err := point(); err != nil {
		return err
	}
	return errors.Join(f(), point())
}

func (w *world) start(name string) {
	s, err := Start(ctx, Config[*locking.Tx]{
		Name: name,
		Update: func(ctx context.Context, f func(*locking.Tx) error) error {
			return w.between(name, func() error { return w.store.Update(ctx, f) })
		},
		Send: func(_ context.Context, to string, payload []byte) error {
			return w.between(name, func() error { w.queue = append(w.queue, entry{to, payload}); return nil })
		},
		Steps: map[string]Step[*locking.Tx]{
			"go": {
				Do: func(_ context.Context, tx *locking.Tx, _ saga.Call) (next []Event, _ error) {
					for _, to := range w.tree[name] {
						next = append(next, Event{To: to, Name: "go"})
					}
					return next, cmp.Or(appendLog(tx, name), map[string]error{w.rejecter: saga.Rejected(nil)}[name])
				},
				Undo: func(_ context.Context, tx *locking.Tx, _ saga.Call) error {
					return appendLog(tx, strings.ToUpper(name))
				},
			},
			"loop": {Do: func(context.Context, *locking.Tx, saga.Call) ([]Event, error) {
				return []Event{{To: name, Name: "loop"}}, nil
			}},
		},
	})
	require.NoError(w.t, err)
	w.t.Cleanup(func() { s.Close() })
	w.services[name] = s
}

// deliver delivers the messages that pick chooses, until it returns -1 or no message is left.
func (w *world) deliver(pick func() int) {
	for synctest.Wait(); len(w.queue) > 0; synctest.Wait() {
		slices.SortFunc(w.queue, func(a, b entry) int { return bytes.Compare(a.value, b.value) })
		i := pick()
		if i < 0 {
			return
		}
		e := w.queue[i]
		err := w.services[e.key].Handle(ctx, e.value)
		if synctest.Wait(); err == nil {
			w.queue = slices.Delete(w.queue, i, i+1)
		} else {
			require.ErrorIs(w.t, err, io.EOF)
		}
		if name := w.crashed; name != "" {
			w.services[name].Close()
			w.crashed = ""
			w.start(name)
		}
	}
}

func (w *world) deliverExcept(to string) {
	w.deliver(func() int { return slices.IndexFunc(w.queue, func(e entry) bool { return e.key != to }) })
}

func (w *world) status() Status {
	status, err := w.services["starter"].Status(ctx, "id")
	require.NoError(w.t, err)
	return status
}

func (w *world) requireEnd() {
	log, state := w.log(), w.status().State
	if w.rejecter == "" {
		require.Equal(w.t, saga.Done, state)
		require.ElementsMatch(w.t, []byte("abcd"), []byte(log))
		return
	}
	require.Equal(w.t, saga.Compensated, state)
	require.NotContains(w.t, log, w.rejecter)
	for _, name := range []string{"a", "b", "c", "d"} {
		require.Equal(w.t, strings.Count(log, name), strings.Count(log, strings.ToUpper(name)), log)
		for _, child := range tree[name] {
			require.LessOrEqual(w.t, strings.Index(log, strings.ToUpper(child)), strings.Index(log, strings.ToUpper(name)), log)
		}
	}
}

func TestEventsComeTwiceAndOutOfOrder(t *testing.T) {
	for seed := range testsize.Seeds(t, 100, 5000) {
		inWorld(t, []string{"", "a", "b", "c", "d"}[seed%5], func(_ *testing.T, w *world) {
			rng := rand.New(rand.NewPCG(seed, 1))
			w.deliver(func() int {
				if w.status().State >= saga.Done {
					w.requireEnd() // the starter never learns the end too early
				}
				i := rng.IntN(len(w.queue))
				if rng.IntN(2) == 0 {
					w.queue = append(w.queue, w.queue[i])
				}
				return i
			})
			w.requireEnd()
		})
	}
}

func TestCrashAtEveryMessageAndSave(t *testing.T) {
	tried, stride := 0, map[bool]int{false: 1, true: 7}[testsize.Reduced()]
	for _, rejecter := range []string{"", "d"} {
		for point, more := 1, true; more; point += stride {
			inWorld(t, rejecter, func(_ *testing.T, w *world) {
				w.crashIn = point
				w.deliverExcept("")
				more, w.crashIn = w.crashIn <= 0, 0
				w.requireEnd()
			})
			tried++
		}
	}
	t.Logf("%d points tried", tried)
}

func TestCompensationThatOvertakesItsStepCancelsIt(t *testing.T) {
	inWorld(t, "", func(t *testing.T, w *world) {
		w.deliverExcept("d")
		require.Equal(t, Status{State: saga.Running, Holders: []string{"d"}}, w.status())
		late := w.queue[0]
		w.queue = nil
		require.NoError(t, w.services["starter"].Cancel(ctx, "id"))
		w.deliverExcept("d")
		require.Equal(t, []string{"a", "b", "d"}, w.status().Holders)
		w.deliverExcept("")
		require.ErrorIs(t, w.services["starter"].Wait(ctx, "id"), saga.ErrCompensated)
		require.NoError(t, w.services["d"].Handle(ctx, late.value))
		require.Equal(t, "CBA", w.log()[3:])
	})
}

// A service that never ran the step would otherwise report it as compensated.
func TestMessageAtTheWrongServiceIsRejected(t *testing.T) {
	inWorld(t, "d", func(t *testing.T, w *world) {
		w.start("stranger")
		w.deliver(func() int {
			require.ErrorIs(t, w.services["stranger"].Handle(ctx, w.queue[0].value), saga.ErrUnknown)
			return 0
		})
		w.requireEnd()
	})
}

func TestCompensationNeedsNoStarter(t *testing.T) {
	inWorld(t, "b", func(t *testing.T, w *world) {
		w.deliverExcept("starter")
		require.Equal(t, "acCA", w.log())
	})
}

func TestEndlessChainIsRejected(t *testing.T) {
	inWorld(t, "", func(t *testing.T, w *world) {
		require.NoError(t, w.services["a"].Begin(ctx, "id", Event{To: "a", Name: "loop"}))
		require.ErrorContains(t, w.services["a"].Wait(ctx, "id"), "MaxDepth")
	})
}

var sample = message{origin{"starter", "other", "a"}, kindDone, "a", "starter", "\x01", 7, "name", []byte("data"), []string{"b"}}

func TestBadInputChangesNothing(t *testing.T) {
	inWorld(t, "", func(t *testing.T, w *world) {
		s, before, m := w.services["starter"], w.store.Metrics().Commits, sample
		for _, m.kind = range []kind{kindChildUndone, kindDone, kindRejected, kindUndone} {
			require.NoError(t, s.Handle(ctx, m.encode()), "the sender would repeat the report of a forgotten saga forever")
		}
		m.starter = "another"
		for _, m.kind = range []kind{kindEvent, kindDone} {
			require.ErrorIs(t, s.Handle(ctx, m.encode()), saga.ErrUnknown)
		}
		require.ErrorAs(t, s.Handle(ctx, []byte{format + 1}), new(*coterie.FormatError))
		require.NoError(t, s.Begin(ctx, "id", first))
		require.ErrorIs(t, s.Begin(ctx, "id", Event{To: "b", Name: "go"}), saga.ErrExists)
		require.ErrorIs(t, s.Begin(ctx, "big", Event{"a", "go", make([]byte, MaxDataBytes+1)}), coterie.ErrTooLarge)
		require.ErrorContains(t, s.Forget(ctx, "starter", "id"), "still running")
		require.Equal(t, before, w.store.Metrics().Commits)
	})
}

func TestForgetLeavesNoRecord(t *testing.T) {
	inWorld(t, "d", func(t *testing.T, w *world) {
		w.deliverExcept("")
		for _, s := range w.services {
			require.NoError(t, s.Forget(ctx, "starter", "id"))
		}
		require.Equal(t, 1, w.store.Metrics().Keys, "only the log is left")
	})
}

func TestGoldenFormats(t *testing.T) {
	txntest.Golden(t, "format1.hex", sample.encode(), progress{"a", 1, 2, 3, "go", "why"}.encode(), []byte(sample.key(tableDone)))
}

func FuzzMessage(f *testing.F) {
	f.Add(sample.encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		if m, err := decodeMessage(data); err == nil {
			again, err := decodeMessage(m.encode())
			require.NoError(t, err)
			require.Equal(t, m.encode(), again.encode())
		}
	})
}
