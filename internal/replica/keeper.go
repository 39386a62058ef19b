package replica

import (
	"slices"
	"time"
)

// keeper decides when a snapshot is taken, and when its file is removed. It does no I/O, and belongs to the applying
// goroutine.
type keeper struct {
	after    func(time.Duration, func()) // calls the function later, and then begins
	remove   func(name string)
	emptyLog bool // the state before the first entry needs a file too
	attested bool // only the core replaces a damaged file; another snapshot could make the replica miss the core's request
	stubs    bool // the application is durable, so a snapshot is a stub unless a peer needs the state

	files   []keptFile // the files that the core has got and that still exist, oldest first
	serial  uint64     // the serial number in the last name
	writing bool       // a snapshot is being written
	owed    bool       // the core has asked for a snapshot, or the last one failed
	retry   pause      // after a failure
	repair  pause      // after a replacement of a damaged file: the core may refuse it, or the disk may damage it too

	// These fields count only with stubs.
	needed   bool   // a peer needs the state
	offer    *offer // nil unless a whole snapshot waits for a peer, or travels
	shrink   pause  // after a stub that only replaces a whole snapshot: the core may refuse it
	released uint64 // the journal names a snapshot at this index or later
}

type keptFile struct {
	name     string
	index    uint64
	named    bool // it was installed, so a record has named it
	spared   bool // the core has superseded it, but no other snapshot had taken its place
	refused  bool // no record has named it
	damaged  bool
	reported bool // the log has a line on the damage
	missed   bool // the core has failed to read it since the last capture
}

// offer is the time in which no stub replaces a whole snapshot for a peer. The core would drop the snapshot before the transfer
// has begun. The offer ends when no new piece was read for longestSnapshotPause.
type offer struct {
	read   int64 // the end of the furthest piece that was read; a repeated piece is no progress
	lately bool  // read has grown since the last timer
}

func (k *keeper) extend(o *offer) {
	k.offer, o.lately = o, false
	k.after(longestSnapshotPause, func() {
		if k.offer == o {
			if k.offer = nil; o.lately {
				k.extend(o)
			}
		}
	})
}

// pieceRead notes that a whole snapshot was read up to an offset.
func (k *keeper) pieceRead(end int64) {
	if k.offer != nil && end > k.offer.read {
		*k.offer = offer{read: end, lately: true}
	}
}

// overdue notes that the log has grown too long to wait for the end of a transfer. The core spools the log behind a transfer
// that has begun.
func (k *keeper) overdue() {
	if k.offer != nil && k.offer.read > 0 {
		k.offer = nil
	}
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

func (k *keeper) pause(p *pause) {
	if p.running {
		return
	}
	p.length, p.running = min(max(2*p.length, firstSnapshotPause), longestSnapshotPause), true
	k.after(p.length, func() { p.running = false })
}

// newest returns the newest snapshot. Without one it returns the empty state.
func (k *keeper) newest() keptFile {
	if len(k.files) == 0 {
		return keptFile{}
	}
	return k.files[len(k.files)-1]
}

// covers reports whether a snapshot at the index would add nothing.
func (k *keeper) covers(index uint64) bool {
	f := k.newest()
	return index < f.index || index == f.index && !f.damaged && (len(k.files) > 0 || !k.emptyLog)
}

func (k *keeper) find(name string) int {
	return slices.IndexFunc(k.files, func(f keptFile) bool { return f.name == name })
}

// demand notes that the core has asked for a snapshot. Call begins next.
func (k *keeper) demand() { k.owed = k.owed || !k.writing }

// begins reports whether a snapshot at the index is to be written now. The caller then saves the state, and calls written.
// A snapshot that the user has asked for waits for no pause.
func (k *keeper) begins(index uint64, due, asked bool) bool {
	newest := k.newest()
	due = asked || (due || k.owed || k.shrinks(index)) && k.offer == nil
	if k.writing || !due && !newest.missed {
		return false
	}
	if k.covers(index) {
		k.owed = false
		return false
	}
	repairs := !due || index == newest.index
	if !asked && (k.retry.running || repairs && k.repair.running) {
		return false
	}
	if repairs {
		k.pause(&k.repair)
	} else {
		k.repair.length = 0
	}
	if newest.missed {
		k.files[len(k.files)-1].missed = false
	}
	k.writing, k.owed = true, false
	return true
}

// shrinks reports whether a stub should replace a whole snapshot now, to free the disk.
func (k *keeper) shrinks(index uint64) bool {
	newest := k.newest()
	if !k.stubs || len(k.files) == 0 || IsStub(newest.name) || index <= newest.index || k.writing || k.offer != nil || k.shrink.running {
		return false
	}
	k.shrink.length = 0
	k.pause(&k.shrink)
	return true
}

// writesStub reports whether the snapshot that begins is a stub. After a failure it is one if the log has grown: a whole
// snapshot that does not fit the disk must not keep the log from being compacted.
func (k *keeper) writesStub(grown bool) bool {
	return k.stubs && (!k.needed || grown && k.retry.length > 0)
}

// written takes the result of saving a snapshot, and reports whether the core must get it.
func (k *keeper) written(name string, index uint64, err error) (compact bool) {
	k.writing = false
	if err != nil {
		k.owed, k.needed = true, false // a peer that still waits asks again
		k.pause(&k.retry)
		return false
	}
	k.retry.length = 0
	if k.covers(index) { // a newer snapshot was installed meanwhile
		k.remove(name)
		return false
	}
	if k.needed && !IsStub(name) {
		k.needed = false
		k.extend(new(offer))
	}
	k.add(name, index)
	return true
}

// add notes a file that this node has written.
func (k *keeper) add(name string, index uint64) {
	k.files = append(k.files, keptFile{name: name, index: index})
}

// installed notes that the state now comes from a snapshot.
func (k *keeper) installed(name string, index uint64) {
	k.files = slices.DeleteFunc(k.files, func(f keptFile) bool { return f.name == name })
	k.removeSpared(len(k.files))
	k.files = append(k.files, keptFile{name: name, index: index, named: true})
	k.needed, k.offer, k.released = false, nil, index
}

// Refused is an event: the Core has not taken a snapshot, and supersedes it next. Without this event, the refusal of a node's first
// snapshot looks like its replacement by the second.
type Refused struct{ Name string }

func (k *keeper) refused(name string) {
	if i := k.find(name); i >= 0 {
		k.files[i].refused = true
	}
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
		f := k.files[i]
		k.remove(name)
		k.files = slices.Delete(k.files, i, i+1)
		if !last && !f.refused {
			// While an older file is in use, the core has refused this file, and the journal still names the older one.
			if !slices.ContainsFunc(k.files[:i], func(f keptFile) bool { return !f.spared }) {
				k.released = max(k.released, f.index)
			}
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

// reports tells whether a failed read of a file belongs in the log. Only the first does, and none of a stub or a superseded file.
func (k *keeper) reports(name string) bool {
	i := k.find(name)
	if i < 0 || IsStub(name) || k.files[i].reported {
		return false
	}
	k.files[i].reported = true
	return true
}

// unreadable notes that a piece of a file could not be read. Call begins next.
func (k *keeper) unreadable(name string) {
	i := k.find(name)
	if i < 0 {
		return // it was superseded
	}
	k.files[i].damaged, k.files[i].missed = true, !k.attested
	k.needed = k.stubs && (k.needed || i == len(k.files)-1)
}
