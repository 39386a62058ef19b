package chain

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
)

// A node cannot tell its own disk from an older copy. Suppose that all nodes stop, and a starts first, on a copy. If a had the
// master remove the others, its history would replace theirs. So a node that starts needs a witness: a live node of the chain
// that has compared its directory. But the chain must survive the loss of all nodes but one, so the wait for a witness
// ends after Config.RestartWait.

// standing says whether a node may have the failed nodes of the chain removed.
type standing int

const (
	trusted     standing = iota // it may: it has caught up since its start, or it has a witness, or no node has failed
	awaiting                    // it may not yet
	unwitnessed                 // it may, because no witness has come in time
)

// standing judges this node's place in a decision of the master.
func (a *attendant) standing(d Decision) standing {
	chain := d.View.Chain
	witnesses := func(id coterie.NodeID) bool { return slices.Contains(a.found.compared, id) && !a.failed(id) }
	switch {
	case !a.found.restarted || !slices.Contains(chain, a.id) || !slices.ContainsFunc(chain, a.failed):
		return trusted
	case slices.ContainsFunc(chain, witnesses):
		return trusted
	case a.found.uptime < a.restartWait:
		return awaiting
	}
	return unwitnessed
}

// logStanding tells the operator why the chain stands still, or that it may be about to lose updates.
func (n *Node) logStanding(s standing, v View, uptime time.Duration) {
	// The nodes of a chain do not start at one moment. But the operator needs the warning well before the wait ends.
	level := notice.Level(uptime)
	if uptime >= n.cfg.RestartWait/2 {
		level = slog.LevelWarn
	}
	switch {
	case s == awaiting && n.warnings.Due("awaiting "+level.String()):
		n.cfg.Log.Log(n.ctx, level, "this node waits for another node of the chain, and will then go on alone: "+
			"if its disk was wiped or restored from a copy, stop it, and start a node with an intact disk first",
			"node", n.cfg.ID, "view", v.String(), "wait", n.cfg.RestartWait)
	case s == unwitnessed && n.warnings.Due("unwitnessed"):
		n.cfg.Log.Warn("this node goes on alone: if its disk was wiped or restored from a copy, the chain loses acknowledged updates; "+
			"then copy the directories of the other nodes before you start them; Config.RestartWait delays this step", "node", n.cfg.ID, "view", v.String())
	}
}

// lostUpdatesError is the event and the error of a node that has committed entries which the chain lacks.
type lostUpdatesError struct {
	committed uint64
	view      View
}

func (e lostUpdatesError) Error() string {
	return fmt.Sprintf("chain: view %v has lost acknowledged updates, which this node holds through entry %d: "+
		"keep this node's directory to recover them, and start the node with an empty directory", e.view, e.committed)
}

// provesLoss reports whether a message shows a returning node that the chain lacks its last committed entry. Later entries
// prove nothing, because the chain may rightly have dropped them.
func (c *Core) provesLoss(from coterie.NodeID, m *message) bool {
	returning := c.hist.lastTerm().epoch < c.joined
	if !returning || m.group == 0 {
		return false
	}
	own, _ := c.hist.termAt(c.committed)
	if !own.before(m.term) { // only a later term must have begun with that entry
		return false
	}
	// Terms rise along a history, so an entry on either side can rule out the committed entry.
	excludes := func(seq uint64, t term) bool {
		return seq <= c.committed && own.before(t) || seq >= c.committed && t.before(own)
	}
	switch {
	case m.kind == kindBeat:
		return from == c.view.Head() && m.term.boot > 0 && m.seq < c.committed
	case from != c.predecessor():
		return false
	case m.kind == kindUpdate && len(m.entries) > 0:
		return excludes(m.seq, m.at) || excludes(m.seq+1, m.wrote)
	}
	return m.kind == kindOffer && excludes(m.seq, m.at)
}

// keepHistory makes the node ignore all further messages. Else it would take a snapshot of the chain in place of the lost
// updates, or enter the chain with another state than the others.
func (c *Core) keepHistory() error {
	c.keeps = true
	c.giveUp()
	c.enter(c.view) // ends its term, so that it confirms nothing
	lost := lostUpdatesError{c.committed, c.view.clone()}
	c.out.Emit(lost)
	return lost
}
