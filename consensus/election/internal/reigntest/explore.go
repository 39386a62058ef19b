package reigntest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// followed is the last leader of a node, over all its incarnations.
type followed struct {
	election.Elected
	wentBack bool
}

// Explore visits the runs of three nodes up to a depth, with one crash, one timer and one call of Elect.
// An epoch must have one leader, and the epochs of a node must not go back.
func Explore[C Core](t *testing.T, depth int, newCore func(id coterie.NodeID, peers []coterie.NodeID) (C, error)) {
	t.Helper()
	m := model(t, newCore)
	m.Crashes, m.Timers, m.MaxDepth = 1, 1, depth
	testkit.PinExploration(t, explore.Run(t, m))
}

// ExploreLoss visits the runs of three nodes with one call of Elect and one lost message. All nodes must follow one leader in the end.
func ExploreLoss[C Core](t *testing.T, newCore func(id coterie.NodeID, peers []coterie.NodeID) (C, error)) {
	t.Helper()
	m := model(t, newCore)
	m.Losses, m.Sometimes = 1, nil
	m.Finally = func(nodes []followed) error {
		if nodes[0].Leader == "" || nodes[0] != nodes[1] || nodes[0] != nodes[2] {
			return fmt.Errorf("the nodes follow %v", nodes)
		}
		return nil
	}
	testkit.PinExploration(t, explore.Run(t, m))
}

func model[C Core](t *testing.T, newCore func(id coterie.NodeID, peers []coterie.NodeID) (C, error)) explore.Model[followed] {
	t.Helper()
	ids := IDs(3)
	return explore.Model[followed]{
		Nodes: ids,
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			core, err := newCore(id, ids)
			require.NoError(t, err)
			return core
		},
		Calls: []explore.Call{{Node: ids[0], Name: "elect", Do: func(now time.Time, core coterie.Core) bool {
			core.(C).Elect(now)
			return true
		}}},
		Begin:     func(s *explore.Script) { s.Deliver() },
		MaxStates: testkit.MaxStates(),
		Ignore:    []string{"Core.Sent"},
		View: func(_ coterie.Core, last followed, events []any) followed {
			for _, event := range events {
				if e, ok := event.(election.Elected); ok && e.Leader != "" {
					last = followed{e, last.wentBack || e.Epoch < last.Epoch}
				}
			}
			return last
		},
		Always:    oneLeaderOfEachEpoch,
		Sometimes: func(nodes []followed) bool { return nodes[1].Epoch > 0 && nodes[0].Epoch > nodes[1].Epoch },
	}
}

func oneLeaderOfEachEpoch(nodes []followed) error {
	for i, a := range nodes {
		if a.wentBack {
			return errors.New("the epoch of a node went back")
		}
		for _, b := range nodes[:i] {
			if a.Epoch == b.Epoch && a.Leader != b.Leader {
				return fmt.Errorf("%s and %s lead by epoch %d", a.Leader, b.Leader, a.Epoch)
			}
		}
	}
	return nil
}
