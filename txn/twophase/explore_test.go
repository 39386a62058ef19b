package twophase_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/sim/explore"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase"
)

// askedNode is a Core with the open questions to its resource. The calls of the model answer them.
type askedNode struct {
	*twophase.Core
	vote, settle txn.ID
}

func (n *askedNode) Ready() coterie.Ready {
	ready := n.Core.Ready()
	for _, event := range ready.Events {
		switch e := event.(type) {
		case twophase.PrepareAsked:
			n.vote = e.ID
		case twophase.CommitAsked:
			n.settle = e.ID
		case twophase.AbortAsked:
			n.settle = e.ID
		}
	}
	return ready
}

// outcomes holds the decisions that a node has acted on, over all its incarnations.
type outcomes struct {
	commit, abort bool
	inDoubt       bool // false unless a test needs it
}

func noteOutcomes(_ coterie.Core, o outcomes, events []any) outcomes {
	for _, event := range events {
		switch e := event.(type) {
		case twophase.CommitAsked:
			o.commit = true
		case twophase.AbortAsked:
			o.abort = true
		case twophase.Decided:
			o.commit, o.abort = o.commit || e.Committed, o.abort || !e.Committed
		}
	}
	return o
}

// twoParticipants is a model in which node c coordinates one transaction of a and b.
func twoParticipants(t *testing.T) explore.Model[outcomes] {
	t.Helper()
	m := explore.Model[outcomes]{
		Nodes: []coterie.NodeID{"a", "b", "c"},
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			core, err := twophase.NewCore(twophase.Config{ID: id})
			require.NoError(t, err)
			return &askedNode{Core: core}
		},
		Calls: []explore.Call{{Node: "c", Name: "commit", Do: func(now time.Time, core coterie.Core) bool {
			id, err := core.(*askedNode).Begin(now, []coterie.NodeID{"a", "b"})
			return err == nil && core.(*askedNode).Prepare(now, id) == nil
		}}},
		// Fire captures only the Core and the owner of the timer. The list of members only saves an allocation.
		Ignore:    []string{"Timer.Fire", "Core.members"},
		MaxStates: testkit.MaxStates(),
		Late:      func(_, _ coterie.NodeID, _ []byte) bool { return false }, // no response depends on the time
		View:      noteOutcomes,
		Always: func(nodes []outcomes) error {
			if slices.ContainsFunc(nodes, func(o outcomes) bool { return o.commit }) &&
				slices.ContainsFunc(nodes, func(o outcomes) bool { return o.abort }) {
				return errors.New("the transaction is committed and aborted")
			}
			return nil
		},
		Sometimes: func(nodes []outcomes) bool { return nodes[0].commit && nodes[1].commit },
	}
	for _, id := range m.Nodes[:2] {
		m.Calls = append(m.Calls, explore.Call{Node: id, Name: "vote", Do: func(now time.Time, core coterie.Core) bool {
			n := core.(*askedNode)
			return n.Voted(now, n.vote, txn.Yes, "") == nil
		}}, explore.Call{Node: id, Name: "settle", Do: func(now time.Time, core coterie.Core) bool {
			n := core.(*askedNode)
			return n.Settled(now, n.settle) == nil
		}})
	}
	return m
}

// Any node crashes once, the coordinator too, and one timer fires.
func TestEveryRunOfTwoParticipantsWithACrash(t *testing.T) {
	m := twoParticipants(t)
	m.Crashes, m.Timers = 1, 1
	testkit.PinExploration(t, explore.Run(t, m))
}

// No crash and no lost message leaves a participant in doubt, and both participants hear of a commit.
func TestEveryRunWithACrashAndALostMessageEnds(t *testing.T) {
	m := twoParticipants(t)
	m.Crashes, m.Losses = 1, 1
	m.View = func(core coterie.Core, before outcomes, events []any) outcomes {
		o := noteOutcomes(core, before, events)
		o.inDoubt = core.(*askedNode).Status().InDoubt > 0
		return o
	}
	m.Finally = func(nodes []outcomes) error {
		for _, o := range nodes[:2] {
			if o.inDoubt && !o.commit && !o.abort || nodes[2].commit && !o.commit {
				return errors.New("a participant waits forever")
			}
		}
		return nil
	}
	testkit.PinExploration(t, explore.Run(t, m))
}
