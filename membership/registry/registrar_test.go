package registry

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
)

func TestNegativeOrHugeSettingsAreRejected(t *testing.T) {
	for _, limit := range []int{-1, maxAttributeBytes + 1} {
		_, err := NewRegistrar(Options{MaxAttributeBytes: limit})
		require.ErrorContains(t, err, "Options.MaxAttributeBytes")
	}
	inGroup(t, func(t *testing.T, a, _, _ process) {
		for _, check := range []Check{{Interval: -1}, {Timeout: -1}, {Passes: -1}, {Failures: -1}} {
			in := instance("x")
			check.Probe, in.Check = TCP(), &check
			_, err := a.Register(t.Context(), in)
			require.ErrorIs(t, err, ErrInvalid)
		}
	})
}

func TestRegistrationKeepsItsOwnAttributes(t *testing.T) {
	inGroup(t, func(t *testing.T, a, _, _ process) {
		in := instance("x")
		in.Attributes = map[string]string{"zone": "east"}
		mine := a.register(in)
		in.Attributes["zone"] = "west"
		require.Equal(t, "east", mine.Instance().Attributes["zone"])
	})
}

func TestProbingGoesOnAfterAHungProbeHasReturned(t *testing.T) {
	inGroup(t, func(t *testing.T, a, _, _ process) {
		release, in := make(chan struct{}), instance("x")
		in.Check = &Check{Probe: func(context.Context, string) error {
			<-release
			return nil
		}}
		a.register(in)
		time.Sleep(10 * time.Second)
		require.Empty(t, a.sees())
		close(release)
		time.Sleep(10 * time.Second)
		require.Equal(t, "x", a.sees())
	})
}

func TestWatchOutlivesTheInstancesOfItsServiceAndLeavesNothing(t *testing.T) {
	inGroup(t, func(t *testing.T, a, _, _ process) {
		var table *Table
		var lists []string
		for list, err := range a.Watch(t.Context(), orders) {
			require.NoError(t, err)
			if lists = append(lists, ids(list.Instances)); len(lists) == 2 {
				break
			}
			require.NoError(t, a.register(instance("x")).Close(t.Context()))
			settle()
			require.Empty(t, a.own)
			a.register(instance("y"))
			table = a.countWatch("orders", 0)
		}
		require.Equal(t, []string{"", "y"}, lists)
		require.Empty(t, table.watchers)
	})
}

func TestResetDropsTheOtherInstancesOfATable(t *testing.T) {
	table := tableOf(instance("x"))
	table.Apply(Update{Reset: true, Put: []Instance{instance("y")}})
	found, err := table.Find(t.Context(), orders)
	require.NoError(t, err)
	require.Equal(t, "y", ids(found))
}

// panickingEntry panics in Write, after it has stored the instance.
type panickingEntry struct{ stored bool }

func (e *panickingEntry) Write(context.Context, Instance) error {
	e.stored = true
	panic(habittest.ErrPanic)
}

func (e *panickingEntry) Wait(ctx context.Context) { <-ctx.Done() }

func (e *panickingEntry) Delete(context.Context) error {
	e.stored = false
	return nil
}

func TestPanicOfTheFirstWriteEndsTheRegistration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := NewRegistrar(Options{})
		require.NoError(t, err)
		var entry panickingEntry
		require.True(t, habittest.Survive(func() { _, _ = r.Register(t.Context(), instance("x"), &entry) }))
		synctest.Wait()
		require.Zero(t, r.Metrics().Registered)
		require.False(t, entry.stored)
		r.Close(t.Context())
	})
}

// unwritableEntry accepts its first write, and then asks for a rewrite that always fails.
type unwritableEntry struct{ written bool }

func (e *unwritableEntry) Write(context.Context, Instance) error {
	if e.written {
		return errors.New("no leader")
	}
	e.written = true
	return nil
}

func (*unwritableEntry) Wait(context.Context)         {}
func (*unwritableEntry) Delete(context.Context) error { return nil }

func TestOnlyWritesThatKeepFailingCauseAWarning(t *testing.T) {
	logged := testkit.DefaultLog(t)
	synctest.Test(t, func(t *testing.T) {
		r, err := NewRegistrar(Options{})
		require.NoError(t, err)
		defer r.Close(t.Context())
		_, err = r.Register(t.Context(), instance("x"), new(unwritableEntry))
		require.NoError(t, err)
		time.Sleep(notice.Grace / 2)
		require.Empty(t, logged.String())
		time.Sleep(notice.Grace)
		require.Regexp(t, "WARN.*cannot write the instance.*no leader", logged.String())
	})
}
