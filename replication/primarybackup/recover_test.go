package primarybackup

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

var (
	duo            = View{Epoch: 1, Primary: "a", Backups: []coterie.NodeID{"b"}}
	duoWithLearner = View{Epoch: 1, Primary: "a", Backups: []coterie.NodeID{"b"}, Learners: []coterie.NodeID{"c"}}
)

// powerCut copies the disk of the primary, commits a write, and stops all nodes. It restarts the primary on the copy,
// and reports some nodes as dead. It returns the stopped nodes, and the index of the write.
func powerCut(t *testing.T, v View, dead ...coterie.NodeID) (b *bench, stopped map[coterie.NodeID]*lab, written uint64) {
	b = newBench(t, v, 0, v.members()...)
	a := b.labs["a"]
	copied := slices.Clone(a.disk)
	require.True(t, b.write())
	written = a.core.committed
	stopped, b.labs = b.labs, map[coterie.NodeID]*lab{"a": a}
	a.disk = copied
	a.boot()
	a.core.silence.watched = true
	for _, id := range dead {
		a.core.Liveness(a.now, id, coterie.Dead)
	}
	b.beats(200)
	return b, stopped, written
}

// resume restarts a stopped node.
func (b *bench) resume(l *lab) {
	b.labs[l.id], l.now = l, b.labs["a"].now
	l.boot()
}

// The detector never corrects its opinion, and the primary still leads within one heartbeat.
func TestPrimaryOnAnOldCopyWaitsForADeadBackup(t *testing.T) {
	for name, test := range map[string]struct {
		view    View
		dead    []coterie.NodeID
		returns coterie.NodeID
	}{
		"one backup":        {duo, duo.Backups, "b"},
		"first of two":      {trio, trio.Backups, "b"},
		"second of two":     {trio, trio.Backups, "c"},
		"SemiSync":          {semiTrio, semiTrio.Backups, "c"},
		"dead learner":      {duoWithLearner, []coterie.NodeID{"b", "c"}, "b"},
		"forgotten learner": {duoWithLearner, duo.Backups, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			b, stopped, written := powerCut(t, test.view, test.dead...)
			a := b.labs["a"]
			b.resume(stopped[test.returns])
			b.beats(1)
			require.True(t, a.core.Leading())
			require.Greater(t, a.core.log.last(), written)
			require.Equal(t, []byte("x"), a.core.log.at(written).Command)
		})
	}
}

// The primary has the backup's handshake already, so only its repeated question can find the backup.
func TestWaitingPrimaryAsksEachBackupWithEachHeartbeat(t *testing.T) {
	b, _, _ := powerCut(t, trio, "b", "c")
	a := b.labs["a"]
	a.core.Tick(a.now.Add(a.core.cfg.Heartbeat))
	r := a.ready()
	for _, id := range trio.Backups {
		require.True(t, slices.ContainsFunc(sent(t, r, id), func(m message) bool { return m.kind == kindAsk }))
	}
}

// grace is the number of heartbeats within which a live backup may answer, with the default Config.
const grace = graceWaits * 5

func TestBackupThatIsCalledAliveDelaysThePrimaryOnlyBriefly(t *testing.T) {
	next := duoWithLearner
	next.Epoch = 2
	for name, goOn := range map[string]func(b *bench, learner *lab){
		"a learner returns": (*bench).resume,
		"a learner returns in a new view": func(b *bench, learner *lab) {
			require.NoError(b.t, b.labs["a"].core.Adopt(b.labs["a"].now, next))
			b.resume(learner)
		},
		"Install with a master": func(b *bench, _ *lab) {
			b.labs["a"].core.cfg.Manual = false
			require.NoError(b.t, b.labs["a"].core.Install(b.labs["a"].now, next))
		},
	} {
		for _, answers := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", the backup answers: ", answers), func(t *testing.T) {
				b, stopped, written := powerCut(t, duoWithLearner, "b")
				a := b.labs["a"]
				a.core.Liveness(a.now, "b", coterie.Alive)
				b.beats(200)
				goOn(b, stopped["c"])
				b.beats(grace - 3)
				require.False(t, a.core.Leading())
				if answers {
					b.resume(stopped["b"])
				}
				b.beats(5)
				require.True(t, a.core.Leading())
				require.Equal(t, answers, a.core.log.last() > written && string(a.core.log.at(written).Command) == "x")
				require.Equal(t, !answers, a.core.silent("b"), "the wait counts as the backup's silence")
			})
		}
	}
}

// The backup may only be slow, or the operator may have made a mistake.
func TestInstallEndsNoWaitForALiveBackupNorIfItFails(t *testing.T) {
	next, invalid := duoWithLearner, View{Epoch: 2, Primary: "a", Backups: []coterie.NodeID{"c"}}
	next.Epoch = 2
	for name, test := range map[string]struct {
		view   View
		manual bool
		dead   []coterie.NodeID
		fails  bool
	}{
		"live backup":                {next, true, nil, false},
		"live backup, with a master": {next, false, nil, true},
		"invalid view":               {invalid, true, duo.Backups, true},
	} {
		b, _, _ := powerCut(t, duo, test.dead...)
		a := b.labs["a"]
		a.core.cfg.Manual = test.manual
		require.Equal(t, test.fails, a.core.Install(a.now, test.view) != nil, name)
		b.beats(10 * grace)
		require.False(t, a.core.Leading(), name)
	}
}

func TestStrandedPrimarySaysWhatIsWrongWithAView(t *testing.T) {
	b, _, _ := powerCut(t, semiTrio, semiTrio.Backups...)
	a, alone := b.labs["a"], semiTrio
	alone.Epoch, alone.Backups = 2, nil
	a.core.cfg.Manual = false
	require.ErrorContains(t, a.core.Install(a.now, alone), "View.Acks")
	require.ErrorIs(t, a.core.Install(a.now, duo), ErrOldView)
	require.NoError(t, a.core.Install(a.now, semiTrio), "its own view")
	require.True(t, a.core.isStranded())
}

func TestPromotedBackupWaitsOnlyUntilItHasCaughtUp(t *testing.T) {
	for _, caughtUp := range []bool{true, false} {
		b := newBench(t, duo, 0, "a", "b")
		require.True(t, b.write())
		l := b.labs["b"]
		l.boot()
		if caughtUp {
			b.beats(2)
		}
		l.core.Liveness(l.now, "a", coterie.Dead)
		require.NoError(t, l.core.Install(l.now, View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"a"}}))
		require.Equal(t, caughtUp, l.core.Leading())
	}
}

// Both backups get the same question. The primary takes newer entries from b before the response of c arrives.
func TestLateResponseReplacesNoNewerEntry(t *testing.T) {
	b, _, _ := powerCut(t, semiTrio, "b", "c")
	a := b.labs["a"].core
	last, old := a.Last()
	newer := Term{Epoch: 1, Start: old.Start + 1}
	respond := func(from coterie.NodeID, index uint64, at Term, entries ...Entry) {
		require.NoError(t, a.onReturn(from, &message{kind: kindReturn, term: newer, round: 1, index: index, at: at, entries: entries}))
	}
	a.Liveness(a.now, "c", coterie.Alive)
	respond("b", last, old, Entry{Term: newer})
	respond("b", last+1, newer)
	require.True(t, a.asks("c"))
	respond("c", last, old, Entry{Term: old})
	require.Equal(t, newer, a.log.lastTerm())
}

func TestPrimaryThatCanGoOnDoesNotWait(t *testing.T) {
	mayBeAlone := duo
	mayBeAlone.MinBackups = -1
	async := duo
	async.Mode = Async
	for name, v := range map[string]View{"MinBackups -1": mayBeAlone, "lone node": {Epoch: 1, Primary: "a"}, "Async": async} {
		b, _, _ := powerCut(t, v, v.Backups...)
		require.True(t, b.labs["a"].core.Leading(), name)
	}
	t.Run("a learner returns", func(t *testing.T) {
		b, stopped, _ := powerCut(t, duoWithLearner, "b")
		b.resume(stopped["c"])
		b.beats(2)
		require.True(t, b.labs["a"].core.Leading())
	})
	t.Run("the backup returns wiped", func(t *testing.T) {
		b, _, _ := powerCut(t, duo, "b")
		b.wipe("b")
		b.beats(2)
		require.True(t, b.labs["a"].core.Leading())
	})
}

func TestInstallEndsTheWaitForDeadBackups(t *testing.T) {
	withLearner := duoWithLearner
	withLearner.Epoch = 2
	for _, manual := range []bool{true, false} {
		for _, next := range []View{{Epoch: 2, Primary: "a"}, withLearner} {
			b, _, _ := powerCut(t, duo, "b")
			a := b.labs["a"]
			a.core.cfg.Manual = manual
			_ = a.core.Install(a.now, duo) // with a master it is rejected
			require.False(t, a.core.Leading(), "the current view is no decision")

			require.NoError(t, a.core.Install(a.now, next))
			b.beats(5)
			if !manual {
				require.Equal(t, next, a.core.asked)
				require.NoError(t, a.core.Adopt(a.now, next))
			}
			require.Equal(t, next, a.core.View())
			require.True(t, a.core.Leading())
		}
	}
}

// A crash right after the join must not bring the entries back, nor the term of a snapshot.
func TestDisownedLogStaysDisowned(t *testing.T) {
	async := duo
	async.Mode = Async
	b := newBench(t, async, 0, "a")
	require.True(t, b.write())
	a := b.labs["a"]
	a.core.Applied(a.now, 1)
	a.core.Compact(a.now, Meta{Name: "s", Index: 1, Term: a.core.term})
	a.core.disownLog()
	a.ready()
	a.core = mustCore(t, "a", a.cfg)
	for _, record := range a.disk {
		require.NoError(t, a.core.Replay(record))
	}
	require.False(t, a.core.journal.torn)
	require.EqualValues(t, 2, a.core.log.last())
	require.Zero(t, a.core.log.startTerm)
	require.Zero(t, a.core.log.lastTerm())
}
