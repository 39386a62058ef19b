package protocols

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
)

// watchMembers collects the MemberLost and MemberFound of a node's Events, as in "lost b;".
func (c *cluster) watchMembers(n id) *testkit.Log {
	seen := new(testkit.Log)
	note := func(event any) bool {
		switch event.(type) {
		case raft.MemberLost, paxos.MemberLost:
			_, _ = fmt.Fprintf(seen, "lost %v;", event)
		case raft.MemberFound, paxos.MemberFound:
			_, _ = fmt.Fprintf(seen, "found %v;", event)
		}
		return true
	}
	switch n := c.nodes[n].(type) {
	case *raft.Node:
		go n.Events(c.Context())(func(e raft.Event) bool { return note(e) })
	case *paxos.Node:
		go n.Events(c.Context())(func(e paxos.Event) bool { return note(e) })
	}
	return seen
}

// silentPeers returns the peers that the metrics of a node show as silent.
func (c *cluster) silentPeers(n id) (silent []id) {
	if r, ok := c.nodes[n].(*raft.Node); ok {
		for _, p := range r.Metrics().Peers {
			if p.Silent {
				silent = append(silent, p.ID)
			}
		}
		return silent
	}
	m, err := c.nodes[n].(*paxos.Node).Metrics(c.Context())
	require.NoError(c, err)
	for _, p := range m.Peers {
		if p.Silent {
			silent = append(silent, p.ID)
		}
	}
	return silent
}

func (c *cluster) requireSilent(leader id, dead ...id) {
	c.Helper()
	require.Equal(c, dead, c.silentPeers(leader))
	if len(dead) == 0 {
		require.Empty(c, c.report(leader).problem)
	} else {
		require.Contains(c, c.report(leader).problem, fmt.Sprint(dead, " do not answer"))
	}
}

// remove removes members in one change.
func (c *cluster) remove(leader id, gone ...id) {
	c.Helper()
	if r, ok := c.nodes[leader].(*raft.Node); ok {
		require.NoError(c, r.Reconfigure(c.within(time.Minute), raft.Change{Remove: gone}))
		return
	}
	p := c.nodes[leader].(*paxos.Node)
	m, err := p.Metrics(c.Context())
	require.NoError(c, err)
	rest := slices.DeleteFunc(m.Members, func(m paxos.Member) bool { return slices.Contains(gone, m.ID) })
	require.NoError(c, p.Reconfigure(c.within(time.Minute), rest...))
}

func TestIdleLeaderShowsADeadVoterUntilItReturns(t *testing.T) {
	for _, quiesce := range []time.Duration{0, time.Second} {
		onEach(t, both, "abc", func(c *cluster) {
			c.quiesce = quiesce
			leader, followers := c.begin()
			dead := followers[0]
			events := c.watchMembers(leader)
			c.requireSilent(leader)
			c.stop(dead)
			time.Sleep(3 * time.Minute)
			c.requireSilent(leader, dead)
			require.Equal(c, 1, strings.Count(c.warnings.String(), "member has not responded for over a minute"))
			require.Contains(c, c.warnings.String(), "peer="+dead)

			c.start(dead)
			time.Sleep(5 * time.Second)
			c.requireSilent(leader)
			require.Equal(c, fmt.Sprintf("lost {%s};found {%[1]s};", dead), events.String())
		})
	}
}

func TestNextLeaderShowsADeadVoterUntilItsRemoval(t *testing.T) {
	onEach(t, both, "abcde", func(c *cluster) {
		first, followers := c.begin()
		dead := followers[0]
		c.stop(dead)
		time.Sleep(10 * time.Second)
		events := map[id]*testkit.Log{}
		for _, n := range followers[1:] {
			events[n] = c.watchMembers(n)
		}
		c.stop(first)
		leader, _ := c.write()
		c.start(first)
		time.Sleep(5 * time.Second)
		c.requireSilent(leader, dead)
		require.Contains(c, events[leader].String(), fmt.Sprintf("lost {%s};", dead))

		c.remove(leader, dead)
		c.requireSilent(leader)
		time.Sleep(3 * time.Minute)
		require.Empty(c, c.warnings.String())
	})
}

func TestDeadWitnessIsAProblemButADeadLearnerIsNot(t *testing.T) {
	onEach(t, "raft", "abc", func(c *cluster) {
		leader, _ := c.begin()
		change := raft.Change{Set: []raft.Member{{ID: "l", Role: raft.Learner}, {ID: "w", Role: raft.Witness}}}
		require.NoError(c, c.nodes[leader].(*raft.Node).Reconfigure(c.within(time.Minute), change))
		time.Sleep(5 * time.Second)
		require.Equal(c, []id{"l", "w"}, c.silentPeers(leader))
		require.Regexp(c, `^\[w\] do not answer`, c.report(leader).problem)
	})
}

func TestRestartsAndASlowDiskCauseNoWarning(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		_, followers := c.begin()
		for range 3 {
			c.stop(followers[0])
			time.Sleep(45 * time.Second)
			c.start(followers[0])
			time.Sleep(5 * time.Second)
		}
		c.disks[followers[0]].syncTime.Store(int64(5 * time.Second))
		for range 30 {
			c.write()
			time.Sleep(5 * time.Second)
		}
		require.NotContains(c, c.warnings.String(), "has not responded")
	})
}

// The last responses in a quiet group are older than two election timeouts.
func TestWakingGroupLosesNoMember(t *testing.T) {
	onEach(t, "raft", "abc", func(c *cluster) {
		c.quiesce = time.Second
		c.delay, c.jitter = 100*time.Millisecond, 1
		leader, _ := c.begin()
		events := c.watchMembers(leader)
		for range 10 {
			time.Sleep(7300 * time.Millisecond)
			c.write()
		}
		synctest.Wait()
		require.Empty(c, events.String())
	})
}
