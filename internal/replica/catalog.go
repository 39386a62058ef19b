package replica

import (
	"slices"

	"github.com/coterie-go/coterie/internal/snap"
)

// catalog lists the snapshots that the Core has got, and decides when their files are removed.
//
// Invariant: the snapshot that the journal names is never removed, and its index is at least released.
type catalog struct {
	remove   func(name string)
	emptyLog bool // the state before the first entry needs a file too

	files    []keptFile // the files that still exist, oldest first
	released uint64     // a durable application may drop its receipts through this index
}

type keptFile struct {
	name    string
	index   uint64
	content snap.File // see describe

	installed bool // the state was restored from the file, so the journal has named it
	rejected  bool // the Core has not taken the file, so the journal has never named it
	spared    bool // the Core has superseded the file, but no other snapshot had taken its place
	damaged   bool // a chunk could not be read
	reported  bool // the log has a line on the damage
	repairDue bool // the file needs a replacement, and none has begun since the last failed read
}

// Refused is an event: the Core has not taken a snapshot, and supersedes it next. Without this event, the rejection of a node's first
// snapshot looks like its replacement by the second.
type Refused struct{ Name string }

func (c *catalog) empty() bool { return len(c.files) == 0 }

// newest returns the newest snapshot. Without a snapshot it returns the empty state.
// A start keeps only this file. A wrong result would remove the only copy of the compacted writes as an orphan.
func (c *catalog) newest() keptFile {
	if c.empty() {
		return keptFile{}
	}
	return c.files[len(c.files)-1]
}

// find returns the position of a file, or -1. After a wrong -1, supersede could remove the only copy of the state; see mayBeOnlyCopy.
func (c *catalog) find(name string) int {
	return slices.IndexFunc(c.files, func(f keptFile) bool { return f.name == name })
}

// isNewest reports whether no file follows. After a wrong false, the only copy of the state could be removed; see mayBeOnlyCopy.
func (c *catalog) isNewest(i int) bool { return i == len(c.files)-1 }

// covers reports whether a snapshot at the index would add nothing.
//
// A damaged file does not cover its own index. Suppose that the group is idle, and that a new peer needs that file.
// No entry would move the index, so the peer would wait forever.
func (c *catalog) covers(index uint64) bool {
	newest := c.newest()
	switch {
	// An older snapshot would pass for the newest, so the only copy of the later state could be removed; see mayBeOnlyCopy.
	case index != newest.index:
		return index < newest.index
	case c.empty():
		return !c.emptyLog
	}
	return !newest.damaged
}

// add notes a file that this node has written.
func (c *catalog) add(name string, index uint64) {
	c.files = append(c.files, keptFile{name: name, index: index})
}

// install notes that the state now comes from a snapshot. The journal names that snapshot, so no file needs to be spared.
func (c *catalog) install(name string, index uint64) {
	// An earlier record of this file may be spared. Then removeSpared would delete the snapshot that the journal names.
	c.files = slices.DeleteFunc(c.files, func(f keptFile) bool { return f.name == name })
	c.removeSpared(len(c.files))
	c.files = append(c.files, keptFile{name: name, index: index, installed: true})
	c.released = index
}

// describe notes the size and the checksum of a file that was just added or installed.
func (c *catalog) describe(file snap.File) { c.files[c.find(file.Name)].content = file }

// described lists the files that the journal may name.
func (c *catalog) described() (files []snap.File) {
	for _, f := range c.files {
		if !f.rejected {
			files = append(files, f.content)
		}
	}
	return files
}

// reject takes a [Refused].
// See mayBeReplaced and journalHasPassed for the failures without this mark.
func (c *catalog) reject(name string) {
	if i := c.find(name); i >= 0 {
		c.files[i].rejected = true
	}
}

// supersede removes a file that the Core has given up, or spares it until a later snapshot has taken its place.
func (c *catalog) supersede(name string) {
	i := c.find(name)
	if i < 0 { // such as an incoming snapshot that was never installed
		c.remove(name)
		return
	}
	if c.mayBeOnlyCopy(i) {
		c.files[i].spared = true
		return
	}
	if c.journalHasPassed(i) {
		c.released = max(c.released, c.files[i].index)
	}
	replaced := c.mayBeReplaced(i)
	c.removeAt(i)
	if replaced {
		c.removeSpared(i)
	}
}

// mayBeOnlyCopy reports whether the journal may have no other snapshot to name.
//
// Suppose that the log is compacted through 7, and that a Core supersedes snapshot 7 while no later snapshot exists.
// If the file were removed, a restart would find neither the entries through 7 nor their state.
func (c *catalog) mayBeOnlyCopy(i int) bool {
	if !c.isNewest(i) {
		return false
	}
	return len(c.files) == 1 || c.files[i].installed
}

// mayBeReplaced reports whether the Core may have superseded a file in favour of a later file.
//
// Suppose that the journal names a spared file, and the Core rejects the next snapshot. If that removed the spared file, a restart
// would fail.
func (c *catalog) mayBeReplaced(i int) bool { return !c.isNewest(i) && !c.files[i].rejected }

// journalHasPassed reports whether the end of a file proves that the journal names a later snapshot.
//
// Suppose that the journal names snapshot 1, stubs 5 and 9 are written, and the Core rejects and supersedes stub 5.
// If the application dropped its receipts through 5, a restart could not replay the entries 2 to 5.
func (c *catalog) journalHasPassed(i int) bool {
	olderInUse := slices.ContainsFunc(c.files[:i], func(f keptFile) bool { return !f.spared })
	return c.mayBeReplaced(i) && !olderInUse
}

// removeSpared removes the spared files among the oldest n.
//
// The journal may still name a file that the Core has not superseded. Without that file a restart would fail; see mayBeOnlyCopy.
func (c *catalog) removeSpared(n int) {
	for i := n - 1; i >= 0; i-- {
		if c.files[i].spared {
			c.removeAt(i)
		}
	}
}

func (c *catalog) removeAt(i int) {
	c.remove(c.files[i].name)
	c.files = slices.Delete(c.files, i, i+1)
}

// markReported reports whether a failed read of a file belongs in the log. Only the first does, and none of a stub or a superseded file.
func (c *catalog) markReported(name string) (first bool) {
	i := c.find(name)
	if i < 0 || IsStub(name) || c.files[i].reported {
		return false
	}
	c.files[i].reported = true
	return true
}

// markDamaged notes a failed read, and reports whether the file is the newest.
func (c *catalog) markDamaged(name string, repair bool) (newest bool) {
	i := c.find(name)
	if i < 0 {
		return false // it was superseded
	}
	c.files[i].damaged = true
	c.files[i].repairDue = repair
	return c.isNewest(i)
}

// successorBegun notes that a snapshot is being written, which also repairs the newest file.
func (c *catalog) successorBegun() {
	if !c.empty() {
		c.files[len(c.files)-1].repairDue = false
	}
}
