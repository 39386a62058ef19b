package raft_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/replicatest"
)

// settlingCounter makes its leader propose a command before any user does, as the stores of this library do.
type settlingCounter struct {
	counter
	settled bool
}

func (c *settlingCounter) Apply(e coterie.Entry) []byte {
	c.settled = true
	return c.counter.Apply(e)
}

func (c *settlingCounter) Settle() []byte {
	if c.settled {
		return nil
	}
	return []byte("0")
}

// The wiped first node has the Config with which release 7 let it grow. That Config has no address of another member.
// Both sides must still log the conflict, and the remedy must work.
func TestWipedFirstNodeOverTCP(t *testing.T) {
	t.Parallel()
	for _, ids := range [][]coterie.NodeID{{"a", "b"}, {"a", "b", "c"}} {
		t.Run(fmt.Sprint(ids), func(t *testing.T) {
			t.Parallel()
			ctx := replicatest.Context(t)
			var firstLog, othersLog testkit.Log
			c := newNodes(t, ids...)
			c.change = func(cfg *raft.Config) {
				cfg.ElectionTimeout = 200 * time.Millisecond
				cfg.StateMachine = &settlingCounter{}
				cfg.Join = cfg.ID != "a"
				cfg.Log = othersLog.Logger()
			}
			startFirst := func(dir string, voters ...coterie.NodeID) *raft.Node {
				cfg := c.config("a", voters...)
				cfg.Dir = dir
				cfg.Join = len(voters) > 1
				cfg.Log = firstLog.Logger()
				return c.start(cfg)
			}
			firstDir := t.TempDir()
			startFirst(firstDir, "a")
			c.add(ctx, 0)
			c.stop("a")
			startFirst(firstDir, ids...)
			for _, id := range ids[1:] {
				c.start(c.config(id, "a"))
				c.admin(ctx, func(l *raft.Node) error { return l.AddVoter(ctx, id, c.Address[id]) })
			}
			c.add(ctx, 1)
			for _, id := range ids {
				c.stop(id)
			}

			secondDir := t.TempDir()
			a := startFirst(secondDir, "a")
			_, err := a.NewSession(ctx)
			require.NoError(t, err)
			for _, id := range ids[1:] {
				c.start(c.config(id, "a"))
			}
			require.Eventually(t, func() bool { return strings.Contains(othersLog.String(), "two groups") }, time.Minute, time.Millisecond)
			_, err = consensus.NewProposer(a).Propose(ctx, []byte("100"))
			require.ErrorContains(t, err, "Config.Join")
			require.Contains(t, firstLog.String(), "another cluster lists this node")

			c.stop("a")
			a = startFirst(secondDir, ids...) // half of the remedy
			require.Eventually(t, func() bool { return strings.Contains(a.Metrics().Problem, "lists this node") }, time.Minute, time.Millisecond)
			require.Contains(t, a.Metrics().Problem, "rejects requests")

			c.stop("a")
			a = startFirst(t.TempDir(), ids...)
			sum, err := consensus.NewProposer(a).Propose(ctx, []byte("1"))
			require.NoError(t, err)
			require.Equal(t, "2", string(sum))
		})
	}
}
