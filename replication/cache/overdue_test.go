package cache

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

// hangingBacking calls itself in each method.
type hangingBacking func()

func (block hangingBacking) Load(context.Context, []string) (map[string]string, error) {
	block()
	return map[string]string{"k": "v"}, nil
}
func (block hangingBacking) Store(context.Context, map[string]string) error { block(); return nil }
func (block hangingBacking) Delete(context.Context, []string) error         { block(); return nil }

func TestAHangingCallbackIsLogged(t *testing.T) {
	for callback, call := range map[string]func(context.Context, *texts) error{
		"Load":   func(ctx context.Context, c *texts) error { _, err := c.Get(ctx, "k"); return err },
		"Store":  func(ctx context.Context, c *texts) error { return c.Set(ctx, "k", "v") },
		"Delete": func(ctx context.Context, c *texts) error { return c.Delete(ctx, "k") },
	} {
		for _, mode := range []WriteMode{Through, Behind} {
			testkit.Overdue(t, "callback="+callback+" key=k", func(t *testing.T, block func()) {
				c := open(t, Config[string, string]{MaxEntries: 10, Backing: hangingBacking(block), Write: mode})
				require.NoError(t, call(t.Context(), c))
				require.NoError(t, c.Close())
			})
		}
	}
	testkit.Overdue(t, "callback=OnEvict key=k", func(t *testing.T, block func()) {
		c := open(t, Config[string, string]{MaxEntries: 10, TTL: time.Second, OnEvict: func(string, string, Cause) { block() }})
		require.NoError(t, c.Set(t.Context(), "k", "v"))
		time.Sleep(15 * time.Minute)
	})
}

func TestACallbackWithinALongDeadlineIsNotLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		slow := hangingBacking(func() { time.Sleep(time.Hour) })
		c := open(t, Config[string, string]{MaxEntries: 10, Backing: slow, Write: Through, LoadTimeout: 2 * time.Hour, Log: log.Logger()})
		_, err := c.Get(t.Context(), "k")
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Hour)
		defer cancel()
		require.NoError(t, c.Set(ctx, "k", "v"))
		require.NoError(t, c.Delete(ctx, "k"))
		require.Empty(t, log.String())
	})
}
