package conditions

import (
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestRow09LargeState(t *testing.T)      { runRow(t, stateRow, true) }
func TestRow10DamagedSnapshot(t *testing.T) { runRow(t, damageRow, true) }
func TestRow11Silence(t *testing.T)         { runRow(t, silenceRow, false) }

// smallLog is the number of bytes of log that a node keeps with options.small.
const smallLog = 64 << 10

var stateRow = row{
	9, "a state larger than one message and than the kept log; then rows 2 and 4, and the manual's procedure for a lost disk",
	"the newcomer catches up under load within 30 s, also if a message has at most 64 KiB, and then counts",
	always(
		scenario{"late node", state, func(g *group) { g.lateNode(512<<10, 24<<10) }},
		scenario{"short messages", state, func(g *group) { g.lateNode(64<<10, 12<<10) }},
		scenario{"procedure", procedure, (*group).replaceDisk},
	),
}

func (g *group) lateNode(limit, valueSize int) {
	g.small, g.limit = true, limit
	ids := g.begin()
	late := ids[1]
	g.kill(late)
	g.load(24, valueSize, numbered("large"))
	stop := g.busy(ids[0])
	defer stop()
	g.start(late)
	g.catchesUp(late)
	stop()
	time.Sleep(settle)
	g.survives(without(g.roles(), late)[0], patience)
}

// catchesUp demands that the node's own copy gets the acknowledged writes.
func (g *group) catchesUp(n id) {
	holds := g.process(n).node.holds
	if holds == nil {
		g.intact(n)
		return
	}
	keys := g.acknowledged()
	err := retry(patience, func() error {
		synctest.Wait()
		if i := slices.IndexFunc(keys, func(key string) bool { return !holds(key) }); i >= 0 {
			return fmt.Errorf("it lacks %q", keys[i])
		}
		return nil
	})
	if err != nil {
		fail("%s does not catch up within %v: %v", n, patience, err)
	}
}

// replaceDisk follows the manual in a group that tolerates two faults, with one member down. Then the leader crashes.
func (g *group) replaceDisk() {
	g.small = true
	g.resize(max(5, 2*g.size-1)) // a Byzantine group needs seven
	ids := g.begin()
	lost := ids[1]
	for i := range 3 { // the peers come to know counters that the new disk lacks
		g.restart(lost)
		g.progress(patience, fmt.Sprint("restart", i), lost)
	}
	time.Sleep(settle)
	g.kill(ids[4])
	g.load(12, 16<<10, numbered("large"))
	g.kill(lost)
	delete(g.folders, lost)
	stop := g.busy(ids[0])
	defer stop()
	if g.replace == nil {
		g.start(lost)
	} else if err := g.replace(g, lost); err != nil {
		fail("the procedure fails: %v", err)
	}
	time.Sleep(10 * time.Second)
	stop()
	g.progress(patience, "replaced", g.up()...)
	g.survives(without(g.roles(), lost)[0], patience)
}

// fillState writes until a node has a snapshot, and the log no longer reaches back to the start.
func (g *group) fillState(n id) {
	g.load(24, 16<<10, numbered("large"))
	time.Sleep(settle)
	if len(g.process(n).disk.copy().snapshots) == 0 {
		g.trial.t.Errorf("%s has no snapshot: the adapter must heed options.small", n)
	}
}

var badSnapshot = regexp.MustCompile(`(?i)snapshot`)

var damageRow = row{
	10, "the sender's snapshot is damaged or gone", "a line of the log names the snapshot, and the newcomer catches up within 30 s",
	always(
		spoiled("damaged", func(files map[string][]byte) {
			for name, b := range files {
				b = slices.Clone(b)
				b[len(b)/2] ^= 1
				files[name] = b
			}
		}),
		spoiled("gone", func(files map[string][]byte) { clear(files) }),
	),
}

// spoiled harms the snapshots of all running nodes, because any of them may become the sender.
func spoiled(name string, harm func(files map[string][]byte)) scenario {
	return scenario{name, snapshots, func(g *group) {
		g.small = true
		ids := g.begin()
		g.kill(ids[1])
		g.fillState(ids[0])
		for _, n := range g.up() {
			d := g.process(n).disk
			d.change(func() { harm(d.snapshots) })
		}
		g.clearLog()
		g.start(ids[1])
		g.catchesUp(ids[1])
		if g.warnings(badSnapshot) == 0 {
			fail("no line of the log names the snapshot")
		}
	}}
}

var silenceRow = row{
	11, "a peer, a client or a handler never answers again",
	"other work goes on; if writes carry values, 4 MiB of writes to one key add less than 2 MiB of heap",
	always(
		scenario{"peer", peers, func(g *group) {
			g.isolate(g.begin()[1])
			g.progress(patience, "after", g.reachable()...)
		}},
		scenario{"memory", peers | values, (*group).boundedMemory},
		scenario{"client", waits, func(g *group) {
			ids := g.begin()
			for _, n := range ids {
				for range 20 {
					go g.process(n).node.wait(g.trial.ctx)
				}
			}
			time.Sleep(settle)
			g.progress(attempt, "beside", ids...)
			g.intact(ids...)
		}},
	),
}

func (g *group) boundedMemory() {
	const value, count = 64 << 10, 64
	g.small = true
	ids := g.begin()
	g.isolate(ids[1])
	same := func(int) string { return "same" }
	g.load(count/2, value, same)
	before := g.heap()
	g.load(count, value, same)
	if growth := g.heap() - before; growth > value*count/2 {
		fail("%d KiB of writes to one key add %d KiB of heap", value*count>>10, growth>>10)
	}
}

// heap returns the live bytes of the process, without the disks.
func (g *group) heap() int {
	time.Sleep(settle)
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	size := int(stats.HeapAlloc)
	for _, n := range g.up() {
		size -= g.process(n).disk.copy().size()
	}
	return size
}
