package paxos

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// proposers is a model in which some of three nodes propose a value each. All that is ever chosen is one value.
func proposers(t *testing.T, n int) explore.Model[string] {
	t.Helper()
	ids := []coterie.NodeID{"a", "b", "c"}
	m := explore.Model[string]{
		Nodes: ids,
		New: func(id coterie.NodeID, incarnation uint64) coterie.Core {
			s, err := NewSynod(SynodConfig{ID: id, Quorums: majority(t, "a", "b", "c"), Seed: incarnation})
			if err != nil {
				panic(err)
			}
			return s
		},
		Ignore: []string{"Synod.due", "Synod.rand", "Synod.retry", "Synod.saves"}, // no timer fires
		View: func(_ coterie.Core, before string, events []any) string {
			for _, event := range events {
				if c, ok := event.(Chosen); ok && before != string(c.Value) {
					before += string(c.Value) // a second value stays visible
				}
			}
			return before
		},
		Always: func(chosen []string) error {
			first := ""
			for _, value := range chosen {
				if len(value) > 1 || first != "" && value != "" && value != first {
					return fmt.Errorf("two values are chosen: %q", chosen)
				}
				first = max(first, value)
			}
			return nil
		},
		MaxStates: testkit.MaxStates(),
	}
	for _, id := range ids[:n] {
		m.Calls = append(m.Calls, explore.Call{Node: id, Name: "propose", Do: func(now time.Time, core coterie.Core) bool {
			return core.(*Synod).Propose(now, []byte(id)) == nil
		}})
	}
	return m
}

func TestEveryRunOfTwoProposers(t *testing.T) {
	m := proposers(t, 2)
	m.Crashes, m.Sometimes = 1, func(chosen []string) bool { return chosen[2] == "b" }
	testkit.PinExploration(t, explore.Run(t, m))
}

// Two lost messages can end a ballot.
func TestEveryRunWithLostMessagesChoosesAValue(t *testing.T) {
	m := proposers(t, 1)
	m.Losses, m.Ignore = 2, nil
	m.Finally = func(chosen []string) error {
		if chosen[0] == "" {
			return errors.New("the proposer waits forever")
		}
		return nil
	}
	testkit.PinExploration(t, explore.Run(t, m))
}
