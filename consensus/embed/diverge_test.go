package embed

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSecondStartWithTheSameConfigAppliesEachCommandOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Dir: t.TempDir(), StateMachine: new(counter)}
		n := must(Start(cfg))
		must(n.KV().Put(t.Context(), "k", nil))
		require.NoError(t, n.raft.Snapshot(t.Context())) // it lacks Config.StateMachine
		for sum := 1; sum <= 3; sum++ {
			require.NoError(t, n.Shutdown(t.Context()))
			n = must(Start(cfg))
			must(n.KV().Status(t.Context()))
			require.Equal(t, strconv.Itoa(sum), string(must(n.StateMachine().Propose(t.Context(), []byte("x")))))
		}
		require.NoError(t, n.Shutdown(t.Context()))
	})
}

func TestReplayWithOtherResultsIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for i, machine := range []*counter{{sum: 0}, {sum: 7}} {
			n := must(Start(Config{Dir: dir, StateMachine: machine}))
			must(n.KV().Status(t.Context()))
			must(n.StateMachine().Propose(t.Context(), []byte("x")))
			time.Sleep(time.Minute)
			require.Equal(t, i > 0, n.raft.Metrics().Diverged > 0)
			require.NoError(t, n.Compare(t.Context()))
			require.NoError(t, n.Shutdown(t.Context()))
		}
	})
}
