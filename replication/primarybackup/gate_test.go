package primarybackup

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/wire"
)

// bench connects labs. Its messages take no time.
type bench struct {
	t    *testing.T
	view View
	seed uint64
	labs map[coterie.NodeID]*lab // of the running nodes
}

func newBench(t *testing.T, v View, seed uint64, ids ...coterie.NodeID) *bench {
	b := &bench{t: t, view: v, seed: seed, labs: map[coterie.NodeID]*lab{}}
	for _, id := range ids {
		b.wipe(id)
	}
	b.beats(5)
	return b
}

// wipe starts a node on an empty disk.
func (b *bench) wipe(id coterie.NodeID) *lab {
	b.seed++
	l := &lab{t: b.t, id: id, cfg: Config{Initial: b.view, Manual: true, Seed: b.seed}, now: time0}
	b.labs[id] = l
	l.boot()
	return l
}

// beats lets heartbeats go by, and delivers all messages.
func (b *bench) beats(n int) {
	for range n {
		for _, l := range b.labs {
			l.now = l.now.Add(l.core.cfg.Heartbeat)
			l.core.Tick(l.now)
		}
		for b.deliver() {
		}
	}
}

func (b *bench) deliver() (busy bool) {
	for _, id := range b.view.members() {
		sender := b.labs[id]
		if sender == nil {
			continue
		}
		for _, e := range sender.ready().Send {
			busy = true
			if l := b.labs[e.To]; l != nil {
				require.NoError(b.t, l.core.Step(l.now, id, e.Payload))
			}
		}
	}
	return busy
}

// write reports whether the primary commits a command.
func (b *bench) write() bool {
	l := b.labs["a"]
	l.core.Propose(l.now, 1, 0, []byte("x"))
	b.beats(5)
	return l.core.Leading() && l.core.committed == l.core.log.last()
}

var semiTrio = View{Epoch: 1, Primary: "a", Backups: []coterie.NodeID{"b", "c"}, Mode: SemiSync, Acks: 1}

// The absent backup may be a candidate with a seal that the wiped backup has forgotten.
func TestWipedBackupCountsAfterTheOtherBackupsHaveConfirmed(t *testing.T) {
	b := newBench(t, semiTrio, 0, "a", "b", "c")
	require.True(t, b.write())
	away := b.labs["c"]
	delete(b.labs, "c")
	wiped := b.wipe("b")
	require.False(t, b.write())
	require.Equal(t, b.labs["a"].core.log.last(), wiped.core.log.last(), "it is filled meanwhile")
	b.labs["a"].core.Read(time0, 9)
	b.beats(2)
	require.Len(t, b.labs["a"].core.lead.reads, 1, "it confirms no read")

	wiped.boot()
	require.False(t, b.write(), "a restart is no proof")
	require.ErrorIs(t, wiped.core.Seal(wiped.now, 2), errOutdated)

	b.labs["c"] = away
	b.beats(5)
	delete(b.labs, "c")
	wiped.boot()
	require.True(t, b.write())
	require.NoError(t, wiped.core.Seal(wiped.now, 2))
}

func TestOperatorMayInstallAnOutdatedPrimary(t *testing.T) {
	b := newBench(t, trio, 0, "a", "b", "c")
	a := b.labs["a"]
	copied := slices.Clone(a.disk)
	a.boot()
	b.beats(5)
	require.True(t, b.write())
	written := a.core.committed
	a.disk = copied
	a.boot()
	require.False(t, b.write())
	next := trio
	next.Epoch++
	require.NoError(t, a.core.Install(a.now, next))
	b.beats(10)
	require.True(t, b.write())
	require.Equal(t, []byte("x"), a.core.log.at(written).Command, "it has asked its backups first")
}

// Both groups have the same view, so only the handshake of the other member shows the wrong address.
func TestEmptyNodeBetweenTwoGroupsJoinsNeither(t *testing.T) {
	ours, theirs := newBench(t, trio, 0, "a", "b", "c"), newBench(t, trio, 10, "a", "b", "c")
	primary := ours.labs["a"]
	ours.labs["a"] = theirs.labs["a"]
	wiped := ours.wipe("b")
	ours.beats(30)
	require.Zero(t, wiped.core.identity.directory.Group)
	require.Zero(t, wiped.core.log.last())
	ours.labs["a"] = primary
	ours.beats(30)
	require.True(t, ours.write())
}

// The only peer that the node reaches belongs to another group.
func TestEmptyNodeFollowsOnlyTheViewOfItsMaster(t *testing.T) {
	b := newBench(t, trio, 0, "a", "b", "c")
	delete(b.labs, "c")
	stray := newLab(t, "b", Config{})
	b.labs["b"] = stray
	b.beats(5)
	require.NoError(t, stray.core.Adopt(stray.now, View{Epoch: 1, Primary: "a", Backups: []coterie.NodeID{"b"}}))
	b.beats(30)
	require.Zero(t, stray.core.identity.directory.Group)
	require.Zero(t, stray.core.log.last())
}

// The others choose a new primary, and only then give the group its identity.
func TestPrimaryThatIsCutOffWhileTheGroupFormsLearnsOfItsEnd(t *testing.T) {
	for rounds := range 8 {
		b := newBench(t, trio, 0)
		for _, id := range trio.members() {
			b.wipe(id)
		}
		for range rounds {
			b.deliver()
		}
		deposed := b.labs["a"]
		delete(b.labs, "a")
		require.NoError(t, b.labs["b"].core.Install(time0, View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"c"}}))
		b.beats(30)
		require.NotZero(t, b.labs["b"].core.identity.directory.Group)
		b.labs["a"] = deposed
		if rounds > 0 {
			b.beats(30)
			require.False(t, deposed.core.Leading(), "after %d rounds", rounds)
			continue
		}
		// It has never met the others, so they may be another group.
		for _, e := range deposed.ready().Send {
			require.NoError(t, b.labs[e.To].core.Step(time0, "a", e.Payload))
		}
		for _, e := range b.labs["b"].ready().Send {
			if e.To == "a" {
				require.NoError(t, deposed.core.Step(time0, "b", e.Payload))
			}
		}
		require.Contains(t, fmt.Sprint(deposed.ready().Events), "install its current view")
		require.Equal(t, trio, deposed.core.view)
	}
}

// An empty node that reaches another group tells that group the view of its own master.
func TestViewOfANodeWithoutIdentityIsNotBelieved(t *testing.T) {
	b := newBench(t, trio, 0, "a", "b", "c")
	stranger := newLab(t, "z", Config{})
	require.NoError(t, stranger.core.Adopt(time0, View{Epoch: 5, Primary: "a", Backups: []coterie.NodeID{"z"}}))
	sends := stranger.ready().Send
	for _, e := range sends {
		require.NoError(t, b.labs["a"].core.Step(time0, "z", e.Payload))
	}
	require.Len(t, sends, 2, "its handshake and its view")
	require.Equal(t, trio, b.labs["a"].core.view)
}

// With two values of Config.Group, the master would give out each epoch twice.
func TestNodeOfAnotherGroupOfTheMasterIsRejected(t *testing.T) {
	b := newBench(t, trio, 0, "a", "b", "c")
	for id, l := range b.labs {
		cfg := Config{Master: struct{ Master }{}}
		if id == "c" {
			cfg.Group = "other"
		}
		l.core.identity.settings = sharedSettings(cfg)
		l.core.say()
	}
	b.beats(1)
	require.False(t, b.write())
	require.Equal(t, greeting.Open, b.labs["a"].core.identity.gate.Verdict("b"))
	require.ErrorContains(t, b.labs["a"].core.identity.gate.Refusal("c"), "Config.Group")
}

// The learner is away when the wiped primary starts. With a new identity, the primary would ignore the late verdict.
func TestWipedPrimaryWithoutBackupsYieldsToItsLearner(t *testing.T) {
	b := newBench(t, View{Epoch: 1, Primary: "a", Learners: []coterie.NodeID{"b", "absent"}, MinBackups: -1}, 0, "a", "b")
	require.True(t, b.write())
	learner := b.labs["b"]
	require.NotZero(t, learner.core.identity.directory.Group)
	delete(b.labs, "b")
	wiped := b.wipe("a")
	b.beats(5)
	b.labs["b"] = learner
	b.beats(30)
	require.True(t, wiped.core.identity.outdated)
}

// A primary that is promoted without the entry would generate a second identity.
func TestAsyncGroupGetsItsIdentityWhenAllBackupsHaveIt(t *testing.T) {
	async := trio
	async.Mode = Async
	b := newBench(t, async, 0, "a", "b")
	require.True(t, b.write())
	require.Zero(t, b.labs["a"].core.identity.directory.Group)
	b.wipe("c")
	b.beats(30)
	require.NotZero(t, b.labs["c"].core.identity.directory.Group)
}

func TestJournalWithoutIdentityGetsOne(t *testing.T) {
	b := newBench(t, trio, 0)
	term := Term{1, 3}
	base := message{kind: kindBase, term: term, start: 3, view: trio}
	entry := message{kind: kindAppend, term: term, entries: []Entry{{Term: term, Command: []byte("old")}}}
	for _, id := range trio.members() {
		l := b.wipe(id)
		l.disk = [][]byte{base.encode(), entry.encode()}
		l.boot()
	}
	require.True(t, b.write())
	for _, l := range b.labs {
		l.boot()
		require.NotZero(t, l.core.identity.directory.Group)
		require.Equal(t, "old", string(l.core.log.at(1).Command))
	}
}

func TestRecordAndMessagesOfAnAppendShareTheirBytes(t *testing.T) {
	a := newBench(t, trio, 0, "a", "b", "c").labs["a"]
	a.core.Propose(a.now, 1, 0, []byte("x"))
	r := a.ready()
	receivers := map[coterie.NodeID]bool{}
	for _, e := range r.Send {
		if e.To != "a" {
			receivers[e.To] = true
			require.Same(t, &r.Save[0][0], &e.Payload[greeting.EnvelopeBytes])
		}
	}
	require.Equal(t, trio.Backups, slices.Sorted(maps.Keys(receivers)))
}

func TestFormatsOfTheGateArePinned(t *testing.T) {
	whole := message{kind: kindDiskRestored, group: 7, term: Term{1, 2}, index: 3, disk: 4}
	decoded, err := decode(whole.encode())
	require.NoError(t, err)
	require.Equal(t, whole, decoded)
	text := fmt.Appendf(nil, "%x %v\n", whole.encode(), &whole)

	known := greeting.Directory{Group: 1, Disk: 6, Starts: 1, Incarnations: []greeting.ID{7}}
	r := wire.NewReader(append(known.Append(wire.AppendString([]byte{1}, "b")), 8, 9))
	c := mustCore(t, "a", Config{})
	c.identity.directory = greeting.Directory{Group: 1, Disk: 2, Starts: 3, Incarnations: []greeting.ID{4, 5}}
	c.identity.memory, c.identity.outdated = greeting.ReadMemory(&r), true
	c.saveDirectory()
	full := c.out.Take().Save[0]
	short := append([]byte{formatNamed}, full[1:len(full)-2]...) // without the positions of the proofs
	var again *Core
	for _, record := range [][]byte{short, full} {
		text = fmt.Appendf(text, "%x outdated folder\n", record)
		again = mustCore(t, "a", Config{})
		require.NoError(t, again.Replay(record))
		require.Equal(t, c.identity.directory, again.identity.directory)
		require.Equal(t, known, again.identity.memory.Known("b"))
		require.True(t, again.identity.outdated)
	}
	require.Equal(t, c.identity, again.identity)
	testkit.EqualGolden(t, "gate-3.golden", text)
}
