package explore_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// greeters is a symmetric model. Each node sends a handshake to the others once, and views the last handshake that it has got.
func greeters() explore.Model[string] {
	m := explore.Model[string]{
		Nodes: toyIDs, Symmetric: true,
		New:    func(coterie.NodeID, uint64) coterie.Core { return new(bell) },
		View:   func(core coterie.Core, _ string, _ []any) string { return core.(*bell).last },
		Always: func([]string) error { return nil },
	}
	for _, from := range toyIDs {
		m.Calls = append(m.Calls, explore.Call{Node: from, Name: "greet", Do: func(_ time.Time, core coterie.Core) bool {
			for _, to := range toyIDs {
				if to != from {
					core.(*bell).Send(to, []byte(from))
				}
			}
			return true
		}})
	}
	return m
}

// bHearsCBeforeAActs is an invariant that names nodes. The reduced search lets node a act first.
func bHearsCBeforeAActs(last []string) error {
	if last[0] == "" && last[1] == "c" {
		return errUnwanted
	}
	return nil
}

func TestSymmetryReducesAModelWhosePayloadsNameNodes(t *testing.T) {
	m := greeters()
	few := explore.Run(t, m)
	m.Symmetric = false
	require.Less(t, few.States, explore.Run(t, m).States)
}

func TestSymmetricModelWithUnequalCallsIsExploredInAllOrders(t *testing.T) {
	m := greeters()
	m.Calls = m.Calls[1:]
	plain := m
	plain.Symmetric = false
	require.Equal(t, explore.Run(t, plain).States, explore.Run(t, m).States)

	m.Calls = []explore.Call{{Node: "a", Name: "nothing", Do: func(time.Time, coterie.Core) bool { return false }}}
	require.True(t, explore.Run(t, m).Complete(), "a call that is never possible makes no difference")
}

func TestFalseSymmetryHidesNoViolation(t *testing.T) {
	for name, change := range map[string]func(*explore.Model[string]){
		"a call with the same name": func(m *explore.Model[string]) { m.Calls[0].Do = func(time.Time, coterie.Core) bool { return false } },
		"the invariant": func(m *explore.Model[string]) {
			m.View = func(core coterie.Core, _ string, _ []any) string {
				return core.(*bell).last + string(core.(*bell).peer)
			}
			for i, call := range m.Calls { // the view shows the call
				m.Calls[i].Do = func(now time.Time, core coterie.Core) bool { core.(*bell).peer = "+"; return call.Do(now, core) }
			}
		},
		"Lose": func(m *explore.Model[string]) {
			m.Lose = func(from, to coterie.NodeID, _ []byte) bool { return from == "a" || to == "a" }
		},
		"the script": func(m *explore.Model[string]) {
			m.Calls = m.Calls[2:]
			m.Begin = func(s *explore.Script) { s.Call("c"); s.Lose("a") }
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := greeters()
			m.Always = bHearsCBeforeAActs
			change(&m)
			violated(t, m)
		})
	}
}
