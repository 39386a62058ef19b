package cache

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnEvictNamesEachCauseAndMayCallTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c *texts
		events, ctx := make(chan string, 9), t.Context()
		c = open(t, config{
			MaxEntries: 2, Policy: FIFO,
			Load: func(context.Context, string) (string, error) { return "loaded", nil },
			OnEvict: func(key, value string, cause Cause) {
				c.Invalidate("other")
				events <- key + "=" + value + " " + cause.String()
				panic("a panic loses no other call")
			},
		})
		c.Set(ctx, "a", "1")
		c.Set(ctx, "a", "2")
		c.SetWith(ctx, "b", "3", options{Tags: []string{"tag"}})
		c.Get(ctx, "c")
		synctest.Wait()
		c.DeleteTag("tag")
		c.SetWith(ctx, "d", "4", options{TTL: time.Second})
		pass(2 * time.Second)
		c.Close()
		for _, want := range []string{"a=1 replaced", "a=2 size", "b=3 dependency", "d=4 expiry", "c=loaded delete"} {
			require.Equal(t, want, <-events)
		}
		require.Empty(t, events)
	})
}

func TestCloseWaitsForOnEvict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var returned sync.Map
		c := open(t, config{MaxEntries: 1, TTL: time.Second, OnEvict: func(key, _ string, _ Cause) {
			time.Sleep(time.Hour)
			returned.Store(key, true)
		}})
		c.Set(t.Context(), "k", "v")
		pass(time.Minute)
		require.NoError(t, c.Close())
		_, ok := returned.Load("k")
		require.True(t, ok)
	})
}
