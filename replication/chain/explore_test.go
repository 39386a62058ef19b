package chain

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// withoutReads is a Core for a model without reads. Its new views need not wait for the leases of the nodes that they leave out.
type withoutReads struct{ *Core }

func (c withoutReads) Ready() coterie.Ready {
	c.lease.hold = time.Time{}
	return c.Core.Ready()
}

// changeOfView is a model in which the chain a, b, c loses its head at any moment.
// The old and the new head propose one command each. Of any two committed histories, one is a prefix of the other.
func changeOfView(t *testing.T) explore.Model[string] {
	t.Helper()
	ids := []coterie.NodeID{"a", "b", "c"}
	propose := func(now time.Time, core coterie.Core) bool {
		core.(withoutReads).Propose(now, []byte(core.(withoutReads).cfg.ID))
		return true
	}
	return explore.Model[string]{
		Nodes: ids,
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			c, err := NewCore(Config{ID: id, View: View{Epoch: 1, Chain: ids}, Seed: uint64(id[0])})
			require.NoError(t, err)
			return withoutReads{c}
		},
		Begin: func(s *explore.Script) {
			for _, id := range ids { // the first beats give the chain its identity
				s.Deliver()
				s.Timer(id)
			}
			s.Deliver()
		},
		Calls: []explore.Call{
			{Node: "a", Name: "propose", Do: propose},
			{Node: "b", Name: "remove a", Do: func(now time.Time, core coterie.Core) bool {
				return core.(withoutReads).Configure(now, View{Epoch: 2, Chain: ids[1:]}) == nil
			}},
			{Node: "b", Name: "propose", Do: propose},
		},
		Ignore:    []string{"Core.contacts"}, // they only cause requests to a master
		MaxStates: testkit.MaxStates(),
		View: func(_ coterie.Core, history string, events []any) string {
			for _, event := range events {
				if committed, ok := event.(Committed); ok {
					for i, e := range committed.Entries { // a restarted node reports its entries again
						entry := fmt.Sprintf("%d[%s]", committed.First+uint64(i), e.Origin)
						if !strings.Contains(history, entry) {
							history += entry
						}
					}
				}
			}
			return history
		},
		Always: func(histories []string) error {
			for i, x := range histories {
				for _, y := range histories[:i] {
					if !strings.HasPrefix(x, y) && !strings.HasPrefix(y, x) {
						return fmt.Errorf("the histories %s and %s are both committed", x, y)
					}
				}
			}
			return nil
		},
		Sometimes: func(histories []string) bool { return strings.HasSuffix(histories[2], "3[a]4[]5[b]") },
	}
}

func TestEveryRunWithAChangeOfView(t *testing.T) {
	testsize.Long(t)
	testkit.PinExploration(t, explore.Run(t, changeOfView(t)))
}

// The middle node proposes a command, and no view changes.
func TestEveryRunWithALostMessageCommits(t *testing.T) {
	testsize.OneGoroutine(t)
	m := changeOfView(t)
	m.Calls, m.Sometimes, m.Ignore = m.Calls[2:], nil, nil
	m.Finally = func(histories []string) error {
		for _, history := range histories {
			if strings.Count(history, "[b]") != 1 {
				return fmt.Errorf("the histories are %q", histories)
			}
		}
		return nil
	}
	explore.Run(t, m) // without a loss no timer is needed
	m.Losses = 1
	testkit.PinExploration(t, explore.Run(t, m))
}
