package maekawa

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/lock/internal/peertest"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// phase is what a node does about the name.
type phase uint8

const (
	idle phase = iota
	waiting
	holding
)

// oneEntry is a model in which each of three nodes enters one name once, after the nodes have agreed on their list.
func oneEntry() explore.Model[phase] {
	ids := []coterie.NodeID{"a", "b", "c"}
	m := explore.Model[phase]{
		Nodes: ids,
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			c, err := NewCore(Config{ID: id, Peers: ids})
			if err != nil {
				panic(err)
			}
			return c
		},
		Ignore: []string{"Core.sweep", "Core.askLists", "Core.listWait", "request.again", "Core.records"}, // no timer fires
		Begin:  func(s *explore.Script) { s.Deliver() },
		View: func(core coterie.Core, _ phase, _ []any) phase {
			switch r := core.(*Core).requests["x"]; {
			case r == nil:
				return idle
			case r.token == 0:
				return waiting
			}
			return holding
		},
		Always: func(nodes []phase) error {
			if i := slices.Index(nodes, holding); i >= 0 && slices.Contains(nodes[i+1:], holding) {
				return errors.New("two nodes hold the name")
			}
			return nil
		},
		Finally: func(nodes []phase) error {
			if slices.Contains(nodes, waiting) {
				return errors.New("a node waits forever")
			}
			return nil
		},
		Sometimes: func(nodes []phase) bool { return nodes[2] == holding },
	}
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
	return m
}

func TestEveryRunWithACrashAndARepeatedMessage(t *testing.T) {
	m := oneEntry()
	require.Equal(t, 1410, explore.Run(t, m).States)
	m.Crashes, m.Repeats, m.Finally = 1, 1, nil // a node that restarts waits for a timer, and none fires
	m.MaxStates = testkit.MaxStates()
	testkit.PinExploration(t, explore.Run(t, m))
}

func TestEveryRunWithALostMessageEnds(t *testing.T) {
	m := peertest.WithALoss(oneEntry(), holding)
	m.MaxStates = testkit.MaxStates()
	testkit.PinExploration(t, explore.Run(t, m))
}
