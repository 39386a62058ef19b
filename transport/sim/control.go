package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Crash stops a node. Data that is not durable is lost, except for a random prefix of the unsynced records. A Crash
// from within the node's own batch takes effect when the batch ends, and the effects of that batch are lost. The node
// stays down until Restart, even if it was already down and due to restart. Like every control, Crash panics if the
// node is unknown.
func (w *World) Crash(id coterie.NodeID) { w.must(id).crashNow() }

func (n *node) crashNow() {
	switch {
	case !n.up:
		n.downUntil = never // also if it was to come back by itself
	case n.inLoop:
		n.dying, n.downFor = true, -1
	default:
		n.crash()
	}
}

// Restart starts the next incarnation of a node that is down. It does nothing to a running node. The node replays its
// journal now, and its first Tick comes with the next event.
func (w *World) Restart(id coterie.NodeID) {
	if n := w.must(id); !n.up {
		n.start()
	}
}

// Wipe empties the disk of a node that is down, as if its machine were replaced. A node that returns under its old id
// with an empty disk breaks the assumptions of most protocols. Wipe returns false and does nothing if the node is up.
func (w *World) Wipe(id coterie.NodeID) bool {
	return w.RestoreDisk(id, DiskCopy{})
}

// DiskCopy is a copy of a node's disk. It never changes.
type DiskCopy struct {
	records [][]byte
	sums    []uint64
	files   map[string][]byte
}

// CopyDisk copies the durable records and the snapshots of a node's disk, as a backup or an image of its machine does.
func (w *World) CopyDisk(id coterie.NodeID) DiskCopy {
	d := &w.must(id).disk
	return DiskCopy{
		records: slices.Clone(d.records[d.first:d.durable]), sums: slices.Clone(d.sums[d.first:d.durable]), files: maps.Clone(d.files),
	}
}

// RestoreDisk replaces the disk of a node that is down by a copy. The copy may be an older one of the same node, or the
// copy of another node. A node that returns from an older copy has forgotten its later promises. RestoreDisk returns
// false and does nothing if the node is up.
func (w *World) RestoreDisk(id coterie.NodeID, from DiskCopy) bool {
	n := w.must(id)
	if n.up {
		return false
	}
	n.disk.restore(from)
	return true
}

// Pause makes a node stand still until Resume: a long garbage collection, a stopped process, a migrated machine. Its
// clocks continue, and messages wait in its inbox.
func (w *World) Pause(id coterie.NodeID) { w.must(id).pause(never) }

func (n *node) pause(until int64) {
	n.pausedUntil = max(n.pausedUntil, until)
	n.w.note(tracePause, n.index)
}

// Resume continues a paused node.
func (w *World) Resume(id coterie.NodeID) {
	n := w.must(id)
	n.pausedUntil = 0
	n.goOn(traceResume)
}

// StallDisk makes a node's disk hang: no sync ends until ResumeDisk. The node continues until it has something to save,
// then it stands still.
func (w *World) StallDisk(id coterie.NodeID) { w.must(id).stall(never) }

func (n *node) stall(until int64) {
	n.stalledUntil = max(n.stalledUntil, until)
	n.w.note(traceStall, n.index)
}

// ResumeDisk ends a StallDisk.
func (w *World) ResumeDisk(id coterie.NodeID) {
	n := w.must(id)
	n.stalledUntil = 0
	n.goOn(traceUnstall)
}

// goOn ends a pause or a stall, if no longer one holds the node.
func (n *node) goOn(kind traceKind) {
	if kind == traceResume && n.w.now < n.pausedUntil || kind == traceUnstall && n.w.now < n.stalledUntil {
		return
	}
	n.w.note(kind, n.index)
	switch {
	case !n.up || n.inLoop || n.blocked():
	case n.disk.finished:
		n.synced()
	case n.hasWork():
		n.queueRun(n.w.now)
	}
}

// Cut makes the link from one node to another lose every message that is sent or arrives, until Heal. It is one-way.
func (w *World) Cut(from, to coterie.NodeID) {
	w.must(from).link(w.must(to).index).cutUntil = never
	w.notePeer(traceCut, w.must(from).index, w.must(to).index)
}

// Join undoes a Cut.
func (w *World) Join(from, to coterie.NodeID) {
	w.must(from).link(w.must(to).index).cutUntil = 0
	w.notePeer(traceJoin, w.must(from).index, w.must(to).index)
}

// Partition cuts every link between nodes of different groups, both ways. The nodes in no group form one more group. It
// replaces an earlier Partition, and adds to the effect of Cut.
func (w *World) Partition(groups ...[]coterie.NodeID) {
	w.splits = slices.DeleteFunc(w.splits, func(s split) bool { return s.until == never })
	w.split(never, groups)
	w.noteText(tracePartition, fmt.Sprint(groups))
}

func (w *World) split(until int64, groups [][]coterie.NodeID) {
	s := split{until: until, group: make([]int32, len(w.nodes))}
	for i, members := range groups {
		for _, id := range members {
			s.group[w.must(id).index] = int32(i) + 1
		}
	}
	w.splits = append(slices.DeleteFunc(w.splits, func(old split) bool { return old.until <= w.now }), s)
}

// Heal joins all links and ends a schedule's effects on them. The settings of SetLink remain.
func (w *World) Heal() {
	w.heal("")
}

func (w *World) heal(text string) {
	w.splits = nil
	for _, n := range w.nodes {
		clear(n.strays)
		for _, l := range n.links {
			if l != nil {
				l.cutUntil, l.overrideUntil = 0, 0
			}
		}
	}
	w.noteText(traceHeal, text)
}

// HealAll ends every fault, for the phase in which a protocol must make progress. Links are joined, and nodes resume
// and restart. Disks continue and cause no more crashes. Clocks return to the skew and drift that were chosen by Config.
// Losses, latencies and slow disks that were set by Config, SetLink or SetDisk remain. Faults that a Schedule has yet
// to begin will still begin. A sync in progress may still end in a crash, after which its node restarts by itself.
func (w *World) HealAll() {
	w.heal(healedAll)
	w.healed++
	for _, n := range w.nodes {
		n.disk.overrideUntil, n.disk.fullUntil = 0, 0
		n.disk.set.Crash = 0
		n.clock.reset()
		if n.w.now < n.stalledUntil {
			w.ResumeDisk(n.id)
		}
		if n.w.now < n.pausedUntil {
			w.Resume(n.id)
		}
		w.Restart(n.id)
	}
}

// SetLink sets the behaviour of one direction between two nodes. Zero fields mean their documented defaults, not the
// values of Config.Link.
func (w *World) SetLink(from, to coterie.NodeID, l Link) error {
	l = l.withDefaults()
	if err := l.validate(); err != nil {
		return fmt.Errorf("sim: link from %s to %s: %w", from, to, err)
	}
	w.must(from).link(w.must(to).index).set = &l
	return nil
}

// SetLinks sets the behaviour of all links, including the links of nodes that are added later.
func (w *World) SetLinks(l Link) error {
	l = l.withDefaults()
	if err := l.validate(); err != nil {
		return fmt.Errorf("sim: links: %w", err)
	}
	w.cfg.Link = l
	for _, n := range w.nodes {
		for _, have := range n.links {
			if have != nil {
				have.set = nil
			}
		}
	}
	return nil
}

// SetDisk sets the behaviour of a node's disk, and decides again whether the disk is slow. Zero fields mean their
// documented defaults, not the values of Config.Disk.
func (w *World) SetDisk(id coterie.NodeID, d Disk) error {
	d = d.withDefaults()
	if err := d.validate(); err != nil {
		return fmt.Errorf("sim: disk of %s: %w", id, err)
	}
	n := w.must(id)
	n.disk.set = d
	n.disk.drawSlow()
	return nil
}

// SetStepTime sets the time for which each batch keeps a node busy. It simulates a slow or shared processor. A negative
// value means no time.
func (w *World) SetStepTime(id coterie.NodeID, d time.Duration) {
	w.must(id).stepTime = int64(min(max(d, 0), longest))
}

// Records returns the records that a node would replay if it crashed now and lost everything that is not durable.
func (w *World) Records(id coterie.NodeID) [][]byte {
	d := &w.must(id).disk
	return d.records[d.first:d.durable:d.durable]
}
