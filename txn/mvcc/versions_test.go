package mvcc

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/host"
)

// oldVersions counts the versions that are not the newest of their key, apart from the key "tick".
func oldVersions(s *Store) (n int) {
	for r := s.index.seek(""); r != nil; r = r.next[0].Load() {
		if r.key != "tick" {
			n += versions(s, r.key) - 1
		}
	}
	return n
}

// putKeys sets n keys in one transaction.
func putKeys(t *testing.T, s *Store, n int, value string) {
	t.Helper()
	var pairs []string
	for i := range n {
		pairs = append(pairs, fmt.Sprint("k", i), value)
	}
	put(t, s, pairs...)
}

func TestRestingKeysLoseTheirVersionsAfterTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, Config{History: 8 * time.Second})
		tick := func(seconds int) {
			for range seconds {
				time.Sleep(time.Second)
				put(t, s, "tick", "")
			}
		}
		putKeys(t, s, 10, "first")
		then, err := s.Now(ctx)
		require.NoError(t, err)
		tick(1)
		putKeys(t, s, 10, "second")
		putKeys(t, s, 10, "third")
		tick(6)
		reader, err := s.ReadAt(ctx, then)
		require.NoError(t, err)
		tick(30)
		require.Equal(t, "first", get(reader, "k3"))
		require.NoError(t, reader.Abort(ctx, ""))
		tick(3)
		require.Zero(t, oldVersions(s))

		putKeys(t, s, 10, "fourth")
		tick(7)
		require.Equal(t, 10, oldVersions(s))
		tick(4)
		require.Zero(t, oldVersions(s))
	})
}

func TestVersionsOfALongTransactionGoInBoundedSteps(t *testing.T) {
	const step = freedPerCommit + 1
	for _, level := range []Level{Serializable, Snapshot} {
		s := open(t, Config{Level: level})
		put(t, s, "tick", "")
		put(t, s, "tick", "") // a key that never rests must not hold up the keys behind it
		putKeys(t, s, 3*step, "first")
		reader := s.Begin()
		putKeys(t, s, 3*step, "second")
		putKeys(t, s, 3*step, "third")
		put(t, s, "tick", "")
		require.Equal(t, "first", get(reader, "k3"))
		require.NoError(t, reader.Abort(ctx, ""))
		for left := 2; left >= 0; left-- {
			put(t, s, "tick", "")
			require.Equal(t, 2*left*step, oldVersions(s))
		}
	}
}

func TestLargeCommitsFreeAsMuchAsTheyOverwrite(t *testing.T) {
	s := open(t, Config{})
	putKeys(t, s, 4*freedPerCommit, "first")
	putKeys(t, s, 4*freedPerCommit, "second")
	var pairs []string
	for i := range 4 * freedPerCommit {
		pairs = append(pairs, fmt.Sprint("other", i), "")
	}
	put(t, s, pairs...)
	require.Zero(t, oldVersions(s))
}

func TestReplayKeepsNoOldVersions(t *testing.T) {
	cfg := Config{Journal: new(host.MemoryJournal)}
	s := open(t, cfg)
	putKeys(t, s, 10, "first")
	putKeys(t, s, 10, "second")
	require.NoError(t, s.Close())
	require.Zero(t, oldVersions(open(t, cfg)))
}
