package protocols

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/paxos"
)

func TestJoinerNeedNotListTheLeader(t *testing.T) {
	for name, contacts := range map[string]func(leader, follower id) map[id]string{
		"nobody":             func(_, _ id) map[id]string { return map[id]string{} },
		"only itself":        func(_, _ id) map[id]string { return map[id]string{"x": addressOf("x")} },
		"a follower":         func(_, follower id) map[id]string { return map[id]string{follower: addressOf(follower)} },
		"a removed member":   func(_, _ id) map[id]string { return map[id]string{"gone": addressOf("gone")} },
		"a previous address": func(leader, _ id) map[id]string { return map[id]string{leader: "old:1"} },
	} {
		t.Run(name, func(t *testing.T) {
			for _, delay := range []time.Duration{0, 150 * time.Millisecond} {
				onEach(t, both, "abc", func(c *cluster) {
					c.addressed = true
					c.delay, c.jitter = delay, 1
					leader, followers := c.begin()
					c.join = true
					c.contacts = contacts(leader, followers[0])
					for _, n := range []id{"x", "y"} { // the second node joins a later configuration
						c.start(n)
						require.NoError(c, c.nodes[leader].AddVoter(c.Context(), n, addressOf(n)))
						c.awaitRead(n)
					}
					c.stop(leader, followers[0]) // now the quorum needs both
					c.write()
				})
			}
		})
	}
}

// narrowLink carries one byte in each microsecond to the node x.
type narrowLink struct {
	coterie.Transport

	mu   sync.Mutex
	free time.Time // when the last payload arrives
}

func (l *narrowLink) Send(to id, payload []byte) error {
	if to != "x" {
		return l.Transport.Send(to, payload)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	wait := max(time.Until(l.free), 0) + time.Duration(len(payload))*time.Microsecond
	l.free = time.Now().Add(wait)
	payload = slices.Clone(payload)
	time.AfterFunc(wait, func() { _ = l.Transport.Send(to, payload) })
	return nil
}

func TestRepeatedAddVoterOutlastsALongSnapshot(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.memory = 8 << 20
		c.wrap = func(t coterie.Transport) coterie.Transport { return &narrowLink{Transport: t} }
		leader, _ := c.begin()
		for range 8 { // more than the log keeps before a snapshot
			_, err := call(c.nodes[leader].Propose, 512<<10)
			require.NoError(c, err)
		}
		time.Sleep(time.Second)
		for _, n := range c.nodes {
			require.NoError(c, n.Snapshot(c.Context()))
		}
		c.join = true
		c.start("x")
		ctx := c.within(time.Minute)
		err := c.nodes[leader].AddVoter(ctx, "x", "")
		for errors.Is(err, paxos.ErrNotCaughtUp) {
			err = c.nodes[leader].AddVoter(ctx, "x", "")
		}
		require.NoError(c, err)
		require.EqualValues(c, 1, c.restores.Load())
	})
}
