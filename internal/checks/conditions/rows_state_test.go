package conditions

import (
	"cmp"
	"errors"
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

// defaultSizes names the scenarios that write enough to pass the default sizes of logs and queues. They take minutes.
const defaultSizes = "default sizes"

// bulk returns the number and the size of values that fill the default sizes. For most packages that is 160 MiB.
func (g *group) bulk() (count, size int) { return 320, cmp.Or(g.largest, 512<<10) }

var stateRow = row{
	9, "A large state", small | replaced,
	"A node lacks more than one message holds, and more than the log keeps. Or it follows the manual's steps for a lost disk.",
	"The node catches up under load within 30 s, and then the group survives the crash of another node. No deleted key returns.",
	always(
		scenario{"late node", state, func(g *group) {
			g.tuning |= small
			g.lateNode(24, 24<<10)
		}},
		scenario{defaultSizes, state | values, func(g *group) {
			g.bulky = true
			g.lateNode(g.bulk())
		}},
		scenario{"short messages", state, func(g *group) {
			g.tuning |= small
			g.limit = shortMessage
			g.lateNode(24, 12<<10)
		}},
		scenario{"procedure", procedure, (*group).replaceDisk},
		scenario{"deleted keys", state, func(g *group) {
			late := g.missDeletes()
			g.heal()
			g.catchesUp(late)
		}},
	),
}

func (g *group) lateNode(count, valueSize int) {
	ids := g.begin()
	late := ids[1]
	g.kill(late)
	g.load(count, valueSize, func(i int) string { return fmt.Sprint("large", i%64) })
	stop := g.busy(ids[0])
	defer stop()
	g.start(late)
	g.catchesUp(late)
	stop()
	time.Sleep(settle)
	g.survives(without(g.roles(), late)[0], maxWait)
}

// missDeletes cuts off a follower, and deletes keys that it holds. It returns the follower, which then lacks more than the log keeps.
//
// The follower keeps running: after a restart its state could be empty, which hides a snapshot that is merged into the state.
// Deletes and large writes alternate, so each snapshot follows a recent delete.
func (g *group) missDeletes() (late id) {
	const count = 24
	g.tuning |= small
	ids := g.begin()
	writer, late := ids[0], ids[1]
	doomed, large := numbered("doomed"), numbered("large")
	g.load(count, tiny, doomed)
	g.catchesUp(late)
	g.isolate(late)
	for i := range count {
		err := errors.Join(
			retry(maxWait, func() error { return g.delete(writer, doomed(i)) }),
			retry(maxWait, func() error { return g.put(writer, large(i), 16<<10) }),
		)
		if err != nil {
			fail("a delete or a write fails without %s: %v", late, err)
		}
	}
	time.Sleep(settle)
	return late
}

// catchesUp demands that the node's own copy gets the acknowledged writes.
func (g *group) catchesUp(n id) {
	holds := g.process(n).node.holds
	if holds == nil {
		g.intact(n)
		return
	}
	keys := without(g.history.keys(), "busy")
	err := retry(maxWait, func() error {
		synctest.Wait()
		for _, key := range keys {
			if err := g.history.judge(key, visible(holds(key)), g.history.now(), false); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		fail("%s does not catch up within %v: %v", n, maxWait, err)
	}
}

// replaceDisk follows the manual in a group that tolerates two faults, with one member down. Then the leader crashes.
func (g *group) replaceDisk() {
	g.tuning |= small | replaced
	g.resize(max(5, 2*g.size-1)) // a Byzantine group needs seven
	ids := g.begin()
	lost := ids[1]
	for i := range 3 { // the peers come to know counters that the new disk lacks
		g.restart(lost)
		g.progress(maxWait, fmt.Sprint("restart", i), lost)
	}
	time.Sleep(settle)
	g.kill(ids[4])
	g.load(12, 16<<10, numbered("large"))
	g.kill(lost)
	delete(g.directories, lost)
	stop := g.busy(ids[0])
	defer stop()
	if g.replace == nil {
		g.start(lost)
	} else if err := g.replace(g, lost); err != nil {
		fail("the procedure fails: %v", err)
	}
	time.Sleep(10 * time.Second)
	stop()
	g.progress(maxWait, "replaced", g.up()...)
	g.survives(without(g.roles(), lost)[0], maxWait)
}

// fillState writes until a node has a snapshot, and the log no longer reaches back to the start.
func (g *group) fillState(n id) {
	g.load(24, 16<<10, numbered("large"))
	time.Sleep(settle)
	if len(g.process(n).disk.copy().snapshots) == 0 {
		g.trial.t.Errorf("%s has no snapshot: the adapter must heed the tuning small", n)
	}
}

var badSnapshot = regexp.MustCompile(`(?i)snapshot`)

var damageRow = row{
	10, "A damaged snapshot", small,
	"The snapshot that a late node needs is damaged or gone.",
	"A line of the log names the snapshot, and the node catches up within 30 s. No deleted key returns.",
	always(
		spoiled("damaged", flipBits),
		spoiled("gone", func(files map[string][]byte) { clear(files) }),
		scenario{"deleted keys", snapshots, func(g *group) {
			late := g.missDeletes()
			g.spoilSnapshots(flipBits)
			g.heal()
			g.catchesUp(late)
		}},
	),
}

func flipBits(files map[string][]byte) {
	for name, b := range files {
		b = slices.Clone(b)
		b[len(b)/2] ^= 1
		files[name] = b
	}
}

// spoilSnapshots harms the snapshots of all reachable nodes, because any of them may become the sender.
func (g *group) spoilSnapshots(harm func(files map[string][]byte)) {
	for _, n := range g.reachable() {
		d := g.process(n).disk
		d.change(func() { harm(d.snapshots) })
	}
}

func spoiled(name string, harm func(files map[string][]byte)) scenario {
	return scenario{name, snapshots, func(g *group) {
		g.tuning |= small
		ids := g.begin()
		g.kill(ids[1])
		g.fillState(ids[0])
		g.spoilSnapshots(harm)
		g.clearLog()
		g.start(ids[1])
		g.catchesUp(ids[1])
		if g.warnings(badSnapshot) == 0 {
			fail("no line of the log names the snapshot")
		}
	}}
}

var silenceRow = row{
	11, "Silence", small,
	"A peer, a client or a handler never answers again.",
	"Other work goes on. The heap grows until the logs and queues are full, and ten times the writes to one key add no more.",
	always(
		scenario{"peer", peers, func(g *group) { g.isolate(g.begin()[1]) }},
		scenario{"memory", peers | values, func(g *group) {
			g.tuning |= small
			g.boundedMemory(16+pick(g.largest > 0, 16), max(64<<10, g.largest))
		}},
		scenario{defaultSizes, peers | values, func(g *group) { g.boundedMemory(g.bulk()) }},
		scenario{"client", waits, func(g *group) {
			ids := g.begin()
			for _, n := range ids {
				for range 20 {
					go g.process(n).node.wait(g.trial.ctx)
				}
			}
			time.Sleep(settle)
			g.progress(attempt, "beside", ids...)
		}},
	),
}

// boundedMemory compares the heap during some writes with the heap after ten times as many. Snapshots make the heap rise and fall,
// so it takes the highest of four measurements, and permits a difference of a tenth of all written bytes.
func (g *group) boundedMemory(count, size int) {
	g.isolate(g.begin()[1])
	same := func(int) string { return "same" }
	peak := func() (highest int) {
		for range 4 {
			g.load(count/4, size, same)
			highest = max(highest, g.heap())
		}
		return highest
	}
	idle := g.heap()
	first := peak() - idle
	g.load(8*count, size, same)
	last := peak() - idle
	report := fmt.Sprintf("%d KiB of writes add %d KiB of heap, and ten times as many add %d KiB", count*size>>10, first>>10, last>>10)
	g.trial.t.Log(report)
	if last > first+count*size {
		fail("%s", report)
	}
}

// heap returns the live bytes of the process after a pause.
func (g *group) heap() int {
	time.Sleep(settle)
	return g.heapNow()
}

// heapNow returns the live bytes of the process, without the disks.
func (g *group) heapNow() int {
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
