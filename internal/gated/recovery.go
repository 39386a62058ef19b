package gated

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// Recoverer lets an inner Core count again after a lost disk. Each peer tells the node one number, its mark, and the node
// decides from the marks. Until then none of the node's messages count.
type Recoverer interface {
	// Mark returns the number that a node needs from this node after it has lost its disk, such as the greatest epoch.
	Mark(lost coterie.NodeID) uint64
	// Recover reports whether the Core may count again, and saves the records that this needs. It is called until it returns true.
	// own is this node's Mark for itself, from before it did anything that its peers may not have seen. If another peer
	// has accepted the directory since then, own is from the moment of the verdict. The peers took their marks after they had learned of
	// the loss. A peer that has lost its disk too is listed only if all peers are.
	Recover(now time.Time, own uint64, marks map[coterie.NodeID]uint64) bool
}

// recovery exchanges the marks. A mark names the incarnation that it is for, and stays the same while that incarnation recovers.
type recovery struct {
	given []greeting.Setting // the marks for the peers that are Recovering

	// The peer that told of the loss must meet the node while it is Recovering. Otherwise the peer would tell of the loss again.
	accuser coterie.NodeID
	until   time.Time // the end of the wait for the accuser's mark
}

// accuserWait is the wait for the accuser's mark.
const accuserWait = 4 * retry

// markName names the setting with the mark for one incarnation.
// A mark for an earlier loss would miss the epochs since then, and the node could use one of them again.
func markName(f greeting.Directory) string { return "coterie.mark " + f.Incarnation().String() }

func (r *recovery) begin(now time.Time, accuser coterie.NodeID) {
	r.accuser = accuser
	r.until = now.Add(accuserWait)
}

// give keeps a mark for each of the Recovering members, and no others. Without a Recoverer the marks are 0.
// A mark that is too low would let the member use an epoch of its lost disk again.
func (r *recovery) give(recovering []greeting.Member, source Recoverer) (changed bool) {
	var marks []greeting.Setting
	for _, m := range recovering {
		mark := greeting.Setting{Name: markName(m.Handshake.Directory)}
		if i := slices.IndexFunc(r.given, func(s greeting.Setting) bool { return s.Name == mark.Name }); i >= 0 {
			mark = r.given[i]
		} else if source != nil {
			mark.Limit = source.Mark(m.ID)
		}
		marks = append(marks, mark)
	}
	changed = !slices.Equal(marks, r.given)
	r.given = marks
	return changed
}

// collect returns the marks for this node's incarnation, or false while it waits for the accuser.
//
// The mark of a Recovering peer is left out. Suppose that only a and b know epoch 7, and both are wiped. The mark of b would tell a
// that the epoch is unused. Once all peers have given marks, no better mark can come, and all are listed.
func (r *recovery) collect(now time.Time, own greeting.Directory, members iter.Seq[greeting.Member]) (map[coterie.NodeID]uint64, bool) {
	all := map[coterie.NodeID]uint64{}
	healthy := map[coterie.NodeID]uint64{}
	complete := true
	for m := range members {
		switch mark, given := m.Handshake.Setting(markName(own)); {
		case given && m.Verdict == greeting.Open:
			all[m.ID] = mark.Limit
			healthy[m.ID] = mark.Limit
		case given && m.Verdict == greeting.Recovering:
			all[m.ID] = mark.Limit
		default:
			complete = false
		}
	}
	// The accuser has met the later directory, and may be the only peer that knows its last epoch. The node could use that epoch again.
	if _, heard := all[r.accuser]; !heard && now.Before(r.until) {
		return nil, false
	}
	r.until = time.Time{}
	if complete {
		return all, true
	}
	return healthy, true
}

// onLoss takes the verdict of a peer that this node's disk is lost.
func (c *Core) onLoss(accuser coterie.NodeID) {
	if c.record.Lost() {
		return
	}
	// Nothing can bring back the promises of the lost disk. If the node went on, it could break them.
	// The group could lose an acknowledged write, or elect a second leader.
	if c.cfg.Recoverer == nil && !c.cfg.Accept {
		c.stop(accuser)
		return
	}
	// An unconfirmed mark must stay, see start.
	if c.record.Confirmed() { // another peer has accepted this directory, and may have its newer work
		c.takeOwnMark()
	}
	c.recovery.begin(c.now, accuser)
	c.record.BeginLoss(c.cfg.Source)
	c.beginIncarnation()
}

// stop ends a node that cannot recover. The node neither says nor saves that it is lost. The peers go on waiting for the directory that
// they know, and a verdict that came from a wrong address leaves no trace.
func (c *Core) stop(accuser coterie.NodeID) {
	c.stopped = true
	c.running = false
	// No peer has accepted this directory, so all directories that it knows may be of the accuser's group.
	// The true members would pass for wiped once the address is corrected.
	if c.record.Agreed() == 0 {
		c.record.Remember(greeting.Memory{}, true)
	}
	c.out.Emit(greeting.Stop{Err: fmt.Errorf("%w: %s has met %s with a later journal, or belongs to another group. "+
		"Check the addresses, and start the node on its own directory. If that directory is gone, %s. "+
		"After a restore of the whole group, or a wrong address at its first start, set Config.AcceptJournal for one start",
		coterie.ErrLostDisk, accuser, c.cfg.ID, c.cfg.Remedy)})
}

func (c *Core) takeOwnMark() {
	if c.cfg.Recoverer != nil {
		c.record.SetMark(c.cfg.Recoverer.Mark(c.cfg.ID))
	}
}

// giveMarks announces a mark for each member that is Recovering.
func (c *Core) giveMarks() {
	var recovering []greeting.Member
	for m := range c.gate.Members() {
		// Suppose that this node gives the mark 7, and then takes a late message of epoch 8. The recovered peer could use epoch 8 again.
		if m.Verdict == greeting.Recovering {
			c.gate.Revoke(m.ID) // a late message of the lost directory could outdate the mark
			recovering = append(recovering, m)
		}
	}
	changed := c.recovery.give(recovering, c.cfg.Recoverer)
	if changed {
		c.say()
	}
}

// tryRecovery offers the marks of the peers to the Recoverer.
// The loss lasts until the Recoverer agrees. With too few marks, the node could use an epoch of its lost disk again.
func (c *Core) tryRecovery() {
	if !c.record.Lost() {
		return
	}
	marks, ok := c.recovery.collect(c.now, c.record.Directory(), c.gate.Members())
	if ok && c.cfg.Recoverer != nil {
		ok = c.cfg.Recoverer.Recover(c.now, c.record.Mark(), marks)
	}
	if ok {
		c.record.EndLoss()
		c.beginIncarnation() // the messages from before the proof stay void
	}
}
