package ordering_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/txn/ordering"
)

func TestCommittedTransactionsEqualASerialRunInTimestampOrder(t *testing.T) {
	for seed := range testsize.Seeds(t, 1000, 100000) {
		var store ordering.Store
		rng, model := rand.New(rand.NewPCG(seed, 1)), map[string][]byte{}
		all := []*ordering.Tx{store.Begin(), store.Begin(), store.Begin(), store.Begin()}
		var steps, committed [4][]func()
		for n := range byte(20) {
			i, key := rng.IntN(len(all)), fmt.Sprint(rng.IntN(2))
			switch rng.IntN(4) {
			case 0:
				if all[i].Commit() == nil {
					committed[i] = steps[i]
				}
				require.ErrorIs(t, all[i].Put(key, nil), ordering.ErrEnded)
			case 1:
				got, _, _ := all[i].Get(key)
				steps[i] = append(steps[i], func() { require.Equal(t, model[key], got, "seed %d", seed) })
			default:
				all[i].Put(key, []byte{n})
				steps[i] = append(steps[i], func() { model[key] = []byte{n} })
			}
		}
		for _, step := range slices.Concat(committed[:]...) {
			step()
		}
		for _, key := range []string{"0", "1"} {
			got, _, err := store.Begin().Get(key)
			require.NoError(t, err)
			require.Equal(t, model[key], got, "seed %d", seed)
		}
	}
}
