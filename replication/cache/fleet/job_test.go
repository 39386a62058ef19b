package fleet

import (
	"cmp"
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/transport/sim"
)

func TestAnOldStoreOverwritesNoSetOfTheNextHome(t *testing.T) {
	joins := func(r *rig) { r.start("c") }
	losesMaster := func(r *rig) { r.cutOff.Store(coterie.NodeID("a"), true) }
	for name, c := range map[string]struct {
		move     func(*rig)
		stubborn bool // the Store ignores its context
	}{
		"a node joins": {joins, false}, "a node joins, stubborn": {joins, true},
		"the home loses the master, stubborn": {losesMaster, true},
		"the home is cut off": {move: func(r *rig) {
			losesMaster(r)
			r.network.Cut("a", "b")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var db table
				began, ended := make(chan struct{}), make(chan struct{})
				r := newRig(t, Config[string]{Load: db.load, Store: func(ctx context.Context, key, value string) error {
					if value == "older" {
						close(began)
						defer close(ended)
						if c.stubborn {
							ctx = context.WithoutCancel(ctx)
						}
						if err := backoff.Sleep(ctx, 20*lease); err != nil {
							return err
						}
					}
					db.rows.Store(key, value)
					return nil
				}}, "a", "b")
				var keys []string
				for _, key := range keysAt("c", 50, "a", "b", "c") {
					if r.nodes["a"].Home(key) == "a" {
						keys = append(keys, key)
					}
				}
				go func() { assert.ErrorIs(t, r.nodes["a"].Set(t.Context(), keys[0], "older"), coterie.ErrUnknownOutcome) }()
				<-began
				moved, b := time.Now(), r.nodes["b"]
				c.move(r)
				require.Eventually(t, func() bool { return b.Home(keys[0]) != "a" }, time.Minute, lease/10)
				require.NoError(t, b.Set(t.Context(), keys[1], "1"))
				require.Less(t, time.Since(moved), 3*lease, "other keys do not wait for the Store")
				require.NoError(t, b.Set(t.Context(), keys[0], "newer"))
				<-ended
				r.expect(keys[0], "newer", "b")
				stored, _ := db.rows.Load(keys[0])
				require.Equal(t, "newer", stored)
			})
		})
	}
}

func TestALoadIsCancelledWhenItsLastReaderHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cancelled, stop := make(chan time.Time, 1), make(chan struct{})
		r := newRig(t, Config[string]{Timeout: time.Hour, Load: func(ctx context.Context, _ string) (string, error) {
			select {
			case <-stop:
				return "1", nil
			case <-ctx.Done():
				cancelled <- time.Now()
				<-stop
				return "", ctx.Err()
			}
		}}, "a", "b")
		key := keysAt("a", 1, "a", "b")[0]
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, r.nodes["b"].Prefetch(ctx, key), context.DeadlineExceeded)
		left := time.Now()
		require.WithinRange(t, <-cancelled, left, left.Add(2*lease))
		time.AfterFunc(lease, func() { close(stop) })
		r.expect(key, "1", "b") // the failure of the cancelled load does not reach a later reader
	})
}

func TestReadersGetTheirTurnBetweenFailingWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config[string]{Load: new(table).load, Store: func(ctx context.Context, _, _ string) error {
			return cmp.Or(backoff.Sleep(ctx, lease/10), assert.AnError)
		}}, "a")
		require.Error(t, r.nodes["a"].Set(t.Context(), "k", "1"))
		for range 50 {
			go r.nodes["a"].Set(t.Context(), "k", "1")
		}
		synctest.Wait()
		began := time.Now()
		r.expect("k", "0", "a")
		require.Less(t, time.Since(began), lease/5)
	})
}

func TestOnlyItsOwnTagDiscardsALoad(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	kept, outdated := w.keyAt("a"), w.keyAt("a")
	w.jobTime = func() time.Duration { return lease }
	for _, key := range w.watched {
		w.start("b", kindGet, key, "", func(Result) {})
	}
	w.run(lease / 10)
	w.write("c", kindDeleteTag, outdated, "")
	for i := range 2000 {
		w.start("c", kindDeleteTag, "other "+strconv.Itoa(i), "", func(Result) {})
	}
	w.run(2 * lease)
	require.Equal(t, []State{Shared, Invalid}, []State{w.state("a", kept), w.state("a", outdated)})
}

func TestFailedRenewalsOfAStaleValuePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config[string]{TTL: lease, Stale: time.Hour,
			Load: func(context.Context, string) (string, error) { return "", assert.AnError }}, "a")
		require.NoError(t, r.nodes["a"].Set(t.Context(), "k", "old"))
		for range 600 {
			r.expect("k", "old", "a")
			time.Sleep(100 * time.Millisecond)
		}
		require.InDelta(t, 12, r.nodes["a"].Metrics().Loads, 2)
	})
}
