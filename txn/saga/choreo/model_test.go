package choreo

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/txn/saga"
)

// replay follows a log of steps and compensations through the obvious model, a set of the steps that are in effect. It returns
// that set, or false if the model forbids an entry.
func replay(log string, tree map[string][]string, parents map[string]string) (inEffect map[string]bool, ok bool) {
	inEffect, ran := map[string]bool{"starter": true}, map[string]bool{}
	for _, letter := range log {
		name := strings.ToLower(string(letter))
		if name == string(letter) {
			if ran[name] || !inEffect[parents[name]] {
				return nil, false
			}
			ran[name], inEffect[name] = true, true
			continue
		}
		if !inEffect[name] || slices.ContainsFunc(tree[name], func(child string) bool { return inEffect[child] }) {
			return nil, false
		}
		delete(inEffect, name)
	}
	delete(inEffect, "starter")
	return inEffect, true
}

func TestSagasOfAnyShapeAgreeWithTheModel(t *testing.T) {
	testsize.Checks(t, 60, 5000)
	rapid.Check(t, func(r *rapid.T) {
		names := strings.Split("abcdefg"[:rapid.IntRange(1, 7).Draw(r, "steps")], "")
		tree, parents := map[string][]string{"starter": nil, "a": nil}, map[string]string{"a": "starter"}
		for i, name := range names[1:] {
			parent := rapid.SampledFrom(names[:i+1]).Draw(r, "parent")
			tree[name], tree[parent], parents[name] = nil, append(tree[parent], name), parent
		}
		rejecter := rapid.SampledFrom(append(names, "", "")).Draw(r, "rejecter")
		cancelIn, crashIn := rapid.IntRange(0, 40).Draw(r, "cancel"), rapid.IntRange(0, 200).Draw(r, "crash")
		random := rand.New(rand.NewPCG(rapid.Uint64().Draw(r, "order"), 1))
		var log string
		var end saga.State
		inWorldOf(t, tree, rejecter, func(_ *testing.T, w *world) {
			w.crashIn = crashIn
			w.deliver(func() int {
				if cancelIn--; cancelIn == 0 {
					_ = w.services["starter"].Cancel(ctx, "id") // the starter may have crashed
					synctest.Wait()                             // its relay adds to the queue
				}
				i := random.IntN(len(w.queue))
				if random.IntN(3) == 0 {
					w.queue = append(w.queue, w.queue[i])
				}
				return i
			})
			w.crashIn = 0
			log, end = w.log(), w.status().State
		})
		inEffect, ok := replay(log, tree, parents)
		require.True(r, ok, log)
		if end == saga.Done {
			require.Len(r, inEffect, len(names), log)
			return
		}
		require.Equal(r, saga.Compensated, end)
		require.Empty(r, inEffect, log)
		require.True(r, rejecter != "" || cancelIn <= 0, "compensated without a cause")
	})
}
