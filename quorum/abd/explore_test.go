package abd_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/quorum/abd"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// responses holds the results of the finished operations of one node, in order.
type responses struct {
	done   int
	values [2]string
}

// sequentialClient is a node that makes one operation at a time.
type sequentialClient struct {
	*abd.Core
	responses responses
}

func (c *sequentialClient) Ready() coterie.Ready {
	ready := c.Core.Ready()
	for _, event := range ready.Events {
		switch e := event.(type) {
		case abd.ReadDone:
			c.responses.values[c.responses.done] = string(e.Value)
			c.responses.done++
		case abd.WriteDone:
			c.responses.done++
		}
	}
	return ready
}

var (
	writeX = access{Kind: consistency.Write, Key: "k", Value: "x"}
	readX  = access{Key: "k"}
)

// threeOperations is a model of three servers. Node a makes two operations in turn, and node b makes one at any time.
// Nodes share no clock, so the history counts the operation of b as concurrent with both others.
func threeOperations(t *testing.T, form abd.Form, first, second, concurrent access) explore.Model[responses] {
	t.Helper()
	system := systems(t)[0]
	call := func(node coterie.NodeID, number int, in access) explore.Call {
		return explore.Call{Node: node, Name: fmt.Sprint(in), Do: func(now time.Time, core coterie.Core) bool {
			c := core.(*sequentialClient)
			switch {
			case c.responses.done < number:
				return false
			case in.Kind == consistency.Write:
				return c.Write(now, 1, in.Key, []byte(in.Value)) == nil
			}
			return c.Read(now, 1, in.Key) == nil
		}}
	}
	return explore.Model[responses]{
		Nodes: names(3),
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			core, err := abd.NewCore(abd.Config{ID: id, System: system, Form: form, Seed: uint64(id[0])})
			require.NoError(t, err)
			return &sequentialClient{Core: core}
		},
		Begin:  func(s *explore.Script) { s.Deliver() },
		Calls:  []explore.Call{call("a", 0, first), call("a", 1, second), call("b", 0, concurrent)},
		Ignore: []string{"Core.cfg"},
		View:   func(core coterie.Core, _ responses, _ []any) responses { return core.(*sequentialClient).responses },
		Always: func(nodes []responses) error {
			a, b := nodes[0], nodes[1]
			history := consistency.History[access, reply]{
				{Client: 1, In: concurrent, Out: reply{Value: b.values[0]}, Call: 0, Return: 5, Unknown: b.done < 1},
				{In: first, Out: reply{Value: a.values[0]}, Call: 1, Return: 2, Unknown: a.done < 1},
				{In: second, Out: reply{Value: a.values[1]}, Call: 3, Return: 4, Unknown: a.done < 2},
			}
			result, err := consistency.Linearizable(t.Context(), history[:min(3, 2+a.done)], consistency.Register(""))
			if err == nil && result.Verdict != consistency.Holds {
				err = fmt.Errorf("not linearizable: %v", result)
			}
			return err
		},
		Sometimes: func(nodes []responses) bool { return nodes[0].values[1] == "x" && nodes[1].done == 1 },
	}
}

func TestEveryRunOfOneWriteAndTwoReads(t *testing.T) {
	testsize.Long(t)
	for name, m := range map[string]explore.Model[responses]{
		"read after read":  threeOperations(t, abd.Atomic, readX, readX, writeX),
		"read after write": threeOperations(t, abd.Atomic, writeX, readX, readX),
	} {
		t.Run(name, func(t *testing.T) {
			m.MaxStates = testkit.MaxStates()
			testkit.PinExploration(t, explore.Run(t, m))
		})
	}
}

func TestExplorationFindsThatRegularReadsGoBack(t *testing.T) {
	_, err := explore.Check(threeOperations(t, abd.Regular, readX, readX, writeX))
	require.ErrorContains(t, err, "not linearizable")
}

// Two lost messages leave a phase without a quorum.
func TestEveryRunWithLostMessagesEnds(t *testing.T) {
	m := threeOperations(t, abd.Atomic, writeX, readX, readX)
	m.Calls, m.Losses, m.Sometimes, m.MaxStates = m.Calls[:2], 2, nil, testkit.MaxStates()
	m.Finally = func(nodes []responses) error {
		if nodes[0].done < 2 {
			return errors.New("an operation waits forever")
		}
		return nil
	}
	testkit.PinExploration(t, explore.Run(t, m))
}
