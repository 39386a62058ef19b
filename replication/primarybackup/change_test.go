package primarybackup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// Without a master, views come by Install alone: an epoch that the primary gave out by itself could be that of another
// primary, by the operator's decision. "Every epoch has one primary" is what all else rests on (Lin et al. 2008, §2.3).
func TestPrimaryWithoutAMasterDecidesOnNoView(t *testing.T) {
	first := View{Epoch: 1, Primary: "a", Backups: []coterie.NodeID{"b", "c"}, Learners: []coterie.NodeID{"d"}}
	l := newLab(t, "a", Config{Initial: first, Manual: true})
	l.acks(1, "a", "b", "c")
	l.core.Liveness(l.now, "c", coterie.Dead)
	l.core.Liveness(l.now, "d", coterie.Dead)
	second := View{Epoch: 2, Primary: "a", Backups: []coterie.NodeID{"b", "c", "d"}}
	require.NoError(t, l.core.Install(l.now, second))
	for range 3 {
		l.tick()
		require.Equal(t, first, l.core.View())
	}
	l.acks(1, "d")
	l.tick()
	require.Equal(t, second, l.core.View())
}

// A change for which a backup must catch up that has died is given up for one that can be had.
func TestChangeThatWaitsForADeadBackupIsGivenUp(t *testing.T) {
	v := View{Epoch: 1, Primary: "a", Backups: []coterie.NodeID{"b", "c", "d"}, Mode: SemiSync, Acks: 2}
	l := newLab(t, "a", Config{})
	require.NoError(t, l.core.Adopt(l.now, v))
	l.ready()
	l.acks(1, "a", "b", "c", "d")
	l.propose(3)
	l.acks(4, "a", "b", "c")
	require.EqualValues(t, 4, l.core.Committed())
	l.core.Liveness(l.now, "c", coterie.Dead)
	l.core.Liveness(l.now, "d", coterie.Dead)
	require.Empty(t, events[Wanted](l.tick()), "b alone has what was acknowledged")
	l.core.Liveness(l.now, "c", coterie.Alive)
	wanted := events[Wanted](l.tick())
	require.Len(t, wanted, 1)
	require.Equal(t, []coterie.NodeID{"b", "c"}, wanted[0].Change.View.Backups)
}

// In Async any backup may be promoted alone. One that lacks more than the window, as it may in SemiSync, must catch up
// before, and may not fall behind again while the change is in progress. What it lacks then may be old, so that nothing is
// acknowledged until it has that.
func TestSemiSyncBecomesAsyncWithinTheWindow(t *testing.T) {
	v := trio
	v.Mode, v.Acks = SemiSync, 1
	l := newLab(t, "a", Config{Initial: v, Manual: true, Window: Window{Records: 5}})
	l.acks(1, "a", "b", "c")
	l.propose(20)
	l.acks(21, "a", "b")
	require.EqualValues(t, 21, l.core.Committed())
	async := trio
	async.Epoch, async.Mode = 2, Async
	require.NoError(t, l.core.Install(l.now, async))
	l.tick()
	require.EqualValues(t, 1, l.core.View().Epoch, "c lacks 20 writes")
	l.acks(18, "c")
	l.propose(10)
	l.acks(31, "a", "b")
	require.EqualValues(t, 21, l.core.Committed())
	l.tick()
	require.Equal(t, async, l.core.View())
	l.acks(32, "a")
	l.acks(26, "c")
	require.EqualValues(t, 21, l.core.Committed())
	l.acks(27, "c")
	require.EqualValues(t, 32, l.core.Committed(), "5 more than c has")
}

// What is lost was acknowledged within a span of Window.Age, also if the primary was away in between.
func TestWindowsAgeOutlivesARestart(t *testing.T) {
	v := trio
	v.Mode = Async
	l := newLab(t, "a", Config{Initial: v, Manual: true})
	l.propose(1)
	l.acks(2, "a")
	require.EqualValues(t, 2, l.core.Committed())
	l.now = l.now.Add(time.Hour)
	l.start()
	l.propose(1)
	l.acks(4, "a")
	require.EqualValues(t, 3, l.core.Committed(), "what the state was, and nothing new")
	l.acks(3, "b", "c")
	require.EqualValues(t, 4, l.core.Committed())
}

// The detector calls all nodes alive. An application without a detector wants no view to change.
func TestNodeThatNeverAnswersIsReplaced(t *testing.T) {
	for _, watched := range []bool{false, true} {
		primary, backup := newLab(t, "a", Config{}), newLab(t, "b", Config{})
		for _, l := range []*lab{primary, backup} {
			require.NoError(t, l.core.Adopt(l.now, trio))
			if watched {
				l.core.Liveness(l.now, "c", coterie.Alive)
			}
			for range 15 {
				l.tick()
				l.acks(0, "b")
			}
		}
		require.Equal(t, watched, primary.core.asked.isLearner("c"))
		require.Equal(t, watched, backup.core.cand != nil)
	}
}

// The detector of a deaf node calls all nodes dead, but the node still reaches the master.
func TestDeposedPrimaryThatHearsNobodyWaits(t *testing.T) {
	l := newLab(t, "a", Config{})
	require.NoError(t, l.core.Adopt(l.now, trio))
	l.core.Liveness(l.now, "b", coterie.Dead)
	l.core.Liveness(l.now, "c", coterie.Dead)
	require.NoError(t, l.core.Adopt(l.now, View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"a", "c"}}))
	deposed := l.now
	for l.core.cand == nil {
		l.tick()
	}
	require.Greater(t, l.now.Sub(deposed), 7*time.Second, "its successor removes it after 5 s")
}
