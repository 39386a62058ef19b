package follow

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/internal/storetest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestReaderAgreesWithAMapAfterOutagesAndCompactions(t *testing.T) {
	testsize.Checks(t, 10, 2000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			s := storetest.Start()
			defer s.Close()
			client, faults := s.Connect()
			var reader sync.WaitGroup
			defer reader.Wait()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var copied sync.Map // holds a kv.Event for each key
			f := Follower{Log: new(storetest.Log).Logger()}
			attempt := func(ctx context.Context) error {
				c, err := Load(ctx, client, kv.Span{From: "a", To: "c"})
				if err != nil {
					return err
				}
				copied.Clear()
				for _, k := range c.Keys {
					copied.Store(k.Key, kv.Event{KV: k})
				}
				return f.Changes(ctx, c, func(e kv.Event) { copied.Store(e.KV.Key, e) }, func() {})
			}
			reader.Go(func() { f.Repeat(ctx, attempt, func(error) {}) })
			model, keys := map[string]uint64{}, rapid.SampledFrom([]string{"a", "b", "outside"})
			t.Repeat(map[string]func(*rapid.T){
				"put": func(t *rapid.T) {
					for _, key := range rapid.SliceOf(keys).Draw(t, "keys") {
						revision, err := s.Client.Put(ctx, key, nil)
						require.NoError(t, err)
						model[key] = revision
					}
					delete(model, "outside")
				},
				"delete": func(t *rapid.T) {
					key := keys.Draw(t, "key")
					_, err := s.Client.Delete(ctx, kv.Key(key))
					require.NoError(t, err)
					delete(model, key)
				},
				"cut": func(*rapid.T) { faults.Cut.Store(true); time.Sleep(timeout) },
				"heal": func(t *rapid.T) {
					faults.Cut.Store(false)
					time.Sleep(timeout)
					got := map[string]uint64{}
					for _, stored := range copied.Range {
						if e := stored.(kv.Event); !e.Deleted() {
							got[e.KV.Key] = e.KV.Mod
						}
					}
					require.Equal(t, model, got)
				},
			})
		})
	})
}
