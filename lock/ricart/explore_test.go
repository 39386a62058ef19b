package ricart

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/exploretest"
	"github.com/coterie-go/coterie/internal/testsize"
	"github.com/coterie-go/coterie/lock/internal/peertest"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// entries is a model in which each of three nodes enters one name so many times.
func entries(times int, planted bugs) explore.Model[bool] {
	ids := []coterie.NodeID{"a", "b", "c"}
	m := explore.Model[bool]{
		Nodes: ids,
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			c, err := NewCore(Config{ID: id, Peers: ids})
			if err != nil {
				panic(err)
			}
			c.bugs = planted
			return c
		},
		Ignore: []string{"Core.resent", "Core.wake", "request.repeatAt", "request.wait"}, // no timer fires
		View: func(core coterie.Core, _ bool, _ []any) bool {
			_, held := core.(*Core).Holding("x")
			return held
		},
		Always: func(held []bool) error {
			n := 0
			for _, h := range held {
				if h {
					n++
				}
			}
			if n > 1 {
				return errors.New("two nodes hold the name")
			}
			return nil
		},
		Sometimes: func(held []bool) bool { return held[2] },
	}
	for range times {
		for _, id := range ids {
			m.Calls = append(m.Calls, explore.Call{Node: id, Name: "request", Do: func(now time.Time, core coterie.Core) bool {
				core.(*Core).Request(now, "x")
				return true
			}}, explore.Call{Node: id, Name: "release", Do: func(now time.Time, core coterie.Core) bool {
				c := core.(*Core)
				if _, held := c.Holding("x"); !held {
					return false
				}
				c.Release(now, "x")
				return true
			}})
		}
	}
	return m
}

// A model of the paper's algorithm in Promela has the same numbers of states in Spin, plus an initial one.
func TestStatesAreThoseOfSpin(t *testing.T) {
	for times, states := range map[int]int{2: 37_229, 3: 177_626} {
		if times == 3 && testsize.Race() {
			continue
		}
		m := entries(times, bugs{})
		m.Ignore = append(m.Ignore, "Core.bound")
		result := explore.Run(t, m)
		t.Log(result)
		require.True(t, result.Complete())
		require.Equal(t, states, result.States)
	}
}

func TestEveryRunWithACrashAndARepeatedMessage(t *testing.T) {
	m := entries(1, bugs{})
	m.Crashes, m.Repeats = 1, 1
	m.MaxStates = exploretest.MaxStates()
	exploretest.Pin(t, explore.Run(t, m))
}

func TestExplorationFindsPlantedBugs(t *testing.T) {
	forget, anyTime := entries(1, bugs{forget: true}), entries(2, bugs{anyTime: true})
	forget.Crashes = 1
	for i := range anyTime.Calls { // a request may be taken back
		if anyTime.Calls[i].Name == "release" {
			anyTime.Calls[i].Do = func(now time.Time, core coterie.Core) bool {
				core.(*Core).Release(now, "x")
				return true
			}
		}
	}
	for name, m := range map[string]explore.Model[bool]{"forget": forget, "anyTime": anyTime} {
		result, err := explore.Check(m)
		var v *explore.ViolationError
		require.ErrorAs(t, err, &v, name)
		t.Log(name, v.Steps, result.States)
		require.LessOrEqual(t, v.Steps, 12, name)
		require.ErrorContains(t, explore.Replay(m, v.Run), "two nodes")
		m.New = entries(1, bugs{}).New
		require.NoError(t, explore.Replay(m, v.Run), "the correct protocol")
	}
}

// Slow disks and batches add runs, and none of them breaks the lock.
func TestEveryRunWithSlowDisksAndBatches(t *testing.T) {
	m := entries(1, bugs{})
	m.SlowDisk, m.Batch, m.Crashes, m.MaxStates = true, 2, 1, exploretest.MaxStates()
	exploretest.Pin(t, explore.Run(t, m))
	m = entries(1, bugs{forget: true})
	m.SlowDisk, m.Batch, m.Crashes = true, 2, 1
	_, err := explore.Check(m)
	require.ErrorContains(t, err, "two nodes hold the name")
}

func TestEveryRunWithALostMessageEnds(t *testing.T) {
	m := peertest.WithALoss(entries(1, bugs{}), true)
	m.MaxStates = exploretest.MaxStates()
	exploretest.Pin(t, explore.Run(t, m))
}
