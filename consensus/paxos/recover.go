package paxos

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/quorum"
)

// stage is a step of a recovery. The new cluster begins with a snapshot and no log. So no node ever replays the former members
// under the new identity.
type stage uint8

const (
	surveying stage = iota // the node collects the values of the other members, as phase 1 does; nothing changes
	capturing              // it has a new identity, has taken these values as chosen, and waits for a snapshot of them
	spreading              // it has the new members; the other voters fetch the snapshot
)

const (
	recoveryPatience = 5 // election time-outs that a named voter may be silent
	recoveryGrace    = 3 // election time-outs in which the members may still elect a leader, or answer
)

// recovery is a call of UnsafeRecover in progress.
type recovery struct {
	id        uint64
	stage     stage
	next      *configuration
	survivors []*survivor // all other members
	found     bid         // the reported values
	began     instant     // the start of the survey, and later the time at which all voters had the snapshot
	askAt     instant
}

// UnsafeRecover makes the given voters the whole cluster: for a cluster that has lost its quorum for good, or runs on copies of
// different times. Values that only the lost nodes held are lost. If a quorum of the old cluster runs again, there are two clusters.
// Call it on one of the voters, and only when the lost nodes can never come back. The answer is a Done with the id.
//
// The node collects the values of all members that answer, and emits [consensus.SnapshotDue]. The cluster gets
// a new identity, and the named voters fetch that snapshot. All other nodes of the old cluster are refused: start them with Config.Join and
// empty folders, and add them again.
//
// On a Node, the revisions and fencing tokens of a [consensus.Restorable] or [consensus.Advancer] continue after a gap of
// 100,000,000, as after a restore. That does not cover another recovery that these voters have missed.
//
// These errors come within five election time-outs, and mean that nothing has changed:
//   - coterie.ErrNoQuorum names the voters that do not answer. A node of release 3 or earlier never answers, and its values are lost.
//   - ErrInvalidChange names a running member with a newer snapshot, on which the call belongs, or voters without quorums.
//   - ErrBusy says that the cluster has a leader or a quorum without the named voters, or that another recovery is in progress.
//
// The result is nil once the voters have a leader. If a voter fails in between, the error is coterie.ErrUnknownOutcome: repeat the
// call on the same node. The call changes nothing while exactly these voters have a leader, unless there is only one voter.
// The recovery goes on after the context of [Node.UnsafeRecover] has ended.
func (c *Core) UnsafeRecover(now time.Time, id uint64, voters []coterie.NodeID) {
	c.enter(now)
	defer c.checkInvariants()
	next, err := c.survivingMembers(voters)
	if err == nil && (c.recovery != nil || c.frozen()) {
		err = fmt.Errorf("%w: another recovery is in progress", ErrBusy)
	}
	if err != nil {
		c.out.Emit(Done{ID: id, Err: err})
		return
	}
	r := &recovery{id: id, next: next, began: c.now, found: bid{values: map[uint64]value{}}}
	for _, other := range c.memberIDs() {
		if other != c.cfg.ID {
			r.survivors = append(r.survivors, &survivor{id: other, named: next.has(other), heard: long, next: c.chosen + 1})
		}
	}
	c.recovery, c.summons = r, summons{}
}

// survivingMembers returns the configuration of the named voters.
func (c *Core) survivingMembers(voters []coterie.NodeID) (*configuration, error) {
	var members []Member
	for _, id := range slices.Compact(slices.Sorted(slices.Values(voters))) {
		if !slices.Contains(c.memberIDs(), id) {
			return nil, fmt.Errorf("%w: %s does not know %s as a member; leave it out, or recover on another node", ErrInvalidChange, c.cfg.ID, id)
		}
		members = append(members, Member{id, cmp.Or(c.confs.newest().address(id), c.active()[0].address(id))})
	}
	next, err := newConfiguration(0, members, c.cfg.Quorums)
	switch {
	case !slices.Contains(voters, c.cfg.ID):
		return nil, fmt.Errorf("%w: the node itself, %s, is not among the voters", ErrInvalidChange, c.cfg.ID)
	case c.log.last() == 0:
		return nil, fmt.Errorf("%w: %s has an empty folder; recover on a node with data", ErrInvalidChange, c.cfg.ID)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrInvalidChange, err)
	}
	return next, nil
}

func (c *Core) endRecovery(err error) {
	c.out.Emit(Done{ID: c.recovery.id, Err: err})
	c.recovery = nil
}

// proceedRecovery does what is due in a recovery.
func (c *Core) proceedRecovery() {
	r := c.recovery
	if c.now >= r.askAt {
		r.askAt = c.now + c.cfg.ElectionTimeout/4
		for _, s := range r.survivors {
			c.survey(s)
		}
		if r.stage == capturing && c.delivery.emitted == c.chosen {
			c.out.Emit(consensus.SnapshotDue{})
		}
	}
	switch r.stage {
	case surveying:
		c.concludeSurvey()
	case capturing:
	case spreading:
		c.awaitVoters()
	}
}

// led reports whether this node has a leader that can commit, other than a lone one. With flexible quorums a node may win each
// election, and resign a time-out later.
func (c *Core) led() bool {
	if c.lead != nil {
		return len(c.lead.peers) > 1 && c.now < c.lead.contact.At+c.cfg.ElectionTimeout
	}
	return c.leader != "" && c.timer.leaderIsRecent(c.now) && c.timer.leaderLasts()
}

func (c *Core) concludeSurvey() {
	r, timeout := c.recovery, c.cfg.ElectionTimeout
	if c.now < r.began+recoveryGrace*timeout {
		return
	}
	var silent, busy, sound []coterie.NodeID
	reporting := false
	for _, s := range r.survivors {
		switch answers := c.now-s.heard <= timeout; {
		case answers && s.busy:
			busy = append(busy, s.id)
		case answers && !s.complete:
			reporting = true
		case !answers && s.named:
			silent = append(silent, s.id)
		case s.sound && !s.named:
			sound = append(sound, s.id)
		}
	}
	var err error
	switch conf := c.active()[0]; {
	case silent != nil:
		err = fmt.Errorf("paxos: recovery: %v do not answer; start or upgrade them, or leave them out: %w", silent, coterie.ErrNoQuorum)
	case c.led() && slices.Equal(conf.members, r.next.members): // an earlier call may have left a voter behind
		r.stage = spreading
		return
	case c.led():
		err = fmt.Errorf("%w: the cluster has a leader, %s", ErrBusy, c.leader)
	case busy != nil:
		err = fmt.Errorf("%w: %v have a leader, or take part in another recovery", ErrBusy, busy)
	case reporting:
		return
	case isQuorum(conf.quorums.Read(), sound) && isQuorum(conf.accepts, sound):
		err = fmt.Errorf("%w: the quorum is not lost: %v have answered, and the call does not name them", ErrBusy, sound)
	default:
		c.chooseFound()
		return
	}
	if c.now >= r.began+recoveryPatience*timeout {
		c.endRecovery(err)
	}
}

func isQuorum(system quorum.System, ids []coterie.NodeID) bool {
	return system.IsQuorum(system.Set(ids...))
}

// chooseFound takes the values that phase 1 would propose as chosen, and one more slot for the gap.
func (c *Core) chooseFound() {
	r := c.recovery
	c.becomeFollower("")
	c.recv.end()
	// The identity comes first. After a crash, the former cluster may choose other values in these slots.
	group := greeting.Draw(&c.rand)
	if c.folder.Group != 0 {
		group = c.folder.Group&lineage | group&^lineage
	}
	c.rename(group)
	c.enroll()
	c.round = max(c.round, c.promised.Round) + 1
	r.found.ballot = Ballot{c.round, c.cfg.ID}
	c.promise(r.found.ballot)
	c.bid = &r.found
	first, last := c.chosen+1, max(r.found.last, c.log.last())+1
	for i := first; i <= last; i++ {
		v := c.recover(i)
		if i == last && c.settings.gap != nil {
			v.entry.Internal, v.entry.Command = false, c.settings.gap
		}
		c.learnValue(i, &v)
	}
	c.bid = nil
	for first <= last {
		var record []byte
		record, first = c.encodeRun(&c.log, kindChosen, c.promised, first, last)
		c.save(record[greeting.EnvelopeBytes:], first-1)
	}
	c.advance()
	r.stage = capturing
	r.survivors = slices.DeleteFunc(r.survivors, func(s *survivor) bool { return !s.named })
}

// beginAgain makes the newest snapshot the beginning of the recovered cluster.
func (c *Core) beginAgain() {
	r := c.recovery
	r.stage, r.began = spreading, c.now
	r.next.from = c.chosen + 1
	c.confs = configurations{r.next}
	c.log.compact(c.chosen)
	c.spool.Clear()
	c.saveBase()
	c.configured()
	c.timer.due = c.now
}

// rename gives the folder the identity of a recovered cluster. No better disk exists there, so this one counts.
func (c *Core) rename(group greeting.ID) {
	if c.folder.Group == 0 {
		c.out.Emit(consensus.Upgraded{Version: greeting.Version})
	}
	c.folder.Group, c.folder.alpha, c.folder.unsure = group, uint64(c.cfg.Alpha), false
	c.folder.Start(&c.rand)
	c.summons, c.told, c.behind = summons{}, notice{}, pull{due: never}
	c.peers.Greet()
	clear(c.disk.met)
}

func (c *Core) awaitVoters() {
	r, patience := c.recovery, recoveryPatience*c.cfg.ElectionTimeout
	for _, s := range r.survivors {
		if s.group == c.folder.Group {
			continue
		}
		if r.began = c.now; c.now-s.heard > patience || s.busy {
			c.endRecovery(fmt.Errorf("paxos: recovery: %s does not take part any more; repeat the call, or leave it out: %w", s.id, coterie.ErrUnknownOutcome))
		}
		return
	}
	if c.leader != "" {
		c.endRecovery(nil)
	} else if c.now-r.began > patience {
		c.endRecovery(fmt.Errorf("paxos: recovery: the voters have not elected a leader yet; repeat the call: %w", coterie.ErrUnknownOutcome))
	}
}
