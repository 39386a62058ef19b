package primarybackup

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// operated is a group with the faults of its operators: disks that are wiped or return from the past, links to another
// region, and a second group whose nodes have the same names and are reached by wrong addresses. With an odd seed, a learner never starts.
func operated(t *testing.T, seed uint64) (w, other *world) {
	t.Helper()
	sw, err := sim.New(sim.Config{Seed: seed, MaxSkew: time.Second, MaxDrift: 200, Link: sim.Link{Loss: 0.02}, Disk: sim.Disk{Crash: 0.001}})
	require.NoError(t, err)
	cfg := modeConfig(Sync, 3)
	cfg.Initial.MinBackups = 1
	if seed%2 == 1 {
		cfg.Initial.Learners = []coterie.NodeID{"absent"}
	}
	w, other = addWorld(t, sw, "", 3, cfg), addWorld(t, sw, "x/", 2, modeConfig(Sync, 2))
	w.lossy, other.lossy = true, true
	return w, other
}

// noteStart compares the journal that a node has replayed with the node's last run. No peer can recognise a copy from that run. For
// such a copy, rewound holds the last entry that the node had confirmed and the group has committed.
func (w *world) noteStart(last, next *Core) {
	id := next.cfg.ID
	if !slices.Equal(last.identity.directory.Incarnations, next.identity.directory.Incarnations) {
		delete(w.rewound, id)
		return
	}
	for index := last.log.last(); w.lossy && index > next.log.last(); index-- {
		if t, ok := last.log.term(index); !ok || t == w.places[index] {
			w.rewound[id] = max(w.rewound[id], index)
			return
		}
	}
}

// beyondTheBound reports whether a view promotes a backup that runs on a copy from its last run, and is not filled again. The package
// makes no promise for that case, so the master loses the call. It promotes a node on any other copy.
func (w *world) beyondTheBound(v View) bool {
	return v.Primary != w.views.groups[""].Primary && w.apps[v.Primary].core.log.last() < w.rewound[v.Primary]
}

func (w *world) named() bool {
	for _, id := range w.ids {
		if core, ok := w.Core(w.place(id)).(*Core); !ok || core.identity.directory.Group == 0 {
			return false
		}
	}
	return true
}

func (w *world) String() string {
	b := fmt.Sprintln("master", w.views.groups[""])
	for _, id := range w.ids {
		if c, ok := w.Core(w.place(id)).(*Core); ok {
			b += fmt.Sprintf("%s in %v, term %v, sealed %d: leads %v outdated %v, committed %d of %d from %d, %+v\n", id, c.view, c.term, c.sealed,
				c.lead != nil, c.identity.outdated, c.committed, c.log.last(), c.log.start, c.identity.directory)
		}
	}
	return b
}

func TestSurvivesItsOperators(t *testing.T) {
	outdated, installs := 0, 0
	simtest.Seeds(t, testsize.N(5, 1000), func(t *testing.T, seed uint64) {
		w, other := operated(t, seed)
		w.busy, other.busy = true, true
		other.client(0)
		for i := range 4 {
			w.client(i)
		}
		require.NoError(t, w.RunUntil(func() bool { return w.named() && other.named() }, 20*time.Second), "%v%v", w, other)
		schedule := sim.DrawSchedule(seed, sim.Limits{
			Nodes: w.ids, Length: 5 * time.Second, Foreign: []coterie.NodeID{"x/a", "x/b"}, MaxDown: 1,
			Kinds: append(sim.FaultKinds(), sim.FaultFar, sim.FaultWipe, sim.FaultRewind, sim.FaultForeign),
		})
		require.NoError(t, w.Play(schedule), "%v%v", schedule, w)
		for _, group := range []*world{w, other} {
			require.NoError(t, group.settle(), "%v%v", schedule, group)
			judge(t, group)
		}
		a, _ := w.Core("a").(*Core)
		b, _ := other.Core("x/a").(*Core)
		require.NotEqual(t, a.identity.directory.Group, b.identity.directory.Group)
		outdated, installs = outdated+w.outdated, installs+w.installs
	})
	t.Log("outdated, installed", outdated, installs)
	if testsize.FixedSample() {
		require.Positive(t, outdated)
		require.Positive(t, installs)
	}
}
