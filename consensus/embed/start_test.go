package embed

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

// The questions of a peer arrive again and again while a node starts, so one of them comes before Start has returned.
func TestNodeAnswersAPeerDuringItsStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		questions := make(chan []byte, 1000)
		listener := c.network.Join("b")
		listener.Receive(func(_ id, payload []byte) { questions <- payload })
		c.start("a", "ab")
		time.Sleep(time.Second)
		require.NoError(t, listener.Close())
		require.NotEmpty(t, questions)

		var log testkit.Log
		c.change = func(cfg *Config) { cfg.Log = log.Logger() }
		asking, stop := context.WithCancel(t.Context())
		var asker sync.WaitGroup
		link := c.links["a"]
		asker.Go(func() {
			for ; asking.Err() == nil; runtime.Gosched() {
				question := <-questions
				_ = link.Send("b", question) // it is lost until b has joined the network
				questions <- question
			}
		})
		c.start("b", "ab")
		stop()
		asker.Wait()
		c.ready("ab")
		require.NotContains(t, log.String(), "panic")
	})
}
