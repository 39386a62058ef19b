package session

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// namedStore answers each read with its name, and appends the name to the position.
type namedStore struct {
	Store
	name string
}

func (s namedStore) Read(_ context.Context, _ string, after []byte) (value, position []byte, err error) {
	return []byte(s.name), []byte(string(after) + s.name), nil
}

func TestTokenAgreesWithAListOfAllReads(t *testing.T) {
	testsize.Checks(t, 30, 10000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			cfg := Config{Store: namedStore{name: "S"}, Nearby: namedStore{name: "N"}, MaxAge: 3 * time.Second, OneLog: rapid.Bool().Draw(t, "one log")}
			var token Token
			var position []byte
			var keys []int // the keys of all reads from Store, newest first
			readAt := map[int]time.Time{}
			t.Repeat(map[string]func(*rapid.T){
				"sleep": func(*rapid.T) { time.Sleep(time.Second) },
				"read": func(t *rapid.T) {
					s, err := Open(cfg, token)
					require.NoError(t, err)
					require.Equal(t, position, s.position)
					for key := range rapid.IntRange(1, maxFreshReads+1).Draw(t, "keys") {
						got, err := s.Read(t.Context(), fmt.Sprint(key))
						require.NoError(t, err)
						if cfg.OneLog {
							key = 0
						}
						want, newer := "N", keys[:max(0, slices.Index(keys, key))]
						if time.Since(readAt[key]) >= cfg.MaxAge || len(slices.Compact(slices.Sorted(slices.Values(newer)))) >= maxFreshReads {
							want, keys, readAt[key] = "S", slices.Insert(keys, 0, key), time.Now()
						}
						require.Equal(t, want, string(got))
						position = append(position, want...)
					}
					token, err = ParseToken(s.Token().String())
					require.NoError(t, err)
				},
			})
		})
	})
}
