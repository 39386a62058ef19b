package suzuki

import (
	"errors"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/lock/internal/peertest"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// oneEntry is a model in which each of three nodes enters one name once.
func oneEntry() explore.Model[bool] {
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
		View: func(core coterie.Core, _ bool, _ []any) bool {
			_, held := core.(*Core).Holding("x")
			return held
		},
		Always: func(held []bool) error {
			if held[0] && held[1] || held[0] && held[2] || held[1] && held[2] {
				return errors.New("two nodes hold the name")
			}
			return nil
		},
		Sometimes: func(held []bool) bool { return held[2] },
	}
	for _, id := range ids {
		m.Calls = append(m.Calls, explore.Call{Node: id, Name: "request", Do: func(now time.Time, core coterie.Core) bool {
			core.(*Core).Request(now, "x")
			return true
		}}, explore.Call{Node: id, Name: "release", Do: func(now time.Time, core coterie.Core) bool {
			_, held := core.(*Core).Holding("x")
			if held {
				core.(*Core).Release(now, "x")
			}
			return held
		}})
	}
	return m
}

func TestEveryRunWithACrashAndARepeatedMessage(t *testing.T) {
	m := oneEntry()
	m.Crashes, m.Repeats, m.MaxStates = 1, 1, testkit.MaxStates()
	testkit.PinExploration(t, explore.Run(t, m))
}

func TestEveryRunWithALostMessageEnds(t *testing.T) {
	m := peertest.WithALoss(oneEntry(), true)
	m.MaxStates = testkit.MaxStates()
	testkit.PinExploration(t, explore.Run(t, m))
}
