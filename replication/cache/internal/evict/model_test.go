package evict

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestLRUAndFIFOAgreeWithAList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		name, capacity := rapid.SampledFrom([]string{"lru", "fifo"}).Draw(t, "policy"), rapid.IntRange(1, 5).Draw(t, "capacity")
		p := newPlayer(name, int64(capacity))
		var model, victims []rune // the next victim is first in model
		for _, key := range rapid.SliceOfN(rapid.Int32Range('a', 'h'), 10, 60).Draw(t, "requests") {
			switch i := slices.Index(model, key); {
			case i < 0:
				model = append(model, key)
			case name == "lru":
				model = append(slices.Delete(model, i, i+1), key)
			}
			if len(model) > capacity {
				victims, model = append(victims, model[0]), model[1:]
			}
			p.request(key)
			require.Equal(t, string(victims), string(p.victims))
		}
	})
}

// The model is the set of nodes that were added, and neither removed nor reported as evicted.
func TestEachPolicyAccountsForItsNodes(t *testing.T) {
	for _, name := range []string{"fifo", "lru", "lfu", "sieve", "s3-fifo", "arc", "w-tinylfu"} {
		t.Run(name, rapid.MakeCheck(func(t *rapid.T) {
			capacity, model := rapid.Int64Range(1, 40).Draw(t, "capacity"), map[uint32]*Node[int]{}
			p := New(name, capacity, func(n *Node[int]) {
				require.Same(t, model[n.Hash], n, "only a present node is evicted")
				delete(model, n.Hash)
			})
			anyKey := rapid.Uint32Range(0, 15)
			t.Repeat(map[string]func(*rapid.T){
				"put": func(t *rapid.T) {
					n := &Node[int]{Hash: anyKey.Draw(t, "key"), Weight: rapid.Uint32Range(1, 8).Draw(t, "weight"), Absent: rapid.Bool().Draw(t, "absent")}
					if !p.Fits(int64(n.Weight), n.Absent) {
						return
					}
					old := model[n.Hash]
					if model[n.Hash] = n; old == nil {
						p.Add(n)
					} else {
						p.Replace(old, n)
					}
				},
				"hit": func(t *rapid.T) {
					if n := model[anyKey.Draw(t, "key")]; n != nil {
						p.Touch(n)
					}
				},
				"remove": func(t *rapid.T) {
					if n := model[anyKey.Draw(t, "key")]; n != nil {
						delete(model, n.Hash)
						p.Remove(n)
						p.Remove(n) // both calls ignore a node that has left
						p.Touch(n)
					}
				},
				"": func(t *rapid.T) {
					weights := map[bool]int64{} // by Absent
					for _, n := range model {
						weights[n.Absent] += int64(n.Weight)
					}
					require.Equal(t, weights[false]+weights[true], p.Weight())
					require.LessOrEqual(t, p.Weight(), capacity)
					require.LessOrEqual(t, weights[true], max(1, capacity/10))
				},
			})
		}))
	}
}
