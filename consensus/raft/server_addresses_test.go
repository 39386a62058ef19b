package raft

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// A member answered, and then came back with an empty disk and an old config file: it can hear the leader, and not answer.
func TestSilentMemberLearnsAddresses(t *testing.T) {
	voters := map[coterie.NodeID]string{"a": "x:1", "b": "x:2", "c": "x:3"}
	cores := map[coterie.NodeID]*Core{}
	for id := range voters {
		c, err := NewCore(Config{ID: id, Voters: voters, Seed: uint64(id[0])})
		require.NoError(t, err)
		cores[id] = c
	}
	now := time.Unix(0, 0)
	told := 0
	run := func(steps int, cut coterie.NodeID) {
		for range steps {
			now = now.Add(10 * time.Millisecond)
			for _, id := range []coterie.NodeID{"a", "b", "c"} {
				cores[id].Tick(now)
				for _, m := range cores[id].Ready().Send {
					if m.To == cut && !greeting.Is(m.Payload) && (mail{payload: m.Payload}).kind() == kindIntroduce {
						told++
					}
					if id != cut && m.To != cut || id == m.To {
						require.NoError(t, cores[m.To].Step(now, id, m.Payload))
					}
				}
			}
		}
	}
	run(500, "")
	var leader, follower coterie.NodeID
	for id, c := range cores {
		if c.server.lead != nil {
			leader = id
		} else {
			follower = id
		}
	}
	require.NotEmpty(t, leader)
	told = 0
	run(500, follower)
	require.NotNil(t, cores[leader].server.lead)
	require.Positive(t, told)
}

// A member with an empty disk replays the log. The log begins with addresses that the other members have left since.
func TestReplayedLogBringsBackNoOldAddress(t *testing.T) {
	voters := map[coterie.NodeID]string{"a": "old:1", "b": "old:2", "c": "old:3"}
	g := newGroup(t, 3, func(cfg *Config) { cfg.Voters = voters })
	a := g.elect("a")
	for i, address := range []string{"between:1", "new:1"} {
		a.Reconfigure(g.now, uint64(100+i), Change{Set: []Member{{ID: "a", Address: address}}})
		a.ready()
		g.deliver()
		g.advance(testTimeout)
	}
	moved, _ := a.state.conf.Find("a")
	require.Equal(t, "new:1", moved.Address)

	c := g.nodes["c"]
	c.wipe()
	c.crash()
	c.events = nil
	g.advance(20 * testTimeout)
	require.NotEmpty(t, find[DiskRestored](a))
	replayed := 0
	for _, e := range find[ConfigChanged](c) {
		if old, _ := e.Members.Find("a"); old.Address != "new:1" && e.Index > 0 {
			replayed++
		}
	}
	require.Positive(t, replayed, "the test needs a log with an old address")
	located := find[Introduced](c)
	require.NotEmpty(t, located)
	for _, e := range located[1:] { // the first is from the config file
		now, _ := e.Members.Find("a")
		require.Equal(t, "new:1", now.Address)
	}
}
