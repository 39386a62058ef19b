package config

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/consensus/kv/internal/storetest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestLiveAgreesWithAListOfVersions(t *testing.T) {
	testsize.Checks(t, 8, 2000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			s, ctx := storetest.Start(), t.Context()
			defer s.Close()
			var lives [2]*Live[int]
			for i := range lives {
				l, err := Open(ctx, Config[int]{Client: s.Client, Name: "n", Default: -1})
				require.NoError(t, err)
				defer l.Close()
				lives[i] = l
			}
			model := []int{-1} // the value of each version
			t.Repeat(map[string]func(*rapid.T){
				"write": func(t *rapid.T) {
					l, newest := lives[rapid.IntRange(0, 1).Draw(t, "writer")], uint64(len(model)-1)
					expected := rapid.OneOf(rapid.Just(newest), rapid.Uint64Range(0, newest+1)).Draw(t, "expected")
					value, to := len(model), rapid.Uint64Range(0, newest+1).Draw(t, "version to restore")
					var version uint64
					var err error
					if to == 0 {
						version, err = l.Put(ctx, value, expected)
					} else if version, err = l.Rollback(ctx, to, expected); to <= newest && newest-to < MaxVersions {
						value = model[to]
					} else {
						require.ErrorIs(t, err, ErrNoVersion)
						return
					}
					want := ErrConflict
					if expected == newest {
						want, model = nil, append(model, value)
					}
					require.ErrorIs(t, err, want)
					require.EqualValues(t, len(model)-1, version)
					require.Equal(t, model[version], *l.Get())
				},
				"history": func(t *rapid.T) {
					history, err := lives[0].History(ctx)
					require.NoError(t, err)
					require.Len(t, history, min(len(model)-1, MaxVersions))
					for i, v := range history {
						n := len(model) - 1 - i
						require.Equal(t, Version[int]{Value: model[n], Number: uint64(n), Time: v.Time}, v)
					}
				},
			})
		})
	})
}
