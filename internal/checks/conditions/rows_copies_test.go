package conditions

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRow17RestoreDrill(t *testing.T)  { runRow(t, drillRow, true) }
func TestRow18UnevenRestore(t *testing.T) { runRow(t, restoreRow, true) }

var drillRow = row{
	17, "A restore drill", named,
	"Copies of all directories start while the originals run. The Config of the copies has only their own, new addresses.",
	"The originals go on, also after a restart. They take no disk for lost, and get no data of the copies.",
	always(
		scenario{"quick", peers | journal, func(g *group) { g.drill(100 * time.Millisecond) }},
		scenario{"slow", peers | journal, func(g *group) { g.drill(settle) }},
	),
}

// drill starts the copies one after another, with a pause.
func (g *group) drill(pause time.Duration) {
	unjudged := &trial{t: g.trial.t, ctx: g.trial.ctx, first: g.trial.first}
	copies := unjudged.newGroup(g.adapter, g.name) // with the same keys
	defer copies.kill(copies.ids...)
	g.site, copies.site = "live", "drill"
	g.sites = map[string]*network{g.site: g.network, copies.site: copies.network}
	copies.sites = g.sites
	copies.starts = 100 // other seeds
	for _, n := range g.begin() {
		copies.directories[n] = g.process(n).disk.copy()
	}
	for _, n := range copies.ids {
		copies.try(n)
		time.Sleep(pause)
	}
	for i := range 2 {
		time.Sleep(settle)
		copies.offer(fmt.Sprint("drill", i))
		g.progress(maxWait, fmt.Sprint("live", i), g.ids...)
	}
	if g.warnings(regexp.MustCompile("lost its disk|older copy")) > 0 {
		fail("a healthy node is taken for a lost disk")
	}
	g.restart(g.ids...)
	g.intact(g.ids...)
	g.lacks(copies)
}

var restoreRow = row{
	18, "A restore from copies of different times", named | restored,
	"The directories are copied one after another, while clients write. Later all nodes return on these copies.",
	"After the steps of [Restore a whole group](groups.md#restore-a-whole-group) the group works, and has all writes from before the first copy.",
	always(
		copying{}.scenario("running"),
		copying{leaderLast: true}.scenario("running leader last"),
		copying{stops: true}.scenario("stopped"),
		copying{stops: true, leaderLast: true}.scenario("stopped leader last"),
	),
}

// copying describes how the operator takes the copies.
type copying struct {
	stops      bool // each node stops for its copy, so the later copies know a later start of it
	leaderLast bool
}

func (c copying) scenario(name string) scenario { return scenario{name, peers | journal, c.run} }

func (c copying) run(g *group) {
	ids := g.begin()
	if c.leaderLast {
		slices.Reverse(ids)
	}
	firstCopy := g.history.now()
	copies := map[id]directory{}
	for i, n := range ids {
		copies[n] = g.process(n).disk.copy()
		if i == len(ids)-1 {
			break // the services beside the nodes, such as a fenced resource, have the time of the last copy
		}
		if c.stops {
			g.restart(n)
		}
		g.progress(maxWait, fmt.Sprint("between", i), ids...)
		time.Sleep(settle)
	}
	g.kill(ids...)
	g.directories = copies
	g.history.forgive(func(w *recordedWrite) bool { return w.Call > firstCopy })
	restore := g.restore
	if restore == nil {
		restore = acceptCopies
	}
	if err := restore(g, ids); err != nil {
		fail("the procedure fails: %v", err)
	}
	g.progress(maxWait, "restored", g.ids...)
	g.restart(g.ids...)
}

// acceptCopies starts all nodes, and lets them meet before the first call.
func acceptCopies(g *group, ids []id) error {
	g.tuning |= restored
	g.start(ids...)
	g.tuning &^= restored
	time.Sleep(maxWait)
	return nil
}

// The page begins with this limit. A disk that has lost its last synced writes is such a copy. Row 4 tests the remedy, an empty disk.
func TestOlderCopyThatNobodyKnowsLosesWrites(t *testing.T) {
	for _, a := range []*adapter{&raftAdapter, &abdAdapter} {
		require.Contains(t, play(t, a, stale{unmet: true}.scenario(""), 0), errStale.Error(), a.name)
	}
}
