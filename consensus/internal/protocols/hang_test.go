package protocols

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
)

const stuckWarning = "the state machine has not returned"

func TestHangingApplyIsLoggedRarely(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		hang := make(chan struct{})
		release := sync.OnceFunc(func() { close(hang) })
		defer release()
		c.applying = func(e coterie.Entry) {
			if len(e.Command) == 2 {
				<-hang
			}
		}
		leader, _ := c.begin()
		warnings := func() int { return strings.Count(c.warnings.String(), stuckWarning) }
		go func() { _, _ = call(c.nodes[leader].Propose, 2) }()
		time.Sleep(4 * time.Second)
		require.Zero(c, warnings())
		time.Sleep(time.Minute)
		require.Equal(c, 3, warnings())
		for _, n := range c.InitialMembers {
			require.Contains(c, c.warnings.String(), fmt.Sprintf("node=%s index=%d duration=5s", n, c.lastEntry.Load()))
		}
		time.Sleep(notice.Every)
		require.Equal(c, 6, warnings())
		require.Contains(c, c.warnings.String(), "duration=10m5s")

		release()
		same, count := c.write()
		require.Equal(c, leader, same)
		require.EqualValues(c, 3, count)
		time.Sleep(notice.Every)
		require.Equal(c, 6, warnings())
	})
}

func TestSlowBacklogAndReplayAreNoHang(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.applying = func(coterie.Entry) { time.Sleep(3 * time.Second) }
		leader, followers := c.begin()
		var writers sync.WaitGroup
		for range 20 {
			writers.Go(func() { _, _ = c.nodes[leader].Propose(context.Background(), []byte{1}) })
		}
		writers.Wait()
		c.stop(followers[0])
		c.start(followers[0])
		c.awaitRead(followers[0])
		count, err := call(c.nodes[followers[0]].Read, 0)
		require.NoError(c, err)
		require.EqualValues(c, 21, count)
		require.NotContains(c, c.warnings.String(), stuckWarning)
	})
}
