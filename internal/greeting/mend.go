package greeting

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// Mender is the way back of a guarded Core whose disk is lost. Each peer tells the node one number, its mark, and the node
// decides from the marks. Until then none of the node's messages count.
type Mender interface {
	// Mark returns the number that a node needs from this node after it has lost its disk, such as the greatest epoch.
	Mark(lost coterie.NodeID) uint64
	// Mend reports whether the Core may count again, and saves the records that this needs. It is called until it returns true.
	// own is this node's Mark for itself, from before it did anything that its peers may not have seen. If another peer
	// has accepted the folder since then, own is from the moment of the verdict. The peers took their marks after they had learned of
	// the loss. A peer that has lost its disk too is listed only if all peers are.
	Mend(now time.Time, own uint64, marks map[coterie.NodeID]uint64) bool
}

// loss is the state of the way back.
type loss struct {
	marks []Setting // for the peers that are Recovering

	// The peer that told of the loss must meet the node while it is Recovering. Otherwise the peer would tell of the loss again.
	accuser coterie.NodeID
	until   time.Time // the end of the wait for the accuser's mark
}

// accuserRetries is the wait for the accuser's mark, in units of Config.Retry.
const accuserRetries = 4

// branchBits is the number of low bits of a Disk that a node draws again when it learns of its loss. The folder that it has lost
// may return later, and the number of starts cannot tell the two apart.
const branchBits = 32

// lineage returns the part of a Disk that all copies of a folder keep.
func (id ID) lineage() ID { return id >> branchBits << branchBits }

// markName names the setting with the mark for one incarnation.
func markName(f *Folder) string { return "coterie.mark " + f.incarnation().String() }

// accused takes the verdict of a peer that this node's disk is lost.
func (g *Guard[C]) accused(by coterie.NodeID) {
	if g.cfg.Mender == nil && !g.cfg.Accept && !g.saved.lost {
		// The node neither says nor saves that it is lost. The peers go on waiting for the folder that they know, and a verdict
		// that came from a wrong address leaves no trace.
		g.stopped, g.running = true, false
		g.out.Emit(Stop{fmt.Errorf("%w: %s has met %s with a later journal, or belongs to another group. "+
			"Check the addresses, and start the node on its own folder. If that folder is gone, %s. "+
			"After a restore of the whole group, set Config.AcceptJournal for one start",
			coterie.ErrLostDisk, by, g.cfg.ID, g.cfg.Remedy)})
		return
	}
	s := &g.saved
	if s.lost {
		return
	}
	if s.confirmed && g.cfg.Mender != nil { // another peer has accepted this folder, and may have its newer work
		s.mark = g.cfg.Mender.Mark(g.cfg.ID)
	}
	s.lost, s.confirmed = true, false
	g.loss.accuser, g.loss.until = by, g.now.Add(accuserRetries*g.gate.cfg.Retry)
	g.gate.own.settled = true // or the peer would know no folder
	if s.folder.Disk == 0 {
		s.folder.Start(g.cfg.Source) // this keeps the incarnation
	}
	s.folder.Disk = s.folder.Disk.lineage() | max(Draw(g.cfg.Source)>>branchBits, 1)
	g.begin()
}

// giveMarks announces a mark for each member that is Recovering.
func (g *Guard[C]) giveMarks() {
	var marks []Setting
	for _, q := range g.gate.peers {
		p := g.gate.issue(q.id)
		if p.verdict != Recovering {
			continue
		}
		p.admitted = 0 // a late message of the lost folder could outdate the mark
		mark, given := find(g.loss.marks, markName(&q.said.Folder))
		if !given {
			if mark.Name = markName(&q.said.Folder); g.cfg.Mender != nil {
				mark.Limit = g.cfg.Mender.Mark(q.id)
			}
		}
		marks = append(marks, mark)
	}
	if !slices.Equal(marks, g.loss.marks) {
		g.loss.marks = marks
		g.say()
	}
}

// mend offers the marks of the peers to the Mender.
func (g *Guard[C]) mend() {
	if !g.saved.lost {
		return
	}
	all, sound := map[coterie.NodeID]uint64{}, map[coterie.NodeID]uint64{}
	for _, q := range g.gate.peers {
		mark, given := find(q.said.Settings, markName(&g.saved.folder))
		verdict := g.gate.issue(q.id).verdict
		if given && (verdict == Open || verdict == Recovering) {
			all[q.id] = mark.Limit
		}
		if given && verdict == Open {
			sound[q.id] = mark.Limit
		}
	}
	if _, heard := all[g.loss.accuser]; !heard && g.now.Before(g.loss.until) {
		return
	}
	g.loss.until = time.Time{}
	if len(all) == len(g.gate.peers) {
		sound = all
	}
	if g.cfg.Mender == nil || g.cfg.Mender.Mend(g.now, g.saved.mark, sound) {
		g.saved.lost = false
		g.begin() // the messages from before the proof stay void
	}
}
