package centralized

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

// failover is a model in which a and b enter one name once. c coordinates first, and b takes over at any moment.
func failover(t *testing.T) explore.Model[bool] {
	t.Helper()
	ids := []coterie.NodeID{"a", "b", "c"}
	holds := func(core coterie.Core) bool {
		_, held := core.(*Core).Holding("x")
		return held
	}
	coordinate := func(now time.Time, core coterie.Core) bool {
		core.(*Core).Follow(now, core.(*Core).cfg.ID)
		return true
	}
	m := explore.Model[bool]{
		Nodes: ids,
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			c, err := NewCore(Config{ID: id, Peers: ids, Lost: -1})
			require.NoError(t, err)
			return c
		},
		Calls:  []explore.Call{{Node: "c", Name: "coordinate", Do: coordinate}, {Node: "b", Name: "coordinate", Do: coordinate}},
		Begin:  func(s *explore.Script) { s.Call("c"); s.Deliver() },
		Ignore: []string{"Core.stats"},
		View:   func(core coterie.Core, _ bool, _ []any) bool { return holds(core) },
		Always: func(held []bool) error {
			if i := slices.Index(held, true); i >= 0 && slices.Contains(held[i+1:], true) {
				return errors.New("two nodes hold the name")
			}
			return nil
		},
		Sometimes: func(held []bool) bool { return held[1] },
	}
	for _, id := range ids[:2] {
		m.Calls = append(m.Calls, explore.Call{Node: id, Name: "request", Do: func(now time.Time, core coterie.Core) bool {
			core.(*Core).Request(now, "x")
			return true
		}}, explore.Call{Node: id, Name: "release", Do: func(now time.Time, core coterie.Core) bool {
			if !holds(core) {
				return false
			}
			core.(*Core).Release(now, "x")
			return true
		}})
	}
	return m
}

func TestEveryFailoverWithACrashAndARepeatedMessage(t *testing.T) {
	m := failover(t)
	m.Crashes, m.Repeats, m.MaxStates = 1, 1, testkit.MaxStates()
	testkit.PinExploration(t, explore.Run(t, m))
}

func TestEveryRunWithALostMessageEnds(t *testing.T) {
	m := peertest.WithALoss(failover(t), true)
	m.MaxStates = testkit.MaxStates()
	testkit.PinExploration(t, explore.Run(t, m))
}
