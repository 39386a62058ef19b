package protocols

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestRulesStartWhenAllMembersKnowThem(t *testing.T) {
	onEach(t, "paxos "+trusting+" "+byzantine, "abcd", func(g *group) {
		rules := func() string {
			time.Sleep(10 * time.Second)
			result, err := "", error(nil)
			for _, id := range g.InitialMembers { // only the leader of raft and paxos answers
				if result, err = once(g.members[id].Read, "rules"); err == nil {
					break
				}
			}
			require.NoError(g, err)
			return result
		}
		for _, id := range g.InitialMembers[:3] {
			g.start(id, &tally{rules: 2})
		}
		g.start("d", new(tally))
		require.Equal(g, "0", rules(), "one member knows no rules")
		g.crash("d")
		g.start("d", &tally{rules: 1})
		require.Equal(g, "0", rules(), "one member knows earlier rules")
		g.crash("d")
		g.start("d", &tally{rules: 2})
		require.Equal(g, "2", rules())
	})
}

func TestOnlyByzantineGroupsCheckTheSwitch(t *testing.T) {
	onEach(t, everyProtocol, "abcd", func(g *group) {
		machines := map[coterie.NodeID]*tally{}
		for _, id := range g.InitialMembers {
			machines[id] = &tally{rules: 2, rejects: "upgrade"}
			g.start(id, machines[id])
		}
		time.Sleep(time.Minute)
		g.crash("a")
		require.Equal(g, strings.Contains(byzantine, g.Protocol), machines["a"].state.Rules == 0)
	})
}

func TestRulesWaitForAMemberThatHasGoneBack(t *testing.T) {
	onEach(t, everyProtocol, "abcd", func(g *group) {
		upgraded := &tally{rules: 2}
		g.start("a", upgraded)
		g.start("b", &tally{rules: 2})
		g.start("c", &tally{rules: 2})
		g.start("d", new(tally))
		time.Sleep(10 * time.Second)
		g.crash("c")
		g.start("c", new(tally))
		time.Sleep(10 * time.Second)
		g.crash("d")
		g.start("d", &tally{rules: 2})
		time.Sleep(time.Minute)
		g.crash("a")
		require.Zero(g, upgraded.state.Rules)
	})
}

func TestWitnessNeedsNoRules(t *testing.T) {
	onEach(t, "raft", "abw", func(g *group) {
		a, b := g.start("a", &tally{rules: 2}), g.start("b", &tally{rules: 2})
		g.start("w", nil)
		time.Sleep(10 * time.Second)
		atA, _ := once(a.Read, "rules")
		atB, _ := once(b.Read, "rules")
		require.Contains(g, atA+atB, "2")
	})
}

func once(call func(context.Context, []byte) ([]byte, error), input string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	result, err := call(ctx, []byte(input))
	return string(result), err
}
