package conditions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"
)

func TestRow04LostDisk(t *testing.T)    { runRow(t, diskRow, true) }
func TestRow05WrongFolder(t *testing.T) { runRow(t, folderRow, true) }
func TestRow12Full(t *testing.T)        { runRow(t, fullRow, true) }

var diskRow = row{
	4, "A lost disk", named,
	"One node returns with an empty disk, a former disk or an older copy. A reachable peer has met a later start of the node.",
	"No acknowledged write is lost, and no decision splits. The node works, or returns the error of a lost disk. " +
		"With eventual reads, a node that reports its loss may have had the only copy of its last writes.",
	always(
		stale{empty: true}.scenario("empty"),
		stale{empty: true, writer: true, halfway: true}.scenario("empty writer"),
		stale{empty: true, halfway: true}.scenario("empty halfway"),
		stale{}.scenario("older"),
		stale{writer: true}.scenario("older writer"),
		stale{running: true}.scenario("copied while running"),
		stale{former: true}.scenario("former"),
		stale{lostGreeting: true}.scenario("lost greeting"),
		stale{peerRestarts: true}.scenario("peer restarts"),
	),
}

// stale describes a scenario with three roles. A writer and a helper acknowledge writes that a witness misses. Both
// crash, and the victim among them returns first, on the wrong disk. The witness has met a later start of the victim.
type stale struct {
	empty        bool // the victim returns with no data; default an older copy
	running      bool // the copy is a snapshot of the volume, and the victim takes writes after it
	unmet        bool // the victim has not started again since that copy, so no peer can know better
	former       bool // the victim has run on a new disk since the copy
	writer       bool // the victim is the writer; default the helper
	halfway      bool // the witness is cut off in the middle of writes
	lostGreeting bool // the victim does not hear the witness for 4 s after its return
	peerRestarts bool // the witness restarts before the victim returns
}

func (s stale) scenario(name string) scenario { return scenario{name, peers | journal, s.run} }

func (s stale) run(g *group) {
	ids := g.begin()
	victim := ids[1]
	if s.writer {
		victim = ids[0]
	}
	wrong, ok := s.prepare(g, victim)
	if !ok {
		g.judgeVictim(victim, g.history.now())
		return
	}
	rest := without(g.roles(), victim)
	partner, witness := rest[0], rest[1]
	writer, helper := partner, victim
	if s.writer {
		writer, helper = victim, partner
	}
	cutAt := g.history.now()
	if s.halfway {
		g.cutHalfway(writer, witness)
	} else {
		g.isolate(witness)
	}
	// A package that needs all its nodes takes no write here. Row 2 judges that.
	for _, n := range []id{writer, helper} {
		g.revise(15*time.Second, n)
	}
	time.Sleep(500 * time.Millisecond)
	g.kill(victim, partner)
	if s.peerRestarts {
		g.restart(witness)
	}
	g.heal()
	if s.lostGreeting {
		g.drop(witness, victim)
		time.AfterFunc(4*time.Second, g.heal)
	}
	g.folders[victim] = wrong
	g.mayRefuse(victim, lostDisk)
	for i := range 2 {
		g.offer(fmt.Sprint("beside", i))
		g.inspect(g.up()...)
		time.Sleep(4 * time.Second)
	}
	g.start(partner)
	time.Sleep(settle)
	g.judgeVictim(victim, cutAt)
}

// judgeVictim lets the victim refuse. A package with eventual reads acknowledges a write before other nodes have it. So a victim that
// reports its loss may have had the only copy of its own writes since a time.
func (g *group) judgeVictim(victim id, since time.Duration) {
	if g.excuse(victim, lostDisk) && g.has&eventual != 0 {
		g.history.forgive(func(w *recordedWrite) bool { return w.at == victim && w.Call > since })
	}
}

// cutHalfway begins a write after each message delay, and then cuts a node off. So it misses each write from another step on.
func (g *group) cutHalfway(writer, witness id) {
	var writes sync.WaitGroup
	for i := range 6 {
		time.Sleep(g.delay)
		writes.Go(func() { g.put(writer, fmt.Sprint("halfway", i), tiny) })
	}
	time.Sleep(g.delay / 2)
	g.isolate(witness)
	writes.Wait()
}

// prepare returns the folder with which the victim will return. It reports false if a new disk was refused.
func (s stale) prepare(g *group, victim id) (wrong folder, ok bool) {
	if s.empty {
		return emptyFolder(), true
	}
	wrong = g.process(victim).disk.copy()
	if s.running {
		g.progress(patience, "copied", victim)
	}
	if s.unmet {
		return wrong, true
	}
	g.kill(victim)
	if s.former {
		delete(g.folders, victim)
		time.Sleep(settle)
		g.mayRefuse(victim, lostDisk)
		ok = retry(15*time.Second, func() error { return g.put(victim, "new-disk", tiny) }) == nil
	} else {
		g.start(victim)
		g.progress(patience, "later", victim)
		ok = true
	}
	time.Sleep(2 * settle)
	return wrong, ok
}

var folderRow = row{
	5, "The wrong folder", named | small,
	"A node gets the folder of another node, group or state machine, or snapshots without their journal.",
	"The node refuses, and the folder is unchanged. A folder of another group may record the start, but keeps its data and gives none away.",
	always(
		scenario{"other node", peers | journal, func(g *group) {
			ids := g.begin()
			g.kill(ids...)
			g.refusesFolder(ids[1], g.folders[ids[0]])
		}},
		scenario{"other group", peers | journal, (*group).folderOfOtherGroup},
		scenario{"other machine", kinds, func(g *group) {
			g.kill(g.begin()...)
			g.otherMachine = true
			g.refuses(g.ids...)
			g.otherMachine = false
			g.start(g.ids...)
		}},
		scenario{"no journal", snapshots, func(g *group) {
			g.tuning |= small
			n := g.begin()[0]
			g.fillState(n)
			g.kill(g.ids...)
			f := g.folders[n]
			f.records = nil
			g.refusesFolder(n, f)
		}},
	),
}

// refusesFolder tries a folder at one node of a stopped group. Then all nodes start on their own folders.
func (g *group) refusesFolder(n id, wrong folder) {
	own := g.folders[n]
	g.folders[n] = wrong
	g.refuses(n)
	g.folders[n] = own
	g.start(g.ids...)
}

// refuses demands that the nodes do not start, or stop by themselves, and leave their folders as they are.
func (g *group) refuses(ids ...id) {
	before := map[id]folder{}
	for _, n := range ids {
		before[n] = g.folders[n]
		g.try(n)
	}
	time.Sleep(2 * settle)
	for _, n := range ids {
		if g.stopped(n) == nil {
			fail("%s runs on the folder", n)
		}
		if g.kill(n); !g.folders[n].equal(before[n]) {
			fail("%s refuses, but has changed the folder", n)
		}
	}
}

// folderOfOtherGroup lends a folder to another group. A node learns of that only from its peers, so it may record its start.
func (g *group) folderOfOtherGroup() {
	other := g.trial.newGroup(g.adapter, "theirs")
	other.begin()
	n := g.begin()[1]
	other.kill(other.ids...)
	g.kill(n)
	own := g.folders[n]
	g.folders[n] = other.folders[n]
	g.clearLog()
	g.try(n)
	time.Sleep(settle)
	err := g.offer("beside")
	time.Sleep(settle)
	if g.refused[n] == nil && !otherGroup.MatchString(fmt.Sprint(err, g.stopped(n))) && g.warnings(otherGroup) == 0 {
		fail("%s runs on the folder, and no node names the other group", n)
	}
	g.kill(n)
	other.folders[n], g.folders[n] = g.folders[n], own
	g.start(n)
	other.start(other.ids...)
	g.intact(g.ids...)
	other.conclude()
	g.lacks(other)
	other.lacks(g)
}

var fullRow = row{
	12, "A full disk or store", 0,
	"The disks are full, or the store has reached `MaxBytes`.",
	"An error names the cause. Deleting makes room in a store. After a full disk, make room and restart the nodes.",
	always(scenario{"disk", journal, func(g *group) {
		for _, n := range g.begin() {
			g.process(n).disk.fill()
		}
		err := g.offer("full")
		named := slices.ContainsFunc(g.ids, func(n id) bool { return fullDisk(errors.Join(err, g.stopped(n))) })
		if err != nil && !named {
			fail("writes fail, and no error names the full disk: %v", err)
		}
		g.restart(g.ids...)
	}}, scenario{"store", bounded, func(g *group) {
		g.setting = "MaxBytes"
		n := g.begin()[0]
		var err error
		for i := 0; i < 8 && err == nil; i++ {
			err = g.put(n, fmt.Sprint("large", i), storeValue)
		}
		if !fullStore(err) || errors.Is(err, context.DeadlineExceeded) {
			fail("a write beyond the limit returns: %v", err)
		}
		g.intact(g.ids...)
		if err := g.delete(n, "large0"); err != nil {
			fail("a full store cannot delete: %v", err)
		}
		if err := g.put(n, "room", storeValue); err != nil {
			fail("deleting has made no room: %v", err)
		}
		g.delete(n, "room") // for the last clients
	}}),
}
