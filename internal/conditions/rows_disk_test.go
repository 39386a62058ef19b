package conditions

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"
)

func TestRow04LostDisk(t *testing.T)      { runRow(t, diskRow, true) }
func TestRow05WrongFolder(t *testing.T)   { runRow(t, folderRow, true) }
func TestRow07OtherSettings(t *testing.T) { runRow(t, settingsRow, true) }
func TestRow12Full(t *testing.T)          { runRow(t, fullRow, true) }

var lostDisk = regexp.MustCompile(`(?i)disk|folder|journal|older|outdated`)

var diskRow = row{
	4, "one node returns with an empty disk, an older copy or a former disk; also after a lost greeting, or a restart of the peer that knew better",
	"no acknowledged write is lost and no decision splits; a node that had the only copy of a write stops, and names its disk",
	always(
		stale{empty: true}.scenario("empty"),
		stale{empty: true, writer: true, halfway: true}.scenario("empty writer"),
		stale{empty: true, halfway: true}.scenario("empty halfway"),
		stale{}.scenario("older"),
		stale{writer: true}.scenario("older writer"),
		stale{former: true}.scenario("former"),
		stale{lostGreeting: true}.scenario("lost greeting"),
		stale{peerRestarts: true}.scenario("peer restarts"),
	),
}

// stale describes a scenario with three roles. A writer and a helper acknowledge writes that a witness misses. Both
// crash, and the victim among them returns first, on the wrong disk. The witness has met a later start of the victim.
type stale struct {
	empty        bool // the victim returns with no data; default an older copy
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
		g.intactOrRefused(lostDisk)
		return
	}
	rest := without(g.roles(), victim)
	partner, witness := rest[0], rest[1]
	writer, helper := partner, victim
	if s.writer {
		writer, helper = victim, partner
	}
	everywhere := g.acknowledged()
	if s.halfway {
		g.cutHalfway(writer, witness)
	} else {
		g.isolate(witness)
	}
	// A package that needs all its nodes takes no write here. Row 2 judges that.
	for _, n := range []id{writer, helper} {
		retry(15*time.Second, func() error { return g.put(n, "missed-"+string(n), tiny) })
	}
	time.Sleep(500 * time.Millisecond)
	g.kill(victim, partner)
	if s.peerRestarts {
		g.restart(witness)
	}
	g.heal()
	g.clearLog()
	if s.lostGreeting {
		g.drop(witness, victim)
		time.AfterFunc(4*time.Second, g.heal)
	}
	g.folders[victim] = wrong
	g.mayRefuse(victim, lostDisk)
	keys := g.acknowledged()
	for i := range 2 {
		g.offer(fmt.Sprint("beside", i), tiny)
		each(g.up(), func(n id) error { return g.shows(n, keys...) })
		time.Sleep(4 * time.Second)
	}
	g.mayRefuse(partner, lostDisk)
	time.Sleep(settle)
	g.offer("after", tiny)
	g.excuse(victim, without(g.acknowledged(), everywhere...))
	g.intactOrRefused(lostDisk)
}

// excuse gives up the writes that only the victim could have passed on, if the victim has stopped and reports its loss. Such writes
// exist only in packages that acknowledge a write before other nodes have it.
func (g *group) excuse(victim id, keys []string) {
	if g.has&eventual == 0 || !g.reports(victim, nil, lostDisk) {
		return
	}
	if g.has&direct == 0 {
		for _, n := range without(g.up(), victim) {
			found, _ := g.among(n, keys)
			keys = without(keys, found...)
		}
	}
	g.locked(func() {
		g.acked = slices.DeleteFunc(g.acked, func(key string) bool { return g.writers[key] == victim && slices.Contains(keys, key) })
	})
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
	g.kill(victim)
	wrong = g.folders[victim]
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

// mayRefuse starts a node. If the start fails, its error must name the cause.
func (g *group) mayRefuse(n id, cause *regexp.Regexp) {
	if err := g.try(n); err != nil && !cause.MatchString(err.Error()) {
		fail("%s does not start, and the error names no cause: %v", n, err)
	} else if err != nil {
		fmt.Fprintln(g, err) // the operator reads it, as a line of the log
	}
}

var folderRow = row{
	5, "the folder of another node, group or state machine; snapshots without their journal",
	"the node refuses, and the folder is unchanged; a folder of another group keeps its data and gives none away",
	always(
		scenario{"other node", peers | journal, func(g *group) {
			ids := g.begin()
			g.kill(ids...)
			g.folders[ids[1]] = g.folders[ids[0]]
			g.refuses(ids[1])
		}},
		scenario{"other group", peers | journal, (*group).folderOfOtherGroup},
		scenario{"other machine", kinds, func(g *group) {
			g.kill(g.begin()...)
			g.otherMachine = true
			g.refuses(g.ids...)
		}},
		scenario{"no journal", snapshots, func(g *group) {
			g.small = true
			n := g.begin()[0]
			g.fillState(n)
			g.kill(g.ids...)
			f := g.folders[n]
			f.records = nil
			g.folders[n] = f
			g.refuses(n)
		}},
	),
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
		if g.refused[n] == nil && !g.reports(n, nil, anyLine) {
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
	refused := g.try(n) != nil
	time.Sleep(settle)
	err := g.offer("beside", tiny)
	time.Sleep(settle)
	if !refused && !g.reports(n, err, otherGroup) && g.warnings(otherGroup) == 0 {
		fail("%s runs on the folder, and no node names the other group", n)
	}
	g.kill(n)
	other.folders[n], g.folders[n] = g.folders[n], own
	g.start(n)
	other.start(other.ids...)
	g.intact(g.ids...)
	other.intact(other.ids...)
	g.lacks(other.acknowledged()...)
	other.lacks(g.acknowledged()...)
}

var otherSetting = regexp.MustCompile(`(?i)setting|differ|Config\.|members|other (peers|acceptors|order|method)|refused|is full|overloaded`)

var settingsRow = row{
	7, "settings or limits differ between nodes, or change at a restart", "each node shows all acknowledged writes, or refuses",
	func(a *adapter) (all []scenario) {
		for _, name := range a.settings {
			all = append(all, scenario{"one " + name, peers, func(g *group) { g.oneDiffers(name) }})
			if name != alone { // nodes that all are alone are no group
				all = append(all, scenario{"all " + name, journal, func(g *group) { g.allChange(name) }})
			}
		}
		return all
	},
}

// A store with the setting "MaxBytes" takes fewer than six values of this size.
const (
	smallStore = 16 << 10
	storeValue = 3 << 10
)

// oneDiffers restarts a follower with another setting. The follower then works with the others, alone, and without the leader.
func (g *group) oneDiffers(setting string) {
	ids := g.begin()
	leader, odd := ids[0], ids[1]
	g.kill(odd)
	g.setting = setting
	g.mayRefuse(odd, otherSetting)
	time.Sleep(settle)
	for i := range 8 {
		if g.put(leader, fmt.Sprint("large", i), make([]byte, storeValue)) != nil {
			break
		}
	}
	g.isolate(odd)
	time.Sleep(settle)
	g.put(odd, "alone", tiny)
	keys := g.acknowledged()
	each(without(ids, odd), func(n id) error { return g.shows(n, keys...) })
	g.heal()
	time.Sleep(settle)
	g.intactOrRefused(otherSetting)
	if g.has&machine != 0 { // only a new leader shows the state of a node that passes its reads on
		g.kill(leader)
		time.Sleep(10 * time.Second)
		each(g.up(), func(n id) error { return g.shows(n, keys...) })
	}
}

func (g *group) allChange(setting string) {
	g.begin()
	g.load(8, storeValue, numbered("large"))
	time.Sleep(settle)
	g.kill(g.ids...)
	g.setting = setting
	for _, n := range g.ids {
		g.mayRefuse(n, otherSetting)
	}
	g.intactOrRefused(otherSetting)
}

var (
	fullDisk  = regexp.MustCompile(`no space left`)
	fullStore = regexp.MustCompile(`is full|overloaded`)
)

var fullRow = row{
	12, "the store or the disk is full", "an error names the cause; with room again the group works, and has lost nothing",
	always(scenario{"disk", journal, func(g *group) {
		for _, n := range g.begin() {
			g.process(n).disk.fill()
		}
		err := g.offer("full", tiny)
		named := slices.ContainsFunc(g.ids, func(n id) bool { return g.reports(n, err, fullDisk) })
		if err != nil && !named {
			fail("writes fail, and no error names the full disk: %v", err)
		}
		g.restart(g.ids...)
		g.progress(patience, "room", g.ids...)
		g.intact(g.ids...)
	}}, scenario{"store", bounded, func(g *group) {
		g.setting = "MaxBytes"
		n, value := g.begin()[0], make([]byte, storeValue)
		var err error
		for i := 0; i < 8 && err == nil; i++ {
			err = g.put(n, fmt.Sprint("large", i), value)
		}
		if err == nil || errors.Is(err, context.DeadlineExceeded) || !fullStore.MatchString(err.Error()) {
			fail("a write beyond the limit returns: %v", err)
		}
		g.intact(g.ids...)
		if err := g.ask(n, func(ctx context.Context, at *node) error { return at.remove(ctx, "large0") }); err != nil {
			fail("a full store cannot delete: %v", err)
		}
		if err := g.put(n, "room", value); err != nil {
			fail("deleting has made no room: %v", err)
		}
	}}),
}
