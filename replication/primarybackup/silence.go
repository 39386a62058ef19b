package primarybackup

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/notice"
)

// A node that sends but hears nothing is alive for a failure detector, and yet stops all writes. So the nodes also count the
// periods in which a partner has not answered. They count periods and not time, so that a node that was paused blames nobody.
//
//   - The primary takes a silent backup for dead.
//   - A primary that hears no backup at all puts its view into each append again, as at the start of a term.
//   - A backup takes the primary for dead if it gets no appends, or only appends with the view that commit nothing. It waits
//     longer than the primary, because the removal of a backup is cheaper than a failover.

// The numbers of silent periods after which a node acts.
const (
	deafAfter        = 2
	backupDeadAfter  = 4
	primaryDeadAfter = 6
)

// silence is a node's count of periods. The primary counts for each peer.
type silence struct {
	watched bool      // the application has a failure detector, and so wants views to change when nodes fail
	due     time.Time // the end of this period
	primary int       // periods since the last sign that the primary hears this backup
	commit  uint64    // the primary's committed index at that sign
	deposed bool      // this node was the primary, and has not heard a successor
}

// silentBackup is an event: a backup has not answered the primary for backupDeadAfter periods. It comes again if that lasts.
type silentBackup struct {
	id     coterie.NodeID
	lasted time.Duration
}

// stillStranded is an event: the wait of a stranded primary lasts.
type stillStranded struct{ backups []coterie.NodeID }

func (c *Core) period() time.Duration { return 5 * max(c.cfg.FailoverWait, c.cfg.Heartbeat) }

// warnAfter returns the number of silent periods that a restart does not explain.
func (c *Core) warnAfter() int { return max(backupDeadAfter, int((notice.Grace-1)/c.period())+1) }

// endPeriod counts a period if it is over.
func (c *Core) endPeriod() {
	s := &c.silence
	if c.now.Before(s.due) {
		return
	}
	s.due = c.now.Add(c.period())
	c.repeatHandshake()
	l := c.lead
	if l == nil {
		if c.recovery.stranded {
			c.recovery.silent++
			if c.recovery.silent == c.warnAfter() && c.isStranded() {
				c.out.Emit(stillStranded{c.view.Backups})
			}
		}
		if s.primary++; s.primary == primaryDeadAfter && c.live[c.view.Primary] != coterie.Dead {
			c.deadAt = c.now
		}
		return
	}
	for _, p := range l.peers {
		p.silent++
		if (p.silent == backupDeadAfter || p.silent == c.warnAfter()) && c.view.isBackup(p.id) {
			c.out.Emit(silentBackup{p.id, time.Duration(p.silent) * c.period()})
		}
	}
	if len(c.view.Backups) > 0 && !slices.ContainsFunc(l.peers, func(p *peer) bool { return p.silent < deafAfter && c.view.isBackup(p.id) }) {
		l.repeatView()
	}
}

// repeatView puts the view into the appends to each peer, until that peer answers.
func (l *reign) repeatView() {
	for _, p := range l.peers {
		p.met = false
	}
}

// silent reports whether this node has waited too long for its primary, or the primary for one of its peers. A backup does not
// replace a primary whose settings it rejects, because its own settings may be the wrong ones.
func (c *Core) silent(id coterie.NodeID) bool {
	if !c.silence.watched {
		return false
	}
	if c.lead == nil {
		return id == c.view.Primary && c.silence.primary >= primaryDeadAfter && c.identity.gate.Verdict(id) != greeting.Refused
	}
	p := c.lead.find(id)
	return p != nil && p.silent >= backupDeadAfter
}
