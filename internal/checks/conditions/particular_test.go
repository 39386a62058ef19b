package conditions

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

func TestQueuesNameTheMemberThatHoldsBackTheirRules(t *testing.T) {
	fault := play(t, &pbftAdapter, scenario{run: func(g *group) { // Raft and Paxos do not begin without a member
		g.otherMachine = true
		current, absent := g.ids[:len(g.ids)-1], g.ids[len(g.ids)-1]
		g.start(current...)
		time.Sleep(maxWait)
		for _, n := range current {
			client := must(mq.NewClient(mq.ClientConfig{Replica: g.process(n).node.api.(coterie.Replica)}))
			err := g.call(maxWait, func(ctx context.Context) error { return second(client.Purge(ctx, "orders")) })
			g.call(attempt, client.Close)
			if !errors.Is(err, errors.ErrUnsupported) || !strings.HasSuffix(err.Error(), `["`+string(absent)+`"]`) {
				fail("Purge at %s returns: %v", n, err)
			}
		}
		fail(checked)
	}}, 0)
	require.Equal(t, checked, fault)
}

// checked ends a scenario before its last clients.
const checked = "checked"

func TestTwoPhaseCommitWarnsWithoutPeers(t *testing.T) {
	for with, want := range map[tuning]int{0: 3, named: 0} {
		require.Empty(t, play(t, &twophaseAdapter, scenario{run: func(g *group) {
			g.begin()
			if got := g.warnings(regexp.MustCompile("Config.Peers")); got != want {
				fail("%d warnings", got)
			}
		}}, with))
	}
}

// Row 7 demands that such a node rejects while its former peers run.
func TestElectionShrinksToOneNode(t *testing.T) {
	require.Empty(t, play(t, &bullyAdapter, scenario{run: func(g *group) {
		g.begin()
		g.setting = alone
		g.restart(g.ids[0])
		time.Sleep(attempt)
		g.kill(g.ids[1:]...)
	}}, 0))
}

// The page says that merkle needs the settings of a named group.
func TestGroupsWithoutANameMix(t *testing.T) {
	require.Contains(t, play(t, &merkleAdapter, scenario{run: func(g *group) { g.wrongAddress(true) }}, 0), "nobody wrote there")
}

func TestWipedReplicaWorksDuringAChangeOfLimits(t *testing.T) {
	require.Empty(t, play(t, &tendermintAdapter, scenario{run: func(g *group) {
		g.begin()
		g.setting = "MaxBytes"
		g.restart("a", "b")
		g.setting = ""
		g.kill("d")
		delete(g.directories, "d")
		g.start("d")
	}}, 0))
}

func TestMinorityWithItsOwnQuorumsServesNoRead(t *testing.T) {
	require.Empty(t, play(t, &abdAdapter, scenario{run: func(g *group) {
		g.resize(7)
		bootstrap{setting: "System", half: true}.run(g)
	}}, 0))
}

// A client takes the number of its value before its call, so an older value can reach a node last.
// If it replaced the newer value there, a concurrent value between the two would win, and look like a lost write.
func TestAdaptersKeepTheNewestValueAfterADelayedWrite(t *testing.T) {
	for _, a := range adapters {
		if a.has&eventual == 0 {
			continue
		}
		t.Run(a.shortName(), func(t *testing.T) {
			require.Empty(t, play(t, a, scenario{run: func(g *group) {
				ids := g.begin()
				oldest, acknowledge := g.history.beginWrite(ids[0], "delayed", g.name, tiny)
				g.isolate(ids[1])
				g.put(ids[1], "delayed", tiny) // a commit protocol may reject it
				err := errors.Join(
					g.put(ids[0], "delayed", tiny),
					g.ask(ids[0], func(ctx context.Context, at *node) error { return at.write(ctx, "delayed", oldest) }),
				)
				if err != nil {
					fail("a write fails: %v", err)
				}
				acknowledge()
				g.heal()
			}}, 0))
		})
	}
}
