package conditions

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/notice"
)

func TestRow25HealthyGroup(t *testing.T) { runRow(t, quietRow, true) }

const (
	startPause  = 7 * time.Second  // between the starts of two nodes, and between their stops
	deployPause = 20 * time.Second // between the stop of a node and its return
	slowSync    = 2 * time.Second
	stallEvery  = 10 * time.Second
)

var quietRow = row{
	25, "A healthy group", named | slowDisks,
	"The nodes start 7 s apart, are closed 7 s apart, and start again. Or each node in turn is closed for 20 s while clients work. " +
		"The syncs are fast, or one sync in every 10 s takes 2 s, or each sync takes 2 s.",
	"No node logs a warning or an error.",
	always(slices.Concat(onEachDisk("start and stop", (*group).startAndStop), onEachDisk("deploy", (*group).deploy))...),
}

func onEachDisk(name string, run func(*group)) []scenario {
	return []scenario{
		{name, 0, run},
		{name + " with stalls", journal, func(g *group) {
			g.stalls = true
			run(g)
		}},
		{name + " on slow disks", journal, func(g *group) {
			g.sync = slowSync
			g.tuning |= slowDisks
			run(g)
			for _, n := range g.up() { // the last clients have no time for slow disks
				d := g.process(n).disk
				d.change(func() { d.sync = 0 })
			}
		}},
	}
}

// works demands a write at each of the nodes. The other rows judge the time that it takes.
func (g *group) works(key string, ids ...id) {
	g.progress(2*maxWait+100*g.sync, key, ids...)
	time.Sleep(settle)
}

func (g *group) startAndStop() {
	startInTurn := func(key string) {
		for _, n := range g.ids {
			g.start(n)
			time.Sleep(startPause)
		}
		g.works(key, g.ids...)
	}
	startInTurn("first")
	g.begun.Store(true)
	g.demandQuiet("the first start")
	for _, n := range g.roles() {
		g.stop(n)
		time.Sleep(startPause)
	}
	g.demandQuiet("the stop")
	startInTurn("second")
	g.demandQuiet("the second start")
}

func (g *group) deploy() {
	g.start(g.ids...)
	g.works("first", g.ids...)
	g.begun.Store(true)
	g.clearLog() // startAndStop judges the start
	for _, n := range g.roles() {
		stop := g.useOwnKeys()
		time.Sleep(g.delay) // the first calls are in flight
		g.stop(n)
		time.Sleep(deployPause)
		g.start(n)
		stop()
		g.works("own", g.ids...)
	}
	g.demandQuiet("the deploy")
}

// useOwnKeys lets one client at each running node write and read its own key, until stop is called. The calls may fail.
// With the shared key of busy, a deploy leaves so many writes in doubt that the judge can take minutes.
func (g *group) useOwnKeys() (stop func()) {
	ctx, cancel := context.WithCancel(g.trial.ctx)
	var clients sync.WaitGroup
	for _, n := range g.ids {
		key := "own-" + string(n)
		clients.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Second) {
				if g.process(n) != nil && g.put(n, key, tiny) == nil {
					g.shows(n, key)
				}
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

func (g *group) demandQuiet(phase string) {
	var lines []string
	g.locked(func() { lines = slices.Clone(g.lines) })
	if len(lines) > 0 {
		fail("%s causes %d warnings; the first is: %s", phase, len(lines), lines[0])
	}
}

func TestSabotageByAWarningFailsTheHealthyGroup(t *testing.T) {
	noisy := rpcAdapter // the cheapest package
	noisy.start = func(p *process) (*node, error) {
		n := must(rpcAdapter.start(p))
		closeNode := n.close
		n.close = func() error {
			p.log.Warn("goodbye")
			return closeNode()
		}
		return n, nil
	}
	for _, s := range quietRow.of(&noisy) {
		require.Contains(t, play(t, &noisy, s, quietRow.tunings), "goodbye", s.name)
	}
}

// The warnings that wait for a restart must still come if the other nodes stay away.
func TestLastingAbsenceCausesAWarning(t *testing.T) {
	for _, c := range []struct {
		adapter      *adapter
		never, later string // the warning if the peers never start, and if they stop for good
	}{
		{&raftAdapter, "raft: no leader", "raft: no leader"},
		{&paxosAdapter, "paxos: not bootstrapping", "paxos: no leader"},
		{&embedAdapter, "has no cluster yet", "raft: no leader"},
		{&epaxosAdapter, "a peer stays silent", "a peer stays silent"},
		{&backupAdapter, "a backup does not answer", "a backup does not answer"},
		{&merkleAdapter, "exchange failed", "exchange failed"},
	} {
		expect := func(warning string, leaveAlone func(*group)) {
			t.Run(c.adapter.shortName()+"/"+warning, func(t *testing.T) {
				verdict := play(t, c.adapter, scenario{run: func(g *group) {
					leaveAlone(g)
					time.Sleep(notice.Grace + notice.Grace/4)
					if g.warnings(regexp.MustCompile(warning)) == 0 {
						fail("the log has only: %s", strings.Join(g.lines, ""))
					}
					fail(checked)
				}}, 0)
				require.Equal(t, checked, verdict)
			})
		}
		expect(c.never, func(g *group) { g.start(g.ids[0]) })
		expect(c.later, func(g *group) { g.kill(g.begin()[1:]...) })
	}
}
