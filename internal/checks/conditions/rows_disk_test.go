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

func TestRow04LostDisk(t *testing.T)       { runRow(t, diskRow, true) }
func TestRow05WrongDirectory(t *testing.T) { runRow(t, directoryRow, true) }
func TestRow12Full(t *testing.T)           { runRow(t, fullRow, true) }

var diskRow = row{
	4, "A lost disk", named,
	"One node returns with an empty disk, a previous disk or an older copy, also while a listed member never starts. " +
		"A reachable peer has met a later start of the node.",
	"No acknowledged write is lost, and no decision splits. The node works, or returns the error of a lost disk. " +
		"With eventual reads, a node that reports its loss may have had the only copy of its last writes.",
	always(
		stale{empty: true}.scenario("empty"),
		stale{empty: true, writer: true, halfway: true}.scenario("empty writer"),
		stale{empty: true, halfway: true}.scenario("empty halfway"),
		stale{}.scenario("older"),
		stale{writer: true}.scenario("older writer"),
		stale{running: true}.scenario("copied while running"),
		stale{previous: true}.scenario("former"),
		stale{lostHandshake: true}.scenario("lost handshake"),
		stale{peerRestarts: true}.scenario("peer restarts"),
		scenario{"member never starts", peers | journal, (*group).wipeBesideAnAbsentMember},
	),
}

// stale describes a scenario with three roles. A writer and a helper acknowledge writes that a witness misses. Both
// crash, and the victim among them returns first, on the wrong disk. The witness has met a later start of the victim.
type stale struct {
	empty         bool // the victim returns with no data; default an older copy
	running       bool // the copy is a snapshot of the volume, and the victim takes writes after it
	unmet         bool // the victim has not started again since that copy, so no peer can know better
	previous      bool // the victim has run on a new disk since the copy
	writer        bool // the victim is the writer; default the helper
	halfway       bool // the witness is cut off in the middle of writes
	lostHandshake bool // the victim does not hear the witness for 4 s after its return
	peerRestarts  bool // the witness restarts before the victim returns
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
	if s.lostHandshake {
		g.drop(witness, victim)
		time.AfterFunc(4*time.Second, g.heal)
	}
	g.directories[victim] = wrong
	g.mayReject(victim, lostDisk)
	for i := range 2 {
		g.offer(fmt.Sprint("beside", i))
		g.inspect(g.up()...)
		time.Sleep(4 * time.Second)
	}
	g.start(partner)
	time.Sleep(settle)
	g.judgeVictim(victim, cutAt)
}

// wipeBesideAnAbsentMember wipes the writer while one member has never run. That member starts only afterwards, and knows no better.
func (g *group) wipeBesideAnAbsentMember() {
	last := len(g.ids) - 1
	present, absent := g.ids[:last], g.ids[last]
	g.start(present...)
	if retry(maxWait, func() error { return g.put(present[0], "first", tiny) }) != nil {
		g.start(absent) // the package needs all its members
		return
	}
	g.progress(maxWait, "before", present...)
	time.Sleep(settle)
	g.begun.Store(true)

	roles := g.roles()
	victim, witness := roles[0], roles[1]
	// If only the writer sends a write, the absent member can get none of the victim's writes.
	cutAt := pick(g.has&direct == 0, g.history.now())
	g.cutHalfway(victim, witness)
	g.kill(victim)
	g.heal()
	intact := g.directories[victim]
	g.directories[victim] = emptyDirectory()
	g.mayReject(victim, lostDisk)
	time.Sleep(2 * settle)

	g.kill(witness)
	g.start(absent)
	for i := range 2 {
		g.offer(fmt.Sprint("beside", i))
		g.inspect(g.up()...)
		time.Sleep(4 * time.Second)
	}
	g.start(witness)
	time.Sleep(settle)
	// Raft and Paxos cannot tell the new member from a second lost disk, so they stop. The intact disk must end that.
	if g.stopped(victim) == nil && retry(maxWait, func() error { return g.put(witness, "after", tiny) }) != nil {
		g.inspect(g.up()...)
		g.kill(victim, absent)
		g.directories[victim] = intact
		g.directories[absent] = emptyDirectory() // it has met only the wiped disk, and would accuse the intact one
		g.start(victim, absent)
	}
	g.judgeVictim(victim, cutAt)
}

// judgeVictim lets the victim reject. A package with eventual reads acknowledges a write before other nodes have it. So a victim that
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

// prepare returns the directory with which the victim will return. It reports false if a new disk was rejected.
func (s stale) prepare(g *group, victim id) (wrong directory, ok bool) {
	if s.empty {
		return emptyDirectory(), true
	}
	wrong = g.process(victim).disk.copy()
	if s.running {
		g.progress(maxWait, "copied", victim)
	}
	if s.unmet {
		return wrong, true
	}
	g.kill(victim)
	if s.previous {
		delete(g.directories, victim)
		time.Sleep(settle)
		g.mayReject(victim, lostDisk)
		ok = retry(15*time.Second, func() error { return g.put(victim, "new-disk", tiny) }) == nil
	} else {
		g.start(victim)
		g.progress(maxWait, "later", victim)
		ok = true
	}
	time.Sleep(2 * settle)
	return wrong, ok
}

var directoryRow = row{
	5, "The wrong directory", named | small,
	"A node gets the directory of another node, group or state machine, or snapshots without their journal.",
	"The node rejects the directory, and leaves it unchanged. A directory of another group may record the start, but keeps its data and gives none away.",
	always(
		scenario{"other node", peers | journal, func(g *group) {
			ids := g.begin()
			g.kill(ids...)
			g.rejectsDirectory(ids[1], g.directories[ids[0]])
		}},
		scenario{"other group", peers | journal, (*group).directoryOfOtherGroup},
		scenario{"other machine", kinds, func(g *group) {
			g.kill(g.begin()...)
			g.otherMachine = true
			g.rejects(g.ids...)
			g.otherMachine = false
			g.start(g.ids...)
		}},
		scenario{"no journal", snapshots, func(g *group) {
			g.tuning |= small
			n := g.begin()[0]
			g.fillState(n)
			g.kill(g.ids...)
			f := g.directories[n]
			f.records = nil
			g.rejectsDirectory(n, f)
		}},
	),
}

// rejectsDirectory tries a directory at one node of a stopped group. Then all nodes start on their own directories.
func (g *group) rejectsDirectory(n id, wrong directory) {
	own := g.directories[n]
	g.directories[n] = wrong
	g.rejects(n)
	g.directories[n] = own
	g.start(g.ids...)
}

// rejects demands that the nodes do not start, or stop by themselves, and leave their directories as they are.
func (g *group) rejects(ids ...id) {
	before := map[id]directory{}
	for _, n := range ids {
		before[n] = g.directories[n]
		g.try(n)
	}
	time.Sleep(2 * settle)
	for _, n := range ids {
		if g.stopped(n) == nil {
			fail("%s runs on the directory", n)
		}
		if g.kill(n); !g.directories[n].equal(before[n]) {
			fail("%s rejects, but has changed the directory", n)
		}
	}
}

// directoryOfOtherGroup lends a directory to another group. A node learns of that only from its peers, so it may record its start.
func (g *group) directoryOfOtherGroup() {
	other := g.trial.newGroup(g.adapter, "theirs")
	other.begin()
	n := g.begin()[1]
	other.kill(other.ids...)
	g.kill(n)
	own := g.directories[n]
	g.directories[n] = other.directories[n]
	g.clearLog()
	g.try(n)
	time.Sleep(settle)
	err := g.offer("beside")
	time.Sleep(settle)
	if g.rejected[n] == nil && !otherGroup.MatchString(fmt.Sprint(err, g.stopped(n))) && g.warnings(otherGroup) == 0 {
		fail("%s runs on the directory, and no node names the other group", n)
	}
	g.kill(n)
	other.directories[n], g.directories[n] = g.directories[n], own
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
		g.begin()
		g.fillDisks()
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
