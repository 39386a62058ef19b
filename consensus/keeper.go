package consensus

import (
	"log/slog"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// keeper decides, for a Driver or an Inline, when a snapshot is taken, how it is named, and when its file is removed. It
// does no I/O, and belongs to the goroutine of its Machine.
type keeper struct {
	node        coterie.NodeID
	incarnation uint64 // differs at each start
	machine     *Machine
	log         *slog.Logger
	after       func(time.Duration, func()) // calls the function later, and then capture
	remove      func(name string)

	files   []keptFile // the files that the core has got and that still exist, oldest first
	serial  uint64     // the serial number in the last name
	writing bool       // a snapshot is being written
	owed    bool       // the core has asked for a snapshot, or the last one failed
	retry   pause      // after a failure
	repair  pause      // after a replacement of a damaged file: the core may refuse it, or the disk may damage it too
}

type keptFile struct {
	name    string
	index   uint64
	named   bool // it came in an Installed, so a record has named it
	spared  bool // the core has superseded it, but no other snapshot had taken its place
	damaged bool
	missed  bool // the core has failed to read it since the last capture
}

// pause is a wait that doubles each time.
type pause struct {
	length  time.Duration
	running bool
}

const (
	firstSnapshotPause   = time.Second
	longestSnapshotPause = 30 * time.Second
)

func (k *keeper) begin(p *pause) {
	if p.running {
		return
	}
	p.length, p.running = min(max(2*p.length, firstSnapshotPause), longestSnapshotPause), true
	k.after(p.length, func() { p.running = false })
}

// newest returns the newest snapshot. Without one it returns the empty state, which needs no file.
func (k *keeper) newest() keptFile {
	if len(k.files) == 0 {
		return keptFile{}
	}
	return k.files[len(k.files)-1]
}

// covers reports whether a snapshot at the index would add nothing.
func (k *keeper) covers(index uint64) bool {
	f := k.newest()
	return index < f.index || index == f.index && !f.damaged
}

func (k *keeper) find(name string) int {
	return slices.IndexFunc(k.files, func(f keptFile) bool { return f.name == name })
}

// demand takes a SnapshotDue. Call capture next.
func (k *keeper) demand() { k.owed = k.owed || !k.writing }

// capture freezes the state if a snapshot is to be written now, and returns nil otherwise. The caller saves the state under
// the name, and calls written. A snapshot that the user has asked for waits for no pause.
func (k *keeper) capture(asked bool) (c *Capture, name string, err error) {
	newest, due := k.newest(), asked || k.owed || k.machine.SnapshotDue()
	if k.writing || !due && !newest.missed {
		return nil, "", nil
	}
	if k.covers(k.machine.Index()) {
		k.owed = false
		return nil, "", nil
	}
	repairs := !due || k.machine.Index() == newest.index
	if !asked && (k.retry.running || repairs && k.repair.running) {
		return nil, "", nil
	}
	if repairs {
		k.begin(&k.repair)
	} else {
		k.repair.length = 0
	}
	if newest.missed {
		k.files[len(k.files)-1].missed = false
	}
	if c, err = k.machine.Capture(); err != nil {
		k.failed(err)
		return nil, "", err
	}
	k.writing, k.owed = true, false
	k.serial++
	return c, snapshotName(k.node, c.Index, k.incarnation, k.serial), nil
}

func (k *keeper) failed(err error) {
	k.log.Error("no snapshot", "node", k.node, "err", err)
	k.owed = true
	k.begin(&k.retry)
}

// written takes the result of saving a capture, and reports whether the core must get it by Compact.
func (k *keeper) written(index uint64, s Snapshot, err error) (compact bool) {
	k.writing = false
	if err != nil {
		k.failed(err)
		return false
	}
	k.retry.length = 0
	if k.covers(index) { // a newer snapshot was installed meanwhile
		k.remove(s.Name)
		return false
	}
	k.files = append(k.files, keptFile{name: s.Name, index: index})
	k.machine.Written(s.Size)
	return true
}

// installed notes that the state now comes from a snapshot.
func (k *keeper) installed(in Installed) {
	k.files = slices.DeleteFunc(k.files, func(f keptFile) bool { return f.name == in.Snapshot.Name })
	k.removeSpared(len(k.files))
	k.files = append(k.files, keptFile{name: in.Snapshot.Name, index: in.Index, named: true})
}

// supersede removes a file, unless the journal may have no other snapshot to name. Such a file is spared until a later
// snapshot has taken its place.
func (k *keeper) supersede(name string) {
	i := k.find(name)
	last := i == len(k.files)-1
	switch {
	case i < 0:
		k.remove(name)
	case last && (i == 0 || k.files[i].named):
		k.files[i].spared = true
	default:
		k.remove(name)
		k.files = slices.Delete(k.files, i, i+1)
		if !last {
			k.removeSpared(i)
		}
	}
}

// removeSpared removes the spared files among the oldest n.
func (k *keeper) removeSpared(n int) {
	for i := n - 1; i >= 0; i-- {
		if k.files[i].spared {
			k.remove(k.files[i].name)
			k.files = slices.Delete(k.files, i, i+1)
		}
	}
}

// unreadable takes the error of a ReadChunk. Call capture next.
func (k *keeper) unreadable(name string, err error) {
	i := k.find(name)
	if i < 0 {
		return // it was superseded
	}
	f := &k.files[i]
	if !f.damaged {
		k.log.Error("snapshot is damaged or gone; a new snapshot replaces it; check the disk", "node", k.node, "name", name, "err", err)
	}
	f.damaged, f.missed = true, true
}
