package cache

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/host"
)

func TestDirtyBytesAreBoundedAlsoAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, value := newDatabase(), strings.Repeat("v", 400)
		cfg := config{MaxBytes: 1000, Backing: db, Write: Behind, Journal: new(host.MemoryJournal)}
		db.behave(0, errDown)
		c := open(t, cfg)
		require.NoError(t, c.Set(t.Context(), "a", value))
		require.ErrorIs(t, c.Flush(t.Context()), errDown)
		require.NoError(t, c.Set(t.Context(), "b", value), "a failing store rejects no write below the bound")
		require.ErrorIs(t, c.Set(t.Context(), "c", value), coterie.ErrOverloaded)
		require.ErrorIs(t, c.Close(), errDown)

		c = open(t, cfg)
		require.ErrorIs(t, c.Set(t.Context(), "c", value), coterie.ErrOverloaded)
		db.behave(0, nil)
		require.NoError(t, c.Flush(t.Context()))
		db.behave(0, errDown)
		require.NoError(t, errors.Join(c.Set(t.Context(), "c", value), c.Set(t.Context(), "d", value)))
	})
}

// hanging is a Backing whose writes end only with their context.
type hanging struct{ *database }

func (hanging) Store(ctx context.Context, _ map[string]string) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestABatchHasThirtySecondsByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := open(t, config{MaxEntries: 9, Backing: hanging{newDatabase()}, Write: Behind, MaxDelay: time.Hour})
		require.NoError(t, c.Set(t.Context(), "k", "v"))
		began := time.Now()
		require.ErrorIs(t, c.Flush(t.Context()), context.DeadlineExceeded)
		require.Equal(t, 30*time.Second, time.Since(began))
	})
}

// worsening is a store whose first write fails, and whose later writes panic.
type worsening struct {
	rows
	failed bool
}

func (w *worsening) Store(context.Context, map[int]int) error {
	if w.failed {
		panic("bug")
	}
	w.failed = true
	return errors.New("down")
}

func TestAnOutageOfTheStoreHidesNoPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		c := open(t, Config[int, int]{MaxEntries: 10, Write: Behind, Backing: new(worsening), Log: log.Logger()})
		require.NoError(t, c.Set(t.Context(), 1, 1))
		time.Sleep(time.Minute)
		require.Regexp(t, `^.*down.*\n.*panic: bug.*behind_test.go.*\n$`, log.String())
	})
}
