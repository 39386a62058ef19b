package twophase

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/txn"
)

// On a direct network each question for an incarnation is answered at once, so only the yield lets calls share one. No
// time passes, so no Prepare came by a repetition.
func TestCallsThatAreReadyToRunShareQuestions(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		const calls = 64
		net := transport.NewNetwork(transport.NetworkConfig{Direct: true})
		c, p := newSite(t, net, "c"), newSite(t, net, "p")
		defer c.stop()
		defer p.stop()
		began := time.Now()
		errs, finish := make(chan error), make(chan struct{})
		run := func(wait bool) {
			errs <- c.node.Run(t.Context(), []coterie.NodeID{"c", "p"}, func(_ context.Context, id txn.ID) error {
				c.Add(id)
				p.Add(id)
				if wait {
					<-finish
				}
				return nil
			})
		}
		go run(true)
		synctest.Wait()
		for range calls {
			go run(false)
		}
		for range calls {
			require.NoError(t, <-errs)
		}
		close(finish)
		require.NoError(t, <-errs)
		require.Zero(t, time.Since(began))
		require.NoError(t, c.node.Settle(t.Context()))
		require.Equal(t, []int{calls + 1, calls + 1}, []int{c.committed, p.committed})
		require.Less(t, c.node.incarnationProbe.peers["p"].asked, uint64(calls/2))
	})
}

func TestPrepareSharesOnlyAnEqualListOfMembers(t *testing.T) {
	lists := [][]coterie.NodeID{{"a"}, {"a", "b"}, {"b", "a"}, {"a", "bb"}, {"a", "b", "c"}}
	for i, likely := range lists {
		for k, members := range lists {
			payload := (&message{kind: kindPrepare, id: "c/1/1", members: members}).encode()
			var m message
			require.NoError(t, m.decode(payload, likely))
			require.Equal(t, members, m.members)
			require.Equal(t, i == k, &m.members[0] == &likely[0])
			for cut := range payload {
				require.Error(t, new(message).decode(payload[:cut], likely))
			}
		}
	}
}

func TestParticipantRemembersTheNewestEndings(t *testing.T) {
	c, err := NewCore(Config{ID: "p"})
	require.NoError(t, err)
	const count = 2*maxRecent + 5
	for seq := range uint64(count) {
		c.remember(makeID("c", position{1, seq}), ending{outcome: readOnly})
	}
	for seq := range uint64(count) {
		require.Equal(t, seq >= count-maxRecent, c.recent.Get(makeID("c", position{1, seq})).known(), seq)
	}
	require.Equal(t, position{1, count - maxRecent}, c.left["c"])
}
