package ricart

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock/internal/peertest"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// entries is a model in which each of three nodes enters one name so many times.
func entries(times int) explore.Model[bool] {
	ids := []coterie.NodeID{"a", "b", "c"}
	m := explore.Model[bool]{
		Nodes: ids,
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			c, err := NewCore(Config{ID: id, Peers: ids})
			if err != nil {
				panic(err)
			}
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
		if times == 3 && testsize.Reduced() {
			continue
		}
		m := entries(times)
		m.Ignore = append(m.Ignore, "Core.bound")
		result := explore.Run(t, m)
		t.Log(result)
		require.True(t, result.Complete())
		require.Equal(t, states, result.States)
	}
}

func TestEveryRunWithACrashAndARepeatedMessage(t *testing.T) {
	m := entries(1)
	m.Crashes, m.Repeats = 1, 1
	m.MaxStates = testkit.MaxStates()
	testkit.PinExploration(t, explore.Run(t, m))
}

// A reply to a withdrawn request does not count for the next request. Two nodes ask twice each.
func TestEveryRunWithWithdrawnRequests(t *testing.T) {
	m := entries(2)
	m.Calls = append(m.Calls[:4:4], m.Calls[6:10]...)
	for i := range m.Calls {
		if m.Calls[i].Name == "release" {
			m.Calls[i].Do = func(now time.Time, core coterie.Core) bool {
				core.(*Core).Release(now, "x")
				return true
			}
		}
	}
	m.Sometimes = func(held []bool) bool { return held[1] }
	m.MaxDepth, m.MaxStates = 12, testkit.MaxStates()
	t.Log(explore.Run(t, m))
}

// Slow disks and batches add runs, and none of them breaks the lock.
func TestEveryRunWithSlowDisksAndBatches(t *testing.T) {
	m := entries(1)
	m.SlowDisk, m.Batch, m.Crashes, m.MaxStates = true, 2, 1, testkit.MaxStates()
	testkit.PinExploration(t, explore.Run(t, m))
}

func TestEveryRunWithALostMessageEnds(t *testing.T) {
	m := peertest.WithALoss(entries(1), true)
	m.MaxStates = testkit.MaxStates()
	testkit.PinExploration(t, explore.Run(t, m))
}
